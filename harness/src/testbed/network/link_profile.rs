//! What makes a link slow: a delay, its jitter, a bandwidth; and when a chunk is therefore due.
//!
//! Bandwidth belongs to the link and is shared by all of its connections: a chunk begins to be
//! transmitted when the one before it, of whatever connection, is through. A delay is added to
//! that. Kept by [`gate`](super::link_state), asked by [`pump`](super::pump).

use std::time::{Duration, Instant};

use rand::RngExt;
use rand_xoshiro::rand_core::SeedableRng;
use splitbrain_workloads::seed::Stream;

/// How a link is slow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkProfile {
    /// How much later every byte arrives.
    pub delay: Duration,
    /// By how much that varies, up or down, by an even chance; not more than the delay. Order is
    /// kept within a connection: bytes wait for those before them.
    pub jitter: Duration,
    /// How many bytes pass in a second; `None` for as many as come.
    pub bytes_per_second: Option<u64>,
    /// How much later than its last byte the end of a connection arrives.
    pub close: Duration,
    /// Where the chance of the jitter begins.
    pub seed: u64,
}

/// When a chunk is to be handed on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Due {
    pub(super) at: Instant,
    /// Whether the link was still busy with another chunk because of a fault.
    pub(super) waited: bool,
    /// The part of the delay that is no fault but the distance.
    pub(super) distance: Duration,
    /// Whether a fault makes the link slow.
    pub(super) is_faulty: bool,
}

/// All shapes of a link at work together: delays add up, of bandwidths the least counts.
#[derive(Debug)]
pub(super) struct Shaper {
    /// How slow the link is without any fault.
    distance: LinkProfile,
    shapes: Vec<(LinkProfile, Stream)>,
    /// When the link is through with all it was given.
    free: Instant,
}

/// Largest and smallest chunk under a bandwidth: no more than a hundredth of a second's worth, so
/// that bytes trickle instead of arriving in lumps, and enough to be worth a call.
const CHUNK: std::ops::RangeInclusive<u64> = 512..=64 << 10;

impl Default for Shaper {
    fn default() -> Shaper {
        Shaper { distance: LinkProfile::default(), shapes: Vec::new(), free: Instant::now() }
    }
}

impl Shaper {
    /// States how slow the link is without any fault, from now on.
    pub(super) fn set_distance(&mut self, distance: LinkProfile) {
        self.distance = distance;
    }

    /// How long bytes take without any fault.
    pub(super) fn distance(&self) -> Duration {
        self.distance.delay
    }

    pub(super) fn add(&mut self, shape: LinkProfile) {
        self.shapes.push((shape, Stream::seed_from_u64(shape.seed)));
    }

    /// Takes one such shape back; whether the link is still slow.
    pub(super) fn remove(&mut self, shape: LinkProfile) -> bool {
        if let Some(place) = self.shapes.iter().position(|(known, _)| *known == shape) {
            self.shapes.remove(place);
        }
        !self.shapes.is_empty() || self.distance != LinkProfile::default()
    }

    /// How many bytes are to be read at once.
    pub(super) fn chunk(&self) -> usize {
        let bytes = self.bandwidth().map_or(*CHUNK.end(), |rate| rate / 100);
        bytes.clamp(*CHUNK.start(), *CHUNK.end()) as usize
    }

    /// When so many bytes that were read now are to be handed on.
    pub(super) fn due(&mut self, bytes: usize, now: Instant) -> Due {
        let distance = self.distance.delay;
        let mut delay = distance;
        for (shape, chance) in &mut self.shapes {
            let jitter = shape.jitter.min(shape.delay);
            let swing = 2 * u64::try_from(jitter.as_nanos()).unwrap_or(u64::MAX / 2);
            let drawn = if swing == 0 { 0 } else { chance.random_range(0..=swing) };
            delay += shape.delay - jitter + Duration::from_nanos(drawn);
        }
        let is_faulty = !self.shapes.is_empty();
        let Some(rate) = self.bandwidth() else {
            return Due { at: now + delay, waited: false, distance, is_faulty };
        };
        let waited = self.free > now && self.distance.bytes_per_second != Some(rate);
        let nanos = u128::from(bytes as u64) * 1_000_000_000 / u128::from(rate.max(1));
        let transmission = Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX));
        self.free = self.free.max(now) + transmission;
        Due { at: self.free + delay, waited, distance, is_faulty }
    }

    /// When an end of a connection that was seen now is to be handed on.
    pub(super) fn end_due(&mut self, now: Instant) -> Due {
        let close: Duration = self.shapes.iter().map(|(shape, _)| shape.close).sum();
        let due = self.due(0, now);
        Due { at: due.at + close, ..due }
    }

    fn bandwidth(&self) -> Option<u64> {
        let faults = self.shapes.iter().map(|(shape, _)| shape);
        faults.chain([&self.distance]).filter_map(|shape| shape.bytes_per_second).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_delay_with_jitter_stays_within_its_bounds_and_reaches_both() {
        let mut shaping = Shaper::default();
        shaping.add(LinkProfile {
            delay: 10 * MS,
            jitter: 4 * MS,
            seed: 7,
            ..LinkProfile::default()
        });
        let now = Instant::now();
        let late: Vec<Duration> = (0..1000).map(|_| shaping.due(100, now).at - now).collect();
        assert!(late.iter().all(|late| (6 * MS..=14 * MS).contains(late)));
        assert!(late.iter().any(|late| *late < 7 * MS) && late.iter().any(|late| *late > 13 * MS));
    }

    #[test]
    fn a_bandwidth_lets_chunks_wait_for_each_other() {
        let mut shaping = Shaper::default();
        shaping.add(LinkProfile { bytes_per_second: Some(1000), ..LinkProfile::default() });
        let now = Instant::now();
        let dues: Vec<Due> = (0..3).map(|_| shaping.due(100, now)).collect();
        assert_eq!(dues[0].at - now, 100 * MS);
        assert_eq!(dues[2].at - now, 300 * MS);
        assert_eq!(dues.iter().filter(|due| due.waited).count(), 2);
        assert_eq!(shaping.chunk(), 512);
        // Idle time is not saved up.
        assert_eq!(shaping.due(100, now + 1000 * MS).at - now, 1100 * MS);
    }

    #[test]
    fn delays_of_two_faults_add_up_and_the_lesser_bandwidth_counts() {
        let mut shaping = Shaper::default();
        let slow = LinkProfile {
            delay: 5 * MS,
            bytes_per_second: Some(1_000_000),
            ..LinkProfile::default()
        };
        shaping.add(slow);
        shaping.add(LinkProfile {
            delay: 7 * MS,
            bytes_per_second: Some(10_000),
            ..LinkProfile::default()
        });
        let now = Instant::now();
        assert_eq!(shaping.due(100, now).at - now, 22 * MS);
        assert!(shaping.remove(slow));
        assert_eq!(shaping.due(100, now + 100 * MS).at - now, 117 * MS);
    }

    #[test]
    fn a_fault_adds_to_the_distance_and_its_end_leaves_the_distance() {
        let mut shaping = Shaper::default();
        shaping.set_distance(LinkProfile { delay: 40 * MS, ..LinkProfile::default() });
        let fault = LinkProfile { delay: 5 * MS, ..LinkProfile::default() };
        shaping.add(fault);
        let now = Instant::now();
        let due = shaping.due(100, now);
        assert_eq!((due.at - now, due.distance, due.is_faulty), (45 * MS, 40 * MS, true));
        assert!(shaping.remove(fault), "still slow");
        let due = shaping.due(100, now);
        assert_eq!((due.at - now, due.distance, due.is_faulty), (40 * MS, 40 * MS, false));
    }
}
