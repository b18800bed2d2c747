//! Renders a [`Document`] as text, wrapped to the page width.

use splitbrain_record::page;

use super::document::{Block, Document};
use super::theme::{self, Style};

impl Document {
    /// Renders the final text, which ends with a newline.
    pub(crate) fn text(&self, style: &Style) -> String {
        let finished = |block: &Block| match block {
            Block::Code { language: "yaml", lines } => {
                lines.iter().map(|line| exact(line)).collect()
            }
            _ => theme::finish(&lines(block), style),
        };
        self.blocks.iter().map(finished).collect()
    }

    /// Renders plain Unicode lines.
    pub(crate) fn lines(&self) -> Vec<String> {
        self.blocks.iter().flat_map(lines).collect()
    }
}

/// Renders YAML as every screen does.
pub fn yaml(text: &str, style: &Style) -> String {
    let mut doc = Document::default();
    doc.code("yaml", text.lines().map(String::from).collect());
    doc.text(style)
}

/// Finishes a line of YAML, which the user will paste, so we neither wrap nor respell it. A terminal or a CI
/// runner would obey some text, but that is always quoted, so an escape means the same.
fn exact(line: &str) -> String {
    let escaped = |glyph: char| {
        if page::is_control(glyph) { format!("\\u{:04x}", u32::from(glyph)) } else { glyph.into() }
    };
    line.chars().map(escaped).collect::<String>().replace("##[", r"#\u0023[") + "\n"
}

fn lines(block: &Block) -> Vec<String> {
    match block {
        Block::Gap => vec![String::new()],
        Block::Title(title) => vec![format!("{:=<1$}", format!("==== {title} "), page::width())],
        Block::Heading { name, caption } if caption.is_empty() => vec![name.clone()],
        Block::Heading { name, caption } => page::wrapped(&format!("{name}  "), caption),
        Block::Item { label, text } => page::wrapped(label, text),
        Block::Command { label, command } => page::command(label, command),
        Block::Fields(fields) => {
            let width = fields.iter().map(|(label, _)| label.len()).max().unwrap_or(0);
            let wrapped =
                |(label, text): &(_, String)| page::wrapped(&format!("  {label:width$}  "), text);
            fields.iter().flat_map(wrapped).collect()
        }
        Block::Table(table) => table.lines(),
        Block::Code { lines, .. } => lines.clone(),
    }
}
