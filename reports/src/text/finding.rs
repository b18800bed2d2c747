//! A finding from a search, and how we show it on the screen.
//!
//! A search often hits the same bug many times. For example, if five plans crash a node for the
//! same reason, we report one finding. It shows one representative run, and says how many plans
//! found it.

use serde::Serialize;
use splitbrain_history::Micros;
use splitbrain_history::verdict::AnomalyKind;
use splitbrain_record::{CheckName, Crash, CrashImage, Symptom, page, units};

use super::{KeptRun, StoreSetup, table, words};

/// The maximum number of additional runs to name for a finding on the screen.
const OTHER_RUNS_SHOWN: usize = 4;

/// A set of runs that failed for the same cause. One run represents them all.
#[derive(Clone, Debug, Serialize)]
pub struct Finding {
    /// The anomaly or broken gate that these runs share.
    pub kind: Symptom,
    /// Whether an acknowledged write became unreadable on every node.
    pub is_unreadable: bool,
    /// All anomalies and broken gates in the representative run.
    pub symptoms: Vec<Symptom>,
    /// The representative run's fault classes, such as `power-failure`.
    pub fault_classes: Vec<String>,
    /// The time from the search's start until the first run with this cause ended.
    pub seconds: f64,
    /// How many plans failed for this cause.
    pub plans: usize,
    /// The representative run's name.
    pub run: String,
    /// The parts that make up the representative run's plan.
    pub parts: Vec<String>,
    /// The representative run's plan, in one sentence.
    pub plan: String,
    /// Why the representative run failed.
    pub why: String,
    /// The judge's remarks on the representative run.
    pub remarks: Vec<String>,
    /// The line that a node logged when it crashed.
    pub fatal_line: Option<String>,
    /// When the node logged the fatal line.
    pub crashed_at: Option<Micros>,
    /// Log lines that appear in the representative run, but in no passing run.
    pub log_lines: Vec<String>,
    /// How many times we ran the representative run's plan.
    pub tried: usize,
    /// How many of the `tried` runs failed for this cause.
    pub failed: usize,
    /// The kept runs with other symptoms, followed by the kept runs with more fault classes.
    pub other_runs: Vec<KeptRun>,
    /// The representative run's directory.
    pub directory: String,
    /// The bug report's file name within `directory`.
    pub bug_report: String,
    /// The log lines around the symptom.
    pub log_excerpt: Vec<String>,
    /// How the store was started in the representative run.
    #[serde(skip)]
    pub setup: StoreSetup,
    /// The crash image that the representative run started from, if any.
    pub image: Option<FoundImage>,
}

/// A finding's crash image.
#[derive(Clone, Debug, Serialize)]
pub struct FoundImage {
    /// The image's description.
    #[serde(flatten)]
    pub image: CrashImage,
    /// Whether we tried a plain kill at the same moment, and the store recovered.
    pub survives_kill: bool,
}

impl FoundImage {
    /// Says how severe a crash is needed to trigger the bug.
    pub(super) fn needs(&self) -> &'static str {
        match self.image.crash {
            Crash::Kill => "A plain kill is enough.",
            Crash::PosixPowerFailure => {
                "This depends on the file system. POSIX allows a crash to lose a new file name until its directory \
                 is synced, but ext4 and XFS keep the name after any later sync."
            }
            _ if self.survives_kill => "The store recovers from a plain kill at the same moment.",
            _ => "We do not know whether a plain kill is enough.",
        }
    }
}

impl Finding {
    /// Returns a few words that distinguish this finding from the others.
    pub fn title(&self) -> String {
        let is_crash = self.fatal_line.is_some() || self.kind == Symptom::Check(CheckName::NoCrash);
        let symptom = match &self.image {
            _ if self.is_unreadable => "unreadable data".to_string(),
            Some(found) if is_crash => {
                return format!("a crash on recovery from a {}", found.image.crash);
            }
            None if is_crash => "a crash".to_string(),
            _ => phrase(&self.kind),
        };

        match &self.image {
            Some(found) => format!("{symptom} after a {}", found.image.crash),
            None => finding_title(&symptom, &self.fault_classes),
        }
    }

    fn frequency(&self) -> String {
        let which = if self.image.is_some() { "on this image" } else { "of this plan" };
        let runs =
            format!("{} of {} {which}", self.failed, units::counted(self.tried as u64, "run"));
        match (self.failed, self.tried) {
            (_, 1) if self.image.is_some() => {
                "seen once; the image was not tried again".to_string()
            }
            (_, 1) => "seen once; the plan was not run again".to_string(),
            (1, _) => format!("{runs}; it is rare, but this run proves it"),
            _ => runs,
        }
    }
}

/// Describes a symptom in everyday words, or falls back to its name.
fn phrase(symptom: &Symptom) -> String {
    let phrase = match symptom {
        Symptom::Anomaly(AnomalyKind::Duplicate) => "a write applied or delivered twice",
        Symptom::Anomaly(AnomalyKind::LostWrite) => "lost writes",
        Symptom::Anomaly(AnomalyKind::Resurrected) => "deleted data that comes back",
        Symptom::Anomaly(AnomalyKind::Divergence) => "replicas that differ",
        Symptom::Anomaly(AnomalyKind::StaleRead) => "stale reads",
        Symptom::Anomaly(AnomalyKind::AbortedRead) => "a read of a write that had failed",
        Symptom::Check(CheckName::CameBack) => "a node that does not recover",
        Symptom::Check(CheckName::Settled) => "a node that does not catch up",
        Symptom::Check(CheckName::Command(name)) => return format!("a failure of {name}"),
        Symptom::Anything => "a failure",
        other => return other.to_string(),
    };
    phrase.to_string()
}

/// Formats a symptom with the fault classes that it appeared under.
pub fn finding_title(symptom: &str, fault_classes: &[String]) -> String {
    match fault_classes {
        [] => format!("{symptom} without faults"),
        _ => format!("{symptom} under {} faults", words::row(fault_classes)),
    }
}

/// Renders a finding's lines for a report.
pub(super) fn lines(finding: &Finding) -> Vec<String> {
    let plans =
        units::counted(finding.plans as u64, if finding.image.is_some() { "run" } else { "plan" });
    let first = units::duration(Micros((finding.seconds * 1e6) as u64));
    let title = format!("{} in {plans}, first after {first}", finding.title());

    let mut lines = table::paragraph("FOUND  ", &title);
    lines.extend(details(finding));

    let path = words::quoted(&finding.directory);
    let bug_report = format!("{}/{}", finding.directory, finding.bug_report);
    lines.extend(page::command("  details       ", &format!("splitbrain report {path}")));
    let times = if finding.image.is_some() { "" } else { " -n 20" };
    lines.extend(page::command("  repeat        ", &format!("splitbrain replay {path}{times}")));
    lines.extend(page::command("  bug report    ", &bug_report));
    lines
}

/// Renders the labeled facts below a finding's title.
fn details(finding: &Finding) -> Vec<String> {
    let mut lines = Vec::new();
    let mut add =
        |label: &str, text: &str| lines.extend(table::wrapped(&format!("  {label:14}"), text));

    add("what", &finding.why);
    if let Some(line) = finding.fatal_line.as_ref().filter(|line| !finding.why.contains(*line)) {
        add("fatal line", line);
    }
    if let Some(kind) = finding.kind.anomaly() {
        add("meaning", kind.meaning());
    }
    finding.remarks.iter().for_each(|remark| add("note", remark));
    add("symptoms", &Vec::from_iter(finding.symptoms.iter().map(Symptom::to_string)).join(", "));
    match &finding.image {
        Some(found) => add("crash", &format!("{}. {}", finding.plan, found.needs())),
        None => add("plan", &finding.plan),
    }
    add("how often", &finding.frequency());

    for (index, line) in finding.log_lines.iter().enumerate() {
        add(if index == 0 { "unusual lines" } else { "" }, line);
    }
    let other_runs = finding.other_runs.iter().take(OTHER_RUNS_SHOWN);
    for (index, KeptRun { name, why }) in other_runs.enumerate() {
        add(if index == 0 { "also seen" } else { "" }, &format!("{why} in {name}"));
    }

    // If a store fails without any disruptive fault or crash, it may never have guaranteed this
    // level.
    if finding.fault_classes.is_empty() && finding.fatal_line.is_none() {
        let note =
            "if the store guarantees less than was checked, name its level with --consistency";
        add("note", note);
    }
    lines
}
