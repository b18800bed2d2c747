//! A link's delay, jitter and bandwidth, and the resulting due time for each chunk of traffic.
//!
//! All connections on a link share its bandwidth: a chunk's transmission starts when the previous
//! chunk's ends. We add the delay afterwards. For example, at 1,000 bytes per second with a 50 ms
//! delay, two 100-byte chunks that arrive together are due after 150 ms and 250 ms.

use std::time::{Duration, Instant};

use rand::RngExt;
use rand_xoshiro::rand_core::SeedableRng;
use serde::{Deserialize, Serialize};
use splitbrain_history::seed::Stream;

/// How slow a link is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkProfile {
    /// How long every byte is delayed.
    pub delay: Duration,
    /// How long it takes for the delay and jitter to grow linearly from zero to their full value.
    pub ramp: Duration,
    /// How much the delay varies in either direction, uniformly; at most `delay`. Bytes on one
    /// connection stay in order.
    pub jitter: Duration,
    /// The bandwidth; `None` for unlimited.
    pub bytes_per_second: Option<u64>,
    /// The random seed for the jitter.
    pub seed: u64,
}

/// The probabilities with which a fault disturbs each packet, in hundredths of a percent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PacketProfile {
    /// The packet is dropped.
    pub loss: u16,
    /// The packet is delivered twice.
    pub duplicate: u16,
    /// The packet is held back, so that later ones can overtake it.
    pub reorder: u16,
    /// How long a reordered packet is held back.
    pub hold: Duration,
    /// The seed for the random choices.
    pub seed: u64,
}

/// When a chunk should be forwarded.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DueTime {
    pub(crate) at: Instant,
    /// Whether the chunk had to wait for a fault's bandwidth limit.
    pub(crate) waited: bool,
    /// How much delay comes from the distance between regions.
    pub(super) distance: Duration,
    /// Whether a fault makes the link slow.
    pub(crate) has_fault: bool,
}

/// Combines all of a link's profiles: delays add up, and the lowest bandwidth applies.
#[derive(Debug)]
pub(crate) struct Shaper {
    /// The link's permanent profile, without any faults.
    distance: LinkProfile,
    faults: Vec<ActiveProfile>,
    /// The time at which the last queued transmission ends.
    busy_until: Instant,
}

/// The profile for a fault that isn't healed yet.
#[derive(Debug)]
struct ActiveProfile {
    profile: LinkProfile,
    /// The random source for the jitter.
    rng: Stream,
    /// When the ramp started.
    added: Instant,
}

impl ActiveProfile {
    /// Draws a random delay for a chunk that was read at `now`.
    fn draw_delay(&mut self, now: Instant) -> Duration {
        let LinkProfile { delay, jitter, ramp, .. } = self.profile;
        let jitter = jitter.min(delay);
        let range = 2 * u64::try_from(jitter.as_nanos()).unwrap_or(u64::MAX / 2);
        let offset = if range == 0 { 0 } else { self.rng.random_range(0..=range) };
        let full_delay = delay - jitter + Duration::from_nanos(offset);

        let age = now.saturating_duration_since(self.added);
        if age < ramp { full_delay.mul_f64(age.div_duration_f64(ramp)) } else { full_delay }
    }
}

/// The range of chunk sizes under a bandwidth limit. Chunks hold 10 ms of traffic, so that bytes
/// arrive evenly, but are large enough to be worth a system call.
const CHUNK: std::ops::RangeInclusive<u64> = 512..=64 << 10;

impl Default for Shaper {
    fn default() -> Shaper {
        Shaper { distance: LinkProfile::default(), faults: Vec::new(), busy_until: Instant::now() }
    }
}

impl Shaper {
    pub(super) fn set_distance(&mut self, distance: LinkProfile) {
        self.distance = distance;
    }

    /// Returns the delay without any fault.
    pub(super) fn distance(&self) -> Duration {
        self.distance.delay
    }

    pub(crate) fn add(&mut self, profile: LinkProfile) {
        let rng = Stream::seed_from_u64(profile.seed);
        self.faults.push(ActiveProfile { profile, rng, added: Instant::now() });
    }

    /// Removes a profile, and returns whether the link is still slow.
    pub(crate) fn remove(&mut self, profile: LinkProfile) -> bool {
        if let Some(index) = self.faults.iter().position(|fault| fault.profile == profile) {
            self.faults.remove(index);
        }
        self.is_slow()
    }

    /// Returns how many bytes to read at once.
    pub(super) fn chunk(&self) -> usize {
        let bytes = self.bandwidth().map_or(*CHUNK.end(), |rate| rate / 100);
        bytes.clamp(*CHUNK.start(), *CHUNK.end()) as usize
    }

    /// Returns the due time for a chunk of `bytes` that was read at `now`.
    pub(crate) fn due(&mut self, bytes: usize, now: Instant) -> DueTime {
        let distance = self.distance.delay;
        let has_fault = !self.faults.is_empty();
        let mut delay = distance;
        for fault in &mut self.faults {
            delay += fault.draw_delay(now);
        }

        let Some(rate) = self.bandwidth() else {
            return DueTime { at: now + delay, waited: false, distance, has_fault };
        };

        let is_limited_by_fault = self.distance.bytes_per_second != Some(rate);
        let waited = is_limited_by_fault && self.busy_until > now;
        self.busy_until = self.busy_until.max(now) + transmission_time(bytes, rate);
        DueTime { at: self.busy_until + delay, waited, distance, has_fault }
    }

    /// Forgets the queued transmissions, so that they can be scheduled again.
    pub(super) fn clear_backlog(&mut self) {
        self.busy_until = Instant::now();
    }

    /// Returns whether the link has any profile.
    pub(super) fn is_slow(&self) -> bool {
        !self.faults.is_empty() || self.distance != LinkProfile::default()
    }

    fn bandwidth(&self) -> Option<u64> {
        let faults = self.faults.iter().map(|fault| &fault.profile);
        faults.chain([&self.distance]).filter_map(|profile| profile.bytes_per_second).min()
    }
}

fn transmission_time(bytes: usize, bytes_per_second: u64) -> Duration {
    let nanos = u128::from(bytes as u64) * 1_000_000_000 / u128::from(bytes_per_second.max(1));
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn jitter_stays_within_its_bounds_and_reaches_both() {
        let mut shaper = Shaper::default();
        shaper.add(LinkProfile {
            delay: 10 * MS,
            jitter: 4 * MS,
            seed: 7,
            ..LinkProfile::default()
        });
        let now = Instant::now();
        let late: Vec<Duration> = (0..1000).map(|_| shaper.due(100, now).at - now).collect();
        assert!(late.iter().all(|late| (6 * MS..=14 * MS).contains(late)));
        assert!(late.iter().any(|late| *late < 7 * MS) && late.iter().any(|late| *late > 13 * MS));
    }

    #[test]
    fn a_ramp_lets_the_delay_grow_until_it_is_reached() {
        let mut shaper = Shaper::default();
        shaper.add(LinkProfile { delay: 1000 * MS, ramp: 4000 * MS, ..LinkProfile::default() });
        let added = shaper.faults[0].added;
        let delays = [0, 1000, 2000, 4000, 9000].map(|age| {
            let now = added + age * MS;
            shaper.due(100, now).at - now
        });
        assert_eq!(delays, [0, 250, 500, 1000, 1000].map(|millis| millis * MS));
    }

    #[test]
    fn a_bandwidth_limit_makes_chunks_wait_for_each_other() {
        let mut shaper = Shaper::default();
        shaper.add(LinkProfile { bytes_per_second: Some(1000), ..LinkProfile::default() });
        let now = Instant::now();
        let dues: Vec<DueTime> = (0..3).map(|_| shaper.due(100, now)).collect();
        assert_eq!(dues[0].at - now, 100 * MS);
        assert_eq!(dues[2].at - now, 300 * MS);
        assert_eq!(dues.iter().filter(|due| due.waited).count(), 2);
        assert_eq!(shaper.chunk(), 512);
        // An idle link doesn't save up bandwidth.
        assert_eq!(shaper.due(100, now + 1000 * MS).at - now, 1100 * MS);
    }

    #[test]
    fn delays_add_up_and_the_lower_bandwidth_applies() {
        let mut shaper = Shaper::default();
        let slow = LinkProfile {
            delay: 5 * MS,
            bytes_per_second: Some(1_000_000),
            ..LinkProfile::default()
        };
        shaper.add(slow);
        shaper.add(LinkProfile {
            delay: 7 * MS,
            bytes_per_second: Some(10_000),
            ..LinkProfile::default()
        });
        let now = Instant::now();
        assert_eq!(shaper.due(100, now).at - now, 22 * MS);
        assert!(shaper.remove(slow));
        assert_eq!(shaper.due(100, now + 100 * MS).at - now, 117 * MS);
    }

    #[test]
    fn a_fault_adds_to_the_distance_and_its_heal_leaves_the_distance() {
        let mut shaper = Shaper::default();
        shaper.set_distance(LinkProfile { delay: 40 * MS, ..LinkProfile::default() });
        let fault = LinkProfile { delay: 5 * MS, ..LinkProfile::default() };
        shaper.add(fault);
        let now = Instant::now();
        let due = shaper.due(100, now);
        assert_eq!((due.at - now, due.distance, due.has_fault), (45 * MS, 40 * MS, true));
        assert!(shaper.remove(fault), "still slow");
        let due = shaper.due(100, now);
        assert_eq!((due.at - now, due.distance, due.has_fault), (40 * MS, 40 * MS, false));
    }
}
