//! What may point toward a failure's cause: unusual log lines, and the bytes that disk faults lost.

use std::cmp::Reverse;

use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_judge::{violation, wording};
use splitbrain_record::{
    DamagedFile, DiskDamage, Event, FaultRecord, OnData, RunRecord, UnusualLine, process_name,
    units,
};

use super::symptoms::Medium;
use crate::text::RunDetail;
use crate::text::layout::document::Document;
use crate::text::layout::{table, words};

/// How many log lines the screen has room for, and how many characters of each.
const LINES_ON_SCREEN: usize = 2;
const CHARACTERS_ON_SCREEN: usize = 100;

/// How many faults the report lists, how many files for each node, and how many ranges for each file.
const FAULTS_SHOWN: usize = 3;
const FILES_SHOWN: usize = 4;
const RANGES_SHOWN: usize = 4;

/// Quotes the log lines that set a failed run apart.
pub(crate) fn log_lines(doc: &mut Document, detail: &RunDetail, medium: Medium) {
    let Some(unusual) = &detail.unusual_lines else { return };
    let (count, characters) = match medium {
        Medium::Summary => (0, 0),
        Medium::Screen => (LINES_ON_SCREEN, CHARACTERS_ON_SCREEN),
        Medium::Report | Medium::Page => (usize::MAX, usize::MAX),
    };
    let mut lines: Vec<&UnusualLine> = unusual.lines.iter().take(count).collect();
    if lines.is_empty() {
        return;
    }
    lines.sort_by_key(|line| line.at);

    let title = match unusual.passing_runs {
        0 => "Logged only after the first fault (no passing run to compare with):".to_string(),
        runs => format!("Logged in this run, but not in {}:", units::counted(runs, "passing run")),
    };
    if medium != Medium::Screen {
        doc.gap();
    }
    doc.item("  ", &title);
    doc.quote(lines.into_iter().map(|UnusualLine { at, node, text, count }| {
        let times = if *count > 1 { format!(" ({count} times)") } else { String::new() };
        format!("{} {node}: {}{times}", words::seconds(*at), table::shortened(text, characters))
    }));
}

/// The damage that one fault did.
struct Incident<'a> {
    /// `None` for the audit's final power failure.
    fault: Option<&'a FaultRecord>,
    at: Micros,
    nodes: Vec<(NodeId, &'a DiskDamage)>,
}

/// Adds the DISKS section: what the disk faults did to each node's files, and where the copies are.
pub(crate) fn disks(doc: &mut Document, run: &RunRecord, detail: &RunDetail) {
    let mut incidents = incidents(run, detail);
    if incidents.is_empty() {
        return;
    }

    let nearest = violation::nearest_fault(run, &detail.history, &detail.events);
    incidents.sort_by_key(|incident| {
        (nearest.is_none() || incident.fault != nearest, Reverse(incident.at))
    });
    let omitted = incidents.split_off(incidents.len().min(FAULTS_SHOWN)).len();
    incidents.sort_by_key(|incident| incident.at);

    doc.heading("DISKS", "what the faults did to the nodes' files");
    let mut has_copies = false;
    for Incident { fault, nodes, .. } in incidents {
        doc.item("  ", &fault.map_or("the final power failure".to_string(), wording::fault));
        let is_corruption = fault.is_some_and(|fault| fault.on_data == Some(OnData::Corrupted));

        let mut copies = Vec::new();
        for (node, damage) in nodes {
            let label = format!("    {}  ", process_name(&run.target.sidecars, node));
            doc.items(&label, describe_node(damage, is_corruption));
            copies.extend(damage.copies.iter().map(|name| format!("nodes/{node}/{name}")));
        }
        if !copies.is_empty() {
            doc.item("    copies: ", &copies.join(", "));
            has_copies = true;
        }
    }

    if omitted > 0 {
        let more = units::counted(omitted as u64, "more fault");
        doc.item("  ", &format!("({more} in events.jsonl)"));
    }
    if has_copies {
        doc.item("  ", "The copies are in the run directory, and were made before the restart.");
    }
}

/// Groups the recorded damage by fault.
fn incidents<'a>(run: &'a RunRecord, detail: &'a RunDetail) -> Vec<Incident<'a>> {
    let mut incidents: Vec<Incident<'a>> = Vec::new();
    for record in &detail.events {
        let Event::DiskDamaged { node, damage } = &record.event else { continue };
        let fault = fault_behind(run, detail, *node, record.us);
        match incidents.iter_mut().find(|incident| incident.fault == fault) {
            Some(incident) => incident.nodes.push((*node, damage)),
            None => incidents.push(Incident { fault, at: record.us, nodes: vec![(*node, damage)] }),
        }
    }
    incidents
}

/// Returns the latest fault that could destroy data on `node` by then, unless the audit has restarted it.
fn fault_behind<'a>(
    run: &'a RunRecord,
    detail: &RunDetail,
    node: NodeId,
    at: Micros,
) -> Option<&'a FaultRecord> {
    if splitbrain_judge::measure::final_restart(&detail.events).is_some_and(|restart| restart <= at)
    {
        return None;
    }

    let destroys = |fault: &&FaultRecord| {
        matches!(fault.on_data, Some(OnData::UnsyncedLost | OnData::Damaged | OnData::Corrupted))
            && fault.victims.contains(&node)
            && fault.requested.is_some_and(|requested| requested <= at)
    };
    run.faults.iter().filter(destroys).max_by_key(|fault| fault.requested)
}

/// Returns a line for each of a node's first damaged files.
fn describe_node(damage: &DiskDamage, is_corruption: bool) -> Vec<String> {
    let shown = damage.files.iter().take(FILES_SHOWN);
    let mut lines: Vec<String> = shown.map(|file| describe_file(file, is_corruption)).collect();

    let more = damage.omitted.saturating_add((damage.files.len() - lines.len()) as u64);
    if more > 0 {
        lines.push(format!("({})", units::counted(more, "more file")));
    }
    lines
}

/// Describes a file's damage: `wal/1 lost bytes 512-1023 and 4096-4200; its length is 4096`.
fn describe_file(file: &DamagedFile, is_corruption: bool) -> String {
    let DamagedFile { path, ranges, bytes, length, is_copied } = file;
    let Some(length) = length else { return format!("{path} is gone") };
    let uncopied = if *is_copied { "" } else { " (not copied)" };
    if ranges.is_empty() {
        return format!("{path} is an earlier version{uncopied}");
    }

    // Offsets have no separators, so that they can be pasted into `xxd` or `dd`.
    let shown = &ranges[..ranges.len().min(RANGES_SHOWN)];
    let mut parts: Vec<String> = Vec::new();
    let mut rest = *bytes;
    for &(start, end) in shown {
        let last = end.saturating_sub(1);
        parts.push(if last == start { start.to_string() } else { format!("{start}-{last}") });
        rest = rest.saturating_sub(end.saturating_sub(start));
    }
    if rest > 0 {
        parts.push(units::counted(rest, "later byte"));
    }

    let verb = if is_corruption { "changed at" } else { "lost" };
    let noun = if *bytes == 1 { "byte" } else { "bytes" };
    format!("{path} {verb} {noun} {}; its length is {length}{uncopied}", wording::row(&parts))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_include_their_last_byte_and_the_rest_is_counted() {
        let described = |ranges: &[(u64, u64)], bytes, length, is_corruption| {
            let (path, ranges) = ("log".to_string(), ranges.to_vec());
            let file = DamagedFile { path, ranges, bytes, length, is_copied: bytes < 9 };
            describe_file(&file, is_corruption)
        };

        assert_eq!(described(&[], 0, None, false), "log is gone");
        assert_eq!(described(&[], 0, Some(3), false), "log is an earlier version");
        assert_eq!(
            described(&[(7, 8)], 1, Some(9), true),
            "log changed at byte 7; its length is 9"
        );
        assert_eq!(
            described(&[(0, 2), (4, 6), (8, 9), (10, 12), (20, 22)], 12, Some(30), false),
            "log lost bytes 0-1, 4-5, 8, 10-11 and 5 later bytes; its length is 30 (not copied)"
        );
    }
}
