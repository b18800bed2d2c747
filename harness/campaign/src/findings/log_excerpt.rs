//! Selects the log lines around an event. We quote each message only once per node, because a store
//! that logs every request or connection would otherwise fill the excerpt with them.

use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;

use super::log_lines;
use crate::campaign::trial::LinePattern;

/// How many lines we keep up to the event, and how many after it.
const LINES_BEFORE: usize = 5;
const LINES_AFTER: usize = 4;

pub(super) struct Line {
    pub at: Micros,
    pub node: NodeId,
    pub text: String,
    /// The pattern that we use to spot repeats. `None` in a stack trace, whose frames may differ
    /// only in their line numbers.
    message: Option<LinePattern>,
}

impl Line {
    fn repeats(&self, other: &Line) -> bool {
        self.node == other.node && self.message.is_some() && self.message == other.message
    }
}

/// The lines around the first event, or the last lines if there is no event.
#[derive(Default)]
pub(super) struct LogExcerpt {
    pub event: Option<Micros>,
    before: Vec<Line>,
    after: Vec<Line>,
}

impl LogExcerpt {
    /// Adds the log's next line, unless the excerpt is complete.
    pub(super) fn add(&mut self, at: Micros, node: NodeId, text: &str, is_event: bool) {
        if self.after.len() == LINES_AFTER {
            return;
        }

        let message = log_lines::is_message(text).then(|| log_lines::pattern(text));
        let line = Line { at, node, text: text.to_string(), message };

        if self.event.is_none() {
            self.event = is_event.then_some(at);
            self.before.retain(|earlier| !line.repeats(earlier));
            self.before.push(line);
            self.before.drain(..self.before.len().saturating_sub(LINES_BEFORE));
        } else if !self.lines().any(|earlier| line.repeats(earlier)) {
            self.after.push(line);
        }
    }

    pub(super) fn lines(&self) -> impl Iterator<Item = &Line> {
        self.before.iter().chain(&self.after)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_messages_are_dropped_but_stack_frames_are_kept() {
        let crash = ["fatal error", "\tat Log.append(Log.java:3)", "\tat Log.append(Log.java:9)"];
        let log = [
            &["disk full"][..],
            &["opened session 1"; 9],
            &crash,
            &["opened session 2"; 9],
            &["exiting now"],
        ];

        let mut excerpt = LogExcerpt::default();
        for (at, text) in (0..).zip(log.concat()) {
            excerpt.add(Micros(at), NodeId(1), text, text == "fatal error");
        }

        let quoted: Vec<_> = excerpt.lines().map(|line| line.text.as_str()).collect();
        assert_eq!(
            quoted,
            [&["disk full", "opened session 1"][..], &crash, &["exiting now"]].concat()
        );
        assert_eq!(excerpt.event, Some(Micros(10)));
    }
}
