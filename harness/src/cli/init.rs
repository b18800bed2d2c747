//! `splitbrain init`: writes the description of a store that it is shown, and a first suite. It starts
//! the store once, and finds out where the answers have what it needs.

use std::io::{BufRead, IsTerminal, Write};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use serde_json::{Value as Json, json};
use splitbrain_reports::judge::ExitCode;
use splitbrain_workloads::seed::Seed;
use tokio::sync::{oneshot, watch};

use super::{Ended, Failure, InitArgs, clusters, plan, print, say};
use crate::results::directory::SuiteDirectory;
use crate::run::Surroundings;
use crate::run::batch::Targets;
use crate::run::interactive::{Endpoint, stand};
use crate::store::description::Description;
use crate::store::request::{Request, Response, send};
use crate::store::{self, http, template};
use crate::suite;
use crate::suite::plan::PlannedRun;

/// What is written and looked for in answers; no store has it by chance.
const PROBE: i64 = 774_411;

/// How long the store may take to answer.
const LIMIT: Duration = Duration::from_secs(5);

/// How long the nodes may need until they have a leader and take writes.
const LED_WITHIN: Duration = Duration::from_secs(15);

pub(super) fn main(args: InitArgs) -> Ended {
    let asked = |given: &Option<String>, question: &str, example: &str| match given {
        Some(given) => Ok(given.clone()),
        None => ask(question, example),
    };
    let run = asked(
        &args.run,
        "Command that starts a node",
        "./kv --id {node} --http {client} --raft {peer} --peers {others.node}={others.dial}",
    )?;
    let read = asked(&args.read, "Request that reads a key", "GET /keys/{key}")?;
    let example = r#"PUT /keys/{key} {"value":"{value}"}"#;
    let write = asked(&args.write, "Request that writes a key", example)?;
    let (read, write) = (request(&read)?, request(&write)?);
    let status = args.status.as_deref().map(request).transpose()?;
    let mut target = json!({
        "nodes": args.nodes, "run": run, "http": { "read": read, "write": write },
    });
    if let Some(status) = status {
        target["status"] = status;
    }
    if args.file.symlink_metadata().is_ok() && !args.force {
        let text = format!("{} exists; --force replaces it", args.file.display());
        return Err(Failure::new(ExitCode::Usage, format!("error: {text}")));
    }
    let found = try_out(&target)?;
    for (at, pointer) in found.iter().filter_map(|(at, pointer)| Some((at, pointer.as_ref()?))) {
        match *at {
            "value" => target["http"]["read"]["value"] = json!(pointer),
            "absent" => {
                let (at, text) = pointer.split_once(": ").unwrap_or((pointer, ""));
                target["http"]["read"]["absent"] = json!({ at: text });
            }
            at => target[at] = json!(pointer),
        }
    }
    crate::results::nofollow::write(&args.file, text(&target))
        .with_context(|| format!("cannot write {}", args.file.display()))?;
    let file = args.file.display();
    let lines = found.iter().map(|(at, pointer)| match pointer {
        Some(pointer) => format!("  {at:9}  at {:?} in the answer\n", pointer),
        None => format!("  {at:9}  not found; see docs/targets.md\n"),
    });
    print(&format!(
        "ok: {} nodes were started, and a value that was written could be read\n{}wrote {file}\n\
         next: splitbrain run {file}\n",
        args.nodes,
        lines.collect::<String>()
    ));
    Ok(ExitCode::Pass)
}

fn ask(question: &str, example: &str) -> Result<String, Failure> {
    let usage = |text: String| Failure::new(ExitCode::Usage, format!("error: {text}"));
    if !std::io::stdin().is_terminal() {
        return Err(usage(
            "expected --run, --read and --write\n  = help: splitbrain init --help".into(),
        ));
    }
    say(&format!("{question}, such as\n  {example}"));
    std::io::stderr().write_all(b"> ").ok();
    let mut line = String::new();
    std::io::stdin().lock().read_line(&mut line).context("cannot read the answer")?;
    match line.trim() {
        "" => Err(usage("there was no answer".to_string())),
        line => Ok(line.to_string()),
    }
}

/// A request as people write it: method, path, and perhaps a body.
fn request(line: &str) -> Result<Json, Failure> {
    let mut words = line.trim().splitn(3, ' ');
    let (method, path) = (words.next().unwrap_or_default(), words.next());
    let path = path.filter(|_| ["GET", "POST", "PUT", "PATCH", "DELETE"].contains(&method));
    let path = path.ok_or_else(|| {
        let text = format!("error: expected a request such as `GET /keys/{{key}}`, got `{line}`");
        Failure::new(ExitCode::Usage, text)
    })?;
    let mut request = json!({ method: path });
    if let Some(body) = words.next() {
        request["body"] = serde_json::from_str(body).unwrap_or_else(|_| json!(body));
    }
    Ok(request)
}

/// Starts the store, writes and reads, and looks for what else the answers have.
fn try_out(target: &Json) -> Result<Vec<(&'static str, Option<String>)>, Failure> {
    let text = text(target);
    let found = Arc::new(Mutex::new(None));
    let result = found.clone();
    let prepare = || {
        let suite = suite::parse("suite.yaml", &text, &store::kinds()?)
            .map_err(|error| Failure::new(ExitCode::Usage, error.to_string()))?;
        let plan = plan::expand(&suite, &[], Seed(1), None)?.swap_remove(0);
        let plan = PlannedRun { faults: Vec::new(), ..plan };
        let targets = Targets::open(std::slice::from_ref(&plan), 1)?;
        Ok((plan, targets))
    };
    clusters::with(1, prepare, async |(plan, targets), lanes, _| {
        let folder = tempfile::TempDir::with_prefix("splitbrain-init-");
        let mut folder = folder.context("cannot create a temporary directory")?;
        let (end, interrupt) = watch::channel(false);
        let surroundings = Surroundings {
            target: targets.of(&plan).0.clone(),
            processes: lanes[0].clone(),
            directory: SuiteDirectory::at(folder.path()).run("init"),
            listener: Box::new(|_, _, _| {}),
            interrupt,
        };
        let (opened, open) = oneshot::channel();
        let standing =
            stand(&plan, surroundings, |endpoints| drop(opened.send(endpoints.to_vec())));
        let looking = async {
            let looked = match open.await {
                Ok(endpoints) => look(target, &endpoints).await,
                // The cluster says why there is none.
                Err(_) => Ok(Vec::new()),
            };
            end.send_replace(true);
            looked
        };
        let (stood, looked) = tokio::join!(standing, looking);
        // The error names logs in it.
        folder.disable_cleanup(stood.is_err());
        stood.context("the store did not start")?;
        *result.lock().expect("no holder of this lock panics") = Some(looked?);
        Ok(ExitCode::Pass)
    })?;
    let found = found.lock().expect("no holder of this lock panics").take();
    Ok(found.unwrap_or_default())
}

async fn look(
    target: &Json,
    nodes: &[Endpoint],
) -> anyhow::Result<Vec<(&'static str, Option<String>)>> {
    let client = http::client(LIMIT, &Description::default())?;
    let node =
        nodes.iter().find(|node| node.leads).or(nodes.first()).context("there is no node")?;
    let base = format!("http://{}", node.address);
    let ask = async |request: &Json, key: &str| -> anyhow::Result<Response> {
        let request: Request = crate::config::from_json(request).map_err(anyhow::Error::msg)?;
        let values =
            |name: &str| Some(if name == "key" { json!(key) } else { json!(PROBE.to_string()) });
        let built = request.build(&client, (&base, &Default::default()), &values, LIMIT);
        let answer = send(built.context("there is no request")?).await;
        answer.map_err(|outcome| anyhow::anyhow!("{} got no answer: {outcome:?}", node.name))
    };
    let is_value = |it: &Json| template::plain(it).trim() == PROBE.to_string();
    let deadline = Instant::now() + LED_WITHIN;
    let (write, read, value) = loop {
        let write = ask(&target["http"]["write"], "splitbrain").await?;
        let read = ask(&target["http"]["read"], "splitbrain").await?;
        let value = match is_value(&read.find("")) {
            true => Some(String::new()),
            false => pointer_to(&read.json, &|_, it| is_value(it)),
        };
        if value.is_some() || Instant::now() > deadline {
            break (write, read, value);
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    };
    anyhow::ensure!(
        value.is_some(),
        "{PROBE} was written, and this was read: {:.300}\nThe answer to the write was {}: {:.300}",
        read.text,
        write.status,
        write.text
    );
    let missing = ask(&target["http"]["read"], "splitbrain-none").await?;
    let why = pointer_to(&missing.json, &|key, it| it.is_string() && key.contains("err"));
    let absent = why.filter(|_| missing.status != 404);
    let absent = absent.map(|at| format!("{at}: {}", template::plain(&missing.find(&at))));
    let mut found = vec![("value", value)];
    found.extend(absent.map(|absent| ("absent", Some(absent))));
    if target["status"].is_object() {
        let status = ask(&target["status"], "").await?.json;
        let named = |words: &'static [&'static str]| {
            pointer_to(&status, &|key, value| {
                let key = key.to_lowercase();
                !value.is_object() && words.iter().any(|word| key.contains(word))
            })
        };
        found.extend([
            ("leader", named(&["leader", "primary"])),
            ("role", named(&["role", "state"])),
            ("epoch", named(&["term", "epoch"])),
            ("applied", named(&["applied"])),
            ("committed", named(&["commit"])),
        ]);
    }
    Ok(found)
}

/// The way to the first value of an answer that fits, by its key and itself.
fn pointer_to(json: &Json, fits: &dyn Fn(&str, &Json) -> bool) -> Option<String> {
    let items: Vec<(String, &Json)> = match json {
        Json::Object(map) => map.iter().map(|(key, value)| (key.clone(), value)).collect(),
        Json::Array(items) => items.iter().enumerate().map(|(i, it)| (i.to_string(), it)).collect(),
        _ => return None,
    };
    let direct = items.iter().find(|(key, value)| fits(key, value));
    let direct = direct.map(|(key, _)| format!("/{key}"));
    direct.or_else(|| {
        items.iter().find_map(|(key, value)| Some(format!("/{key}{}", pointer_to(value, fits)?)))
    })
}

/// The suite, with what a first look at a store should try.
fn text(target: &Json) -> String {
    let keys = ["run", "nodes", "status", "leader", "role", "epoch", "applied", "committed"];
    let line = |key: &&str| Some(format!("  {key}: {}\n", target.get(*key)?));
    let requests = target["http"].as_object().into_iter().flatten();
    let requests = requests.map(|(op, request)| format!("    {op}: {request}\n"));
    let lines = keys.iter().filter_map(line).chain(["  http:\n".to_string()]).chain(requests);
    let partition = match target["nodes"] == 1 {
        // One node has no links to cut.
        true => "",
        false => {
            "  - name: node-cut-off\n    \
             workload: { register: { compare-and-sets: 0 } }\n    \
             faults: [{ partition: { isolate: random, at: 3s, for: 4s } }]\n"
        }
    };
    format!(
        "# Written by `splitbrain init`. docs/targets.md explains every key of `target`.\n\
         # `splitbrain schema --help` says how an editor completes and checks them.\n\
         suite: first\n\
         target:\n{}  \
         # List here what the store answers when it has certainly done nothing, such as\n  \
         # fails: [{{ status: 503, text: not leader }}]\n\
         defaults: {{ clients: 9, rate: 200, duration: 10s, timeout: 1s }}\n\
         runs:\n  \
         - name: nothing-breaks\n    \
         workload: {{ register: {{ compare-and-sets: 0 }} }}\n  \
         - name: nodes-killed\n    \
         workload: {{ register: {{ compare-and-sets: 0 }} }}\n    \
         faults: [{{ kill: {{ node: random, every: 3s, for: 1s }} }}]\n{partition}",
        lines.collect::<String>()
    )
}
