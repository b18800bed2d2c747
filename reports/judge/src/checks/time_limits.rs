//! Decides whether a missed time limit counts against the store.
//!
//! Overload only explains slowness. For example, if n2 is still replaying its log when the limit expires,
//! and has waited for a CPU half of that time, the check is unknown. If n2 returns prompt errors instead,
//! more CPU time would not have helped, and the check is broken.

use std::collections::BTreeMap;

use splitbrain_history::operation::{self, NodeId, Reason};
use splitbrain_history::{Micros, Operation};
use splitbrain_record::starvation::{Starvation, has_prompt_peers};
use splitbrain_record::{Cause, Event, Outcome, Proof, Role, Window, units};

use crate::facts::Facts;

/// Returns the outcome for a time limit that the store missed during `wait`.
pub(super) fn missed(run: &Facts<'_>, proof: Proof, wait: Window) -> Outcome {
    let starvation = Starvation::from_events(run.events, Micros(0));
    let had_time = |node: &NodeId| {
        is_idle_and_down(*node, wait, run)
            || (is_alone_in_silence(run, *node, wait)
                && Starvation::of_node(run.events, *node).explains(wait).is_none())
    };
    match starvation.explains(wait) {
        Some(starved) if !proof.stalled.iter().any(had_time) => {
            let (cause, starved) = (starvation.cause(), units::duration(starved));
            run.unknown(Cause::Overload, &format!("{}, but {cause} for {starved}", proof.summary))
        }
        _ => run.too_slow(proof),
    }
}

/// Like [`missed`], for a limit that was already extended by the starved time. That is enough for one
/// node, or if its peers respond. In a cluster, overload also makes the nodes' own timers expire, so that they may hold one
/// election after another.
pub(super) fn missed_despite_extension(run: &Facts<'_>, proof: Proof, wait: Window) -> Outcome {
    let is_alone = proof.stalled.iter().any(|node| is_alone_in_silence(run, *node, wait));
    if run.setup.target.nodes > 1 && !is_alone {
        return missed(run, proof, wait);
    }
    run.too_slow(proof)
}

/// Returns whether a node left requests without a definite response late in `wait`, while its peers responded at once.
pub(super) fn is_alone_in_silence(run: &Facts<'_>, node: NodeId, wait: Window) -> bool {
    let end = wait.to.min(run.load().to);
    let period = Window { from: Micros(wait.from.0.midpoint(end.0)), to: end };
    let is_unanswered = |sent: &Operation| {
        sent.first_node() == Some(node) && matches!(sent.outcome, operation::Outcome::Info(_))
    };

    requests(run, period).any(is_unanswered)
        && has_prompt_peers(run.history, node, period, run.setup.timeout)
}

/// Returns whether the nodes in `proof` responded to their failed requests at once, late in `wait`, while
/// no election was going on.
pub(super) fn has_prompt_errors(run: &Facts<'_>, proof: &Proof, wait: Window) -> bool {
    let end = proof.at.unwrap_or(wait.to);
    let period = Window { from: Micros(wait.from.0.midpoint(end.0)), to: end };
    let has_election = run.events.iter().any(|record| {
        period.contains(record.us)
            && matches!(record.event, Event::Led(_) | Event::Role { role: Role::Candidate, .. })
    });

    // We count by node, because a follower's refusals would outnumber a slow leader's timeouts.
    let mut by_node: BTreeMap<Option<NodeId>, Vec<bool>> = BTreeMap::new();
    for sent in requests(run, period) {
        let (operation::Outcome::Fail(why) | operation::Outcome::Info(why)) = &sent.outcome else {
            continue;
        };
        // A node that is still starting has not opened its port.
        let is_prompt = why.code() != Reason::NOT_SENT
            && sent
                .completed
                .is_some_and(|end| (end.at - sent.invoked.at).0 < run.setup.timeout.0 / 2);
        by_node.entry(sent.first_node()).or_default().push(is_prompt);
    }
    by_node.retain(|node, _| {
        proof.stalled.is_empty() || node.is_some_and(|node| proof.stalled.contains(&node))
    });

    let is_nearly_all = |errors: &Vec<bool>| {
        10 * errors.iter().filter(|is_prompt| **is_prompt).count() >= 9 * errors.len()
    };
    !has_election && !by_node.is_empty() && by_node.values().all(is_nearly_all)
}

/// Returns whether a node did not respond throughout `wait` and needed no CPU, while other nodes served.
fn is_idle_and_down(node: NodeId, wait: Window, run: &Facts<'_>) -> bool {
    let mut is_silent = false;
    for record in run.events.iter().take_while(|record| record.us < wait.to) {
        match record.event {
            Event::Role { node: of, role, .. } if of == node => {
                is_silent = role == Role::Silent;
                if !is_silent && wait.contains(record.us) {
                    return false;
                }
            }
            Event::NodeStarved { node: of, .. } if of == node && wait.contains(record.us) => {
                return false;
            }
            // We could not have reached it.
            Event::PortForwardBroken(_) if wait.contains(record.us) => return false,
            _ => {}
        }
    }

    is_silent && requests(run, wait).any(|sent| sent.reply().is_some() && sent.node != Some(node))
}

fn requests<'r>(run: &'r Facts<'_>, period: Window) -> impl Iterator<Item = &'r Operation> {
    let operations = run.history.operations.iter();
    operations.filter(move |sent| period.contains(sent.invoked.at) && !sent.is_standing())
}
