//! Folds the lines that a node repeats with other numbers, even if other lines come between them.
//!
//! For example, 300 lines from `n1 | retry 1` to `n1 | retry 300` become
//! `n1 | retry 1  [300 times, until 4.20]`.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;

/// How many bytes of different lines we hold back. After that, folding starts over.
const HELD_MAX: usize = 1 << 20;

/// The lines that we hold back until we know how often they repeat.
#[derive(Default)]
pub(super) struct Folder {
    lines: Vec<Line>,
    /// Indexes into `lines`, by node and text without numbers.
    known: HashMap<(NodeId, String), usize>,
    bytes: usize,
}

struct Line {
    text: String,
    count: u64,
    last: Micros,
}

impl Folder {
    /// Adds a line that has no newline. Appends to `out` if it can't hold any more.
    pub(super) fn add(
        &mut self,
        at: Micros,
        node: NodeId,
        prefix: &str,
        line: &str,
        out: &mut String,
    ) {
        // A stack trace's frames are indented, and may differ only in their line numbers.
        if !line.starts_with(char::is_whitespace) {
            match self.known.entry((node, without_numbers(line))) {
                Entry::Vacant(entry) => _ = entry.insert(self.lines.len()),
                Entry::Occupied(entry) => {
                    let first = &mut self.lines[*entry.get()];
                    first.count += 1;
                    first.last = at;
                    return;
                }
            }
        }

        self.bytes += prefix.len() + line.len();
        self.lines.push(Line { text: format!("{prefix}{line}"), count: 1, last: at });
        if self.bytes >= HELD_MAX {
            self.flush(out);
        }
    }

    /// Appends the lines so far to `out`, and forgets them.
    pub(super) fn flush(&mut self, out: &mut String) {
        for Line { text, count, last } in std::mem::take(self).lines {
            *out += &text;
            if count > 1 {
                *out += &format!("  [{count} times, until {:.2}]", last.as_secs_f64());
            }
            out.push('\n');
        }
    }
}

/// Replaces each run of digits with a single zero, except in a node's name.
fn without_numbers(line: &str) -> String {
    let mut text = String::with_capacity(line.len());
    for word in line.split_inclusive(|c: char| !c.is_alphanumeric()) {
        if word.strip_prefix('n').is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()))
        {
            text += word;
            continue;
        }

        for character in word.chars() {
            if !character.is_ascii_digit() {
                text.push(character);
            } else if !text.ends_with('0') {
                text.push('0');
            }
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_nodes_repetitions_fold_into_the_first_but_stack_frames_do_not() {
        let lines = [
            (1, "retry 9"),
            (2, "retry 9"),
            (1, " at a:1"),
            (1, " at a:2"),
            (1, "retry 10"),
            (1, "retry now"),
        ];
        let (mut folder, mut out) = (Folder::default(), String::new());
        for (second, (node, line)) in (0..).zip(lines) {
            folder.add(
                Micros(second * 1_000_000),
                NodeId(node),
                &format!("n{node}|"),
                line,
                &mut out,
            );
        }
        folder.flush(&mut out);

        let expected =
            "n1|retry 9  [2 times, until 4.00]\nn2|retry 9\nn1| at a:1\nn1| at a:2\nn1|retry now\n";
        assert_eq!(out, expected);
    }

    #[test]
    fn the_name_of_a_node_is_not_a_number() {
        assert_eq!(without_numbers("12:07 lost n2 after 15ms"), "0:0 lost n2 after 0ms");
    }

    #[test]
    fn different_lines_are_not_held_forever() {
        let (mut folder, mut out) = (Folder::default(), String::new());
        for length in 1..2000 {
            folder.add(Micros(0), NodeId(1), "", &"x".repeat(length), &mut out);
            assert!(folder.bytes < HELD_MAX);
        }
        folder.flush(&mut out);
        assert_eq!(out.lines().count(), 1999);
    }
}
