//! One directed link: whether bytes may pass, and what was seen of them.
//!
//! Every chunk passes [`LinkState::pass`], which costs two atomic additions and takes no lock. A cut
//! first closes the gate, then waits until whoever was inside has left; from then on no byte
//! passes. A [`LinkProfile`] makes it slow instead. The counters are of the target's own traffic: a cut that was never really made shows
//! bytes passed and none offered. Used by [`pump`](super::pump); cut and healed by
//! [`Network`](super::Network).

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant as StdInstant};

use serde::{Deserialize, Serialize};
use splitbrain_reports::record::{Link, Party};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::link_profile::{Due, LinkProfile, Shaper};

/// What becomes of a new connection over a cut link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DialPolicy {
    /// It is accepted and waits, silent, for the heal.
    #[default]
    Hold,
    /// It is accepted by the kernel, which cannot be helped, and reset at once.
    Refuse,
}

/// Set while the link is cut.
const CUT: u64 = 1 << 63;
/// Set while the link is cut and nobody is inside any more.
const IN_FORCE: u64 = 1 << 62;
/// The remaining bits count who is inside.
const INSIDE: u64 = IN_FORCE - 1;

/// What was seen on one directed link since it was made. Counters only grow, so the evidence of a
/// window is the difference of two snapshots.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkEvidence {
    /// Bytes handed on to the receiver.
    pub passed: u64,
    /// Bytes that the sender sent while the link was cut, and that were held.
    pub offered_while_cut: u64,
    /// Bytes handed on after a cut was reported in force. Anything but zero is a bug.
    pub passed_while_cut: u64,
    /// Connections that were opened while this link was cut, and so were held back. A dial counts
    /// on the link from its dialler to its acceptor if that is cut, else on the reverse.
    pub dials_held: u64,
    /// Connections from the dialler to the acceptor that were carried through.
    pub dials_passed: u64,
    /// Connections that the acceptor refused.
    pub dials_refused: u64,
    /// Connections that were reset because this link was cut with [`DialPolicy::Refuse`].
    pub dials_turned_away: u64,
    /// Connections over this link, dialled by either end, that a fault has reset.
    pub connections_reset: u64,
    /// Connections over this link, dialled by either end, that a fault has left half open.
    pub connections_half_open: u64,
    /// Bytes that the sender sent into the silence of such a connection.
    pub into_silence: u64,
    /// What passed while a fault made the link slow.
    pub slowed: DelayStats,
    /// Chunks that passed a link between regions.
    pub far: u64,
    /// How long all of them together took, in microseconds, without what faults added.
    pub far_took: u64,
}

/// What was seen of the chunks that passed a link that a fault made slow, by the clock, from the moment
/// each was read to the moment the receiver's kernel had it. The time that the link takes without a
/// fault does not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DelayStats {
    /// How many there were.
    pub chunks: u64,
    /// Their bytes.
    pub bytes: u64,
    /// How late all of them together were, in microseconds.
    pub late: u64,
    /// How late all of them together were to be, in microseconds.
    pub asked: u64,
    /// How many found the link busy with another chunk.
    pub waited: u64,
    /// How many were handed on before they were due. Anything but zero is a bug.
    pub early: u64,
    /// Ends of connections that were handed on.
    pub ends: u64,
    /// How late all of them together were, in microseconds.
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

    /// Adds what was seen of another link.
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
    /// What was seen since an earlier snapshot of the same link.
    pub fn since(self, earlier: LinkEvidence) -> LinkEvidence {
        LinkEvidence {
            passed: self.passed.saturating_sub(earlier.passed),
            offered_while_cut: self.offered_while_cut.saturating_sub(earlier.offered_while_cut),
            passed_while_cut: self.passed_while_cut.saturating_sub(earlier.passed_while_cut),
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
    /// Bytes handed on. Everything else that is seen is rare enough for a lock.
    passed: AtomicU64,
    seen: Mutex<LinkEvidence>,
    /// How many faults hold the link cut: the heal of one does not heal the other.
    cuts: Mutex<Cuts>,
    /// Told whenever the gate opens or closes; the value is whether it is open.
    open: watch::Sender<bool>,
    /// What every connection over this link listens to; whoever ends them replaces it.
    endings: Mutex<watch::Sender<Option<Ending>>>,
    /// Whether `shaping` holds anything: the only look at it while the link is not slow.
    is_slow: AtomicBool,
    shaping: Mutex<Shaper>,
}

/// The faults that hold a link cut.
#[derive(Debug, Default)]
struct Cuts {
    holding: u32,
    refusing: u32,
}

impl Cuts {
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
            seen: Mutex::default(),
            cuts: Mutex::default(),
            open: watch::Sender::new(true),
            endings: Mutex::new(watch::Sender::new(None)),
            is_slow: AtomicBool::new(false),
            shaping: Mutex::default(),
        }
    }

    pub(crate) fn link(&self) -> Link {
        self.link
    }

    /// Lets one write that does not block pass, or returns `None` if the link is cut.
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
        // Before it is outside: who waits for that finds all of it counted.
        self.passed.fetch_add(bytes, Ordering::Relaxed);
        if self.state.fetch_sub(1, Ordering::SeqCst) & IN_FORCE != 0 {
            self.count(|seen| seen.passed_while_cut += bytes);
        }
        Some(written)
    }

    pub(crate) fn is_cut(&self) -> bool {
        self.state.load(Ordering::SeqCst) & CUT != 0
    }

    /// Hears of every cut and heal.
    pub(crate) fn watch(&self) -> watch::Receiver<bool> {
        self.open.subscribe()
    }

    /// Closes the gate. Those inside may still be there: see [`in_force`](Gate::in_force).
    pub(crate) fn cut(&self, dials: DialPolicy) {
        let mut cuts = self.cuts.lock().unwrap_or_else(PoisonError::into_inner);
        *cuts.of(dials) += 1;
        if cuts.all() == 1 {
            self.state.fetch_or(CUT, Ordering::SeqCst);
            self.open.send_replace(false);
        }
    }

    /// Waits until nobody is inside; from then on no byte passes. `false` if that takes longer
    /// than `bound`. Who is inside is in a write that does not block, so it takes microseconds.
    pub(crate) async fn in_force(&self, bound: Duration) -> bool {
        let deadline = Instant::now() + bound;
        loop {
            let state = self.state.load(Ordering::SeqCst);
            if state & CUT == 0 {
                return false;
            }
            if state & INSIDE == 0 {
                let settled = self.state.compare_exchange(
                    state,
                    state | IN_FORCE,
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

    /// Takes one cut back, and opens the gate if it was the last.
    pub(crate) fn heal(&self, dials: DialPolicy) {
        let mut cuts = self.cuts.lock().unwrap_or_else(PoisonError::into_inner);
        *cuts.of(dials) = cuts.of(dials).saturating_sub(1);
        if cuts.all() == 0 {
            self.state.fetch_and(INSIDE, Ordering::SeqCst);
            self.open.send_if_modified(|open| !std::mem::replace(open, true));
        }
    }

    /// Whether a fault that turns new connections away holds the link cut.
    pub(crate) fn refuses(&self) -> bool {
        self.cuts.lock().unwrap_or_else(PoisonError::into_inner).refusing > 0
    }

    /// States how slow the link is without any fault.
    pub(crate) fn set_distance(&self, distance: LinkProfile) {
        self.shaping().set_distance(distance);
        self.is_slow.store(true, Ordering::SeqCst);
    }

    /// How long bytes take over the link without any fault.
    pub(crate) fn distance(&self) -> Duration {
        self.shaping().distance()
    }

    /// Makes the link slow; applies to every chunk read from now on.
    pub(crate) fn shape(&self, shape: LinkProfile) {
        self.shaping().add(shape);
        self.is_slow.store(true, Ordering::SeqCst);
    }

    /// Takes one such shape back. What is on its way keeps its time.
    pub(crate) fn unshape(&self, shape: LinkProfile) {
        let mut shaping = self.shaping();
        let left = shaping.remove(shape);
        self.is_slow.store(left, Ordering::SeqCst);
    }

    pub(crate) fn is_slow(&self) -> bool {
        self.is_slow.load(Ordering::Relaxed)
    }

    /// How many bytes to read at once from a slow link.
    pub(crate) fn chunk(&self) -> usize {
        self.shaping().chunk()
    }

    /// When a chunk that was read now is to be handed on.
    pub(super) fn due(&self, bytes: usize, now: StdInstant) -> Due {
        self.shaping().due(bytes, now)
    }

    /// When the end of a connection that was seen now is to be handed on.
    pub(super) fn end_due(&self, now: StdInstant) -> Due {
        self.shaping().end_due(now)
    }

    /// Counts an end of a connection of a slow link that was handed on now.
    pub(super) fn count_end(&self, seen: StdInstant, due: Due) {
        let late = StdInstant::now().saturating_duration_since(seen + due.distance).as_micros();
        if due.is_faulty {
            self.count(|seen| {
                seen.slowed.ends += 1;
                seen.slowed.ends_late += late as u64;
            });
        }
    }

    /// Counts a chunk of a slow link that was handed on now.
    pub(super) fn count_slowed(&self, bytes: usize, read: StdInstant, due: Due) {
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
        self.count(|seen| {
            if due.is_faulty {
                seen.slowed.add(slowed);
            }
            if !due.distance.is_zero() {
                let took = due.distance + now.saturating_duration_since(due.at);
                seen.far += 1;
                seen.far_took += took.as_micros() as u64;
            }
        });
    }

    fn shaping(&self) -> MutexGuard<'_, Shaper> {
        self.shaping.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Hears how a fault ends this link's connections, by a change or by the loss of the sender. To
    /// be kept until the connection has ended, or is half open.
    pub(crate) fn endings(&self) -> watch::Receiver<Option<Ending>> {
        self.endings.lock().unwrap_or_else(PoisonError::into_inner).subscribe()
    }

    /// Tells every connection over this link to end. The sender that is returned closes when all
    /// have.
    pub(crate) fn end(&self, how: Ending) -> watch::Sender<Option<Ending>> {
        let mut endings = self.endings.lock().unwrap_or_else(PoisonError::into_inner);
        let old = std::mem::replace(&mut *endings, watch::Sender::new(None));
        old.send_replace(Some(how));
        old
    }

    /// Adds to what was seen of the link, beside the bytes that passed.
    pub(super) fn count(&self, add: impl FnOnce(&mut LinkEvidence)) {
        add(&mut self.seen.lock().unwrap_or_else(PoisonError::into_inner));
    }

    pub(crate) fn evidence(&self) -> LinkEvidence {
        let seen = *self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        LinkEvidence { passed: self.passed.load(Ordering::Relaxed), ..seen }
    }
}

/// How a fault ends connections.
#[derive(Clone, Debug)]
pub(crate) enum Ending {
    /// Both ends are reset.
    Reset,
    /// The end of one party is reset. The other one hears nothing of it until the fault is healed,
    /// and is reset then.
    HalfOpen {
        /// Who forgets the connection.
        by: Party,
        /// Closes with the heal.
        healed: watch::Receiver<()>,
    },
}

#[cfg(test)]
mod tests {
    use splitbrain_workloads::operation::NodeId;

    use super::*;

    fn gate() -> LinkState {
        LinkState::new(Link::peers(NodeId(1), NodeId(2)))
    }

    #[tokio::test]
    async fn a_cut_is_in_force_only_when_the_last_one_inside_has_left() {
        let gate = gate();
        let inside = gate.pass(|| {
            gate.cut(DialPolicy::Hold);
            // Nobody can leave while this runs, so it must not be in force.
            assert_eq!(gate.state.load(Ordering::SeqCst) & INSIDE, 1);
            Ok(3)
        });
        assert_eq!(inside.unwrap().unwrap(), 3);
        assert!(gate.in_force(Duration::from_secs(5)).await);
        assert!(gate.pass(|| panic!("passed a cut link")).is_none());
        assert_eq!(gate.evidence().passed, 3);
        assert_eq!(gate.evidence().passed_while_cut, 0);
    }

    #[tokio::test]
    async fn a_cut_with_somebody_inside_is_not_reported_in_force() {
        let gate = gate();
        gate.state.fetch_add(1, Ordering::SeqCst);
        gate.cut(DialPolicy::Hold);
        assert!(!gate.in_force(Duration::from_millis(5)).await);
    }

    #[test]
    fn the_heal_of_one_fault_leaves_the_cut_of_another() {
        let gate = gate();
        gate.cut(DialPolicy::Hold);
        gate.cut(DialPolicy::Refuse);
        assert!(gate.refuses());
        gate.heal(DialPolicy::Refuse);
        assert!(gate.is_cut() && !gate.refuses());
        gate.heal(DialPolicy::Hold);
        assert!(!gate.is_cut());
        assert!(gate.pass(|| Ok(1)).is_some());
    }
}
