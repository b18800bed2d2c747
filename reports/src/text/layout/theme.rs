//! Glyphs, character sets and colors.
//!
//! A document has plain Unicode. [`finish`] can convert it to ASCII, and colors the verdict
//! words. Each character maps to exactly one ASCII character, so that columns stay aligned. For
//! example, the bars `▁▄█` become `.=@`. Color never carries any information by itself.

use splitbrain_judge::measure::cluster::NodeState;
use splitbrain_judge::measure::group_timeline::GroupState;
use splitbrain_record::{FaultId, page};

/// What the output device supports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Style {
    /// The character set.
    pub charset: Charset,
    /// Whether to use color escape codes. Off for files and pipes.
    pub color: bool,
}

/// The characters that a report may use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Charset {
    /// Block elements for bars, dashes and dots.
    #[default]
    Unicode,
    /// ASCII only, with the same column widths.
    Ascii,
}

/// The bar heights, from lowest to highest.
pub(crate) const LEVELS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// Marks a column in which every request failed. A space means that there was no request.
pub(crate) const ZERO: char = '0';

/// Marks a column in which all nodes held the same data.
pub(crate) const EQUAL: char = '=';

/// Marks a column with nothing to show.
pub(crate) const NOTHING: char = ' ';

/// Returns a node state's glyph and its label in the legend.
pub(crate) fn node(state: NodeState) -> (char, &'static str) {
    match state {
        NodeState::Unknown => (NOTHING, "unknown"),
        NodeState::Down => ('-', "down"),
        NodeState::Paused => ('p', "paused"),
        NodeState::Silent => ('?', "no response"),
        NodeState::Up => ('u', "up"),
        NodeState::Follower => ('f', "follower"),
        NodeState::Candidate => ('c', "candidate"),
        NodeState::Leader => ('L', "leader"),
        NodeState::CutOff => ('x', "cut off"),
        NodeState::CutOffLeader => ('X', "cut-off leader"),
    }
}

/// Returns a group state's glyph and its meaning. Leaders after n9 are shown as letters.
pub(crate) fn group(state: GroupState) -> (char, &'static str) {
    match state {
        GroupState::Led(node) => (char::from_digit(node.0.into(), 36).unwrap_or('+'), "led"),
        GroupState::NoLeader => ('.', "no leader"),
        GroupState::SplitBrain => ('!', "several leaders"),
        GroupState::Failing => ('_', "all writes fail"),
        GroupState::Up => ('u', "no roles"),
    }
}

/// Returns a fault's glyph: its number in base 36, so that it fits in one column.
pub(crate) fn fault(id: FaultId) -> char {
    char::from_digit(id.0 % 36, 36).unwrap_or('*')
}

/// Joins lines into the final text, wrapped to the screen and in the given style. The result ends
/// with a newline.
pub(crate) fn finish(lines: &[String], style: &Style) -> String {
    let mut text = String::new();
    let printable = lines.iter().flat_map(|line| line.split('\n')).map(page::without_controls);
    for line in printable.flat_map(|line| page::fit(&line)) {
        let line = match style.charset {
            Charset::Unicode => line.trim_end().to_string(),
            Charset::Ascii => line.trim_end().chars().map(ascii).collect(),
        };
        text.push_str(&if style.color { paint(&line) } else { line });
        text.push('\n');
    }
    text
}

/// Converts a character to a single ASCII character, so that columns stay aligned.
fn ascii(glyph: char) -> char {
    const LEVELS_ASCII: [char; 8] = ['.', ':', '-', '=', '+', '*', '#', '@'];
    if let Some(level) = LEVELS.iter().position(|level| *level == glyph) {
        return LEVELS_ASCII[level];
    }
    match glyph {
        '·' | '–' | '—' => '-',
        '✓' => '+',
        '✗' => 'x',
        'σ' => 's',
        'µ' => 'u',
        glyph if glyph.is_ascii() => glyph,
        _ => '?',
    }
}

const GOOD: &str = "\x1b[32m";
const BAD: &str = "\x1b[31m";
const DOUBTFUL: &str = "\x1b[33m";
const TITLE: &str = "\x1b[1m";
const PLAIN: &str = "\x1b[0m";

/// The words that are colored.
const WORDS: [(&str, &str); 11] = [
    ("✓", GOOD),
    ("✗", BAD),
    ("NO EFFECT", DOUBTFUL),
    ("FAIL", BAD),
    ("HARNESS BUG", BAD),
    ("BROKEN", BAD),
    ("ERROR", DOUBTFUL),
    ("Warning", DOUBTFUL),
    ("UNDECIDED", DOUBTFUL),
    ("STOPPED", DOUBTFUL),
    ("PASS", GOOD),
];

/// Colors a line's verdict words, and its title if it has one.
fn paint(line: &str) -> String {
    let painted = paint_words(line);

    // A title is in capitals, and ends at the first double space.
    let title = line.split("  ").next().unwrap_or_default();
    let is_title = title.len() > 2 && title.chars().all(|c| c.is_ascii_uppercase() || c == ' ');
    if is_title && !WORDS.iter().any(|(word, _)| *word == title) {
        return format!("{TITLE}{title}{PLAIN}{}", &painted[title.len()..]);
    }
    painted
}

/// Colors each of [`WORDS`] where it occurs as a whole word.
fn paint_words(line: &str) -> String {
    let mut painted = String::new();
    let mut rest = line;
    let mut at_word_start = true;
    while let Some(glyph) = rest.chars().next() {
        if at_word_start
            && let Some((word, color)) = WORDS.iter().find(|(word, _)| starts_with_word(rest, word))
        {
            painted.push_str(&format!("{color}{word}{PLAIN}"));
            rest = &rest[word.len()..];
            at_word_start = false;
            continue;
        }

        painted.push(glyph);
        rest = &rest[glyph.len_utf8()..];
        // A hyphen does not end a word, since `not-PASS` may be a run's name.
        at_word_start = !(glyph.is_alphanumeric() || glyph == '-' || glyph == '_');
    }
    painted
}

/// Whether `text` begins with `word`, and no letter or digit follows it.
fn starts_with_word(text: &str, word: &str) -> bool {
    text.strip_prefix(word).is_some_and(|after| !after.starts_with(char::is_alphanumeric))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finished(line: &str, charset: Charset, color: bool) -> String {
        finish(&[line.to_string()], &Style { charset, color })
    }

    #[test]
    fn ascii_keeps_every_column() {
        let bars = "  ops/s  ▁▂▃▄▅▆▇█ 0 · 2.1 – 5.2 s é";
        let ascii = finished(bars, Charset::Ascii, false);
        assert_eq!(ascii, "  ops/s  .:-=+*#@ 0 - 2.1 - 5.2 s ?\n");
        assert_eq!(ascii.trim_end().chars().count(), bars.chars().count());
    }

    #[test]
    fn escape_sequences_in_a_record_do_not_reach_the_terminal() {
        assert_eq!(finished("a\x1b[2Jb\u{9b}c\rd", Charset::Unicode, true), "a [2Jb c d\n");
    }

    #[test]
    fn only_verdict_words_and_titles_are_colored() {
        let painted = finished("  FAIL  run-PASS  PASSAGE  PASS", Charset::Unicode, true);
        assert_eq!(painted, "  \x1b[31mFAIL\x1b[0m  run-PASS  PASSAGE  \x1b[32mPASS\x1b[0m\n");
        let title = finished("FAULTS  a fault", Charset::Unicode, true);
        assert_eq!(title, "\x1b[1mFAULTS\x1b[0m  a fault\n");
        assert!(!finished("  FAIL", Charset::Unicode, false).contains('\x1b'));
    }
}
