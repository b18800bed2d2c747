//! A document says what a report contains, and leaves the layout to a renderer:
//! [`Document::text`] for a terminal or a file, and [`Document::markdown`] for a web page.

use splitbrain_record::page::QUOTE_MARK;

use super::table::Table;

/// A sequence of headings, paragraphs, tables and commands.
#[derive(Default)]
pub(crate) struct Document {
    pub(super) blocks: Vec<Block>,
}

/// A label and its value.
pub(crate) type Field = (&'static str, String);

pub(super) enum Block {
    Gap,
    Title(String),
    Heading { name: String, caption: String },
    Item { label: String, text: String },
    Command { label: String, command: String },
    Fields(Vec<Field>),
    Table(Table),
    Code { language: &'static str, lines: Vec<String> },
}

impl Document {
    /// Separates what follows from what came before, if anything did.
    pub(crate) fn gap(&mut self) {
        if !matches!(self.blocks.last(), None | Some(Block::Gap)) {
            self.blocks.push(Block::Gap);
        }
    }

    /// Starts a part that has several headings.
    pub(crate) fn title(&mut self, title: &str) {
        self.gap();
        self.blocks.push(Block::Title(title.into()));
    }

    /// Starts a section. The `caption` may be empty.
    pub(crate) fn heading(&mut self, name: &str, caption: &str) {
        self.gap();
        self.blocks.push(Block::Heading { name: name.into(), caption: caption.into() });
    }

    /// Adds prose that wraps beside its `label`. Leading spaces in the label indent the item.
    pub(crate) fn item(&mut self, label: &str, text: &str) {
        self.blocks.push(Block::Item { label: label.into(), text: text.into() });
    }

    /// Adds an [`item`](Self::item) for each text.
    pub(crate) fn items(&mut self, label: &str, texts: impl IntoIterator<Item: AsRef<str>>) {
        for text in texts {
            self.item(label, text.as_ref());
        }
    }

    /// Adds an [`item`](Self::item) after a gap.
    pub(crate) fn paragraph(&mut self, label: &str, text: &str) {
        self.gap();
        self.item(label, text);
    }

    /// Adds a command or a path, which can be copied even if it does not fit on one line.
    pub(crate) fn command(&mut self, label: &str, command: &str) {
        self.blocks.push(Block::Command { label: label.into(), command: command.into() });
    }

    /// Adds labeled values, aligned with each other. An empty label continues the previous field.
    pub(crate) fn fields(&mut self, fields: Vec<Field>) {
        self.blocks.push(Block::Fields(fields));
    }

    pub(crate) fn append(&mut self, other: Document) {
        self.blocks.extend(other.blocks);
    }

    pub(crate) fn table(&mut self, table: Table) {
        self.blocks.push(Block::Table(table));
    }

    /// Quotes another program's output, such as a log. Each line gets a margin, and Markdown
    /// fences them all.
    pub(crate) fn quote(&mut self, output: impl IntoIterator<Item: AsRef<str>>) {
        let mut lines = Vec::new();
        for text in output {
            lines.extend(text.as_ref().lines().map(|line| format!("    {QUOTE_MARK}{line}")));
        }
        self.code("text", lines);
    }

    /// Adds lines whose spacing must be kept, such as a script or a drawing.
    pub(crate) fn code(&mut self, language: &'static str, lines: Vec<String>) {
        if !lines.is_empty() {
            self.blocks.push(Block::Code { language, lines });
        }
    }
}
