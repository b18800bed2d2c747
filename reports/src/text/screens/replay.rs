//! The REPLAY section, which compares a replay with the recorded run.
//!
//! A replay follows the same plan, but not the same thread timing. For example, a different node
//! may win the election, so the same kill hits n2 instead of n1. We show such differences, so that
//! the user can tell how faithful the replay was.

use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_judge::measure::schedule::{FaultTiming, ON_TIME};
use splitbrain_record::{FaultId, FaultKind, RunRecord, TargetRecord, units};

use crate::text::Style;
use crate::text::layout::document::Document;
use crate::text::layout::table::Table;
use crate::text::layout::words;

/// A run and its replay.
#[derive(Clone, Debug)]
pub struct Replay<'a> {
    /// The recorded run's directory.
    pub of: &'a str,
    /// The recorded run, if its summary still exists.
    pub then: Option<&'a RunRecord>,
    /// The replay.
    pub now: &'a RunRecord,
    /// The replay's faults.
    pub faults: Vec<ReplayedFault>,
    /// One line for each difference from the recorded run.
    pub notes: &'a [String],
}

/// A fault with its timing in both runs.
#[derive(Clone, Debug)]
pub struct ReplayedFault {
    /// The fault's number in the replay.
    pub id: FaultId,
    /// The kind of fault.
    pub kind: FaultKind,
    /// Whether the fault waits for a condition, in which case its start times aren't comparable.
    pub on_condition: bool,
    /// The timing and victims in the recorded run.
    pub then: FaultTiming,
    /// The timing and victims in the replay.
    pub now: FaultTiming,
}

/// Renders the section, which is printed above the replay's report.
pub fn replay(replay: &Replay<'_>, style: &Style) -> String {
    let mut fields = vec![
        ("binary", binary(replay.then.map(|run| &run.target), &replay.now.target)),
        ("found", found(replay.then, replay.now)),
    ];
    let faults = &replay.faults;
    if !faults.is_empty() {
        fields.extend([
            ("order", order(faults)),
            ("times", times(faults)),
            ("victims", victims(faults)),
        ]);
    }

    let mut doc = Document::default();
    doc.heading("REPLAY", &format!("of {}", replay.of));
    doc.fields(fields);
    if !faults.is_empty() {
        let header = ["#", "fault", "began then", "began now", "off by", "hit then", "hit now"];
        doc.table(
            Table::new(&header, faults.iter().map(fault).collect()).right_aligned(&[0, 2, 3, 4]),
        );
        doc.item("  began: ", "since the load began");
    }
    doc.items("  note: ", replay.notes);
    doc.text(style)
}

fn binary(then: Option<&TargetRecord>, now: &TargetRecord) -> String {
    let short = |hash: &str| hash.chars().take(12).collect::<String>();
    match then {
        None => format!("{}; the recorded run's is unknown", short(&now.binary)),
        Some(then) if then.binary == now.binary => format!("{}, the same", short(&now.binary)),
        Some(then) => format!(
            "ANOTHER BUILD: {} {} now, {} {} then",
            now.version,
            short(&now.binary),
            then.version,
            short(&then.binary)
        ),
    }
}

fn found(then: Option<&RunRecord>, now: &RunRecord) -> String {
    let then = match then {
        Some(then) => format!("{} ({})", words::finding(then), words::result(then.result)),
        None => "not known".to_string(),
    };
    format!("{} ({}) now, {then} then", words::finding(now), words::result(now.result))
}

/// Returns the fault numbers in the order that the faults started.
fn begun(faults: &[ReplayedFault], when: impl Fn(&ReplayedFault) -> &FaultTiming) -> Vec<String> {
    let began = |fault: &ReplayedFault| Some((when(fault).requested?, fault.id));
    let mut begun: Vec<(Micros, FaultId)> = faults.iter().filter_map(began).collect();
    begun.sort();
    begun.into_iter().map(|(_, id)| id.0.to_string()).collect()
}

fn order(faults: &[ReplayedFault]) -> String {
    let then = begun(faults, |fault| &fault.then);
    let now = begun(faults, |fault| &fault.now);
    if then == now {
        format!("the same, {}", units::counted(now.len() as u64, "fault"))
    } else {
        format!("DIFFERS: {} now, {} then", now.join(" "), then.join(" "))
    }
}

/// Returns how far apart a fault's two start times are, or `None` unless it started in both runs.
fn offset(fault: &ReplayedFault) -> Option<Micros> {
    Some(Micros(fault.now.requested?.0.abs_diff(fault.then.requested?.0)))
}

/// Describes how closely the replay's faults matched their start times in the recorded run. We only
/// count the faults that wait for a condition, since they have no fixed time.
fn times(faults: &[ReplayedFault]) -> String {
    let waited = match faults.iter().filter(|fault| fault.on_condition).count() as u64 {
        0 => String::new(),
        count => format!("; {} waited for a condition instead", units::counted(count, "fault")),
    };

    let timed = faults.iter().filter(|fault| !fault.on_condition);
    let mut offsets: Vec<(Micros, FaultId)> =
        timed.filter_map(|fault| Some((offset(fault)?, fault.id))).collect();
    offsets.sort();
    let Some((largest, worst_fault)) = offsets.last() else {
        return format!("no fault with a time began both times{waited}");
    };

    let (median, _) = offsets[offsets.len() / 2];
    let on_time = offsets.iter().filter(|(offset, _)| *offset <= ON_TIME).count() as u64;
    format!(
        "{} of {} began within {} of the recorded times; median difference {}, largest {} (fault \
         {}){waited}",
        units::count(on_time),
        units::counted(offsets.len() as u64, "fault"),
        units::duration(ON_TIME),
        units::duration(median),
        units::duration(*largest),
        worst_fault.0
    )
}

fn victims(faults: &[ReplayedFault]) -> String {
    let both: Vec<&ReplayedFault> = faults.iter().filter(|fault| offset(fault).is_some()).collect();
    let same = both.iter().filter(|fault| fault.then.victims == fault.now.victims).count() as u64;
    format!("the same in {} of {}", units::count(same), units::counted(both.len() as u64, "fault"))
}

fn fault(fault: &ReplayedFault) -> Vec<String> {
    let moment = |at: Option<Micros>| at.map_or("not begun".to_string(), units::moment);
    let nodes = |nodes: &[NodeId]| match nodes {
        [] => "-".to_string(),
        nodes => words::nodes(nodes),
    };
    vec![
        fault.id.0.to_string(),
        fault.kind.to_string(),
        moment(fault.then.requested),
        moment(fault.now.requested),
        words::duration_cell(offset(fault)),
        nodes(&fault.then.victims),
        nodes(&fault.now.victims),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::samples;

    fn fault_timings(requested: u64, victim: u16) -> FaultTiming {
        FaultTiming { requested: Some(Micros(requested)), victims: vec![NodeId(victim)] }
    }

    #[test]
    fn a_replay_says_what_was_the_same_and_what_was_not() {
        let (suite, _) = samples::lost_write_on_raft();
        let then = suite.runs.last().unwrap();
        let mut now = suite.runs.first().unwrap().clone();
        let kill = |id, then, now| ReplayedFault {
            id: FaultId(id),
            kind: FaultKind::Kill,
            on_condition: false,
            then,
            now,
        };
        let faults = vec![
            kill(1, fault_timings(1_000_000, 1), fault_timings(1_001_300, 1)),
            kill(2, fault_timings(4_000_000, 3), fault_timings(4_070_000, 2)),
            kill(3, FaultTiming::default(), fault_timings(9_000_000, 2)),
        ];
        let text = replay(
            &Replay {
                of: "runs/latest/leader-killed",
                then: Some(then),
                now: &now,
                faults: faults[..2].to_vec(),
                notes: &[],
            },
            &Style::default(),
        );
        insta::assert_snapshot!(text);
        now.target.binary = "1d0e".repeat(16);
        let text = replay(
            &Replay {
                of: "runs/latest/leader-killed",
                then: Some(then),
                now: &now,
                faults,
                notes: &["fault 2 was not injected in the recorded run and is left out".to_string()],
            },
            &Style::default(),
        );
        insta::assert_snapshot!(text);
    }
}
