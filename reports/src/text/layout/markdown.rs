//! Renders a [`Document`] as GitHub Flavored Markdown.

use splitbrain_record::page;

use super::document::{Block, Document};

impl Document {
    /// Renders the final text, which ends with a newline.
    pub(crate) fn markdown(&self) -> String {
        let mut text = String::new();
        let mut was_in_list = false;
        for block in self.blocks.iter().filter_map(render) {
            // An empty line separates all blocks but a list's items.
            let is_in_list = block.split(' ').next().is_some_and(is_list_marker);
            let continues_list = was_in_list && is_in_list;
            if !text.is_empty() && !continues_list {
                text.push('\n');
            }
            text += &format!("{}\n", block.trim_end());
            was_in_list = is_in_list;
        }
        page::without_controls(&text)
    }
}

fn render(block: &Block) -> Option<String> {
    Some(match block {
        Block::Gap => return None,
        Block::Title(title) => format!("# {}", escaped(title)),
        Block::Heading { name, caption } => format!("## {}\n\n{}", escaped(name), escaped(caption)),
        Block::Item { label, text } => labeled(label, &escaped(text)),
        Block::Command { label, command } => labeled(label, &format!("`{command}`")),
        Block::Fields(fields) => {
            let rows = fields.iter().map(|(label, text)| vec![label.to_string(), text.clone()]);
            table(&["", ""], &rows.collect::<Vec<_>>())
        }
        Block::Table(own) => table(&own.header, &own.rows),
        Block::Code { language, lines } => {
            // A fence is closed only by as many backticks as opened it.
            let code = lines.join("\n");
            let mut fence = "```".to_string();
            while code.contains(&fence) {
                fence.push('`');
            }
            format!("{fence}{language}\n{code}\n{fence}")
        }
    })
}

/// Puts a label in bold before its text. An indented label makes a list item.
fn labeled(label: &str, text: &str) -> String {
    match label.trim() {
        "" => text.to_string(),
        marker if is_list_marker(marker) => format!("{marker} {text}"),
        name if label.starts_with(' ') => format!("- **{}** {text}", escaped(name)),
        name => format!("**{}** {text}", escaped(name)),
    }
}

fn is_list_marker(word: &str) -> bool {
    word == "-" || word.strip_suffix('.').is_some_and(|number| number.parse::<u32>().is_ok())
}

fn table(header: &[&str], rows: &[Vec<String>]) -> String {
    let mut text = format!("| {} |\n|{}\n", header.join(" | "), "---|".repeat(header.len()));
    for row in rows {
        let cells: Vec<String> = row.iter().map(|cell| escaped(cell).replace('|', "\\|")).collect();
        text += &format!("| {} |\n", cells.join(" | "));
    }
    text
}

/// Puts prose on one line, and keeps it from being read as emphasis or HTML. Code spans stay.
fn escaped(text: &str) -> String {
    let mut parts: Vec<String> =
        text.replace(['\n', '\r'], " ").split('`').map(Into::into).collect();
    for prose in parts.iter_mut().step_by(2) {
        *prose = prose.replace('*', "\\*").replace('<', "\\<");
    }
    parts.join("`")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::layout::table::Table;

    #[test]
    fn text_from_a_store_cannot_change_the_structure() {
        let mut doc = Document::default();
        doc.heading("Steps", "");
        doc.item("1. ", "list s/* with `a*`");
        doc.item("2. ", "<b>\n# stop");
        doc.table(Table::new(&["one", "two"], vec![vec!["a|b\nc".into(), "d".into()]]));
        doc.code("text", vec!["```".into()]);

        let expected = "## Steps\n\n1. list s/\\* with `a*`\n2. \\<b> # stop\n\n\
                        | one | two |\n|---|---|\n| a\\|b c | d |\n\n````text\n```\n````\n";
        assert_eq!(doc.markdown(), expected);
    }
}
