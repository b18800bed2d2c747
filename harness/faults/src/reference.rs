//! The sections of docs/reference/faults.md, which `splitbrain explain` prints.

use splitbrain_record::page::wrapped;

use super::Kind;

const PAGE: &str = include_str!("../../../docs/reference/faults.md");

impl Kind {
    /// Returns this fault's section of docs/reference/faults.md as wrapped plain text.
    pub fn reference(&self) -> String {
        let blocks: Vec<String> = self.markdown().split("\n\n").map(render_block).collect();
        blocks.join("\n")
    }

    /// Returns this fault's section as raw Markdown.
    pub fn markdown(&self) -> &'static str {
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

/// Removes line breaks, bold markers and link targets.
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

    #[test]
    fn markup_is_removed_but_yaml_lists_are_not() {
        let markdown =
            "**Needs:** a [file layer](#disks),\n`[n1, n2]` and [names](targets.md#names).";
        assert_eq!(strip_markup(markdown), "Needs: a file layer, `[n1, n2]` and names.");
    }
}
