//! Wraps the real single-leader replica for the simulation, so that we can inspect its typed
//! actions before they are encoded.

use crate::codec;
use crate::replica::{Effect, Replica, Startup, Status};
use crate::settings::Fsync;
use crate::single_leader::SingleLeader;
use crate::single_leader::tests::*;
use crate::testing::simulation::Simulated;

pub(super) struct Model {
    pub(super) settings: Settings,
    /// Whether forwarded requests can be duplicated too, which the real transport never does.
    pub(super) doubles_forwards: bool,
}

pub(super) struct Observed {
    replica: SingleLeader,
    /// What the replica did in its last batch.
    pub(super) observations: Vec<Observation>,
}

pub(super) enum Observation {
    Truncated(Vec<Entry>),
    Leads(LeaderId),
    Rejected {
        from: NodeId,
        why: String,
    },
    Installed,
    /// The node relayed this many entries.
    Relayed(usize),
    /// A snapshot didn't survive an encode and decode round trip.
    UnreadableSnapshot,
}

impl Simulated for Model {
    type Replica = Observed;

    fn open(&self, startup: &Startup) -> Observed {
        let replica = SingleLeader::open(startup, &self.settings, None).expect("a disk replays");
        Observed { replica, observations: Vec::new() }
    }

    fn fsync(&self) -> Fsync {
        self.settings.fsync
    }

    fn may_repeat(&self, _payload: &[u8], has_receipt: bool) -> bool {
        !has_receipt || self.doubles_forwards
    }

    fn describe(&self, payload: &[u8]) -> String {
        match codec::decode(payload) {
            Some(Message::Append { leader_id, round, prev, entries, committed, .. }) => format!(
                "append as {leader_id} round {round} after {} x{} committed {committed}",
                prev.index,
                entries.len()
            ),
            other => format!("{other:.400?}"),
        }
    }
}

impl Observed {
    pub(super) fn core(&self) -> &Core {
        &self.replica.core
    }
}

impl Replica for Observed {
    fn step(&mut self, now: Now, input: Input) {
        self.replica.step(now, input);
    }

    fn finish(&mut self, now: Now) -> Vec<Effect> {
        let actions = self.replica.core.finish(now);
        self.observations = actions.iter().filter_map(observe).collect();

        actions.into_iter().filter_map(|action| self.replica.encode(action)).collect()
    }

    fn next_timer(&self) -> Now {
        self.replica.next_timer()
    }

    fn status(&self) -> Status {
        self.replica.status()
    }
}

fn observe(action: &Action) -> Option<Observation> {
    match action {
        Action::Archive { entries, .. } => Some(Observation::Truncated(entries.clone())),
        Action::Report(Report::Leads(leader_id)) => Some(Observation::Leads(*leader_id)),
        Action::Report(Report::Rejected { from, why, .. }) => {
            Some(Observation::Rejected { from: *from, why: why.clone() })
        }
        Action::Report(Report::SnapshotInstalled(_)) => Some(Observation::Installed),
        Action::Send { message: Message::Relayed { entries, .. }, .. } => {
            Some(Observation::Relayed(entries.len()))
        }
        Action::Save { snapshot, .. } => {
            let again = Snapshot::decode(&snapshot.encode());
            (again.as_ref() != Ok(&**snapshot)).then_some(Observation::UnreadableSnapshot)
        }
        _ => None,
    }
}
