//! Reduces the system calls of a recording to crash points: before each distinct call, and after it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use glob::Pattern;
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_record::CallRecord;
use splitbrain_runner::faults::Selector;
use splitbrain_runner::faults::trigger::{Awaited, EventKind};
use splitbrain_testbed::FileCall;

/// One recorded system call.
#[derive(Clone, Debug)]
pub(super) struct RecordedCall {
    pub at: Micros,
    pub node: NodeId,
    pub call: FileCall,
    /// The file, or its old and its new name.
    pub files: Vec<String>,
}

/// A family of calls with the patterns of its files. It is the same in every run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Site {
    call: FileCall,
    files: Vec<String>,
}

impl RecordedCall {
    pub(super) fn site(&self) -> Site {
        Site { call: self.call, files: self.files.iter().map(|file| pattern(file)).collect() }
    }
}

impl Site {
    /// Returns the event of the last of `calls`, which has this site. A pattern can match other sites too,
    /// so the calls are counted as a trigger counts them.
    fn awaited<'a>(&self, calls: impl Iterator<Item = &'a RecordedCall>) -> Awaited {
        let files = Pattern::new(&self.files[0]).unwrap_or_default();
        let matches = |call: &&RecordedCall| {
            call.call == self.call && call.files.iter().any(|file| files.matches(file))
        };
        Awaited {
            pattern: Some(self.files[0].clone()),
            nth: Some(calls.filter(matches).count() as u32).filter(|nth| *nth > 1),
            ..Awaited::first(EventKind::for_call(self.call))
        }
    }

    /// Returns whether a recorded call has this site.
    pub(super) fn matches(&self, call: &CallRecord) -> bool {
        let files: Vec<String> = call.files.iter().map(|file| pattern(file)).collect();
        call.name == self.call.name() && files == self.files
    }
}

impl fmt::Display for Site {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {}", self.call.name(), self.files.join(" to "))
    }
}

/// Returns a glob pattern in which `*` replaces the parts of a name that change between runs: decimal and
/// hexadecimal numbers, and random identifiers.
fn pattern(file: &str) -> String {
    let mut pattern = String::new();
    let characters: Vec<char> = file.chars().collect();
    for word in characters.chunk_by(|a, b| a.is_alphanumeric() == b.is_alphanumeric()) {
        if is_number_or_identifier(word) {
            pattern.push('*');
            continue;
        }

        // In a word such as `tmp482913`, only the digits change.
        for part in word.chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit()) {
            if part[0].is_ascii_digit() {
                pattern.push('*');
            } else {
                pattern.push_str(&Pattern::escape(&String::from_iter(part)));
            }
        }
    }
    pattern
}

/// Returns whether a word is a decimal or hexadecimal number, or looks like a random identifier.
fn is_number_or_identifier(word: &[char]) -> bool {
    let digits = word.iter().filter(|c| c.is_ascii_digit()).count();
    let capitals = word.iter().filter(|c| c.is_ascii_uppercase()).count();

    let is_number = digits > 0 && word.iter().all(char::is_ascii_hexdigit);
    let is_mixed = capitals > 0 && capitals < word.len() && capitals + digits >= 2;
    is_number || (word.len() >= 8 && is_mixed)
}

/// A moment at which a node can crash: just before one of its system calls.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Point {
    /// The site of the call that is not executed any more.
    pub site: Site,
    /// The calls that lead there. The last one has `site`.
    pub events: Vec<Awaited>,
    /// A description, such as "write of wal/* after sync of snapshot".
    pub title: String,
    /// The description of its first event alone, such as "sync of snapshot".
    pub first_title: String,
    /// The time of the call in the recording.
    pub at: Micros,
}

impl Point {
    /// Returns whether it is just before or after a rename or a deletion.
    pub(super) fn changes_names(&self) -> bool {
        self.events
            .iter()
            .any(|awaited| matches!(awaited.event, EventKind::FileRename | EventKind::FileUnlink))
    }

    /// Returns the point before `next`, which is the call that the same node makes after that of this point.
    fn followed_by(self, next: &RecordedCall) -> Point {
        let site = next.site();
        let awaited = site.awaited(std::iter::once(next));

        let mut events = self.events;
        events.push(Awaited { node: Some(Selector::Source), ..awaited });
        let title = format!("{site} after {}", self.title);
        Point { site, events, title, first_title: self.first_title, at: next.at }
    }
}

/// Chooses the moments among the recorded system `calls` at which a node is to crash. The site of a call is
/// its kind and the pattern of its files, such as "sync of wal/*". Each site that is not `known` gets:
///
/// - a point before each of its first `depth` calls;
/// - a point after its first call, to test the state that this call leaves. A crash can only be placed
///   before a call, so this point is before the same node's next call: "write of log after sync of wal/*".
///   It is left out if that next call has the same site, or has a point anyway.
pub(super) fn points(calls: &[RecordedCall], depth: u32, known: &BTreeSet<Site>) -> Vec<Point> {
    let mut points = Vec::new();
    let mut counts: BTreeMap<Site, u32> = BTreeMap::new();
    // For each node that has just made the first call of a site: the point before that call. The point
    // after it is derived from that one at the node's next call.
    let mut first_calls: BTreeMap<NodeId, Point> = BTreeMap::new();

    for (index, call) in calls.iter().enumerate() {
        let site = call.site();
        let count = counts.entry(site.clone()).or_default();
        *count += 1;
        let preceding_first_call = first_calls.remove(&call.node);

        let gets_own_point = *count <= depth && !known.contains(&site);
        if gets_own_point {
            let is_first = *count == 1;
            let title = if is_first { site.to_string() } else { format!("{site} #{count}") };
            // The trigger of the crash finds this call again by counting the like calls up to it.
            let events = vec![site.awaited(calls[..=index].iter())];
            let point = Point { site, events, first_title: title.clone(), title, at: call.at };
            if is_first {
                first_calls.insert(call.node, point.clone());
            }
            points.push(point);
        } else if let Some(first_call) = preceding_first_call
            && first_call.site != site
        {
            points.push(first_call.followed_by(call));
        }
    }
    points
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses calls such as "1 sync wal/7, 2 rename a b".
    fn calls(text: &str) -> Vec<RecordedCall> {
        let call = |text: &str| {
            let words: Vec<&str> = text.split(' ').collect();
            RecordedCall {
                at: Micros(0),
                node: NodeId(words[0].parse().unwrap()),
                call: FileCall::ALL.into_iter().find(|call| call.name() == words[1]).unwrap(),
                files: words[2..].iter().map(ToString::to_string).collect(),
            }
        };
        text.split(", ").map(call).collect()
    }

    fn titles(points: &[Point]) -> Vec<&str> {
        points.iter().map(|point| point.title.as_str()).collect()
    }

    #[test]
    fn numbers_and_random_identifiers_become_wildcards() {
        for (file, expected) in [
            ("wal/0000000a-00000ff0.wal", "wal/*-*.wal"),
            ("snap/tmp482913", "snap/tmp*"),
            ("snap/db", "snap/db"),
            ("v-2/acceptedEpoch", "v-*/acceptedEpoch"),
            ("MANIFEST", "MANIFEST"),
            ("groups/S-xQpLmnab/[a]", "groups/S-*/[[]a[]]"),
        ] {
            assert_eq!(pattern(file), expected);
            assert!(Pattern::new(expected).unwrap().matches(file), "{file}");
        }
    }

    #[test]
    fn there_is_a_point_before_and_after_each_distinct_call() {
        let calls = calls("1 write w1, 1 sync w1, 2 write w1, 1 write w2, 1 sync w2, 1 rename t s");
        let all = points(&calls, 1, &BTreeSet::new());
        let after = "write of w* after sync of w*";
        assert_eq!(titles(&all), ["write of w*", "sync of w*", after, "rename of t to s"]);
        assert_eq!(all[2].events[1].node, Some(Selector::Source));

        let known = calls[..2].iter().map(RecordedCall::site).collect();
        assert_eq!(titles(&points(&calls, 1, &known)), ["rename of t to s"]);
        assert!(titles(&points(&calls, 2, &BTreeSet::new())).contains(&"sync of w* #2"));
    }

    #[test]
    fn calls_of_other_sites_that_match_the_pattern_are_counted() {
        let points = points(&calls("1 sync s.1.tmp, 1 sync s.1"), 1, &BTreeSet::new());
        assert_eq!(points[1].events[0].nth, Some(2));

        let sync_of = |file: &str| CallRecord { name: "sync".into(), files: vec![file.into()] };
        assert!(points[1].site.matches(&sync_of("s.7")));
        assert!(!points[1].site.matches(&sync_of("s.7.tmp")));
    }
}
