//! The COVERAGE section: how many faults took effect, by victim role and cluster state.

use splitbrain_record::{ClusterState, CoverageRecord, VictimRole, units};

use crate::text::layout::table;

/// Roles that always get a row, because a fault can select them. Other roles only get a row if a
/// fault hit them.
const AIMED_AT: [VictimRole; 2] = [VictimRole::Leader, VictimRole::Follower];

/// Renders the table. Empty if no fault was planned.
pub(crate) fn section(coverage: &[CoverageRecord]) -> Vec<String> {
    if coverage.is_empty() {
        return Vec::new();
    }

    let states: Vec<String> = ClusterState::ALL.iter().map(ToString::to_string).collect();
    let mut header = vec!["fault", "victim"];
    header.extend(states.iter().map(String::as_str));
    let rows: Vec<Vec<String>> = coverage.iter().flat_map(rows).collect();

    let title = "faults that took effect, by victim role and cluster state";
    let mut lines = table::paragraph("COVERAGE  ", title);
    lines.extend(table::blank(&header, &rows, &[2, 3, 4, 5], 0));
    lines
}

fn rows(record: &CoverageRecord) -> Vec<Vec<String>> {
    let has_roles = !happened(record, VictimRole::Node);
    let is_shown =
        |role: &VictimRole| (has_roles && AIMED_AT.contains(role)) || happened(record, *role);
    VictimRole::ALL.into_iter().filter(is_shown).map(|role| row(record, role)).collect()
}

fn row(record: &CoverageRecord, role: VictimRole) -> Vec<String> {
    let mut cells = vec![name(record), role.to_string()];
    for state in ClusterState::ALL {
        cells.push(match count(record, role, state) {
            0 => "-".to_string(),
            count => units::count(count),
        });
    }
    cells
}

fn happened(record: &CoverageRecord, role: VictimRole) -> bool {
    record.cells.iter().any(|cell| cell.victim == role && cell.count > 0)
}

fn count(record: &CoverageRecord, role: VictimRole, state: ClusterState) -> u64 {
    let cell = record.cells.iter().find(|cell| cell.victim == role && cell.cluster == state);
    cell.map_or(0, |cell| cell.count)
}

fn name(record: &CoverageRecord) -> String {
    format!("{} {}", record.fault, record.form).trim_end().to_string()
}

#[cfg(test)]
mod tests {
    use splitbrain_record::{CoverageCell, FaultKind};

    use super::*;

    #[test]
    fn leader_and_follower_have_a_row_even_without_faults() {
        let cells = vec![CoverageCell {
            victim: VictimRole::Leader,
            cluster: ClusterState::Steady,
            count: 2,
        }];
        let kills = CoverageRecord {
            fault: FaultKind::Kill,
            form: String::new(),
            planned: 3,
            seen: 2,
            cells,
        };
        let lines = section(&[kills]);
        assert_eq!(lines.len(), 5, "a blank, title, header, two roles");
        assert!(lines[3].contains(" 2 ") && !lines[4].contains('2'), "{lines:?}");
        assert!(section(&[]).is_empty());
    }
}
