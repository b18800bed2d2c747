//! What `run` and other commands say on stderr while runs go on: a bar where somebody watches, and lines
//! where something breaks or heals in the log of a CI job.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::IsTerminal;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use splitbrain_reports::record::{
    Event, FaultId, FaultStep, Purpose, Role, RunRecord, RunResult, TargetRecord, called,
};
use splitbrain_reports::text::{self, Style};
use splitbrain_workloads::history::Micros;
use splitbrain_workloads::operation::NodeId;

use super::{say, style};
use crate::run::batch::Progress;
use crate::suite::plan::PlannedRun;

/// Whether stderr is a terminal that can move its cursor.
pub(super) fn can_have_bar() -> bool {
    std::io::stderr().is_terminal() && std::env::var("TERM").is_ok_and(|term| term != "dumb")
}

/// Where progress goes: a terminal that can move its cursor gets a bar, unless it is to show a log.
pub(super) fn on_stderr(style: &Style) -> Arc<dyn Progress> {
    let is_logged = tracing::enabled!(tracing::Level::INFO);
    match can_have_bar() && !is_logged {
        true => Arc::new(Bar { style: *style, bar: ProgressBar::hidden(), now: Mutex::default() }),
        false => {
            Arc::new(Lines { style: *style, faults: Mutex::default(), beside: Mutex::default() })
        }
    }
}

/// What a run takes beside its load: to start, to settle and to be judged.
const AROUND: Duration = Duration::from_millis(1700);

/// One line that says how far a suite is, and what goes on in it.
struct Bar {
    style: Style,
    bar: ProgressBar,
    now: Mutex<Now>,
}

/// What is known of the run at hand.
#[derive(Default)]
struct Now {
    /// Which of how many it is, and its name.
    run: String,
    is_test: bool,
    /// Its clock.
    at: Micros,
    /// How long the runs before it were to take, and it.
    before: Duration,
    length: Duration,
    /// What runs beside its nodes.
    beside: BTreeMap<NodeId, String>,
    leaders: BTreeSet<NodeId>,
    /// Kind and victims of its faults, and whether each is in force.
    faults: BTreeMap<FaultId, (String, bool)>,
    /// Where the rate of operations was taken last, and what it was.
    counted: (Micros, u64),
    rate: u64,
}

impl Progress for Bar {
    fn begins(&self, runs: &[PlannedRun]) {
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
        let mut now = self.now.lock().expect("no holder of this lock panics");
        *now = Now {
            run: format!("{number} of {of}  {}", run.name),
            before: now.before + now.length,
            length: length(run),
            is_test: run.purpose == Purpose::Test,
            faults: run
                .faults
                .iter()
                .map(|it| (it.id, (it.fault.kind().to_string(), false)))
                .collect(),
            beside: target.beside.clone(),
            ..Now::default()
        };
    }

    fn event(&self, at: Micros, event: Option<&Event>, operations_ok: u64) {
        let mut now = self.now.lock().expect("no holder of this lock panics");
        match event {
            Some(Event::Role { node, role: Role::Leader, .. }) => {
                now.leaders.insert(*node);
            }
            Some(Event::Role { node, .. }) => {
                now.leaders.remove(node);
            }
            Some(Event::Fault { fault, step }) => now.fault(*fault, step),
            // A canary is to be violated.
            Some(Event::ViolationFound { kind, what, .. }) if now.is_test => {
                self.bar.println(text::progress::violation(at, *kind, what, &self.style));
            }
            _ => {}
        }
        now.at = at;
        now.count(at, operations_ok);
        let done = now.before + Duration::from_micros(at.0).min(now.length);
        self.bar.set_position(done.as_millis() as u64);
        self.bar.set_message(now.to_string());
    }

    fn run_ends(&self, run: &RunRecord, _took: Micros) {
        // The report names those that passed.
        if run.result != RunResult::Pass {
            self.bar.println(text::progress::run_ended_badly(run, &self.style));
        }
    }
}

/// The line must not stand between the shell and the report.
impl Drop for Bar {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

impl Now {
    fn fault(&mut self, id: FaultId, step: &FaultStep) {
        let Some((fault, in_force)) = self.faults.get_mut(&id) else { return };
        match step {
            FaultStep::Requested { victims, .. } => {
                let called = |node: &NodeId| format!(" {}", called(&self.beside, *node));
                fault.extend(victims.iter().map(called));
            }
            FaultStep::InForce => *in_force = true,
            FaultStep::HealRequested => {}
            FaultStep::Healed | FaultStep::Skipped { .. } => *in_force = false,
        }
    }

    /// Operations in the last second or so.
    fn count(&mut self, at: Micros, operations: u64) {
        let (since, before) = self.counted;
        let time = at.0.saturating_sub(since.0);
        if time >= 1_000_000 {
            self.rate = operations.saturating_sub(before) * 1_000_000 / time;
            self.counted = (at, operations);
        }
    }
}

/// `3 of 11  leader-cut-off   4 s   451/s   n2 leads   partition n3`.
impl fmt::Display for Now {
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

/// How long a run is going to take.
fn length(run: &PlannedRun) -> Duration {
    run.duration.duration() + AROUND
}
/// One line on stderr where something begins or ends.
struct Lines {
    style: Style,
    /// Kind and victims of the faults of this run; steps after the first do not repeat them.
    faults: Mutex<BTreeMap<FaultId, (String, Vec<String>)>>,
    /// What runs beside its nodes.
    beside: Mutex<BTreeMap<NodeId, String>>,
}

impl Progress for Lines {
    fn run_begins(&self, number: usize, of: usize, run: &PlannedRun, target: &TargetRecord) {
        let mut faults = self.faults.lock().expect("no holder of this lock panics");
        let kind = |fault: &crate::suite::plan::PlannedFault| fault.fault.kind().to_string();
        *faults = run.faults.iter().map(|fault| (fault.id, (kind(fault), Vec::new()))).collect();
        self.beside.lock().expect("no holder of this lock panics").clone_from(&target.beside);
        let workload = run.workload.describe();
        let (name, style) = (&run.name, &self.style);
        let (part, of) = (&run.purpose, of);
        say_fitted(|| text::progress::run_begins(number, of, name, part, target, &workload, style));
    }

    fn event(&self, at: Micros, event: Option<&Event>, operations_ok: u64) {
        let Some(event) = event else { return };
        match event {
            Event::Fault { fault, step } => {
                let mut faults = self.faults.lock().expect("no holder of this lock panics");
                let Some((kind, hit)) = faults.get_mut(fault) else { return };
                if let FaultStep::Requested { victims, .. } = step {
                    let beside = self.beside.lock().expect("no holder of this lock panics");
                    *hit = victims.iter().map(|node| called(&beside, *node)).collect();
                }
                // Between the request and its confirmation lies a moment; one line is enough.
                if matches!(step, FaultStep::Requested { .. } | FaultStep::HealRequested) {
                    return;
                }
                let (style, id) = (&self.style, *fault);
                say_fitted(|| text::progress::fault(at, id, kind, hit, step, operations_ok, style));
            }
            Event::ViolationFound { kind, what, .. } => {
                say_fitted(|| text::progress::violation(at, *kind, what, &self.style));
            }
            Event::Frozen { nodes } => {
                say_fitted(|| text::progress::frozen(at, nodes, &self.style));
            }
            _ => {}
        }
    }

    fn run_ends(&self, run: &RunRecord, took: Micros) {
        say_fitted(|| text::progress::run_ends(run, took, &self.style));
    }
}

/// Prints a line that is laid out for the screen. The threads of a run do not inherit its width.
fn say_fitted(line: impl FnOnce() -> String) {
    say(&text::of_width(style::columns(), line));
}
