//! Shows the progress of runs on stderr: a bar in a terminal, or one line per fault in a CI log.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::IsTerminal;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use splitbrain_reports::record::{
    EarlyViolation, Event, FaultId, FaultStep, Purpose, Role, RunRecord, RunResult, TargetRecord,
    process_name,
};
use splitbrain_reports::text::{self, Style};
use splitbrain_workloads::history::Micros;
use splitbrain_workloads::operation::NodeId;

use super::{eprint, style};
use crate::run::batch::Progress;
use crate::suite::plan::PlannedRun;

/// Returns whether stderr is a terminal that can move its cursor.
pub(super) fn is_interactive() -> bool {
    std::io::stderr().is_terminal() && std::env::var("TERM").is_ok_and(|term| term != "dumb")
}

/// Returns a progress bar if stderr is interactive and shows no log, else a printer of lines.
pub(super) fn on_stderr(style: Style) -> Arc<dyn Progress> {
    let is_logged = tracing::enabled!(tracing::Level::INFO);
    match is_interactive() && !is_logged {
        true => Arc::new(Bar { style, bar: ProgressBar::hidden(), current: Mutex::default() }),
        false => Arc::new(Lines { style, faults: Mutex::default(), beside: Mutex::default() }),
    }
}

/// The typical time of a run outside of its load: start, settling and judging.
const OVERHEAD: Duration = Duration::from_millis(1700);

/// A progress bar for the whole batch, with the state of the current run.
struct Bar {
    style: Style,
    bar: ProgressBar,
    current: Mutex<CurrentRun>,
}

/// The state of the current run.
#[derive(Default)]
struct CurrentRun {
    /// The number and name of the run.
    run: String,
    is_test: bool,
    /// The time in the run.
    at: Micros,
    /// The expected duration of all earlier runs.
    before: Duration,
    length: Duration,
    /// The names of the sidecars.
    beside: BTreeMap<NodeId, String>,
    leaders: BTreeSet<NodeId>,
    /// The kind and victims of each fault, and whether it is active.
    faults: BTreeMap<FaultId, (String, bool)>,
    /// The time and the operation count when `rate` was last computed.
    last_count: (Micros, u64),
    rate: u64,
}

impl Progress for Bar {
    fn batch_begins(&self, runs: &[PlannedRun]) {
        let all: Duration = runs.iter().map(length).sum();
        let style = ProgressStyle::with_template("{bar:16} {eta:>3} left  {wide_msg}");
        self.bar.set_style(style.expect("the template is right").progress_chars(
            match self.style.charset {
                text::Charset::Unicode => "━╸─",
                text::Charset::Ascii => "#>-",
            },
        ));
        self.bar.set_length(all.as_millis() as u64);
        self.bar.set_draw_target(ProgressDrawTarget::stderr());
    }

    fn run_begins(&self, number: usize, of: usize, run: &PlannedRun, target: &TargetRecord) {
        let mut current = self.current.lock().expect("no holder of this lock panics");
        *current = CurrentRun {
            run: format!("{number} of {of}  {}", run.name),
            before: current.before + current.length,
            length: length(run),
            is_test: run.purpose == Purpose::Test,
            faults: run
                .faults
                .iter()
                .map(|planned| (planned.id, (planned.fault.kind().to_string(), false)))
                .collect(),
            beside: target.sidecars.clone(),
            ..CurrentRun::default()
        };
    }

    fn event(&self, at: Micros, event: Option<&Event>, operations_ok: u64) {
        let mut current = self.current.lock().expect("no holder of this lock panics");
        match event {
            Some(Event::Role { node, role: Role::Leader, .. }) => {
                current.leaders.insert(*node);
            }
            Some(Event::Role { node, .. }) => {
                current.leaders.remove(node);
            }
            Some(Event::Fault { fault, step }) => current.fault(*fault, step),
            // A violation in a canary is expected.
            Some(Event::ViolationFound(EarlyViolation { kind, what, .. })) if current.is_test => {
                self.bar.println(text::progress::violation(at, *kind, what, &self.style));
            }
            _ => {}
        }
        current.at = at;
        current.count(at, operations_ok);
        let done = current.before + Duration::from_micros(at.0).min(current.length);
        self.bar.set_position(done.as_millis() as u64);
        self.bar.set_message(current.to_string());
    }

    fn run_ends(&self, run: &RunRecord, _took: Micros) {
        // Runs that passed appear only in the report.
        if run.result != RunResult::Pass {
            self.bar.println(text::progress::run_ended_badly(run, &self.style));
        }
    }
}

/// Erases the bar before the report is printed.
impl Drop for Bar {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

impl CurrentRun {
    fn fault(&mut self, id: FaultId, step: &FaultStep) {
        let Some((fault, in_force)) = self.faults.get_mut(&id) else { return };
        match step {
            FaultStep::Requested { victims, .. } => {
                let called = |node: &NodeId| format!(" {}", process_name(&self.beside, *node));
                fault.extend(victims.iter().map(called));
            }
            FaultStep::InForce => *in_force = true,
            FaultStep::HealRequested => {}
            FaultStep::Healed | FaultStep::Skipped { .. } => *in_force = false,
        }
    }

    /// Updates the rate of operations about once a second.
    fn count(&mut self, at: Micros, operations: u64) {
        let (since, before) = self.last_count;
        let time = at.0.saturating_sub(since.0);
        if time >= 1_000_000 {
            self.rate = operations.saturating_sub(before) * 1_000_000 / time;
            self.last_count = (at, operations);
        }
    }
}

/// Formats as `3 of 11  leader-cut-off  4 s  451/s  n2 leads  partition n3`.
impl fmt::Display for CurrentRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}  {:>3} s  {:>5}/s", self.run, self.at.0 / 1_000_000, self.rate)?;
        let leaders: Vec<String> = self.leaders.iter().map(ToString::to_string).collect();
        if !leaders.is_empty() {
            let leads = if leaders.len() == 1 { "leads" } else { "lead" };
            write!(f, "  {} {leads}", leaders.join(" "))?;
        }
        for (fault, _) in self.faults.values().filter(|(_, in_force)| *in_force) {
            write!(f, "  {fault}")?;
        }
        Ok(())
    }
}

/// Returns the expected duration of a run.
fn length(run: &PlannedRun) -> Duration {
    run.duration.duration() + OVERHEAD
}
/// Prints one line when a run or a fault begins or ends.
struct Lines {
    style: Style,
    /// The kind and victims of each fault. Only a fault's first event names the victims.
    faults: Mutex<BTreeMap<FaultId, (String, Vec<String>)>>,
    /// The names of the sidecars.
    beside: Mutex<BTreeMap<NodeId, String>>,
}

impl Progress for Lines {
    fn run_begins(&self, number: usize, of: usize, run: &PlannedRun, target: &TargetRecord) {
        let mut faults = self.faults.lock().expect("no holder of this lock panics");
        let kind = |fault: &crate::suite::plan::PlannedFault| fault.fault.kind().to_string();
        *faults = run.faults.iter().map(|fault| (fault.id, (kind(fault), Vec::new()))).collect();
        self.beside.lock().expect("no holder of this lock panics").clone_from(&target.sidecars);
        let workload = run.describe_workloads();
        let (name, style) = (&run.name, &self.style);
        let (part, of) = (&run.purpose, of);
        print_fitted(|| {
            text::progress::run_begins(number, of, name, part, target, &workload, style)
        });
    }

    fn event(&self, at: Micros, event: Option<&Event>, operations_ok: u64) {
        let Some(event) = event else { return };
        match event {
            Event::Fault { fault, step } => {
                let mut faults = self.faults.lock().expect("no holder of this lock panics");
                let Some((kind, victim_names)) = faults.get_mut(fault) else { return };
                if let FaultStep::Requested { victims, .. } = step {
                    let beside = self.beside.lock().expect("no holder of this lock panics");
                    *victim_names =
                        victims.iter().map(|node| process_name(&beside, *node)).collect();
                }
                // The confirmation follows at once, and gets the line.
                if matches!(step, FaultStep::Requested { .. } | FaultStep::HealRequested) {
                    return;
                }
                let (style, id) = (&self.style, *fault);
                print_fitted(|| {
                    text::progress::fault(at, id, kind, victim_names, step, operations_ok, style)
                });
            }
            Event::ViolationFound(EarlyViolation { kind, what, .. }) => {
                print_fitted(|| text::progress::violation(at, *kind, what, &self.style));
            }
            Event::Frozen { nodes } => {
                print_fitted(|| text::progress::frozen(at, nodes, &self.style));
            }
            _ => {}
        }
    }

    fn run_ends(&self, run: &RunRecord, took: Micros) {
        print_fitted(|| text::progress::run_ends(run, took, &self.style));
    }
}

/// Prints a line for the terminal's width, which the threads of a run do not inherit.
fn print_fitted(line: impl FnOnce() -> String) {
    eprint(&text::of_width(style::columns(), line));
}
