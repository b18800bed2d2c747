//! Shows progress while tests run. Each test's result goes to stdout. On stderr we show a progress
//! bar or, with `-v`, one line per fault.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use parking_lot::Mutex;
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{
    EarlyViolation, Event, FaultId, FaultKind, FaultStep, Purpose, Role, RunRecord, TargetRecord,
    process_name,
};
use splitbrain_reports::text::{self, Style};
use splitbrain_runner::batch::Progress;
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_runner::suite::stop::Stop;

use super::screen::{self, eprint, print};
use super::style;

/// Returns the display for a batch. With a `results` style, it prints each test's line on stdout.
pub(super) fn display(quiet: bool, style: Style, results: Option<Style>) -> Arc<dyn Progress> {
    let bar = ProgressBar::hidden();
    let live: Box<dyn Progress> = if !quiet && tracing::enabled!(tracing::Level::INFO) {
        Box::new(Lines { style, faults: Mutex::default(), sidecars: Mutex::default() })
    } else if !quiet && style::is_interactive() {
        Box::new(Bar { style, bar: bar.clone(), current: Mutex::default() })
    } else {
        Box::new(())
    };

    match results {
        Some(style) => Arc::new(Results { quiet, style, name_width: Mutex::default(), bar, live }),
        None => live.into(),
    }
}

/// Prints a line on stdout when a test finishes, and forwards everything else to the live display.
struct Results {
    quiet: bool,
    style: Style,
    name_width: Mutex<usize>,
    bar: ProgressBar,
    live: Box<dyn Progress>,
}

impl Progress for Results {
    fn expect_names(&self, names: &[String]) {
        *self.name_width.lock() =
            text::name_width(names.iter().map(|name| (name.clone(), &Purpose::Test)));
    }

    fn notice(&self, sentence: &str) {
        if !self.quiet {
            self.bar.suspend(|| print_fitted(|| text::fitted(sentence)));
        }
    }

    fn batch_begins(&self, runs: &[PlannedRun]) {
        let needed = text::name_width(runs.iter().map(|run| (run.name(), &run.purpose)));
        let mut width = self.name_width.lock();
        *width = needed.max(*width);
        self.live.batch_begins(runs);
    }

    fn run_begins(&self, number: usize, of: usize, run: &PlannedRun, target: &TargetRecord) {
        self.live.run_begins(number, of, run, target);
    }

    fn event(&self, at: Micros, event: Option<&Event>, operations_ok: u64) {
        self.live.event(at, event, operations_ok);
    }

    fn run_ends(&self, run: &RunRecord, _took: Micros) {
        let line = text::with_width(style::columns(), || {
            text::test_line(run, *self.name_width.lock(), &self.style)
        });
        self.bar.suspend(|| print(&line));
    }

    fn run_deferred(&self, run: &RunRecord) {
        let line = text::with_width(style::columns(), || {
            text::deferred_line(run, *self.name_width.lock(), &self.style)
        });
        self.bar.suspend(|| print(&line));
    }
}

/// What we know about a fault from the events so far.
struct ShownFault {
    kind: FaultKind,
    /// We remember the victims, because only a fault's first event names them.
    victims: Vec<String>,
    /// Whether the fault is active. Only the progress bar tracks this.
    is_in_force: bool,
}

impl ShownFault {
    /// Returns a run's planned faults, in their state before the run starts.
    fn planned_in(run: &PlannedRun) -> BTreeMap<FaultId, ShownFault> {
        let mut faults = BTreeMap::new();
        for planned in &run.faults {
            let kind = planned.fault.kind();
            faults.insert(planned.id, ShownFault { kind, victims: Vec::new(), is_in_force: false });
        }
        faults
    }
}

/// The time that a run typically needs besides its workload, for startup, settling and judging.
const OVERHEAD: Duration = Duration::from_millis(1700);

/// A progress bar for the whole batch, which also shows the current run's state.
struct Bar {
    style: Style,
    bar: ProgressBar,
    current: Mutex<CurrentRun>,
}

/// What the progress bar knows about the current run.
#[derive(Default)]
struct CurrentRun {
    /// The run's name.
    run: String,
    is_test: bool,
    /// The time since the run started.
    at: Micros,
    /// The expected duration of all earlier runs.
    before: Duration,
    /// This run's expected duration.
    length: Duration,
    /// Sidecar names, by node ID.
    sidecars: BTreeMap<NodeId, String>,
    leaders: BTreeSet<NodeId>,
    faults: BTreeMap<FaultId, ShownFault>,
    rate: OperationRate,
    audit_step: Option<&'static str>,
}

/// The recent rate of successful operations.
#[derive(Default)]
struct OperationRate {
    per_second: u64,
    /// When we last updated the rate.
    updated_at: Micros,
    /// The operation count at the last update.
    operations: u64,
}

impl OperationRate {
    /// Updates the rate about once a second. `operations` is the total since the run started.
    fn update(&mut self, at: Micros, operations: u64) {
        let elapsed = at.0.saturating_sub(self.updated_at.0);
        if elapsed >= 1_000_000 {
            self.per_second = operations.saturating_sub(self.operations) * 1_000_000 / elapsed;
            self.updated_at = at;
            self.operations = operations;
        }
    }
}

impl Progress for Bar {
    fn batch_begins(&self, runs: &[PlannedRun]) {
        let characters = match self.style.charset {
            text::Charset::Unicode => "━╸─",
            text::Charset::Ascii => "#>-",
        };
        let style = ProgressStyle::with_template("{bar:16} {eta:>3} left  {wide_msg}");
        self.bar.set_style(style.expect("the template is right").progress_chars(characters));

        let total: Duration = runs.iter().map(length).sum();
        self.bar.set_length(self.bar.length().unwrap_or(0) + total.as_millis() as u64);
        self.bar.set_draw_target(ProgressDrawTarget::stderr());
    }

    fn run_begins(&self, _: usize, _: usize, run: &PlannedRun, target: &TargetRecord) {
        let mut current = self.current.lock();
        *current = CurrentRun {
            run: run.name(),
            before: current.before + current.length,
            length: length(run),
            is_test: run.purpose == Purpose::Test,
            faults: ShownFault::planned_in(run),
            sidecars: target.sidecars.clone(),
            ..CurrentRun::default()
        };
    }

    fn event(&self, at: Micros, event: Option<&Event>, operations_ok: u64) {
        let mut current = self.current.lock();
        match event {
            Some(Event::Role { node, role: Role::Leader, .. }) => {
                current.leaders.insert(*node);
            }
            Some(Event::Role { node, .. }) => {
                current.leaders.remove(node);
            }
            Some(Event::Fault { fault, step }) => current.update_fault(*fault, step),
            Some(Event::Phase(phase)) => current.audit_step = text::progress::audit_step(*phase),
            // A violation in a canary is expected.
            Some(Event::ViolationFound(_)) if current.is_test => current.run.push_str(" (failing)"),
            _ => {}
        }
        current.at = at;
        current.rate.update(at, operations_ok);

        let done = current.before + Duration::from_micros(at.0).min(current.length);
        self.bar.set_position(done.as_millis() as u64);
        self.bar.set_message(screen::filtered(&current.to_string(), false));
    }
}

/// Erases the bar before the report is printed.
impl Drop for Bar {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

impl CurrentRun {
    fn update_fault(&mut self, id: FaultId, step: &FaultStep) {
        let Some(fault) = self.faults.get_mut(&id) else { return };
        match step {
            FaultStep::Requested { victims, .. } => {
                let names = victims.iter().map(|node| process_name(&self.sidecars, *node));
                fault.victims.extend(names);
            }
            FaultStep::InForce => fault.is_in_force = true,
            FaultStep::HealRequested => {}
            FaultStep::Healed | FaultStep::Skipped { .. } => fault.is_in_force = false,
        }
    }
}

/// Formats as `leader-cut-off  4 s  451/s  leader n2  partition n3`.
impl fmt::Display for CurrentRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}  {:>3} s  {:>5}/s", self.run, self.at.0 / 1_000_000, self.rate.per_second)?;

        if let Some(step) = self.audit_step {
            return write!(f, "  audit: {step}");
        }

        let leaders: Vec<String> = self.leaders.iter().map(ToString::to_string).collect();
        if !leaders.is_empty() {
            write!(f, "  leader {}", leaders.join(" "))?;
        }

        for fault in self.faults.values().filter(|fault| fault.is_in_force) {
            write!(f, "  {}", fault.kind)?;
            for victim in &fault.victims {
                write!(f, " {victim}")?;
            }
        }
        Ok(())
    }
}

/// Returns a run's expected duration.
fn length(run: &PlannedRun) -> Duration {
    // With `stop: after-faults`, the duration is only an upper limit.
    let limit = if run.stop == Stop::AfterFaults { Duration::from_secs(12) } else { Duration::MAX };
    run.duration.duration().min(limit) + OVERHEAD
}

/// Prints one line when a run starts, and when a fault starts or ends.
struct Lines {
    style: Style,
    faults: Mutex<BTreeMap<FaultId, ShownFault>>,
    /// Sidecar names, by node ID.
    sidecars: Mutex<BTreeMap<NodeId, String>>,
}

impl Lines {
    /// Prints the line for one step in a fault, and remembers the victims for later steps.
    fn print_fault(&self, at: Micros, id: FaultId, step: &FaultStep, operations_ok: u64) {
        let mut faults = self.faults.lock();
        let Some(fault) = faults.get_mut(&id) else { return };

        if let FaultStep::Requested { victims, .. } = step {
            let sidecars = self.sidecars.lock();
            fault.victims = victims.iter().map(|node| process_name(&sidecars, *node)).collect();
        }
        // The confirmation follows right away, so we print that instead.
        if matches!(step, FaultStep::Requested { .. } | FaultStep::HealRequested) {
            return;
        }

        let ShownFault { kind, victims, .. } = &*fault;
        print_fitted(|| {
            text::progress::fault(at, id, *kind, victims, step, operations_ok, &self.style)
        });
    }
}

impl Progress for Lines {
    fn run_begins(&self, number: usize, of: usize, run: &PlannedRun, target: &TargetRecord) {
        let mut faults = self.faults.lock();
        *faults = ShownFault::planned_in(run);
        self.sidecars.lock().clone_from(&target.sidecars);

        let (name, purpose) = (&run.name(), &run.purpose);
        let workload = run.describe_workloads();
        print_fitted(|| {
            text::progress::run_begins(number, of, name, purpose, target, &workload, &self.style)
        });
    }

    fn event(&self, at: Micros, event: Option<&Event>, operations_ok: u64) {
        match event {
            Some(Event::Fault { fault, step }) => self.print_fault(at, *fault, step, operations_ok),
            Some(Event::ViolationFound(EarlyViolation { kind, what, .. })) => {
                print_fitted(|| text::progress::violation(at, *kind, what, &self.style));
            }
            Some(Event::Phase(phase)) => {
                if let Some(step) = text::progress::audit_step(*phase) {
                    print_fitted(|| text::progress::audit(at, step, &self.style));
                }
            }
            Some(Event::LoadExtended(lack)) => {
                print_fitted(|| text::progress::extension(at, lack, &self.style));
            }
            Some(Event::Frozen { nodes }) => {
                print_fitted(|| text::progress::frozen(at, nodes, &self.style));
            }
            _ => {}
        }
    }
}

/// Prints a line fitted to the terminal width. A run's threads don't inherit the width, so we set
/// it again here.
fn print_fitted(line: impl FnOnce() -> String) {
    eprint(&text::with_width(style::columns(), line));
}
