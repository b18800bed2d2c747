//! Decides which packets on a link are dropped, duplicated or reordered.

use std::time::Duration;

use rand::RngExt as _;
use splitbrain_history::seed::{Seed, Stream};
use splitbrain_record::Link;

use crate::network::PacketProfile;

/// The packet faults on one link.
#[derive(Default)]
pub(super) struct PacketFaults(Vec<(PacketProfile, Stream)>);

/// What happens to one packet.
#[derive(Clone, Copy, Default)]
pub(super) struct Decision {
    pub(super) is_dropped: bool,
    pub(super) is_duplicated: bool,
    /// How long we hold the packet back, so that later packets can overtake it.
    pub(super) hold: Duration,
}

impl PacketFaults {
    pub(super) fn add(&mut self, link: Link, profile: PacketProfile) {
        // Give each link its own random stream. Otherwise all links would lose the same packets.
        self.0.push((profile, Seed(profile.seed).stream(&link.to_string())));
    }

    pub(super) fn remove(&mut self, profile: PacketProfile) {
        if let Some(index) = self.0.iter().position(|(known, _)| *known == profile) {
            self.0.remove(index);
        }
    }

    pub(super) fn is_active(&self) -> bool {
        !self.0.is_empty()
    }

    pub(super) fn decide(&mut self) -> Decision {
        let mut decision = Decision::default();
        for (profile, rng) in &mut self.0 {
            decision.is_dropped |= happens(rng, profile.loss);
            decision.is_duplicated |= happens(rng, profile.duplicate);
            if happens(rng, profile.reorder) {
                decision.hold += profile.hold;
            }
        }
        decision
    }
}

fn happens(rng: &mut Stream, hundredths_of_percent: u16) -> bool {
    rng.random_ratio(hundredths_of_percent.into(), 10_000)
}
