//! Converts version 7 of `summary.json` and `events.jsonl`, and version 11 of `campaign.jsonl`. Those had
//! sentences where we now have fields, so this is the one place that takes sentences apart.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};

use super::edit::{each, remove, set};

pub(super) fn event(line: &mut Json) {
    each(line, "event/setup", &mut draw);
}

pub(super) fn summary(summary: &mut Json) {
    for path in ["runs/*", "runs/*/alongside/*"] {
        each(summary, path, &mut |run| {
            draw(run);
            remarks(run);
            each(run, "findings/*", &mut crash);
        });
    }
    each(summary, "plan/proof/causes/*", &mut crash);
}

pub(super) fn trial(trial: &mut Json) {
    each(trial, "failure/causes/*/finding", &mut crash);
}

pub(super) fn header(header: &mut Json) {
    for path in ["request/waive", "offer/waived"] {
        each(header, path, &mut |waived| {
            waived.as_array_mut().into_iter().for_each(|all| all.retain(|it| it != "failover"));
        });
    }

    let mut stores: BTreeMap<String, Json> = BTreeMap::new();
    let mut others = Vec::new();
    for property in header["identity"].as_array().into_iter().flatten() {
        let (name, value) = (property[0].as_str().unwrap_or_default(), &property[1]);
        let of_target = |prefix| name.strip_prefix(prefix).filter(|it| !it.ends_with("the tests"));
        let file = of_target("file ").and_then(|rest| rest.split_once(" of "));
        let file = file.or(of_target("program of ").map(|target| ("program", target)));

        if let Some(target) = of_target("version of ") {
            store(&mut stores, target)["version"] = value.clone();
        } else if let Some((file, target)) = file {
            let files = store(&mut stores, target)["files"].as_array_mut();
            files.expect("we made it").push(json!({ "name": file, "sha256": value }));
        } else {
            others.push(property.clone());
        }
    }
    set(header, "identity", others);
    set(header, "stores", json!(Vec::from_iter(stores)));
}

fn store<'a>(stores: &'a mut BTreeMap<String, Json>, target: &str) -> &'a mut Json {
    stores.entry(target.to_string()).or_insert_with(|| json!({ "files": [] }))
}

fn texts(list: Option<Json>) -> Vec<String> {
    list.and_then(|list| serde_json::from_value(list).ok()).unwrap_or_default()
}

fn draw(run: &mut Json) {
    let mut draw = json!({});
    for phrase in texts(remove(run, "drawn")) {
        match (phrase.as_str(), phrase.split_once('=')) {
            (_, Some((name, value))) => draw["set"][name] = value.into(),
            ("a low rate", _) => draw["rate"] = "low".into(),
            ("a high rate", _) => draw["rate"] = "high".into(),
            ("patient clients", _) => draw["patient"] = true.into(),
            ("frequent snapshots", _) => draw["snapshots"] = true.into(),
            ("the store's usual snapshots", _) => draw["snapshots"] = false.into(),
            _ => match phrase.strip_suffix(" nodes") {
                Some(nodes) => draw["nodes"] = json!(nodes.parse::<u16>().ok()),
                None => draw["without"] = json!(phrase.strip_prefix("no ")),
            },
        }
    }
    set(run, "draw", draw);
}

fn remarks(run: &mut Json) {
    let mut remarks = texts(remove(run, "remarks"));
    let is_hidden_exit = |remark: &mut String| remark.starts_with("a node's child process exited");
    let is_quote = |remark: &mut String| {
        remark.contains("after a disk error, and was restarted")
            || remark.starts_with("a thread on ")
            || remark.starts_with("if such a line always means a bug")
    };

    set(run, "has_hidden_exit", remarks.extract_if(.., is_hidden_exit).count() > 0);
    set(run, "quotes", Vec::from_iter(remarks.extract_if(.., is_quote)));
    set(run, "remarks", remarks);
}

fn crash(finding: &mut Json) {
    if finding["symptom"] != "no-crash" || finding["outage"].is_null() {
        return;
    }

    let what = finding["what"].as_str().unwrap_or_default().to_string();
    let last_line = what.rsplit_once("; its last line was \"").map(|(_, line)| line);
    let exit = what.split([',', ';']).next().and_then(|first| first.split(" after ").next());
    set(finding, "last_line", last_line.and_then(|line| line.strip_suffix('"')));
    set(finding, "exit", exit);
}
