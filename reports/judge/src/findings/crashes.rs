//! Turns a run's exits and logged crashes into findings, one for each distinct crash.
//!
//! For example, if n1 and n2 both die with `panic: no entry 17`, and a thread on n3 panics with another
//! message, the run has two findings. A panic that reports the disk error of a fault is a safe stop.

use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_record::log_line::{disk_error_in, is_memory_error, template};
use splitbrain_record::{
    CheckName, Clue, Event, FaultClass, FaultRecord, Finding, OnData, Outage, ProcessChange,
    Provocation, Symptom,
};

use super::context::Context;
use super::known;
use crate::measure::END;

const CRASH: Symptom = Symptom::Check(CheckName::NoCrash);

/// A Go program exits with 2 after both a nil dereference and a deliberate panic. When a disk fault
/// excuses that exit code, only this text reveals the crash.
const GO_RUNTIME_ERROR: &str = "panic: runtime error";

/// The signals with which the kernel ends a process that had no chance to say why.
const SUDDEN_SIGNALS: [&str; 7] =
    ["SIGSEGV", "SIGBUS", "SIGFPE", "SIGILL", "SIGKILL", "exit code 139", "exit code 137"];

/// A crash in a node or one of its worker processes.
#[derive(Clone)]
pub(crate) struct Crash {
    pub node: NodeId,
    /// How many times the node had been started, if we know that.
    pub start: Option<usize>,
    /// When it exited, or when we read its log line.
    pub at: Micros,
    pub sign: Sign,
}

/// How a crash showed.
#[derive(Clone)]
pub(crate) enum Sign {
    /// A process exited, as in "n1 exit code 2".
    Exit { how: String, is_after_restart: bool },
    /// The log reports a crash. The process may still be running.
    Log { line: String, frames: Vec<String>, is_listed: bool },
}

impl Crash {
    /// Returns when the process exited, unless only its log shows the crash.
    pub(crate) fn exited(&self) -> Option<Micros> {
        matches!(self.sign, Sign::Exit { .. }).then_some(self.at)
    }

    fn line(&self) -> Option<&str> {
        if let Sign::Log { line, .. } = &self.sign { Some(line) } else { None }
    }

    fn is_of_process(&self, node: NodeId, start: Option<usize>) -> bool {
        self.node == node && self.start.zip(start).is_none_or(|(own, other)| own == other)
    }
}

/// Returns the findings for `crashes` and for the run's safe stops.
pub(crate) fn describe(crashes: &[Crash], run: &Context<'_>) -> Vec<Finding> {
    let counted: Vec<&Crash> = crashes.iter().filter(|crash| counts(crash, run)).collect();

    // The last report in the log of a process that then died is that same crash, unless the process had
    // other last words.
    let last_words = |exit: &Crash| {
        let is_cause = |logged: &&Crash| {
            let lines = logged.line().zip(guessed_cause(exit, run));
            lines.is_none_or(|(line, (cause, _))| cause.contains(line) || line.contains(cause))
        };
        let is_own = |logged: &&&Crash| {
            logged.is_of_process(exit.node, exit.start)
                && logged.line().is_some()
                && !reports_disk_error(logged, run)
        };
        counted.iter().rfind(is_own).copied().filter(is_cause)
    };
    let exits = || counted.iter().filter(|crash| crash.exited().is_some());
    let is_last_words = |logged: &Crash| {
        exits().any(|exit| last_words(exit).is_some_and(|words| std::ptr::eq(words, logged)))
    };

    let mut all = Vec::new();
    for crash in counted.iter().filter(|crash| !is_last_words(crash)) {
        let finding = match &crash.sign {
            Sign::Exit { how, is_after_restart } => {
                exit(crash, how, *is_after_restart, last_words(crash), run)
            }
            Sign::Log { line, frames, .. } => Finding {
                message: Some(line.clone()),
                frames: frames.clone(),
                ..Finding::new(CRASH, format!("{} logged: {line}", crash.node))
            },
        };
        let provocation = provocation(crash, &counted, run);
        let finding = Finding { nodes: [crash.node].into(), provocation, ..finding };

        let is_logged = |text: &str| has_logged(crash, text, &counted, run);
        let finding = run.dated(finding, Some(crash.at));
        all.push(match provocation {
            Some(_) => finding,
            None => known::matched(finding, run.setup, is_logged),
        });
    }

    all.extend(safe_stops(run));
    distinct(all)
}

/// Returns whether a log line counts as a crash. Correct servers log panics that they recover from, so
/// only the target can say that.
fn counts(crash: &Crash, run: &Context<'_>) -> bool {
    let Sign::Log { line, is_listed, .. } = &crash.sign else { return true };
    *is_listed || (line.contains(GO_RUNTIME_ERROR) && has_met_disk_fault(crash, run))
}

/// Returns the line that most likely explains an exit, and its stack frames. An error that merely came
/// before a segmentation fault doesn't.
fn guessed_cause<'a>(crash: &Crash, run: &Context<'a>) -> Option<(&'a String, &'a Vec<String>)> {
    let (line, frames, clue) = clue(crash, run)?;
    (clue != Clue::LastLine).then_some((line, frames))
}

fn clue<'a>(crash: &Crash, run: &Context<'a>) -> Option<(&'a String, &'a Vec<String>, Clue)> {
    let found = run.events.iter().rev().find_map(|record| match &record.event {
        Event::CrashCause { node, start, line, frames, clue }
            if crash.is_of_process(*node, *start) =>
        {
            Some((line, frames, *clue))
        }
        _ => None,
    });

    let is_sudden = |what: &str| SUDDEN_SIGNALS.iter().any(|signal| what.contains(signal));
    let is_sudden = matches!(&crash.sign, Sign::Exit { how, .. } if is_sudden(how));
    found.filter(|(.., clue)| *clue == Clue::Fatal || !is_sudden)
}

/// Describes an exit with the log line that explains it best.
fn exit(
    crash: &Crash,
    how: &str,
    is_after_restart: bool,
    last_words: Option<&Crash>,
    run: &Context<'_>,
) -> Finding {
    let listed = last_words.and_then(|logged| match &logged.sign {
        Sign::Log { line, frames, .. } => Some((line, frames)),
        Sign::Exit { .. } => None,
    });

    let (message, frames) = guessed_cause(crash, run).or(listed).unzip();
    let last_line = clue(crash, run).filter(|_| message.is_none()).map(|(line, ..)| line.clone());
    let when = if is_after_restart { " after the final restart of all nodes" } else { "" };
    let what = format!("{how}{when}{}", quote(last_line.as_deref()));

    let is_down = run.down.contains(&crash.node);
    let outage = if is_down { run.outage_without(&[crash.node].into()) } else { Outage::Temporary };
    Finding {
        message: message.cloned(),
        exit: Some(how.to_string()),
        last_line,
        frames: frames.cloned().unwrap_or_default(),
        outage: Some(outage),
        ..Finding::new(CRASH, what)
    }
}

fn quote(last_line: Option<&str>) -> String {
    last_line.map(|line| format!("; its last line was \"{line}\"")).unwrap_or_default()
}

/// Returns whether the process that crashed logged a known bug's text. If the text is part of one
/// thread's panic, it does not cover another thread's.
fn has_logged(crash: &Crash, text: &str, all: &[&Crash], run: &Context<'_>) -> bool {
    let quotes = |other: &Crash| other.line().is_some_and(|line| line.contains(text));
    let is_of_other = crash.line().is_some()
        && !quotes(crash)
        && all.iter().any(|other| other.is_of_process(crash.node, crash.start) && quotes(other));

    let mut loggers = known::logged_by(text, run).into_iter();
    !is_of_other && loggers.any(|(node, start)| crash.is_of_process(node, Some(start)))
}

fn provocation(crash: &Crash, all: &[&Crash], run: &Context<'_>) -> Option<Provocation> {
    let is_corrupted = |other: &&Crash| {
        other.is_of_process(crash.node, crash.start) && other.line().is_some_and(is_memory_error)
    };
    if all.iter().any(is_corrupted) {
        return None;
    }
    if reports_disk_error(crash, run) {
        return Some(Provocation::DiskError);
    }

    // We may read a log line long after its process has exited.
    let same_process = all.iter().filter(|other| other.is_of_process(crash.node, crash.start));
    let exited = crash.exited().or(same_process.filter_map(|other| other.exited()).next());
    let is_refusal = |fault| refuses_damage(exited.unwrap_or(crash.at), fault);
    faults_on(crash.node, run).any(is_refusal).then_some(Provocation::DamagedData)
}

/// Returns whether `fault` explains a crash of its victim at this time.
///
/// Stopping is the safe response to damage, and many stores do it with a panic. A node may come
/// across a flipped bit at any time, but it must notice missing data during startup.
fn refuses_damage(at: Micros, fault: &FaultRecord) -> bool {
    let noticed_by = match fault.on_data {
        Some(OnData::Corrupted) => END,
        Some(OnData::Damaged) => fault.healed.unwrap_or(END),
        _ => return false,
    };
    fault.began().is_some_and(|damaged| (damaged..=noticed_by).contains(&at))
}

fn reports_disk_error(crash: &Crash, run: &Context<'_>) -> bool {
    crash.line().and_then(disk_error_in).is_some() && has_met_disk_fault(crash, run)
}

/// Returns whether the process that crashed had damaged data, or was running while its disk failed.
fn has_met_disk_fault(crash: &Crash, run: &Context<'_>) -> bool {
    let mut starts = run.events.iter().filter(|record| {
        matches!(record.event, Event::Process { node, change: ProcessChange::Started, .. } if node == crash.node)
    });
    let started = crash.start.and_then(|start| starts.nth(start.checked_sub(1)?));
    let ended = started.and(starts.next()).map_or(END, |next| next.us);
    let life = started.map_or(Micros(0), |start| start.us)..ended.min(crash.at);

    faults_on(crash.node, run).any(|fault| {
        let has_begun = fault.began().is_some_and(|began| began <= life.end);
        let was_failing = fault.classes.contains(&FaultClass::DiskError)
            && fault.heal_requested.is_none_or(|healed| life.start <= healed);
        has_begun && (was_failing || fault.classes.contains(&FaultClass::Damage))
    })
}

fn faults_on<'a>(node: NodeId, run: &Context<'a>) -> impl Iterator<Item = &'a FaultRecord> {
    run.faults.iter().filter(move |fault| fault.victims.contains(&node))
}

/// Describes the stops that the testbed has put down to a failing disk. It has to decide that at once,
/// in order to restart the node.
fn safe_stops(run: &Context<'_>) -> impl Iterator<Item = Finding> {
    run.events.iter().filter_map(|record| {
        let Event::SafeStop { node, how, .. } = &record.event else { return None };
        let finding = Finding {
            nodes: [*node].into(),
            outage: Some(Outage::Temporary),
            provocation: Some(Provocation::DiskError),
            exit: Some(format!("{node} {how}")),
            ..Finding::new(CRASH, format!("{node} {how} after a disk error"))
        };
        Some(run.dated(finding, Some(record.us)))
    })
}

/// Joins the crashes that differ only in their nodes and times. Provoked crashes come last.
fn distinct(crashes: Vec<Finding>) -> Vec<Finding> {
    let identity = |crash: &Finding| {
        let Finding { message, last_line, frames, provocation, bug, resembles, .. } = crash.clone();
        (
            crash.is_only_logged(),
            message.or(last_line).as_deref().and_then(template),
            frames,
            provocation,
            bug,
            resembles,
        )
    };

    let mut findings: Vec<Finding> = Vec::new();
    for crash in crashes {
        let Some(first) = findings.iter_mut().find(|first| identity(first) == identity(&crash))
        else {
            findings.push(crash);
            continue;
        };

        if !crash.nodes.is_subset(&first.nodes) {
            // The crashes have the same last line, and we quote it once.
            let exits = first.what.trim_end_matches(&quote(first.last_line.as_deref()));
            first.what = format!("{exits}, {}", crash.what);
            first.last_line = crash.last_line;
        }
        first.count += 1;
        first.nodes.extend(crash.nodes);
        first.outage = first.outage.max(crash.outage);
    }

    findings.sort_by_key(|finding| finding.provocation.is_some());
    findings
}
