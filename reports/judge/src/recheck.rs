//! Confirms a violation with the brute-force checker, which shares no code with the other checkers.
//!
//! For example, a stale read may reduce to two writes and a read. The brute-force checker searches
//! for a legal order for just those operations. If it finds one, the two checkers disagree, which
//! is a bug in Splitbrain.

use consistency_checker::recheck::brute_force::{self, BruteForceResult};
use consistency_checker::recheck::counterexample;
use consistency_checker::recheck::counterexample::NoExcerpt;
use splitbrain_history::level::Level;
use splitbrain_history::{History, jsonl};
use splitbrain_record::{Opinion, Recheck};

use crate::measure::main_anomaly::MainAnomaly;

/// Rechecks an anomaly. Also returns its minimal history as JSON lines, if we can build one. The
/// brute-force checker sees nothing but that string.
pub fn recheck(history: &History, shown: MainAnomaly<'_>) -> (Recheck, Option<String>) {
    let minimal = match minimal_history(history, shown) {
        Ok(minimal) => minimal,
        Err(how) => {
            return (
                Recheck { file: None, opinion: Opinion::NotGiven, how: how.to_string() },
                None,
            );
        }
    };

    let level = counterexample::level_judged(history, shown.judgement);
    let search = match level {
        Some(level) => brute_force::levels::judge_file(&minimal, &level.to_string()),
        None => brute_force::judge_file(&minimal),
    };

    let (opinion, how) = match search {
        Ok(search) => {
            let opinion = if search.possible { Opinion::Contradicted } else { Opinion::Confirmed };
            (opinion, describe_search(&search, level, shown.anomaly.operations.len()))
        }
        Err(error) => (Opinion::NotGiven, error.to_string()),
    };
    (Recheck { file: None, opinion, how }, Some(minimal))
}

/// Says whether the brute-force search found a legal order. `named` is how many operations the
/// anomaly names.
fn describe_search(search: &BruteForceResult, level: Option<Level>, named: usize) -> String {
    let operations = match search.operations {
        // The minimal history omits operations that the checker named only as context.
        fewer if fewer < named => format!("just {fewer} of them"),
        1 => "this operation".to_string(),
        several => format!("these {several} operations"),
    };
    let is_legal = level.map_or("is possible".to_string(), |level| format!("keeps {level}"));

    if search.possible {
        return format!("an order of {operations} {is_legal}");
    }
    match search.orders_tried {
        0 => format!("no order of {operations} {is_legal}"),
        tried => format!("no order of {operations} {is_legal}, {tried} tried"),
    }
}

fn minimal_history(history: &History, shown: MainAnomaly<'_>) -> Result<String, NoExcerpt> {
    let minimal = counterexample::minimal(history, shown.judgement, shown.anomaly)?;
    let bytes = jsonl::write(&minimal, Vec::new()).expect("writing to memory cannot fail");
    Ok(String::from_utf8(bytes).expect("JSON is UTF-8"))
}
