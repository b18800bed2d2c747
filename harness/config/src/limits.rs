//! How large a YAML file can be. We measure it from the parser's events, before we build anything.
//!
//! For example, in `a: &x [1, 2]` and `b: [*x, *x]`, the anchored list has three values, so each
//! alias adds three. A short file whose aliases stand for millions of values is refused as quickly
//! as it is parsed.
//!
//! A saved plan contains its target's files and every repetition of a fault, so it has higher
//! limits. [`Size`] lets a caller refuse a suite whose plan could exceed them.

use std::collections::HashMap;

use saphyr_parser::Event;
use serde_json::Value as Json;
use splitbrain_record::units::count;

/// The help for any input that is past a limit.
pub const SEE_LIMITS: &str = "docs/reference/limits.md lists all limits";

/// The limits for one kind of file.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The file's length.
    pub bytes: usize,
    /// The contents, with all aliases expanded.
    pub expanded: Size,
    /// The entries in one list or map.
    pub entries: usize,
    /// The nesting depth, so that recursing over a tree can't overflow the stack.
    pub depth: usize,
}

impl Limits {
    /// The limits for a suite or a target. These files are written by hand, so they're small.
    pub const FILE: Limits = Limits {
        bytes: 1 << 20,
        expanded: Size { values: 100_000, bytes: 2 << 20 },
        entries: 10_000,
        depth: 128,
    };

    /// The limits for a saved plan. They leave room for a target, a control and the faults at
    /// [`Size::PLAN_PART`] each, and for the rest of a suite.
    pub const PLAN: Limits = Limits {
        bytes: 128 << 20,
        expanded: Size { values: 1_000_000, bytes: 128 << 20 },
        entries: 1_000_000,
        depth: 200,
    };

    /// Returns the limits for a file with this text.
    pub(super) fn for_text(text: &str) -> Limits {
        if is_plan(text) { Limits::PLAN } else { Limits::FILE }
    }
}

/// Returns whether a file starts as we start a plan: `# splitbrain 0.2.0, seed 0x5eed, ...`.
pub(super) fn is_plan(text: &str) -> bool {
    let Some(rest) = text.strip_prefix("# splitbrain ") else { return false };
    let line = rest.lines().next().unwrap_or_default();
    line.starts_with(|c: char| c.is_ascii_digit()) && line.contains(", ")
}

/// An amount of YAML.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    /// The number of scalars, lists and maps, not counting keys.
    pub values: usize,
    /// The length of the text.
    pub bytes: usize,
}

impl Size {
    /// The most that a target, or a test's faults, may take up in a plan.
    pub const PLAN_PART: Size = Size { values: 250_000, bytes: 16 << 20 };

    /// Returns an upper bound on what a target or a fault takes up in a plan.
    pub fn in_plan(json: &Json) -> Size {
        Size::when_indented(json, 10)
    }

    fn when_indented(json: &Json, indent: usize) -> Size {
        let line = |bytes| Size { values: 1, bytes: indent + bytes };
        let nested = |json| Size::when_indented(json, indent + 2);

        match json {
            Json::String(text) => line(written_length(text, indent)),
            Json::Array(items) => items.iter().map(nested).fold(line(4), Size::plus),
            Json::Object(map) => {
                let keys = map.keys().map(|key| written_length(key, indent)).sum::<usize>();
                map.values().map(nested).fold(line(4 + keys), Size::plus)
            }
            scalar => line(4 + scalar.to_string().len()),
        }
    }

    /// Adds two sizes.
    pub fn plus(self, other: Size) -> Size {
        Size {
            values: self.values.saturating_add(other.values),
            bytes: self.bytes.saturating_add(other.bytes),
        }
    }

    /// Returns the size of this many copies.
    pub fn times(self, copies: usize) -> Size {
        Size {
            values: self.values.saturating_mul(copies),
            bytes: self.bytes.saturating_mul(copies),
        }
    }

    /// If this size is past `limit`, says which part of it, as in "more than 2 MiB".
    pub fn excess_over(self, limit: Size) -> Option<String> {
        if self.values > limit.values {
            return Some(format!("more than {} values", count(limit.values as u64)));
        }
        (self.bytes > limit.bytes).then(|| format!("more than {} MiB", limit.bytes >> 20))
    }
}

/// Returns an upper bound on a string's length in YAML, with its quotes, escapes and indentation.
fn written_length(text: &str, indent: usize) -> usize {
    let mut length = 8;
    for byte in text.bytes() {
        length += match byte {
            b'\n' => indent + 4,
            b'"' | b'\'' | b'\\' => 2,
            b' '..=b'~' => 1,
            _ => 4,
        };
    }
    length
}

/// The limit that a file has exceeded.
#[derive(Debug, thiserror::Error)]
pub(super) enum Excess {
    #[error("the file has {0}, counting each alias in full")]
    Expanded(String),
    #[error("a list or a map has more than {} entries", count(*.0 as u64))]
    Entries(usize),
    #[error("values are nested more than {0} levels deep")]
    Depth(usize),
    #[error("this alias is inside the value that it refers to")]
    Cycle,
}

/// Measures a document while it is parsed.
pub(super) struct Meter {
    limits: Limits,
    /// The size of everything so far.
    total: Size,
    /// The lists and maps that enclose the next event, outermost first.
    open: Vec<Collection>,
    /// The complete values that have an anchor, by the parser's anchor ID.
    anchored: HashMap<usize, Size>,
}

/// A list or a map that hasn't ended yet.
struct Collection {
    anchor: usize,
    is_map: bool,
    /// The total size before it began.
    before: Size,
    /// The number of keys and values directly in it.
    children: usize,
}

impl Meter {
    pub(super) fn new(limits: Limits) -> Meter {
        Meter { limits, total: Size::default(), open: Vec::new(), anchored: HashMap::new() }
    }

    /// Counts the next event, and fails if the document is now past a limit.
    pub(super) fn count(&mut self, event: &Event<'_>) -> Result<(), Excess> {
        let size = match event {
            Event::Scalar(text, _, anchor, _) => {
                let size = Size { values: 1, bytes: text.len() };
                self.remember(*anchor, size);
                size
            }
            Event::Alias(anchor) => *self.anchored.get(anchor).ok_or(Excess::Cycle)?,
            Event::SequenceStart(..) | Event::MappingStart(..) => Size { values: 1, bytes: 0 },
            _ => {
                self.close();
                return Ok(());
            }
        };

        let before = self.total;
        let is_key = self.add_child()?;
        self.total = before.plus(Size { values: size.values - usize::from(is_key), ..size });
        if let Some(excess) = self.total.excess_over(self.limits.expanded) {
            return Err(Excess::Expanded(excess));
        }

        if let Event::SequenceStart(anchor, _) | Event::MappingStart(anchor, _) = event {
            let is_map = matches!(event, Event::MappingStart(..));
            self.open.push(Collection { anchor: *anchor, is_map, before, children: 0 });
        }
        if self.open.len() > self.limits.depth {
            return Err(Excess::Depth(self.limits.depth));
        }
        Ok(())
    }

    /// Counts a child of the innermost collection, and returns whether it is a key.
    fn add_child(&mut self) -> Result<bool, Excess> {
        let Some(parent) = self.open.last_mut() else { return Ok(false) };
        parent.children += 1;

        let entries = if parent.is_map { parent.children / 2 } else { parent.children };
        if entries > self.limits.entries {
            return Err(Excess::Entries(self.limits.entries));
        }
        Ok(parent.is_map && parent.children % 2 == 1)
    }

    fn close(&mut self) {
        let Some(Collection { anchor, before, .. }) = self.open.pop() else { return };
        // A collection in a key's place was not counted as a value.
        let values = (self.total.values - before.values).max(1);
        self.remember(anchor, Size { values, bytes: self.total.bytes - before.bytes });
    }

    fn remember(&mut self, anchor: usize, size: Size) {
        // The parser gives the ID 0 to a value without an anchor.
        if anchor != 0 {
            self.anchored.insert(anchor, size);
        }
    }

    /// Returns the size of everything so far.
    pub(super) fn total(&self) -> Size {
        self.total
    }
}
