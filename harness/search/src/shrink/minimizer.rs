//! Proposes smaller and smaller plans, and learns from the caller whether each one fails.
//!
//! We first try each workload alone, end the workload soon after the last fault, and try the hints.
//! Then we remove faults by delta debugging, move them closer together, and reduce the duration,
//! clients, keys and rate. For example, if only a partition at 41 s matters in a one-minute plan
//! with thirty faults, we end up with that partition alone, near the start of a much shorter run.
//!
//! The minimizer is pure and deterministic: the same answers lead to the same plans. So we can
//! resume a search by replaying the logged answers.

use std::collections::VecDeque;

use splitbrain_config::units::Time;
use splitbrain_record::FaultId;
use splitbrain_record::units::counted;
use splitbrain_runner::suite::plan::PlannedRun;

use super::bisect::Bisect;
use super::ddmin::Ddmin;
use super::reduce;

/// A plan to try.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Candidate {
    /// The plan. [`Minimizer::propose`] renumbers its faults.
    pub(super) plan: PlannedRun,
    /// A short label for the reduction, such as "faults 3 7".
    pub(super) change: String,
}

/// A search for the smallest failing plan.
#[derive(Clone, Debug)]
pub(super) struct Minimizer {
    /// The smallest plan known to fail. Its faults keep their original numbers.
    best: PlannedRun,
    pass: Pass,
    /// Fault subsets to try first.
    hints: VecDeque<Vec<FaultId>>,
    /// Whether the workload may end soon after the last fault.
    cut_tails: bool,
    /// The candidate that is waiting for an answer. Its faults keep their original numbers.
    pending: Option<Candidate>,
}

/// What we are currently reducing. The passes run in this order.
#[derive(Clone, Debug)]
enum Pass {
    /// Tries each workload alone. Holds the single-workload plans that we have yet to try.
    Workloads(VecDeque<PlannedRun>),
    Tail,
    Hints,
    CloserBefore,
    Faults(Ddmin<FaultId>),
    CloserAfter,
    Duration(Bisect),
    Clients(Bisect),
    Keys(Bisect),
    Rate(Bisect),
    Done,
}

impl Minimizer {
    /// Starts from a plan that is known to fail. `hints` are subsets of its faults that we suspect.
    /// We try them early, and a wrong hint only costs one trial.
    pub(super) fn new(plan: PlannedRun, hints: Vec<Vec<FaultId>>) -> Minimizer {
        let hints = hints.into_iter().filter(|hint| hint.len() < plan.faults.len()).collect();
        let alone = if plan.alongside.is_empty() { Vec::new() } else { plan.by_workload() };
        let pass = Pass::Workloads(alone.into());
        Minimizer { best: plan, pass, hints, cut_tails: true, pending: None }
    }

    /// Returns the smallest plan known to fail, with its faults renumbered.
    pub(super) fn best(&self) -> PlannedRun {
        reduce::numbered(&self.best)
    }

    /// Returns the next plan to try, or `None` when we are done. Keeps returning the same plan
    /// until it is answered.
    pub(super) fn propose(&mut self) -> Option<Candidate> {
        while self.pending.is_none() && !matches!(self.pass, Pass::Done) {
            self.pending = self.next_candidate();
            if self.pending.is_none() {
                self.pass = self.next_pass();
            }
        }

        let Candidate { plan, change } = self.pending.as_ref()?;
        Some(Candidate { plan: reduce::numbered(plan), change: change.clone() })
    }

    /// Records whether the proposed plan fails.
    pub(super) fn answer(&mut self, fails: bool) {
        let Some(candidate) = self.pending.take() else { return };
        if fails {
            self.best = candidate.plan;
        }

        match &mut self.pass {
            Pass::Workloads(untried) if fails => untried.clear(),
            Pass::Tail => {
                self.cut_tails = fails;
                self.pass = Pass::Hints;
            }
            // The next hint may be a subset of this one, but delta debugging will find that too.
            Pass::Hints if fails => self.hints.clear(),
            Pass::CloserBefore | Pass::CloserAfter => self.pass = self.next_pass(),
            Pass::Faults(ddmin) => ddmin.answer(fails),
            Pass::Duration(bisect)
            | Pass::Clients(bisect)
            | Pass::Keys(bisect)
            | Pass::Rate(bisect) => bisect.answer(fails),
            Pass::Workloads(_) | Pass::Hints | Pass::Done => {}
        }
    }

    /// Returns the next smaller plan to try in the current pass, or `None` if the pass is
    /// exhausted. Each pass reduces one property of `best`, the smallest plan that is known to
    /// fail.
    fn next_candidate(&mut self) -> Option<Candidate> {
        let best = &self.best;
        match &mut self.pass {
            Pass::Workloads(untried) => {
                let plan = untried.pop_front()?;
                Some(Candidate { change: format!("only {}", plan.workload.name()), plan })
            }
            // End the workload soon after the last fault.
            Pass::Tail => self.without_tail(),
            // Keep only the faults that we suspect from their timing in the recorded run.
            Pass::Hints => self.next_hint(),
            // Shorten the gaps between the faults, once before and once after the `Faults` pass.
            Pass::CloserBefore | Pass::CloserAfter => self.closer(),
            Pass::Faults(ddmin) => {
                let faults = ddmin.propose()?;
                Some(Candidate { plan: self.with_faults(&faults), change: list_faults(&faults) })
            }
            Pass::Duration(bisect) => {
                let millis = bisect.propose()?;
                let duration = Time::from_millis(u32::try_from(millis).unwrap_or(u32::MAX));
                let plan = reduce::with_duration(best, duration);
                Some(Candidate { plan, change: format!("load {duration}") })
            }
            Pass::Clients(bisect) => {
                let clients = u16::try_from(bisect.propose()?).ok()?;
                let plan = reduce::with_clients(best, clients);
                Some(Candidate { plan, change: counted(clients.into(), "client") })
            }
            Pass::Keys(bisect) => {
                let keys = bisect.propose()?;
                let plan = reduce::with_keys(best, keys)?;
                Some(Candidate { plan, change: format!("{keys} keys") })
            }
            Pass::Rate(bisect) => {
                let rate = u32::try_from(bisect.propose()?).ok()?;
                let plan = reduce::with_rate(best, rate);
                Some(Candidate { plan, change: format!("{rate} operations/s") })
            }
            Pass::Done => None,
        }
    }

    /// Returns the best plan with its workload ending soon after the last fault, if that saves
    /// enough time.
    fn without_tail(&self) -> Option<Candidate> {
        let plan = reduce::without_tail(&self.best);
        if !saves_enough(self.best.duration, plan.duration) {
            return None;
        }
        Some(Candidate { change: format!("load ends at {}", plan.duration), plan })
    }

    /// Returns the best plan with only the next hint's faults.
    fn next_hint(&mut self) -> Option<Candidate> {
        let hint = self.hints.pop_front()?;
        let mut plan = self.with_faults(&hint);
        if self.cut_tails {
            plan = reduce::closer(&plan);
        }
        Some(Candidate { plan, change: list_faults(&hint) })
    }

    /// Returns the best plan with its faults closer together, if that is allowed and saves enough
    /// time.
    fn closer(&self) -> Option<Candidate> {
        let plan = reduce::closer(&self.best);
        if !self.cut_tails || !saves_enough(self.best.duration, plan.duration) {
            return None;
        }
        Some(Candidate { change: format!("faults closer, load {}", plan.duration), plan })
    }

    /// Returns the pass to run once the current pass is exhausted.
    fn next_pass(&self) -> Pass {
        let best = &self.best;
        match &self.pass {
            Pass::Workloads(_) => Pass::Tail,
            Pass::Tail => Pass::Hints,
            Pass::Hints => Pass::CloserBefore,
            Pass::CloserBefore => {
                Pass::Faults(Ddmin::new(best.faults.iter().map(|fault| fault.id).collect()))
            }
            Pass::Faults(_) => Pass::CloserAfter,
            Pass::CloserAfter => Pass::Duration(bisect_duration(best)),
            Pass::Duration(_) => Pass::Clients(Bisect::new(1, best.clients.into())),
            Pass::Clients(_) => Pass::Keys(Bisect::new(1, reduce::keys(best).unwrap_or(1))),
            // An unlimited rate cannot be bisected.
            Pass::Keys(_) => {
                let rate = best.rate.per_second().unwrap_or(1);
                Pass::Rate(Bisect::new(1, rate.into()))
            }
            Pass::Rate(_) | Pass::Done => Pass::Done,
        }
    }

    fn with_faults(&self, faults: &[FaultId]) -> PlannedRun {
        let plan = reduce::keep(&self.best, faults);
        if self.cut_tails { reduce::without_tail(&plan) } else { plan }
    }
}

fn bisect_duration(plan: &PlannedRun) -> Bisect {
    Bisect::new(reduce::shortest(plan).as_millis().into(), plan.duration.as_millis().into())
}

/// Returns whether a shorter duration saves at least 10%, which makes it worth a trial.
fn saves_enough(before: Time, after: Time) -> bool {
    u64::from(after.as_millis()) * 10 <= u64::from(before.as_millis()) * 9
}

fn list_faults(faults: &[FaultId]) -> String {
    match faults {
        [] => "no faults".to_string(),
        faults => {
            let names: Vec<String> = faults.iter().map(|fault| fault.0.to_string()).collect();
            format!("fault{} {}", if names.len() == 1 { "" } else { "s" }, names.join(" "))
        }
    }
}
