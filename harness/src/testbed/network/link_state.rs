//! The state of one directed link: whether bytes may pass, and its counters.
//!
//! Every write goes through [`LinkState::pass`], which uses only atomics. A cut first sets a flag,
//! then waits until all writes in progress have finished; after that no byte passes. The counters
//! measure the target's own traffic, so a cut that never happened shows bytes passed and none held.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant as StdInstant};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use splitbrain_reports::record::{Link, Party};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::link_profile::{DueTime, LinkProfile, Shaper};
use super::packets::{PacketFaults, PacketStats};

/// The treatment of a new connection over a cut link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum DialPolicy {
    /// Accept it, and keep it silent until the heal.
    #[default]
    Hold,
    /// Reset it at once. The kernel still accepts it first.
    Refuse,
}

/// Set while the link is cut.
const CUT: u64 = 1 << 63;
/// Set while the link is cut and no write is in progress any more.
const CUT_COMPLETE: u64 = 1 << 62;
/// The remaining bits count the writes in progress.
const WRITERS: u64 = CUT_COMPLETE - 1;

/// The counters of one directed link. They only grow, so the evidence for a period is the
/// difference between two snapshots.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkEvidence {
    /// Bytes forwarded to the receiver.
    pub passed: u64,
    /// Bytes that were sent while the link was cut, and were held.
    pub offered_while_cut: u64,
    /// Bytes forwarded after a cut was reported complete. Anything but zero is a bug.
    pub passed_while_cut: u64,
    /// UDP datagrams that were dropped because the link was cut.
    pub datagrams_dropped: u64,
    /// Connections that were held because they were opened during a cut. A connection counts on the
    /// link from its dialler to its acceptor if that is cut, and otherwise on the reverse link.
    pub dials_held: u64,
    /// Connections that were forwarded to the acceptor.
    pub dials_passed: u64,
    /// Connections that the acceptor refused.
    pub dials_refused: u64,
    /// Connections that were reset because this link was cut with [`DialPolicy::Refuse`].
    pub dials_turned_away: u64,
    /// Connections that a fault has reset, whichever end opened them.
    pub connections_reset: u64,
    /// Connections that a fault has left half open, whichever end opened them.
    pub connections_half_open: u64,
    /// Bytes sent into half-open connections.
    pub into_silence: u64,
    /// Statistics of the traffic that a fault delayed.
    pub slowed: DelayStats,
    /// The TCP packets that were sent under a packet fault.
    pub tcp_packets: PacketStats,
    /// The UDP datagrams that were sent under a packet fault.
    pub udp_packets: PacketStats,
    /// Bytes forwarded to ports at 127.0.0.1 of the receiver's namespace, which packet faults miss.
    pub to_localhost: u64,
    /// Chunks that passed a link between regions.
    pub far: u64,
    /// The total latency of those chunks in microseconds, without the delays of faults.
    pub far_took: u64,
}

/// Statistics of the chunks that a fault delayed. A delay is measured from the read of a chunk to
/// its write, minus the permanent latency of the link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DelayStats {
    /// The number of chunks.
    pub chunks: u64,
    /// Their total size.
    pub bytes: u64,
    /// Their total measured delay, in microseconds.
    pub late: u64,
    /// Their total planned delay, in microseconds.
    pub asked: u64,
    /// The chunks that waited for a bandwidth limit.
    pub waited: u64,
    /// The chunks that were forwarded before their due time. Anything but zero is a bug.
    pub early: u64,
    /// The closes of connections that were forwarded.
    pub ends: u64,
    /// The total delay of those closes, in microseconds.
    pub ends_late: u64,
}

impl DelayStats {
    fn since(self, earlier: DelayStats) -> DelayStats {
        DelayStats {
            chunks: self.chunks.saturating_sub(earlier.chunks),
            bytes: self.bytes.saturating_sub(earlier.bytes),
            late: self.late.saturating_sub(earlier.late),
            asked: self.asked.saturating_sub(earlier.asked),
            waited: self.waited.saturating_sub(earlier.waited),
            early: self.early.saturating_sub(earlier.early),
            ends: self.ends.saturating_sub(earlier.ends),
            ends_late: self.ends_late.saturating_sub(earlier.ends_late),
        }
    }

    /// Adds the statistics of `other`.
    pub fn add(&mut self, other: DelayStats) {
        self.chunks += other.chunks;
        self.bytes += other.bytes;
        self.late += other.late;
        self.asked += other.asked;
        self.waited += other.waited;
        self.early += other.early;
        self.ends += other.ends;
        self.ends_late += other.ends_late;
    }
}

impl LinkEvidence {
    /// Returns the sum of the counters that two machines have for the same link.
    pub fn plus(self, other: LinkEvidence) -> LinkEvidence {
        /// Adds all numbers, so that no counter can be forgotten.
        fn add(sum: &mut Json, other: &Json) {
            match sum {
                Json::Object(all) => all.iter_mut().for_each(|(name, sum)| add(sum, &other[name])),
                _ => *sum = sum.as_u64().zip(other.as_u64()).map(|(a, b)| a + b).into(),
            }
        }
        let [mut sum, other] = [self, other].map(|counters| serde_json::json!(counters));
        add(&mut sum, &other);
        serde_json::from_value(sum).expect("all fields are counters")
    }

    /// Returns the difference to an earlier snapshot of the same link.
    pub fn since(self, earlier: LinkEvidence) -> LinkEvidence {
        LinkEvidence {
            passed: self.passed.saturating_sub(earlier.passed),
            offered_while_cut: self.offered_while_cut.saturating_sub(earlier.offered_while_cut),
            passed_while_cut: self.passed_while_cut.saturating_sub(earlier.passed_while_cut),
            datagrams_dropped: self.datagrams_dropped.saturating_sub(earlier.datagrams_dropped),
            dials_held: self.dials_held.saturating_sub(earlier.dials_held),
            dials_passed: self.dials_passed.saturating_sub(earlier.dials_passed),
            dials_refused: self.dials_refused.saturating_sub(earlier.dials_refused),
            dials_turned_away: self.dials_turned_away.saturating_sub(earlier.dials_turned_away),
            connections_reset: self.connections_reset.saturating_sub(earlier.connections_reset),
            connections_half_open: self
                .connections_half_open
                .saturating_sub(earlier.connections_half_open),
            into_silence: self.into_silence.saturating_sub(earlier.into_silence),
            slowed: self.slowed.since(earlier.slowed),
            tcp_packets: self.tcp_packets.zip(earlier.tcp_packets, u64::saturating_sub),
            udp_packets: self.udp_packets.zip(earlier.udp_packets, u64::saturating_sub),
            to_localhost: self.to_localhost.saturating_sub(earlier.to_localhost),
            far: self.far.saturating_sub(earlier.far),
            far_took: self.far_took.saturating_sub(earlier.far_took),
        }
    }
}

/// The state of one directed link.
#[derive(Debug)]
pub(crate) struct LinkState {
    link: Link,
    state: AtomicU64,
    /// The bytes forwarded. The other counters change rarely enough for a lock.
    passed: AtomicU64,
    /// The part of them that went to 127.0.0.1.
    pub(super) to_localhost: AtomicU64,
    counters: Mutex<LinkEvidence>,
    /// The number of faults that cut the link. It opens when all are healed.
    cuts: Mutex<CutCounts>,
    /// Whether the link is open. Updated on every cut and heal.
    open: watch::Sender<bool>,
    /// Every connection over this link subscribes to this channel. Ending the connections replaces
    /// it.
    disconnects: Mutex<watch::Sender<Option<Disconnect>>>,
    /// Whether the shaper has any profile, so that the fast path need not lock it.
    is_slow: AtomicBool,
    shaper: Mutex<Shaper>,
    packet_faults: Mutex<PacketFaults>,
}

/// The number of faults that cut a link, by dial policy.
#[derive(Debug, Default)]
struct CutCounts {
    holding: u32,
    refusing: u32,
}

impl CutCounts {
    fn of(&mut self, dials: DialPolicy) -> &mut u32 {
        match dials {
            DialPolicy::Hold => &mut self.holding,
            DialPolicy::Refuse => &mut self.refusing,
        }
    }

    fn all(&self) -> u32 {
        self.holding + self.refusing
    }
}

impl LinkState {
    pub(crate) fn new(link: Link) -> LinkState {
        LinkState {
            link,
            state: AtomicU64::new(0),
            passed: AtomicU64::new(0),
            to_localhost: AtomicU64::new(0),
            counters: Mutex::default(),
            cuts: Mutex::default(),
            open: watch::Sender::new(true),
            disconnects: Mutex::new(watch::Sender::new(None)),
            is_slow: AtomicBool::new(false),
            shaper: Mutex::default(),
            packet_faults: Mutex::default(),
        }
    }

    pub(crate) fn link(&self) -> Link {
        self.link
    }

    /// Runs one non-blocking write, or returns `None` if the link is cut.
    pub(crate) fn pass(
        &self,
        write: impl FnOnce() -> io::Result<usize>,
    ) -> Option<io::Result<usize>> {
        if self.state.fetch_add(1, Ordering::SeqCst) & CUT != 0 {
            self.state.fetch_sub(1, Ordering::SeqCst);
            return None;
        }
        let written = write();
        let bytes = written.as_ref().map_or(0, |bytes| *bytes as u64);
        // Count the bytes before the write is marked as finished, so that a completed cut sees
        // them.
        self.passed.fetch_add(bytes, Ordering::Relaxed);
        if self.state.fetch_sub(1, Ordering::SeqCst) & CUT_COMPLETE != 0 {
            self.count(|counters| counters.passed_while_cut += bytes);
        }
        Some(written)
    }

    pub(crate) fn is_cut(&self) -> bool {
        self.state.load(Ordering::SeqCst) & CUT != 0
    }

    /// Subscribes to cuts and heals. The value is whether the link is open.
    pub(crate) fn watch(&self) -> watch::Receiver<bool> {
        self.open.subscribe()
    }

    /// Cuts the link. Writes may still be in progress; see [`await_cut`](LinkState::await_cut).
    pub(crate) fn cut(&self, dials: DialPolicy) {
        let mut cuts = self.cuts.lock().unwrap_or_else(PoisonError::into_inner);
        *cuts.of(dials) += 1;
        if cuts.all() == 1 {
            self.state.fetch_or(CUT, Ordering::SeqCst);
            self.open.send_replace(false);
        }
    }

    /// Waits until all writes in progress have finished, after which no byte passes. Returns false
    /// if that takes longer than `bound`. The writes do not block, so it takes microseconds.
    pub(crate) async fn await_cut(&self, bound: Duration) -> bool {
        let deadline = Instant::now() + bound;
        loop {
            let state = self.state.load(Ordering::SeqCst);
            if state & CUT == 0 {
                return false;
            }
            if state & WRITERS == 0 {
                let settled = self.state.compare_exchange(
                    state,
                    state | CUT_COMPLETE,
                    Ordering::SeqCst,
                    Ordering::SeqCst,
                );
                if settled.is_ok() {
                    return true;
                }
            }
            if Instant::now() > deadline {
                return false;
            }
            sleep(Duration::from_millis(1)).await;
        }
    }

    /// Undoes one cut, and opens the link if it was the last.
    pub(crate) fn heal(&self, dials: DialPolicy) {
        let mut cuts = self.cuts.lock().unwrap_or_else(PoisonError::into_inner);
        *cuts.of(dials) = cuts.of(dials).saturating_sub(1);
        if cuts.all() == 0 {
            self.state.fetch_and(WRITERS, Ordering::SeqCst);
            self.open.send_if_modified(|open| !std::mem::replace(open, true));
        }
    }

    /// Returns whether the link is cut with [`DialPolicy::Refuse`].
    pub(crate) fn refuses(&self) -> bool {
        self.cuts.lock().unwrap_or_else(PoisonError::into_inner).refusing > 0
    }

    /// Sets the permanent profile of the link.
    pub(crate) fn set_distance(&self, distance: LinkProfile) {
        self.shaper().set_distance(distance);
        self.is_slow.store(true, Ordering::SeqCst);
    }

    /// Returns the delay of the link without any fault.
    pub(crate) fn distance(&self) -> Duration {
        self.shaper().distance()
    }

    /// Applies a profile to every chunk read from now on.
    pub(crate) fn shape(&self, profile: LinkProfile) {
        self.shaper().add(profile);
        self.is_slow.store(true, Ordering::SeqCst);
    }

    /// Removes a profile. Queued chunks keep their due time.
    pub(crate) fn unshape(&self, profile: LinkProfile) {
        let mut shaper = self.shaper();
        let left = shaper.remove(profile);
        self.is_slow.store(left, Ordering::SeqCst);
    }

    pub(crate) fn is_slow(&self) -> bool {
        self.is_slow.load(Ordering::Relaxed)
    }

    /// Returns how many bytes to read at once from a slow link.
    pub(crate) fn chunk(&self) -> usize {
        self.shaper().chunk()
    }

    /// Returns the due time of a chunk that was read at `now`.
    pub(super) fn due(&self, bytes: usize, now: StdInstant) -> DueTime {
        self.shaper().due(bytes, now)
    }

    /// Returns the due time of a close that was seen at `now`.
    pub(super) fn end_due(&self, now: StdInstant) -> DueTime {
        self.shaper().end_due(now)
    }

    /// Counts a close that was just forwarded over a slow link.
    pub(super) fn count_end(&self, read: StdInstant, due: DueTime) {
        let late = StdInstant::now().saturating_duration_since(read + due.distance).as_micros();
        if due.has_fault {
            self.count(|counters| {
                counters.slowed.ends += 1;
                counters.slowed.ends_late += late as u64;
            });
        }
    }

    /// Counts a chunk that was just forwarded over a slow link.
    pub(super) fn count_slowed(&self, bytes: usize, read: StdInstant, due: DueTime) {
        let now = StdInstant::now();
        let near = read + due.distance;
        let micros = |to: StdInstant| to.saturating_duration_since(near).as_micros() as u64;
        let slowed = DelayStats {
            chunks: 1,
            bytes: bytes as u64,
            late: micros(now),
            asked: micros(due.at),
            waited: u64::from(due.waited),
            early: u64::from(now < due.at),
            ..DelayStats::default()
        };
        self.count(|counters| {
            if due.has_fault {
                counters.slowed.add(slowed);
            }
            if !due.distance.is_zero() {
                let took = due.distance + now.saturating_duration_since(due.at);
                counters.far += 1;
                counters.far_took += took.as_micros() as u64;
            }
        });
    }

    pub(super) fn packet_faults(&self) -> MutexGuard<'_, PacketFaults> {
        self.packet_faults.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn shaper(&self) -> MutexGuard<'_, Shaper> {
        self.shaper.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Subscribes to faults that end this link's connections. A connection must keep the receiver
    /// until it has ended or is half open.
    pub(crate) fn disconnects(&self) -> watch::Receiver<Option<Disconnect>> {
        self.disconnects.lock().unwrap_or_else(PoisonError::into_inner).subscribe()
    }

    /// Orders every connection over this link to end. The returned sender closes when all have.
    pub(crate) fn end(&self, how: Disconnect) -> watch::Sender<Option<Disconnect>> {
        let mut disconnects = self.disconnects.lock().unwrap_or_else(PoisonError::into_inner);
        let old = std::mem::replace(&mut *disconnects, watch::Sender::new(None));
        old.send_replace(Some(how));
        old
    }

    /// Updates the counters, other than `passed`.
    pub(super) fn count(&self, add: impl FnOnce(&mut LinkEvidence)) {
        add(&mut self.counters.lock().unwrap_or_else(PoisonError::into_inner));
    }

    pub(crate) fn evidence(&self) -> LinkEvidence {
        let counters = *self.counters.lock().unwrap_or_else(PoisonError::into_inner);
        let [passed, to_localhost] =
            [&self.passed, &self.to_localhost].map(|bytes| bytes.load(Ordering::Relaxed));
        LinkEvidence { passed, to_localhost, ..counters }
    }
}

/// The way in which a fault ends connections.
#[derive(Clone, Debug)]
pub(crate) enum Disconnect {
    /// Both ends are reset.
    Reset,
    /// One end is reset. The other end receives nothing until the heal, and is then reset.
    HalfOpen {
        /// The party whose end is reset.
        by: Party,
        /// Closed by the heal.
        healed: watch::Receiver<()>,
    },
}

#[cfg(test)]
mod tests {
    use splitbrain_workloads::operation::NodeId;

    use super::*;

    fn open_link() -> LinkState {
        LinkState::new(Link::peers(NodeId(1), NodeId(2)))
    }

    #[tokio::test]
    async fn a_cut_completes_only_after_the_last_write_has_finished() {
        let state = open_link();
        let written = state.pass(|| {
            state.cut(DialPolicy::Hold);
            // This write is still in progress, so the cut cannot be complete.
            assert_eq!(state.state.load(Ordering::SeqCst) & WRITERS, 1);
            Ok(3)
        });
        assert_eq!(written.unwrap().unwrap(), 3);
        assert!(state.await_cut(Duration::from_secs(5)).await);
        assert!(state.pass(|| panic!("passed a cut link")).is_none());
        assert_eq!(state.evidence().passed, 3);
        assert_eq!(state.evidence().passed_while_cut, 0);
    }

    #[tokio::test]
    async fn a_cut_does_not_complete_while_a_write_is_in_progress() {
        let state = open_link();
        state.state.fetch_add(1, Ordering::SeqCst);
        state.cut(DialPolicy::Hold);
        assert!(!state.await_cut(Duration::from_millis(5)).await);
    }

    #[test]
    fn the_heal_of_one_fault_leaves_the_cut_of_another() {
        let state = open_link();
        state.cut(DialPolicy::Hold);
        state.cut(DialPolicy::Refuse);
        assert!(state.refuses());
        state.heal(DialPolicy::Refuse);
        assert!(state.is_cut() && !state.refuses());
        state.heal(DialPolicy::Hold);
        assert!(!state.is_cut());
        assert!(state.pass(|| Ok(1)).is_some());
    }
}
