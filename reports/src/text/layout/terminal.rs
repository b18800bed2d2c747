//! Renders a [`Document`] as text, wrapped to the page width.

use splitbrain_record::page;

use super::document::{Block, Document};
use super::theme::{self, Style};

impl Document {
    /// Renders the final text, which ends with a newline.
    pub(crate) fn text(&self, style: &Style) -> String {
        theme::finish(&self.lines(), style)
    }

    /// Renders plain Unicode lines.
    pub(crate) fn lines(&self) -> Vec<String> {
        self.blocks.iter().flat_map(lines).collect()
    }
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
