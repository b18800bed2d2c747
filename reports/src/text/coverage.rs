//! The section COVERAGE: how many faults took effect, by the role of the victim and the state of
//! the cluster.

use super::table;
use crate::record::{ClusterState, CoverageRecord, VictimRole};
use crate::units;

/// Roles that always get a row, because a fault can select them. Others get one only if they
/// occurred.
const AIMED_AT: [VictimRole; 2] = [VictimRole::Leader, VictimRole::Follower];

/// The table; empty if no fault was planned.
pub(super) fn section(coverage: &[CoverageRecord]) -> Vec<String> {
    if coverage.is_empty() {
        return Vec::new();
    }
    let title = "faults that took effect, by the role of the victim and the state of the cluster";
    let mut lines = vec![String::new()];
    lines.extend(table::wrapped("COVERAGE  ", title));
    let mut header = vec!["fault".to_string(), "victim".to_string()];
    header.extend(ClusterState::ALL.iter().map(ToString::to_string));
    let header: Vec<&str> = header.iter().map(String::as_str).collect();
    let rows: Vec<Vec<String>> = coverage.iter().flat_map(rows).collect();
    lines.extend(table::blank(&header, &rows, &[2, 3, 4, 5], 0));
    lines
}

fn rows(of: &CoverageRecord) -> Vec<Vec<String>> {
    let has_roles = !happened(of, VictimRole::Node);
    let shown = |role: &VictimRole| has_roles && AIMED_AT.contains(role) || happened(of, *role);
    let row = |role: VictimRole| {
        let mut row = vec![name(of), role.to_string()];
        row.extend(ClusterState::ALL.iter().map(|state| match count(of, role, *state) {
            0 => "-".to_string(),
            count => units::count(count),
        }));
        row
    };
    VictimRole::ALL.into_iter().filter(shown).map(row).collect()
}

fn happened(of: &CoverageRecord, role: VictimRole) -> bool {
    of.cells.iter().any(|cell| cell.victim == role && cell.count > 0)
}

fn count(of: &CoverageRecord, role: VictimRole, state: ClusterState) -> u64 {
    let cell = of.cells.iter().find(|cell| cell.victim == role && cell.cluster == state);
    cell.map_or(0, |cell| cell.count)
}

fn name(of: &CoverageRecord) -> String {
    format!("{} {}", of.fault, of.form).trim_end().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::CoverageCell;

    #[test]
    fn leader_and_follower_have_a_row_even_without_faults() {
        let cells = vec![CoverageCell {
            victim: VictimRole::Leader,
            cluster: ClusterState::Steady,
            count: 2,
        }];
        let (fault, form) = ("kill".into(), String::new());
        let kills = CoverageRecord { fault, form, planned: 3, seen: 2, cells };
        let lines = section(&[kills]);
        assert_eq!(lines.len(), 5, "a blank, title, header, two roles");
        assert!(lines[3].contains(" 2 ") && !lines[4].contains('2'), "{lines:?}");
        assert!(section(&[]).is_empty());
    }
}
