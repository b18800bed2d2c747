//! Tests the verdicts on lists that lack elements, with histories that follow the audit's steps.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::ops::RangeInclusive;

use splitbrain_history::History;
use splitbrain_history::verdict::AnomalyKind::{self, Divergence, LostWrite, Phantom, StaleRead};
use splitbrain_history::verdict::Verdict;

use super::{NAME, have_lists_stopped_growing, without_longest_lists};
use crate::check::{Assessment, check_run};
use crate::final_state::unlisted::unlisted_keys;
use crate::recheck::counterexample::{self, NoExcerpt};
use crate::recheck::{brute_force, testing};

const LEVELS: [&str; 5] =
    ["linearizable", "sequential", "consistent-prefix", "regular", "eventual"];

/// A history in which each operation follows the last.
#[derive(Clone, Default)]
struct Script {
    lines: String,
    time: u32,
}

impl Script {
    fn at(mut self, node: &str, line: &str) -> Script {
        let client = if line.starts_with("final") { "c2" } else { "c1" };
        writeln!(self.lines, "{client} {node} {}-{} {line}", self.time, self.time + 1).unwrap();
        Script { time: self.time + 2, ..self }
    }

    fn add(self, elements: RangeInclusive<u32>) -> Script {
        elements.fold(self, |script, n| script.at("n1", &format!("write s/{n}={n}")))
    }

    /// Adds a list. `how` is the notation's start, such as `final list`.
    fn list_at(self, node: &str, how: &str, elements: impl IntoIterator<Item = u32>) -> Script {
        let elements: Vec<String> = elements.into_iter().map(|n| n.to_string()).collect();
        self.at(node, &format!("{how} s/ {}", elements.join(",")))
    }

    fn list(self, elements: impl IntoIterator<Item = u32>) -> Script {
        self.list_at("n1", "list", elements)
    }

    /// Adds a final list, the lookups that found their keys, and the same list again.
    fn audit(self, listed: &[u32], found: impl IntoIterator<Item = u32>) -> Script {
        let before = self.list_at("n1", "final list", listed.to_vec());
        let look_up = |script: Script, n| script.at("n1", &format!("final read s/{n}={n}"));
        found.into_iter().fold(before, look_up).list_at("n1", "final list", listed.to_vec())
    }

    fn history(&self, level: &str) -> History {
        let mut history = testing::history("set", &self.lines);
        history.header.nodes = history.nodes().len() as u16;
        history.header.consistency = Some(level.parse().unwrap());
        history
    }

    /// Checks the history, and has the second checker confirm every counterexample that it can.
    fn check(&self, level: &str) -> Assessment {
        let history = self.history(level);
        let assessment = check_run(&history);
        for judgement in &assessment.judgements {
            for anomaly in &judgement.anomalies {
                let excerpt = match counterexample::minimal(&history, judgement, anomaly) {
                    Err(NoExcerpt::WeakSet) => continue,
                    excerpt => testing::file(&excerpt.unwrap()),
                };
                let search = match counterexample::level_judged(&history, judgement) {
                    Some(level) => brute_force::levels::judge_file(&excerpt, &level.to_string()),
                    None => brute_force::judge_file(&excerpt),
                };
                assert!(!search.unwrap().possible, "{level}: {anomaly:?}\n{excerpt}");
            }
        }
        assessment
    }

    fn anomalies(&self, level: &str) -> BTreeSet<AnomalyKind> {
        let judgements = self.check(level).judgements;
        judgements.into_iter().flat_map(|judgement| judgement.found.into_keys()).collect()
    }

    #[track_caller]
    fn assert_cut_short(&self) {
        for level in LEVELS {
            let assessment = self.check(level);
            assert_eq!(assessment.verdict, Verdict::Unknown, "{level}: {}", assessment.reason());
            assert_eq!(assessment.decisive().unwrap().checker, NAME, "{level}");
        }
    }
}

fn adds(elements: RangeInclusive<u32>) -> Script {
    Script::default().add(elements)
}

const PAGE: [u32; 4] = [1, 2, 3, 4];

/// Returns a load whose later lists are the first page.
fn paged_load() -> Script {
    adds(1..=2).list(1..=2).add(3..=6).list(PAGE).add(7..=8).list(PAGE).add(9..=9)
}

#[test]
fn lists_that_stop_growing_while_more_keys_exist_are_undecided() {
    let script = paged_load().audit(&PAGE, 5..=9);

    script.assert_cut_short();
    insta::assert_snapshot!(
        script.check("linearizable").reason(),
        @"the list of s was cut short at 4 elements, although s/5 exists; describe its pages with `next` (a driver must return them all). If it has no more pages, its index has stopped growing"
    );
}

#[test]
fn a_page_may_have_any_order_and_a_varying_size() {
    let newest_first = adds(1..=6).list([6, 5, 4, 3]).add(7..=9).audit(&[9, 8, 7, 6], 1..=5);
    newest_first.assert_cut_short();

    let hashed = adds(1..=6).list([5, 2, 6, 1]).add(7..=9).list([5, 9, 2, 6, 7]).add(10..=12);
    hashed.audit(&[5, 11, 9, 2], [1, 3, 4, 6, 7, 8, 10, 12]).assert_cut_short();
}

#[test]
fn a_set_may_outgrow_its_page_in_the_last_round_of_the_audit() {
    let script = adds(1..=3).audit(&[1, 2, 3], []).add(4..=6).audit(&PAGE, 5..=6);

    script.assert_cut_short();
    assert!(script.check("linearizable").reason().contains("may have been cut short"));
}

#[test]
fn an_element_that_was_not_looked_up_is_not_lost_if_the_list_was_cut_short() {
    paged_load().audit(&PAGE, [7]).assert_cut_short();
}

#[test]
fn an_element_whose_key_is_absent_too_is_lost() {
    let script = paged_load().at("n1", "final read s/6").audit(&PAGE, [5, 7, 8, 9]);

    for level in LEVELS {
        let judgements = script.check(level).judgements;
        let lost = judgements.iter().find(|judgement| judgement.verdict == Verdict::Fail).unwrap();
        assert_eq!(lost.summary, "1 of 9 acknowledged writes is lost", "{level}");
        assert_eq!(script.anomalies(level), [LostWrite].into(), "{level}");
    }
}

#[test]
fn without_a_successful_lookup_the_lists_decide() {
    for lookup in ["final read s/5 fail", "final read s/5"] {
        let script = paged_load().at("n1", lookup).audit(&PAGE, []);

        for level in LEVELS {
            assert!(script.anomalies(level).contains(&LostWrite), "{lookup}, {level}");
        }
    }
}

#[test]
fn a_list_that_grows_past_an_existing_key_is_inconsistent() {
    let first_round = adds(1..=5).audit(&[1, 2, 4, 5], [3]);
    let script = first_round.add(6..=8).audit(&[1, 2, 4, 5, 6, 7, 8], [3]);

    for level in LEVELS {
        let judgements = script.check(level).judgements;
        let durability = judgements.iter().find(|one| one.checker == "lost-write").unwrap();
        assert_eq!(durability.summary, "1 stale-read", "{level}");
        assert!(durability.anomalies[0].explanation[0].ends_with("the list is inconsistent."));
        assert!(!script.anomalies(level).contains(&LostWrite), "{level}");
    }
}

#[test]
fn a_list_that_always_lacks_the_newest_element_is_inconsistent() {
    let script = adds(1..=5).audit(&PAGE, [5]).add(6..=8).audit(&[1, 2, 3, 4, 5, 6, 7], [8]);

    assert_eq!(script.anomalies("eventual"), [StaleRead].into());
}

#[test]
fn a_list_during_the_load_shows_growth_only_if_it_had_to_be_current() {
    let script = adds(1..=3).list([1, 3]).add(4..=6).audit(&[1, 3, 4, 5, 6], [2]);

    assert_eq!(script.anomalies("linearizable"), [StaleRead].into());
    assert_eq!(script.check("eventual").verdict, Verdict::Unknown);
}

#[test]
fn an_empty_or_shrunken_list_was_not_cut_short() {
    let empty = adds(1..=3).audit(&[], 1..=3);
    let shrunken = adds(1..=6).list(1..=6).audit(&[1, 2], 3..=6);

    for script in [empty, shrunken] {
        assert_eq!(script.anomalies("linearizable"), [StaleRead].into());
    }
}

#[test]
fn pages_hide_no_short_list_and_no_phantom() {
    let stale = paged_load().list([1]).audit(&PAGE, 5..=9);
    assert_eq!(stale.anomalies("linearizable"), [StaleRead].into());

    let phantom = paged_load().list([1, 2, 3, 77]).audit(&PAGE, 5..=9);
    for level in LEVELS {
        assert_eq!(phantom.anomalies(level), [Phantom].into(), "{level}");
    }
}

#[test]
fn replicas_with_different_pages_have_not_diverged_unless_one_is_short() {
    let with_second_replica = |listed: &[u32]| {
        let first = adds(1..=9).list_at("n1", "final local list", PAGE);
        first.list_at("n2", "final local list", listed.to_vec()).audit(&PAGE, 7..=9)
    };

    with_second_replica(&[6, 5, 1, 2]).assert_cut_short();
    for level in LEVELS {
        assert!(with_second_replica(&[1]).anomalies(level).contains(&Divergence), "{level}");
    }
}

#[test]
fn a_lookup_does_not_keep_a_late_element_from_passing() {
    let late = adds(1..=3).list_at("n1", "final list", 1..=2).at("n1", "final read s/3=3");
    let script = late.list_at("n1", "final local list", 1..=3).list_at("n1", "final list", 1..=3);

    assert_eq!(script.check("eventual").verdict, Verdict::Pass);
}

#[test]
fn the_audit_looks_up_what_the_last_final_list_lacks() {
    let history = adds(1..=6).audit(&PAGE, []).history("linearizable");

    let keys: Vec<String> = unlisted_keys(&history).iter().map(ToString::to_string).collect();
    assert_eq!(keys, ["s/5", "s/6"]);
}

#[test]
fn lists_have_stopped_growing_only_if_an_add_came_between_two_of_the_longest() {
    let repeated = adds(1..=6).audit(&PAGE, []);

    assert!(have_lists_stopped_growing(&paged_load().history("linearizable")));
    assert!(!have_lists_stopped_growing(&repeated.history("linearizable")));
}

#[test]
fn before_the_audit_a_list_proves_an_omission_only_once_there_is_a_longer_one() {
    let verdict = |script: Script| {
        let history = script.history("linearizable");
        check_run(&without_longest_lists(&history)).verdict
    };

    assert_eq!(verdict(paged_load()), Verdict::Unknown);
    assert_eq!(verdict(paged_load().list(1..=9)), Verdict::Fail);
}

#[test]
fn a_linearizable_set_passes_a_weaker_level_however_large_it_is() {
    // Each of these lists would expand to a read of every element.
    let many_lists = (0..2_100).fold(Script::default(), |script, _| script.list([]));
    let script = many_lists.add(1..=2_100).list_at("n1", "final list", 1..=2_100);

    assert_eq!(script.check("sequential").verdict, Verdict::Pass);
}
