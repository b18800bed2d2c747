//! The sections of docs/reference/faults.md, which `splitbrain explain` prints.

use splitbrain_record::page::wrapped;

use super::Kind;

const PAGE: &str = include_str!("../../../../docs/reference/faults.md");

impl Kind {
    /// Returns this fault's section of docs/reference/faults.md as wrapped plain text.
    pub fn reference(&self) -> String {
        let blocks: Vec<String> = self.markdown().split("\n\n").map(render_block).collect();
        blocks.join("\n")
    }

    fn markdown(&self) -> &'static str {
        let heading = format!("\n### `{}`\n", self.name);
        let (_, rest) =
            PAGE.split_once(&heading).expect("a test checks that every fault has a section");
        rest.split("\n#").next().unwrap_or(rest).trim()
    }
}

/// Renders a code block, a list or a paragraph.
fn render_block(block: &str) -> String {
    let lines: Vec<String> = if block.starts_with("```") {
        block
            .lines()
            .filter(|line| !line.starts_with("```"))
            .map(|line| format!("  {line}"))
            .collect()
    } else if let Some(items) = block.strip_prefix("- ") {
        items.split("\n- ").flat_map(|item| wrapped("- ", &strip_markup(item))).collect()
    } else {
        wrapped("", &strip_markup(block))
    };
    lines.join("\n") + "\n"
}

/// Removes line breaks, bold markers and the targets of links.
fn strip_markup(markdown: &str) -> String {
    let mut text = markdown.replace('\n', " ").replace("**", "");
    while let Some((up_to_label, from_target)) = text.split_once("](")
        && let Some((before, label)) = up_to_label.rsplit_once('[')
        && let Some((_target, after)) = from_target.split_once(')')
    {
        text = format!("{before}{label}{after}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::{KINDS, Prerequisite};
    use crate::suite;

    #[test]
    fn every_fault_has_a_section_with_its_keys_and_valid_examples() {
        assert_eq!(PAGE.matches("\n### `").count(), KINDS.len(), "one section per fault");
        for kind in KINDS {
            let section = kind.markdown();
            let examples = section.split("```").nth(1).unwrap().strip_prefix("yaml").unwrap();
            let target = match (kind.prerequisite)() {
                Some(Prerequisite::AnyTask) => {
                    "{ like: store, check: 'true', tasks: { reshard: { steps: [a], observe: b } } }"
                }
                _ => "{ store: { spares: 1 } }",
            };
            let text = format!(
                "suite: s\ntarget: {target}\nruns:\n- name: a\n  workload: set\n  faults:{}",
                examples.replace('\n', "\n  ")
            );
            let suite = suite::parse("suite.yaml", &text, &suite::testing::kinds())
                .unwrap_or_else(|error| panic!("{error}"));

            let mut required =
                vec!["**Needs:**".to_string(), "**Evidence:**".into(), "**Heal:**".into()];
            let documented = suite.runs[0].faults.iter().map(|spec| spec.fault.clone());
            for fault in documented.chain((kind.examples)()) {
                assert_eq!(fault.kind(), kind.name);
                let parameters = serde_json::to_value(&fault).unwrap();
                let keys = parameters.as_object().unwrap().keys().filter(|key| *key != "node");
                required.extend(keys.map(|key| format!("- `{key}`")));
            }
            required.retain(|item| !section.contains(item));
            assert!(required.is_empty(), "the section of {} lacks {required:?}", kind.name);
        }
    }

    #[test]
    fn markup_is_removed_but_yaml_lists_are_not() {
        let markdown =
            "**Needs:** a [file layer](#disks),\n`[n1, n2]` and [names](targets.md#names).";
        assert_eq!(strip_markup(markdown), "Needs: a file layer, `[n1, n2]` and names.");
    }
}
