//! A finding of a search: on the screen, and as a page for the issue tracker of the store.

use serde::Serialize;
use splitbrain_history::Micros;
use splitbrain_history::verdict::AnomalyKind;
use splitbrain_record::{Effect, FaultRecord, RunRecord, page, units};

use super::{KeptRun, table, words};

/// The name of the page in the directory of a run.
pub const FINDING_FILE: &str = "finding.md";

/// The number of further runs of a finding that the screen names.
const OTHER_RUNS_SHOWN: usize = 4;

/// The runs that failed for the same cause, represented by one of them.
#[derive(Clone, Debug, Serialize)]
pub struct Finding {
    /// The name of the anomaly or of the broken gate.
    pub kind: String,
    /// Whether no node could return some acknowledged write.
    pub is_unreadable: bool,
    /// All anomalies and broken gates of the run.
    pub symptoms: Vec<String>,
    /// The classes of its faults, such as `power-cut`.
    pub harms: Vec<String>,
    /// Whether it can be believed.
    pub status: FindingStatus,
    /// The time from the start of the search until the first of these runs had ended.
    pub seconds: f64,
    /// The number of their plans.
    pub plans: usize,
    /// The name of the run that is shown.
    pub run: String,
    /// The parts of its plan.
    pub parts: Vec<String>,
    /// Its plan, in one sentence.
    pub plan: String,
    /// The reason why it failed.
    pub why: String,
    /// The line with which a node crashed.
    pub fatal_line: Option<String>,
    /// Lines of its logs that no passing run has.
    pub log_lines: Vec<String>,
    /// The number of runs of its plan.
    pub tried: usize,
    /// The number of those that failed for this cause.
    pub failed: usize,
    /// The kept runs with other symptoms, and then those with more harms.
    pub other_runs: Vec<KeptRun>,
    /// Its directory.
    pub directory: String,
    /// Its plan, as a suite.
    #[serde(skip)]
    pub suite: String,
}

/// The certainty of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum FindingStatus {
    /// The files of one run prove it, however slow the machine was.
    Proven,
    /// A time limit was missed, and again when the plan was repeated.
    Confirmed,
    /// A time limit was missed in a sweep, which repeats no failure.
    Observed,
    /// A time limit was missed, and no repetition confirmed that.
    Unconfirmed,
}

impl Finding {
    /// Returns whether the store is blamed for it.
    pub fn counts(&self) -> bool {
        self.status != FindingStatus::Unconfirmed
    }

    /// Returns a few words that tell it from the other findings.
    pub fn title(&self) -> String {
        let symptom = match self.fatal_line {
            _ if self.is_unreadable => "unreadable data",
            Some(_) => "a crash",
            None => &self.kind,
        };
        finding_title(symptom, &self.harms)
    }

    fn frequency(&self) -> String {
        let runs =
            format!("{} of {} of this plan", self.failed, units::counted(self.tried as u64, "run"));
        match self.status {
            _ if self.tried == 1 => "seen once; the plan was not run again".to_string(),
            FindingStatus::Proven if self.failed == 1 => {
                format!("{runs}; it is rare, but this run proves it")
            }
            _ => runs,
        }
    }
}

/// Formats a symptom with the harms under which it showed.
pub fn finding_title(symptom: &str, harms: &[String]) -> String {
    match harms {
        [] => format!("{symptom} without faults"),
        _ => format!("{symptom} under {} faults", words::row(harms)),
    }
}

/// Returns the lines of a finding in a report.
pub(super) fn lines(finding: &Finding) -> Vec<String> {
    let label = if finding.counts() { "FOUND  " } else { "UNCONFIRMED  " };
    let plans = units::counted(finding.plans as u64, "plan");
    let first = units::duration(Micros((finding.seconds * 1e6) as u64));
    let title = format!("{} in {plans}, first after {first}", finding.title());

    let mut lines = table::paragraph(label, &title);
    lines.extend(details(finding));

    let path = words::quoted(&finding.directory);
    let bug_report = format!("{}/{FINDING_FILE}", finding.directory);
    lines.extend(page::command("  see it        ", &format!("splitbrain report {path}")));
    lines.extend(page::command("  run again     ", &format!("splitbrain replay {path} -n 20")));
    lines.extend(page::command("  bug report    ", &bug_report));
    lines
}

/// Renders the labelled facts below the title of a finding.
fn details(finding: &Finding) -> Vec<String> {
    let mut lines = Vec::new();
    let mut add =
        |label: &str, text: &str| lines.extend(table::wrapped(&format!("  {label:14}"), text));

    add("what", &finding.why);
    if let Some(line) = finding.fatal_line.as_ref().filter(|line| !finding.why.contains(*line)) {
        add("fatal line", line);
    }
    if let Some(kind) = AnomalyKind::ALL.iter().find(|kind| kind.name() == finding.kind) {
        add("meaning", kind.meaning());
    }
    add("symptoms", &finding.symptoms.join(", "));
    add("plan", &finding.plan);
    add("how often", &finding.frequency());

    for (index, line) in finding.log_lines.iter().enumerate() {
        add(if index == 0 { "unusual lines" } else { "" }, line);
    }
    let other_runs = finding.other_runs.iter().take(OTHER_RUNS_SHOWN);
    for (index, KeptRun { name, why }) in other_runs.enumerate() {
        add(if index == 0 { "also as" } else { "" }, &format!("{why} in {name}"));
    }

    // A store that fails without a harmful fault and without a crash may never have promised this
    // level.
    if finding.harms.is_empty() && finding.fatal_line.is_none() {
        let note =
            "if the store guarantees less than was checked, name its level with --consistency";
        add("note", note);
    }
    lines
}

/// Renders a finding as Markdown. `run` is the record of the run that it shows.
pub fn finding_page(finding: &Finding, run: &RunRecord) -> String {
    let target = &run.target;
    let version = if target.version.is_empty() { "unknown" } else { &target.version };
    let settings: Vec<String> =
        target.settings.iter().map(|(name, value)| format!("`{name}={value}`")).collect();
    let settings =
        if settings.is_empty() { "the defaults".to_string() } else { settings.join(", ") };
    let plans = units::counted(finding.plans as u64, "plan");

    let mut sections = vec![
        format!("# {}: {}", target.name, finding.title()),
        format!(
            "- Version: {version}\n- Settings: {settings}\n- How often: in {plans} of a search; {}",
            finding.frequency()
        ),
        format!("## Steps\n\n{}", steps(run).join("\n")),
        format!("## Expected\n\n{}", expected(finding, run)),
        format!("## Observed\n\n{}", finding.why),
    ];
    sections.extend(excerpts(finding, run));

    sections.push("## To reproduce".to_string());
    let instruction = "Save this as `suite.yaml`, adapt any file paths to your machine, and run \
                       `splitbrain run suite.yaml --repeat 5`";
    sections.push(block(instruction, "yaml", finding.suite.trim_end()));
    sections.join("\n\n") + "\n"
}

/// Quotes an example of the anomaly, the fatal line, and the unusual log lines, where they exist.
fn excerpts(finding: &Finding, run: &RunRecord) -> Vec<String> {
    let mut blocks = Vec::new();

    let mut anomalies = run.judgements.iter().flat_map(|judgement| &judgement.anomalies);
    if let Some(example) = anomalies.find(|anomaly| anomaly.kind.name() == finding.kind) {
        blocks.push(block("For example", "text", &example.explanation.join("\n")));
    }

    if let Some(line) = &finding.fatal_line {
        blocks.push(block("The node exited with", "text", line));
    }
    if !finding.log_lines.is_empty() {
        let lines = finding.log_lines.join("\n");
        blocks.push(block("No passing run logged lines like these", "text", &lines));
    }
    blocks
}

fn block(introduction: &str, language: &str, text: &str) -> String {
    format!("{introduction}:\n\n```{language}\n{text}\n```")
}

fn expected(finding: &Finding, run: &RunRecord) -> String {
    if let Some(gate) = run.gates().find(|gate| gate.name.to_string() == finding.kind) {
        return format!("The store satisfies the rule \"{}\".", gate.rule);
    }

    let mut kinds = run.judgements.iter().flat_map(|judgement| judgement.found.keys());
    match kinds.find(|kind| kind.name() == finding.kind) {
        Some(kind) => {
            format!(
                "No client sees the anomaly `{kind}`. {}",
                kind.explain().split("\n\n").next().unwrap_or_default()
            )
        }
        None => "The run passes.".to_string(),
    }
}

fn load_step(run: &RunRecord) -> String {
    let rate = run
        .rate
        .map_or("as fast as they can".to_string(), |rate| format!("{rate} operations a second"));
    let began = units::moment(run.load_began);
    format!("From {began} on, {} clients send {rate} ({}).", run.clients, run.workload)
}

fn steps(run: &RunRecord) -> Vec<String> {
    let nodes = units::counted(run.target.nodes.into(), "node");
    let mut steps = vec![format!("Start a new cluster of {nodes}.")];
    steps.extend(run.workloads().map(load_step));

    let mut faults: Vec<&FaultRecord> = run.faults.iter().collect();
    faults.sort_by_key(|fault| fault.requested);
    steps.extend(faults.into_iter().filter_map(step));
    steps.push("Stop the clients, let the cluster recover, and read all data.".to_string());

    (1..).zip(steps).map(|(number, step)| format!("{number}. {step}")).collect()
}

fn step(fault: &FaultRecord) -> Option<String> {
    let mut text = format!("At {}", units::moment(fault.requested?));
    if let Some(trigger) = &fault.trigger {
        text += &format!(", after {} {}", trigger.node, trigger.what);
    }

    text += &format!(": `{}` of {}", fault.kind, words::victims(fault));
    if let Some(end) = fault.heal_requested {
        text += &format!(", until {}", units::moment(end));
    }

    text += &format!(" (fault {}: {}).", fault.id.0, fault.description);
    if let Effect::Seen(evidence) = &fault.effect {
        text += &format!(" Effect: {evidence}.");
    }
    Some(text)
}
