//! The walk: only a bare majority is ever connected, and that majority keeps changing.
//!
//! As long as one healthy replica is left, it repairs what the others lost. So we leave none. Two
//! majorities in a row share a single node, the *witness*, which alone carries what the old majority
//! knew. It often crashes at the change:
//!
//! ```text
//! connected   n1 n2       n2 n3       n3 n1       n1 n2
//! witness           n2          n3          n1
//! ```
//!
//! Each cut begins before the previous one heals, so all the nodes never meet. The faults name nodes
//! instead of roles, so the store needs no status.

use rand::RngExt as _;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use serde_json::{Value as Json, json};
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Stream;

/// The label of the walk's last cut. Other faults in its step can end with it.
const LAST_CUT: &str = "last-cut";

/// How long two cuts overlap. Responses from the old majority arrive within this time.
const OVERLAP: &str = "150ms";

/// How many writes a settled majority acknowledges.
const SETTLED_WRITES: u32 = 8;

/// The probability that a returning node restarts too.
const RETURNS_RESTARTED: f64 = 0.3;

/// How long a majority lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stay {
    /// About as long as its election.
    Election,
    /// Until it acknowledges its first write.
    FirstWrite,
    /// Until it has acknowledged several writes.
    Settled,
}

/// What happens to the witness when the majority changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Crash {
    Kill,
    PowerFailure,
    /// A kill in the middle of a write to a file.
    MidWrite,
    /// Its writes fail, and it restarts afterwards.
    DiskError,
}

impl Crash {
    /// All crashes. Kills are listed twice, so that they are drawn twice as often.
    pub(super) const ALL: [Crash; 5] =
        [Crash::Kill, Crash::Kill, Crash::PowerFailure, Crash::MidWrite, Crash::DiskError];

    /// Returns the faults that crash a witness, for checking whether a store allows them.
    pub(super) fn example(self) -> Vec<Json> {
        let witness = NodeId(1);
        self.before_cut(witness, &json!({})).into_iter().chain(self.after_cut(witness)).collect()
    }

    /// Returns the fault that precedes the cut, if any. It starts with the schedule keys in `start`.
    fn before_cut(self, witness: NodeId, start: &Json) -> Option<Json> {
        match self {
            Crash::Kill | Crash::PowerFailure => None,
            // Only the writing thread waits during the delay, so another may acknowledge the write.
            Crash::MidWrite => Some(json!({ "kill": {
                "node": witness, "at": OVERLAP, "for": "50ms", "at-most": "4E + 1s",
                "trigger": {
                    "after": start["trigger"].as_object().map(|served| [served]),
                    "event": "file-write", "node": witness, "delay": "100ms",
                },
            } })),
            Crash::DiskError => Some(json!({ "disk-error": {
                "node": witness, "on": "writes", "...": start, "for": "400ms",
            } })),
        }
    }

    /// Returns the fault that follows the cut, if any.
    fn after_cut(self, witness: NodeId) -> Option<Json> {
        match self {
            // Only a restart shows what a disk error has left in the files.
            Crash::Kill | Crash::DiskError => Some(kill(witness)),
            Crash::PowerFailure => {
                Some(json!({ "power-failure": { "node": witness, "for": "10ms", "down": "10ms" } }))
            }
            Crash::MidWrite => None,
        }
    }
}

/// What a store allows in a walk.
pub(super) struct Walk {
    pub nodes: u16,
    /// The crashes that the store claims to survive.
    pub crashes: Vec<Crash>,
    /// Whether we can expect each majority to acknowledge writes. If not, we move on after a fixed
    /// time.
    pub awaits_writes: bool,
}

impl Walk {
    /// Returns the faults that change the majority `changes` times, in `parts.yaml` notation.
    pub(super) fn draw(&self, changes: usize, rng: &mut Stream) -> Vec<Json> {
        let mut connected: Vec<NodeId> = NodeId::first(self.nodes).collect();
        let minority = (connected.len() - 1) / 2;
        connected.shuffle(rng);
        let mut away = connected.split_off(connected.len() - minority);

        let mut faults = vec![cut(&away, &json!({}), false, rng)];
        for (number, (stay, crash)) in (1..).zip(self.draw_changes(changes, rng)) {
            connected.shuffle(rng);
            let leaving = connected.split_off(connected.len() - minority);
            let witness = connected[0];

            let end_of_stay = self.end_of(stay);
            let early_crash = crash.and_then(|crash| crash.before_cut(witness, &end_of_stay));
            let start = match crash {
                Some(Crash::MidWrite) => json!({}),
                Some(Crash::DiskError) => json!({ "at": "250ms" }),
                _ => end_of_stay,
            };

            faults.extend(early_crash);
            faults.push(cut(&leaving, &start, number == changes, rng));
            faults.extend(crash.and_then(|crash| crash.after_cut(witness)));
            if self.crashes.contains(&Crash::Kill) && rng.random_bool(RETURNS_RESTARTED) {
                faults.push(kill(away[0]));
            }

            connected.append(&mut away);
            away = leaving;
        }
        faults
    }

    /// Returns how long each majority lasts, and how its witness crashes. We deal both from shuffled
    /// decks, so that even a short walk has every kind.
    fn draw_changes(&self, count: usize, rng: &mut Stream) -> Vec<(Stay, Option<Crash>)> {
        use Stay::{Election, FirstWrite, Settled};

        let crashes: Vec<_> = self.crashes.iter().copied().map(Some).chain([None]).collect();
        let stays = deal(&[Election, FirstWrite, Settled, FirstWrite, Settled], count, rng);

        let mut changes: Vec<_> = stays.into_iter().zip(deal(&crashes, count, rng)).collect();
        for (stay, crash) in &mut changes {
            // These crashes need a stream of writes to act on.
            if matches!(crash, Some(Crash::MidWrite | Crash::DiskError)) {
                *stay = Settled;
            }
        }
        changes
    }

    /// Returns the schedule keys for a fault that starts when a majority has lasted long enough.
    fn end_of(&self, stay: Stay) -> Json {
        let after_writes = |count: u32| {
            let trigger = json!({ "event": "acknowledged-write", "nth": count });
            json!({ "at": OVERLAP, "trigger": trigger, "at-most": "$patience" })
        };

        match stay {
            Stay::FirstWrite if self.awaits_writes => after_writes(1),
            Stay::Settled if self.awaits_writes => after_writes(SETTLED_WRITES),
            Stay::Election | Stay::FirstWrite => json!({ "at": format!("{OVERLAP} + 0.3E..1.2E") }),
            Stay::Settled => json!({ "at": format!("{OVERLAP} + 1E..2E") }),
        }
    }
}

/// Returns `count` cards in random order, with each card in the deck about equally often.
fn deal<T: Copy>(deck: &[T], count: usize, rng: &mut Stream) -> Vec<T> {
    let mut cards: Vec<T> = deck.iter().copied().cycle().take(count).collect();
    cards.shuffle(rng);
    cards
}

/// Returns a partition that cuts off `nodes` until the next one has begun.
fn cut(nodes: &[NodeId], start: &Json, is_last: bool, rng: &mut Stream) -> Json {
    // A rejected connection is replaced at once. A stalled one delivers its old messages late.
    let action = ["reject", "reject", "$hold"].choose(rng);
    let mut keys = json!({ "scope": "$widest-scope", "action": action, "...": start });

    match nodes {
        [node] => keys["isolate"] = json!(node),
        _ => keys["halves"] = json!(nodes),
    }
    if is_last {
        keys["label"] = json!(LAST_CUT);
        keys["for"] = json!("2E");
    } else {
        let next_cut = json!({ "event": "fault-active", "match": "partition", "delay": OVERLAP });
        keys["until"] = json!({ "trigger": next_cut });
        keys["at-most"] = json!("$patience");
    }
    json!({ "partition": keys })
}

fn kill(node: NodeId) -> Json {
    json!({ "kill": { "node": node, "for": "10ms" } })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use splitbrain_history::seed::Seed;

    use super::*;

    fn faults(nodes: u16, crashes: &[Crash]) -> Vec<Json> {
        let walk = Walk { nodes, crashes: crashes.to_vec(), awaits_writes: true };
        walk.draw(12, &mut Seed(1).stream("walk"))
    }

    /// Returns the nodes that a fault cuts off, if it is a partition.
    fn cut_off(fault: &Json) -> Option<BTreeSet<String>> {
        let keys = fault.get("partition")?;
        let nodes = keys.get("halves").cloned().unwrap_or_else(|| json!([keys["isolate"]]));
        Some(serde_json::from_value(nodes).unwrap())
    }

    #[test]
    fn two_majorities_in_a_row_share_one_node() {
        for nodes in [3, 5] {
            let cuts: Vec<_> = faults(nodes, &Crash::ALL).iter().filter_map(cut_off).collect();

            assert_eq!(cuts.len(), 13);
            for pair in cuts.windows(2) {
                assert_eq!(pair[0].union(&pair[1]).count(), usize::from(nodes) - 1);
            }
        }
    }

    #[test]
    fn the_power_fails_on_the_shared_node() {
        let mut cuts = Vec::new();
        let mut failures = 0;
        for fault in faults(5, &[Crash::PowerFailure]) {
            cuts.extend(cut_off(&fault));
            if let Some(node) = fault["power-failure"]["node"].as_str() {
                assert!(cuts.iter().rev().take(2).all(|away| !away.contains(node)));
                failures += 1;
            }
        }
        assert_eq!(failures, 6);
    }

    #[test]
    fn a_store_that_survives_no_crash_is_only_partitioned() {
        assert!(faults(3, &[]).iter().all(|fault| cut_off(fault).is_some()));
    }
}
