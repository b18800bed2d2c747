//! Checks that each follower catches up while the writes go on, and not only once they have stopped.
//!
//! For example, n3 was 0.1 s behind before its restart. It then installs one snapshot after another, and never
//! gets closer than 1.5 s. Once the [`Deadline`] has passed, that is a failure, unless n3 is still gaining.

use std::collections::BTreeMap;

use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Event, EventRecord, Proof, Purpose, RunSetup, Settling, units};

use super::{Deadline, Service, worst};
use crate::measure::END;
use crate::measure::members::members_at;

/// A node that was further behind before the faults has not shown that it sustains the load.
const KEPT_UP: Micros = Micros(500_000);

/// A node has caught up once it stays this close to its earlier lag, for this long.
const AS_BEFORE: Micros = Micros(200_000);
const AS_BEFORE_FOR: Micros = Micros(300_000);

/// It has also caught up if it gets this close, and doesn't fall behind for as long.
const CAUGHT_UP: Micros = Micros(1_000_000);

/// How much a node must have gained for its lag to count as shrinking.
const GAIN_MIN: Micros = Micros(500_000);

/// How far a node was behind at some time.
#[derive(Clone, Copy)]
struct Sample {
    at: Micros,
    behind: Micros,
}

/// For each node that kept up before the faults: its lag then, and its lags since the heal. A sample holds
/// until the next one.
#[derive(Default)]
pub(super) struct Followers(BTreeMap<NodeId, (Micros, Vec<Sample>)>);

impl Followers {
    pub(super) fn new(
        setup: &RunSetup,
        events: &[EventRecord],
        first_fault: Micros,
        healed: Micros,
    ) -> Followers {
        // A node that doesn't even catch up at rest is left to the `settled` gate.
        let has_not_settled = events
            .iter()
            .any(|record| matches!(record.event, Event::Settling(Settling::Never { .. })));
        if has_not_settled || setup.is_external || setup.purpose != Purpose::Test {
            return Followers::default();
        }

        let (mut before, mut at_heal) = (BTreeMap::new(), BTreeMap::new());
        let mut after: BTreeMap<NodeId, Vec<Sample>> = BTreeMap::new();
        for record in events {
            // A shard's replica may move to another node, and then stays behind for good.
            match record.event {
                Event::Lag { group, .. } if !group.is_default() => {}
                Event::Lag { node, behind, .. } if record.us < first_fault => {
                    before.insert(node, behind);
                    at_heal.insert(node, behind);
                }
                Event::Lag { node, behind, .. } if record.us <= healed => {
                    at_heal.insert(node, behind);
                }
                Event::Lag { node, behind, .. } => {
                    // A node that is far behind at once only kept its old lag because it was silent.
                    let held = at_heal.remove(&node).filter(|_| behind <= CAUGHT_UP);
                    let samples = after.entry(node).or_default();
                    samples.extend(held.map(|behind| Sample { at: healed, behind }));
                    samples.push(Sample { at: record.us, behind });
                }
                _ => {}
            }
        }

        let members = members_at(setup.target.nodes, events, END);
        before.retain(|node, lag| members.contains(node) && *lag <= KEPT_UP);
        let follower = |(node, samples)| Some((node, (*before.get(&node)?, samples)));
        Followers(after.into_iter().filter_map(follower).collect())
    }

    /// Judges the followers as of `moment`.
    pub(super) fn service_at(&self, moment: Micros, deadline: &Deadline) -> Service {
        worst(self.0.iter().map(|(node, (before, samples))| {
            let known = &samples[..samples.partition_point(|sample| sample.at <= moment)];
            if has_caught_up(*before, known, moment) {
                return Service::Restored;
            }
            judge(*node, known, moment, deadline)
        }))
    }
}

/// One sample proves nothing, because a node that has stopped applying is close at first.
fn has_caught_up(before: Micros, samples: &[Sample], moment: Micros) -> bool {
    samples.iter().enumerate().any(|(index, first)| {
        let stays = |limit, time| {
            let mut period = samples[index..].iter().take_while(|it| it.at < first.at + time);
            first.at + time <= moment && period.all(|sample| sample.behind <= limit)
        };
        stays(before + AS_BEFORE, AS_BEFORE_FOR)
            || (first.behind <= CAUGHT_UP && stays(first.behind, CAUGHT_UP))
    })
}

fn judge(node: NodeId, samples: &[Sample], moment: Micros, deadline: &Deadline) -> Service {
    let closest = |samples: &[Sample]| samples.iter().map(|sample| sample.behind).min();
    let Some(lag) = closest(samples) else {
        return Service::Restored;
    };

    let time = moment.saturating_sub(deadline.healed);
    let what = format!(
        "{node} did not catch up while the writes went on: for {} it stayed at least {} behind, although it had kept up before the faults",
        units::duration(time),
        units::duration(lag)
    );
    if !deadline.has_passed(moment) {
        return Service::Unproven(what);
    }

    let last_third = Micros(moment.0 - time.0 / 3);
    let (earlier, recent) =
        samples.split_at(samples.partition_point(|sample| sample.at < last_third));
    match closest(earlier).zip(closest(recent)) {
        Some((earlier, recent))
            if recent > CAUGHT_UP && earlier.saturating_sub(recent) < GAIN_MIN =>
        {
            let message = Some("did not catch up while the writes went on".to_string());
            Service::Failed(vec![Proof {
                at: Some(moment),
                message,
                stalled: [node].into(),
                ..Proof::new(what)
            }])
        }
        // It is still gaining, or it is down, which other gates judge.
        _ => Service::Restored,
    }
}
