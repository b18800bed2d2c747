//! A finding from a search, and how we show it on the screen.
//!
//! A search often hits the same bug many times. For example, if five plans crash a node for the
//! same reason, we report one finding. It shows one representative run, and says how many plans
//! found it.

use schemars::JsonSchema;
use serde::Serialize;
use splitbrain_history::Micros;
use splitbrain_history::verdict::AnomalyKind;
use splitbrain_record::{CheckName, CrashImage, Examination, Invariant, Symptom, units};

use crate::text::layout::document::Document;
use crate::text::layout::{table, words};
use crate::text::{KeptRun, StoreSetup};

/// The maximum number of additional runs to name for a finding on the screen.
const OTHER_RUNS_SHOWN: usize = 4;

/// The maximum number of characters that a title quotes from a message.
const QUOTED_MAX: usize = 100;

/// A set of runs that failed for the same cause. One run represents them all.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Finding {
    /// The anomaly or broken gate that these runs share.
    pub kind: Symptom,
    /// Whether an acknowledged write became unreadable on every node.
    pub is_unreadable: bool,
    /// All anomalies and broken gates in the representative run.
    pub symptoms: Vec<Symptom>,
    /// The entry for `known` that covers these runs, unless one of them needed no fault.
    pub entry: Option<String>,
    /// The `issue` of the bug in the target's `bugs` that this looks like.
    pub resembles: Option<String>,
    /// Whether some run showed the symptom before any fault had begun.
    pub needs_no_fault: bool,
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
    /// The last words of the node that crashed, or of the command that failed.
    pub message: Option<String>,
    /// For a crash, the innermost frames in the store's own code.
    pub frames: Vec<String>,
    /// When a crashed node logged `message`.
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
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct FoundImage {
    /// The image's description.
    #[serde(flatten)]
    pub image: CrashImage,
    /// Whether we tried a plain kill at the same moment, and the store recovered.
    pub survives_kill: bool,
}

impl FoundImage {
    /// Returns whether the user's writer ran on the image, so that it may have done the damage itself.
    pub(crate) fn is_after_new_writes(&self) -> bool {
        self.image.examination == Examination::Recording && self.image.is_embedded
    }

    /// Says how severe a crash is needed to trigger the bug.
    pub(crate) fn needs(&self) -> String {
        let Some(assumption) = &self.image.assumption else {
            return "A plain kill is enough.".to_string();
        };
        if self.survives_kill {
            format!("{assumption} A plain kill at the same moment does no harm.")
        } else {
            format!("{assumption} We do not know whether a plain kill is enough.")
        }
    }
}

impl Finding {
    /// Returns a few words that distinguish this finding from the others. We quote a crash's
    /// message, since that is what a maintainer would search for. We name no fault: that one came
    /// first doesn't make it the cause.
    pub fn title(&self) -> String {
        let is_crash = self.kind == Symptom::Check(CheckName::NoCrash);
        let mut title = match &self.image {
            Some(found) if is_crash => format!("a crash on recovery from a {}", found.image.crash),
            Some(found) if found.is_after_new_writes() => format!(
                "{} once the writer has restarted after a {}",
                self.symptom(),
                found.image.crash
            ),
            Some(found) => format!("{} after a {}", self.symptom(), found.image.crash),
            None => self.symptom(),
        };

        title.extend(self.frames.first().map(|frame| format!(" at {frame}")));
        if self.needs_no_fault {
            title.push_str(", even without faults");
        }
        if let Some(message) = &self.message {
            title += &format!(": `{}`", table::shortened(without_prefix(message), QUOTED_MAX));
        }
        title
    }

    fn symptom(&self) -> String {
        if self.is_unreadable && self.message.is_none() {
            return "a lasting outage".to_string();
        }
        phrase(&self.kind)
    }

    /// Says how many plans or images found this.
    fn count(&self) -> String {
        units::counted(self.plans as u64, if self.image.is_some() { "image" } else { "plan" })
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
        Symptom::Check(CheckName::NoCrash) => "a crash",
        Symptom::Check(CheckName::Serving) => "a node that does not serve requests again",
        Symptom::Check(CheckName::CameBack) => "a node that does not recover",
        Symptom::Check(CheckName::Settled) => "a node that does not catch up",
        Symptom::Check(CheckName::Invariant(invariant)) => match invariant {
            Invariant::ElectionSafety => "two leaders in one epoch",
            Invariant::MonotonicEpoch => "an epoch that decreases",
            Invariant::MonotonicCommit => "a committed position that decreases",
            Invariant::DurableEpoch => "an epoch that a restart loses",
        },
        Symptom::Check(CheckName::Command(name)) => return format!("a failure of {name}"),
        Symptom::Anything => "a failure",
        other => return other.to_string(),
    };
    phrase.to_string()
}

/// Returns a structured log line's message. For a plain line, strips the leading timestamp.
fn without_prefix(line: &str) -> &str {
    if let Some((_, rest)) = line.split_once("\"msg\":\"") {
        return rest.split('"').next().unwrap_or(rest);
    }

    let is_timestamp =
        |word: &str| word.chars().all(|c| c.is_ascii_digit() || "-/:.,[]|TZ+".contains(c));
    let mut rest = line;
    while let Some((word, after)) = rest.split_once(' ')
        && is_timestamp(word)
    {
        rest = after;
    }
    rest
}

/// Adds a finding for the screen: its title, and the page that has the rest.
pub(crate) fn headline(doc: &mut Document, finding: &Finding) {
    doc.item("FOUND  ", &format!("{} ({})", finding.title(), finding.count()));

    // Among several damaged files, we don't know which one matters.
    let image = finding.image.as_ref().filter(|found| !found.is_after_new_writes());
    if let Some([only]) = image.map(|found| &found.image.damage[..]) {
        doc.item("       ", only);
    }
    doc.command(
        "       ",
        &words::quoted(&format!("{}/{}", finding.directory, finding.bug_report)),
    );
}

/// Adds a finding for a report.
pub(crate) fn section(doc: &mut Document, finding: &Finding) {
    let first = units::duration(Micros((finding.seconds * 1e6) as u64));
    doc.paragraph(
        "FOUND  ",
        &format!("{} ({}, first after {first})", finding.title(), finding.count()),
    );
    details(doc, finding);

    let path = words::quoted(&finding.directory);
    let times = if finding.image.is_some() { "" } else { " -n 20" };
    doc.command("  details       ", &format!("splitbrain report {path}"));
    doc.command("  repeat        ", &format!("splitbrain replay {path}{times}"));
    doc.command(
        "  bug report    ",
        &words::quoted(&format!("{}/{}", finding.directory, finding.bug_report)),
    );
}

/// Adds the labeled facts below a finding's title.
fn details(doc: &mut Document, finding: &Finding) {
    let mut add = |label: &str, text: &str| doc.item(&format!("  {label:14}"), text);

    add("what", &finding.why);
    if let Some(kind) = finding.kind.anomaly() {
        add("meaning", kind.meaning());
    }
    finding.remarks.iter().for_each(|remark| add("note", remark));
    add(
        "symptoms",
        &finding.symptoms.iter().map(Symptom::to_string).collect::<Vec<_>>().join(", "),
    );
    match &finding.image {
        Some(found) => {
            add("crash", &format!("{}. {}", finding.plan, found.needs()));
            for (index, damage) in found.image.damage.iter().enumerate() {
                add(if index == 0 { "damage" } else { "" }, damage);
            }
        }
        None => add("plan", &finding.plan),
    }
    add("how often", &finding.frequency());

    for (index, line) in finding.log_lines.iter().enumerate() {
        add(if index == 0 { "unusual lines" } else { "" }, line);
    }
    let other_runs = finding.other_runs.iter().take(OTHER_RUNS_SHOWN);
    for (index, KeptRun { name, why }) in other_runs.enumerate() {
        add(if index == 0 { "also seen" } else { "" }, &format!("{name}: {why}"));
    }

    // If a store fails without any fault, it may never have guaranteed this level.
    if finding.needs_no_fault && finding.kind.anomaly().is_some() {
        let note =
            "if the store guarantees less than was checked, name its level with --consistency";
        add("note", note);
    }
}
