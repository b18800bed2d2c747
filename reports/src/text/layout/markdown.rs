//! Renders a [`Document`] as GitHub Flavored Markdown.

use splitbrain_record::page;

use super::document::{Block, Document};
use super::markdown_text::{Place, code_span, delimiter, inline, paragraph};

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
        Block::Title(title) => format!("# {}", inline(title, Place::Line)),
        Block::Heading { name, caption } => {
            format!("## {}\n\n{}", inline(name, Place::Line), paragraph(caption))
        }
        Block::Item { label, text } => labeled(label, &paragraph(text)),
        Block::Command { label, command } => labeled(label, &code_span(command, Place::Line)),
        Block::Fields(fields) => {
            let rows = fields.iter().map(|(label, text)| vec![label.to_string(), text.clone()]);
            table(&["", ""], &rows.collect::<Vec<_>>())
        }
        Block::Table(own) => table(&own.header, &own.rows),
        Block::Code { language, lines } => {
            let code = lines.join("\n");
            let fence = delimiter(&code, 3);
            format!("{fence}{language}\n{code}\n{fence}")
        }
    })
}

/// Puts a label in bold before its text. An indented label makes a list item.
fn labeled(label: &str, text: &str) -> String {
    match label.trim() {
        "" => text.to_string(),
        marker if is_list_marker(marker) => format!("{marker} {text}"),
        name if label.starts_with(' ') => format!("- **{}** {text}", inline(name, Place::Line)),
        name => format!("**{}** {text}", inline(name, Place::Line)),
    }
}

fn is_list_marker(word: &str) -> bool {
    word == "-" || word.strip_suffix('.').is_some_and(|number| number.parse::<u32>().is_ok())
}

fn table(header: &[&str], rows: &[Vec<String>]) -> String {
    let mut text = format!("| {} |\n|{}\n", header.join(" | "), "---|".repeat(header.len()));
    for row in rows {
        let cells: Vec<String> = row.iter().map(|cell| inline(cell, Place::Cell)).collect();
        text += &format!("| {} |\n", cells.join(" | "));
    }
    text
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

        let expected = "## Steps\n\n1. list s/\\* with `a*`\n2. \\<b> \\# stop\n\n\
                        | one | two |\n|---|---|\n| a\\|b c | d |\n\n````text\n```\n````\n";
        assert_eq!(doc.markdown(), expected);
    }
}
