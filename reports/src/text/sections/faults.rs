//! The FAULTS section: each fault with its victims, its evidence and its cost.
//!
//! For example, a kill's row shows that it hit the leader n1, when it was active, how long writes
//! stopped, and how many were lost. The lines below the row show the plan, and evidence such as
//! `process 4701 of n1 ended, process 4731 replaced it`.

use splitbrain_history::Micros;
use splitbrain_judge::measure::schedule;
use splitbrain_record::{
    Effect, FaultRecord, OnLinks, RunRecord, TriggerRecord, process_name, units,
};

use crate::text::layout::{table, words};

/// The maximum number of links to name.
const LINKS_MAX: usize = 6;

/// Renders the faults in the order they started, each followed by its evidence.
pub(crate) fn section(run: &RunRecord) -> Vec<String> {
    if run.faults.is_empty() {
        return vec![String::new(), "FAULTS  none were planned".to_string()];
    }

    // Faults that never started come last.
    let began = |fault: &FaultRecord| fault.requested.or(fault.in_force);
    let mut faults: Vec<&FaultRecord> = run.faults.iter().collect();
    faults.sort_by_key(|fault| (began(fault).is_none(), began(fault), fault.id));

    let header = ["#", "fault", "hit", "active", "writes stopped", "recovery", "lost"];
    let rows: Vec<Vec<String>> = faults.iter().map(|fault| row(fault)).collect();
    let right_aligned = [0];
    let truncated_column = 2;
    let mut table_lines =
        table::blank(&header, &rows, &right_aligned, truncated_column).into_iter();

    let (seen, planned) = words::faults_seen(run);
    let title = format!("FAULTS  {seen} of {} took effect", units::count(planned));
    let mut lines = vec![String::new(), title];

    // The table's first line is the header. Every other line is a fault, and we add its evidence
    // below it.
    lines.extend(table_lines.next());
    for (line, fault) in table_lines.zip(faults) {
        lines.push(line);
        lines.extend(effect(fault));
    }

    lines.extend(timing(run));
    lines.extend(lost_writes_note(run));
    lines
}

/// Explains the `lost` column. Empty if no fault lost a write.
fn lost_writes_note(run: &RunRecord) -> Vec<String> {
    if !run.faults.iter().any(|fault| fault.lost_writes.is_some_and(|lost| lost > 0)) {
        return Vec::new();
    }

    let text = "acknowledged writes that were sent while the fault was active, or outside all \
                faults but nearest to this one; a write can count for several faults";
    table::wrapped("  lost: ", text)
}

/// Describes how far the faults were from their planned times, which matters for a replay.
fn timing(run: &RunRecord) -> Vec<String> {
    let Some(accuracy) = schedule::accuracy(run.load_began, &run.faults) else { return Vec::new() };
    let most = units::duration(accuracy.most);
    let conditions = run.faults.iter().filter(|fault| fault.planned.is_none()).count() as u64;
    let fixed = if conditions > 0 { "with a fixed time " } else { "" };

    let mut text = match accuracy.timed {
        1 if conditions == 0 => format!("the fault began within {most} of its planned time"),
        1 => format!("the one fault {fixed}began within {most} of it (fault {})", accuracy.worst.0),
        _ => format!(
            "{} of {} faults {fixed}began within {} of their planned times; median difference {}, \
             largest {most} (fault {})",
            units::count(accuracy.on_time),
            units::count(accuracy.timed),
            units::duration(schedule::ON_TIME),
            units::duration(accuracy.median),
            accuracy.worst.0
        ),
    };

    if conditions > 0 {
        text.push_str(&format!("; {} waited for a condition", units::count(conditions)));
    }
    table::wrapped("  timing: ", &text)
}

fn row(fault: &FaultRecord) -> Vec<String> {
    let in_force = match (fault.began(), fault.healed) {
        (Some(from), Some(to)) => units::stretch(from, to),
        (Some(from), None) => format!("{}, not healed", units::moment(from)),
        (None, _) => "never".to_string(),
    };
    vec![
        fault.id.0.to_string(),
        fault.kind.to_string(),
        words::victims(fault),
        in_force,
        stopped(fault),
        fault.recovered_after.map_or("-".to_string(), |time| time.to_string()),
        match fault.lost_writes {
            None => "-".to_string(),
            Some(lost) => units::count(lost),
        },
    ]
}

/// Formats a fault's outage, and the group that had it.
fn stopped(fault: &FaultRecord) -> String {
    let outage = words::outage(fault.unavailable);
    let group = fault.unavailable_group;
    if group.is_default() { outage } else { format!("{outage} ({group})") }
}

/// Renders the lines below a fault's row: its plan, its trigger, and what it did.
fn effect(fault: &FaultRecord) -> Vec<String> {
    let mut texts = vec![format!("planned: {}", fault.description)];
    texts.extend(describe_trigger(fault));

    texts.push(match &fault.effect {
        Effect::Seen(evidence) => format!("effect: {evidence}"),
        Effect::None(reason) => format!("NO EFFECT: {reason}"),
        Effect::Skipped(reason) => format!("skipped: {reason}"),
    });
    if let Some(failure) = &fault.failure {
        texts.extend(format!("FAILED: {failure}").lines().map(str::to_string));
    }

    if !fault.links.is_empty() {
        texts.push(describe_links(fault));
    }
    if let Some(backoff) = fault.backoff {
        let time = units::duration(backoff);
        texts.push(format!("TCP backed off for {time} after the heal; time limits exclude that"));
    }

    texts.iter().flat_map(|text| table::wrapped("     ", text)).collect()
}

/// Describes the event that a fault waited for, and how soon the fault followed it.
fn describe_trigger(fault: &FaultRecord) -> Option<String> {
    let TriggerRecord { node, what, at, .. } = fault.trigger.as_ref()?;
    let node = process_name(&fault.sidecars, *node);
    let mut text = format!("trigger: {node} {what} at {}", units::moment(*at));
    if let Some(active) = fault.in_force {
        let delay = active.saturating_sub(*at);
        text.push_str(&format!("; the fault was active {} later", units::duration(delay)));
    }
    Some(text)
}

/// Says what a fault did to which links: `cut: n1->n2 n2->n1`.
fn describe_links(fault: &FaultRecord) -> String {
    let action = match fault.on_links {
        OnLinks::Cut => "cut",
        OnLinks::CutByTurns => "cut repeatedly",
        OnLinks::Slowed => "slowed",
        OnLinks::Reset => "reset",
        OnLinks::Packets => "packets disturbed",
    };

    let named: Vec<String> = fault.links.iter().take(LINKS_MAX).map(ToString::to_string).collect();
    let mut text = format!("{action}: {}", named.join(" "));
    if fault.links.len() > LINKS_MAX {
        text.push_str(&format!(" and {} more", fault.links.len() - LINKS_MAX));
    }
    text
}

/// Returns the faults that were active at any time from `from` to `to`, inclusive.
pub(crate) fn in_force(faults: &[FaultRecord], from: Micros, to: Micros) -> Vec<&FaultRecord> {
    let began = |fault: &&FaultRecord| fault.began().is_some_and(|in_force| in_force <= to);
    let over = |fault: &&FaultRecord| fault.healed.is_some_and(|healed| healed <= from);
    faults.iter().filter(began).filter(|fault| !over(fault)).collect()
}

/// Describes the faults that were active at time `at`, or else the next or previous fault.
pub(crate) fn at(faults: &[FaultRecord], at: Micros) -> String {
    let time_from_start =
        |fault: &FaultRecord| units::duration(Micros(at.0.abs_diff(fault.began().unwrap_or(at).0)));

    let mut active = Vec::new();
    for fault in in_force(faults, at, at) {
        let time = time_from_start(fault);
        active.push(format!("{} had been active for {time}", words::fault(fault)));
    }
    if !active.is_empty() {
        return active.join(", ");
    }

    let to_come = faults.iter().filter(|fault| fault.began().is_some_and(|from| from > at));
    if let Some(next) = to_come.min_by_key(|fault| fault.began()) {
        let name = words::fault(next);
        let time = time_from_start(next);
        return format!("no fault was active, and {name} became active {time} later");
    }

    if let Some((healed, last)) = last_healed(faults, at) {
        let name = words::fault(last);
        let time = units::duration(at - healed);
        return format!("no fault was active; {name} had been healed {time} earlier");
    }

    "no fault was active".to_string()
}

/// Returns the last fault that was healed before `at`, and when it was healed.
fn last_healed(faults: &[FaultRecord], at: Micros) -> Option<(Micros, &FaultRecord)> {
    let healed = faults.iter().filter_map(|fault| Some((fault.healed?, fault)));
    healed.filter(|(healed, _)| *healed <= at).max_by_key(|(healed, _)| *healed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::samples::fault;

    #[test]
    fn faults_are_sorted_by_start_and_an_unobserved_outage_is_unknown() {
        let mut run = crate::tests::samples::release_gate().0.runs.remove(0);
        run.faults = vec![
            fault(1, "kill", &[1], 3_500_000, 4_000_000),
            fault(2, "pause", &[2], 2_000_000, 3_000_000),
        ];
        run.faults[0].planned = None;
        run.faults[1].lost_writes = Some(2);
        run.faults[1].unavailable =
            Some(splitbrain_record::Interval { at_least: Micros(0), at_most: None });

        let lines = section(&run);
        assert!(lines.iter().all(|line| line.chars().count() <= crate::text::WIDTH));
        insta::assert_snapshot!(lines.join("\n"), @"

        FAULTS  2 of 2 took effect
          #  fault  hit          active           writes stopped  recovery  lost
          2  pause  n2 (leader)  2.000 – 3.000 s  unknown         -         2
             planned: leader
             effect: seen
          1  kill   n1 (leader)  3.500 – 4.000 s  -               -         -
             planned: leader
             effect: seen
          timing: the one fault with a fixed time began within 1.24 s of it (fault 2); 1 waited for a
                  condition
          lost: acknowledged writes that were sent while the fault was active, or outside all faults but
                nearest to this one; a write can count for several faults
        ");
    }

    #[test]
    fn links_are_labelled_with_their_state() {
        let line = |on_links| {
            let mut fault = fault(1, "partition", &[1], 0, 1);
            (fault.links, fault.on_links) = (vec!["n1->n2".parse().unwrap()], on_links);
            effect(&fault).pop().unwrap()
        };
        assert_eq!(line(OnLinks::Cut).trim(), "cut: n1->n2");
        assert_eq!(line(OnLinks::CutByTurns).trim(), "cut repeatedly: n1->n2");
        assert_eq!(line(OnLinks::Slowed).trim(), "slowed: n1->n2");
        assert_eq!(line(OnLinks::Reset).trim(), "reset: n1->n2");
    }

    #[test]
    fn a_failure_of_the_target_is_shown_below_its_fault() {
        let mut fault = fault(1, "kill", &[1], 0, 1);
        fault.failure = Some(splitbrain_record::TargetFailure {
            summary: "n1 did not answer for 15 s".to_string(),
            log_line: None,
            details: "\n  = help: see its log".to_string(),
        });
        let lines = effect(&fault);
        let shown: Vec<&str> = lines.iter().skip(2).map(|line| line.trim()).collect();
        assert_eq!(shown, ["FAILED: n1 did not answer for 15 s", "= help: see its log"]);
    }
}
