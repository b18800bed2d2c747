//! The FAULTS section: each fault with its victims, its cost and its evidence.
//!
//! For example, a kill's row shows that it hit the leader n1, when it was active, how long writes
//! stopped, and how many were lost. The lines below the table show the plan, and evidence such as
//! `process 4701 of n1 ended, process 4731 replaced it`.

use splitbrain_judge::measure::schedule;
use splitbrain_record::{
    Effect, FaultRecord, OnLinks, RunRecord, TriggerRecord, process_name, units,
};

use crate::text::layout::document::Document;
use crate::text::layout::table::Table;
use crate::text::layout::words;

/// The maximum number of links to name.
const LINKS_MAX: usize = 6;

/// Adds the faults in the order they started.
pub(crate) fn section(doc: &mut Document, run: &RunRecord) {
    if run.faults.is_empty() {
        return doc.heading("FAULTS", "none were planned");
    }
    let (seen, planned) = words::faults_seen(run);
    doc.heading("FAULTS", &format!("{seen} of {} took effect", units::counted(planned, "fault")));

    // Faults that never started come last.
    let began = |fault: &FaultRecord| fault.requested.or(fault.in_force);
    let mut faults: Vec<&FaultRecord> = run.faults.iter().collect();
    faults.sort_by_key(|fault| (began(fault).is_none(), began(fault), fault.id));

    let header = ["#", "fault", "hit", "active", "timing", "writes stopped", "recovery", "lost"];
    let rows = faults.iter().map(|fault| row(run, fault)).collect();
    doc.table(Table::new(&header, rows).right_aligned(&[0]));

    for fault in faults {
        doc.item(&format!("  {:<3}", fault.id.0), &format!("planned: {}", fault.description));
        doc.items("     ", effect(fault));
    }
}

fn row(run: &RunRecord, fault: &FaultRecord) -> Vec<String> {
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
        words::duration_cell(schedule::miss(run.load_began, fault)),
        stopped(fault),
        words::outage(fault.recovered_after),
        fault.lost_writes.map_or("-".to_string(), units::count),
    ]
}

/// Formats a fault's outage, and the group that had it.
fn stopped(fault: &FaultRecord) -> String {
    let outage = words::outage(fault.unavailable);
    let group = fault.unavailable_group;
    if group.is_default() { outage } else { format!("{outage} ({group})") }
}

/// Describes a fault's trigger, and what the fault did.
fn effect(fault: &FaultRecord) -> Vec<String> {
    let mut texts: Vec<_> = describe_trigger(fault).into_iter().collect();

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
    texts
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
        OnLinks::SlightlySlowed | OnLinks::Slowed => "slowed",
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

#[cfg(test)]
mod tests {
    use splitbrain_history::Micros;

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

        let mut doc = Document::default();
        section(&mut doc, &run);
        let lines = doc.lines();
        assert!(lines.iter().all(|line| line.chars().count() <= crate::text::WIDTH));
        insta::assert_snapshot!(lines.join("\n"), @"
        FAULTS  2 of 2 faults took effect
          #  fault  hit          active           timing  writes stopped  recovery  lost
          2  pause  n2 (leader)  2.000 – 3.000 s  1.24 s  unknown         -         2
          1  kill   n1 (leader)  3.500 – 4.000 s  -       -               -         -
          2  planned: leader
             effect: seen
          1  planned: leader
             effect: seen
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
        let shown: Vec<&str> = lines.iter().skip(1).map(|line| line.trim()).collect();
        assert_eq!(shown, ["FAILED: n1 did not answer for 15 s", "= help: see its log"]);
    }
}
