//! Renders `finding.md`, a bug report that can be pasted into the store's issue tracker.
//!
//! Its readers don't know Splitbrain, so it has the usual sections (setup, steps, expected and
//! observed), and describes each fault as something they can do by hand. For example, a `kill`
//! fault becomes the step "kill the leader n1 with SIGKILL", with the time and when to restart it.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_judge::wording;
use splitbrain_record::{
    CheckName, FaultEnding, FaultKind, FaultRecord, Restart, RunRecord, Symptom, units,
};

use crate::text::failure::symptoms::Medium;
use crate::text::failure::{milestones, story};
use crate::text::layout::document::Document;
use crate::text::layout::words;
use crate::text::{Finding, FoundImage, RunDetail};

/// Limits that keep a page within two screens.
const FAULTS_MAX: usize = 10;
const CONFIGURATION_LINES_MAX: usize = 24;
const SUITE_LINES_MAX: usize = 25;

/// How the store was started in a failed run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StoreSetup {
    /// The command line for each node that the harness started.
    pub commands: Vec<String>,
    /// The commands that ran for each node before its first start, as the target spells them.
    pub before: Vec<String>,
    /// The steps that formed the cluster once its nodes had started.
    pub after: Vec<String>,
    /// The contents of the first node's configuration files, by name.
    pub files: BTreeMap<String, String>,
    /// Each maintenance task's requests and commands, by task name.
    pub tasks: BTreeMap<String, Vec<String>>,
    /// How long we blocked a system call before injecting the fault it triggered, such as `200ms`.
    pub call_delay: Option<String>,
    /// How the audit restarted all nodes, if it got that far.
    pub final_restart: Option<Restart>,
    /// The plan as a suite file, if it is self-contained.
    pub suite: Option<String>,
}

/// Renders a finding as Markdown. `run` is the run that represents the finding, and `detail` has its
/// history and events.
pub fn finding_page(finding: &Finding, run: &RunRecord, detail: Option<&RunDetail>) -> String {
    let target = &run.target;
    let mut doc = Document::default();
    doc.title(&format!("{}: {}", target.name, finding.title()));
    if !target.version.is_empty() {
        doc.item("- ", &format!("Version: {}", target.version));
    }
    doc.item("- ", &format!("Reproduced: {}", rate(finding)));

    if let Some(found) = &finding.image {
        crash(&mut doc, found);
        steps_on_image(&mut doc, found, &finding.setup);
    } else {
        setup(&mut doc, &finding.setup);
        doc.heading("Steps", "");
        for (number, step) in (1..).zip(steps(finding, run)) {
            doc.item(&format!("{number}. "), &step);
        }
    }

    doc.heading("Expected", &expected(finding, run));
    observed(&mut doc, finding, run, detail);
    reproduction(&mut doc, finding);
    doc.markdown()
}

/// Describes the crash that left an image.
fn crash(doc: &mut Document, found: &FoundImage) {
    let image = &found.image;
    doc.heading("The crash", &format!("This is the state after a {image}. {}", found.needs()));
    doc.items("- ", &image.damage);

    let whose = if image.is_embedded { "The".to_string() } else { format!("{}'s", image.node) };
    quote(doc, &format!("{whose} last file operations before that"), "text", &image.preceding);
    if let Some(earlier) = &image.earlier
        && let Some(assumption) = &earlier.assumption
    {
        doc.item("", &format!("The earlier crash lost data too. {assumption}"));
        doc.items("- ", &earlier.damage);
    }

    if found.is_after_new_writes() {
        doc.item("", "We then ran the writer again, so the damage may be its own doing.");
    }
}

/// Says how to start the store on a crash image.
fn steps_on_image(doc: &mut Document, found: &FoundImage, setup: &StoreSetup) {
    let image = &found.image;
    let node = image.node;
    let script = ["sh image/start.sh".to_string()];
    doc.heading("Steps", "");
    if image.is_embedded {
        let introduction = format!(
            "`image/nodes/{node}/data` is the data directory after the crash. This repeats our steps on a copy, without Splitbrain"
        );
        return quote(doc, &introduction, "sh", &script);
    }

    let introduction = "The directory `image` beside this page has each node's data after the crash, and \
                        `image/history.jsonl` lists the requests until then. This starts the store on a copy, without \
                        Splitbrain";
    quote(doc, introduction, "sh", &script);
    if let Some((late, _)) = image.late {
        doc.item("", &format!("In our run, {late} started once the others had a leader."));
    }
    if image.is_in_task {
        let tasks: Vec<_> = setup.tasks.keys().cloned().collect();
        doc.item(
            "",
            &format!("We then deleted some keys, and ran {} on {node}.", words::row(&tasks)),
        );
    }
}

fn rate(finding: &Finding) -> String {
    let (what, other) = if finding.image.is_some() {
        ("on this image", "other image")
    } else {
        ("with these steps", "other fault sequence")
    };
    let own =
        format!("in {} of {} {what}", finding.failed, units::counted(finding.tried as u64, "run"));
    match finding.plans - 1 {
        0 => own,
        others => {
            format!("{own}, and with {}", units::counted(others as u64, other))
        }
    }
}

fn setup(doc: &mut Document, setup: &StoreSetup) {
    quote(doc, "For each node, before its first start", "sh", &setup.before);
    quote(doc, "The nodes' command lines, starting with n1", "sh", &setup.commands);
    quote(doc, "Once the nodes have started", "sh", &setup.after);

    let mut lines = Vec::new();
    for (name, text) in &setup.files {
        let settings: Vec<_> =
            text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
        if lines.len() + settings.len() < CONFIGURATION_LINES_MAX {
            lines.push(format!("# n1/{name}"));
            lines.extend(settings.into_iter().map(String::from));
        } else {
            lines.push(format!("# n1/{name} is too long to quote"));
        }
    }
    quote(doc, "The first node's configuration", "text", &lines);
}

fn steps(finding: &Finding, run: &RunRecord) -> Vec<String> {
    // Nothing after a crash is needed to reproduce it.
    let is_needed = |at| finding.crashed_at.is_none_or(|crash| at <= crash);
    let mut faults: Vec<_> =
        run.faults.iter().filter(|fault| fault.requested.is_some_and(is_needed)).collect();
    faults.sort_by_key(|fault| fault.requested);
    let omitted = faults.split_off(faults.len().min(FAULTS_MAX)).len();

    let has_load = run.load.0 > 0;
    let mut timed: Vec<_> = faults
        .into_iter()
        .map(|fault| (fault.requested, fault_step(fault, &finding.setup)))
        .collect();
    if has_load {
        timed.extend(
            run.workloads().map(|workload| (Some(workload.load_began), load_step(workload))),
        );
    }
    timed.sort_by_key(|(at, _)| *at);

    let mut steps = vec![format!(
        "Start a new cluster of {}.",
        units::counted(run.target.nodes.into(), "node")
    )];
    steps.extend(timed.into_iter().map(|(_, step)| step));
    if omitted > 0 {
        steps.push(format!(
            "Continue with {} from the plan.",
            units::counted(omitted as u64, "more fault")
        ));
    }
    let has_audit = has_load && is_needed(run.load_began + run.load);
    if has_audit {
        let audit = if run.workload == "commands" {
            "run the final commands"
        } else {
            "read all data from each node"
        };
        steps.push(format!(
            "At {}, stop the clients and heal all faults. Let the cluster recover, and {audit}.",
            words::seconds(run.load_began + run.load)
        ));
    }
    match finding.setup.final_restart {
        _ if !has_audit => {}
        Some(Restart::Kill) => {
            steps.push("Kill and restart all nodes, and read again.".to_string())
        }
        Some(Restart::PowerFailure) => {
            steps.push("Cut the power to all nodes, restart them, and read again.".to_string())
        }
        Some(Restart::Nothing) | None => {}
    }
    steps
}

fn load_step(run: &RunRecord) -> String {
    if !run.commands.is_empty() {
        let names: Vec<&str> = run.commands.iter().map(|command| command.name.as_str()).collect();
        return format!(
            "At {}, start the commands ({}).",
            words::seconds(run.load_began),
            names.join(", ")
        );
    }

    let rate =
        run.rate.map(|rate| format!(", {rate} operations per second in total")).unwrap_or_default();
    format!(
        "At {}, start {} clients{rate} (workload: {}).",
        words::seconds(run.load_began),
        run.clients,
        run.workload
    )
}

fn fault_step(fault: &FaultRecord, setup: &StoreSetup) -> String {
    let mut text = format!("At {}, ", words::seconds(fault.requested.unwrap_or_default()));
    if let Some(trigger) = &fault.trigger
        && let Some(call) = &trigger.call
    {
        text += &format!(
            "when {} is about to {} `{}`, ",
            trigger.node,
            call.name,
            call.files.join("` to `")
        );
        text.extend(
            setup.call_delay.iter().map(|delay| format!("block that call for {delay}, and then ")),
        );
    }
    text += &instruction(fault, setup);

    let Some(end) = fault.heal_requested.map(words::seconds) else { return text + "." };
    match fault.kind.ending() {
        FaultEnding::ByItself | FaultEnding::Lasting => text + ".",
        // Another fault killed the victim, and will restart it.
        FaultEnding::Restart if !fault.killed_by.is_empty() => text + ".",
        FaultEnding::Restart => format!("{text}. Restart at {end}."),
        FaultEnding::RestartIfExited => {
            format!("{text} until {end}. Then restart any node that has exited.")
        }
        FaultEnding::Heal => format!("{text} until {end}."),
    }
}

/// Says how to cause a fault by hand.
fn instruction(fault: &FaultRecord, setup: &StoreSetup) -> String {
    let victims = wording::victims(fault);
    let parameters = milestones::parameters(fault);
    match fault.kind {
        FaultKind::Kill => format!("kill {victims} with SIGKILL"),
        FaultKind::Stop => format!("shut down {victims} gracefully"),
        FaultKind::Pause => format!("pause {victims} with SIGSTOP"),
        FaultKind::Promote => format!("promote {victims}"),
        FaultKind::Wipe => format!("kill {victims} and delete its data"),
        FaultKind::DiskFlip => format!("kill {victims} and flip one bit in its data"),
        FaultKind::PowerFailure => format!("cut the power to {victims}, losing all unsynced data"),
        FaultKind::DiskTorn => format!("cut the power to {victims}, losing some unsynced sectors"),
        FaultKind::DiskFull => format!("fill the disk of {victims} (ENOSPC)"),
        FaultKind::DiskError => format!("fail all {} on {victims} with EIO", fault.form),
        FaultKind::Syscall if !fault.form.is_empty() => {
            format!("fail that system call with {}. If the node exits, restart it", fault.form)
        }
        FaultKind::Partition if fault.form == "isolate" => {
            format!("cut {victims} off the network{parameters}")
        }
        FaultKind::Partition => format!("partition the network{parameters}"),
        FaultKind::Reset => format!("reset the TCP connections of {victims}{parameters}"),
        FaultKind::Delay => format!("delay the network traffic of {victims}{parameters}"),
        FaultKind::Membership => format!("change the members{parameters}"),
        FaultKind::Restart => format!("restart {victims} gracefully, one at a time{parameters}"),
        FaultKind::Restore => format!("rebuild the cluster from a new backup{parameters}"),
        FaultKind::Task => {
            let name = fault.task.as_deref().unwrap_or_default();
            let requests = setup
                .tasks
                .get(name)
                .map(|steps| format!(" (`{}`)", steps.join("`, `").replace("{folder}/", "")));
            format!("run {name} on {victims}{}", requests.unwrap_or_default())
        }
        kind => format!("simulate {} on {victims}{parameters}", kind.noun()),
    }
}

fn expected(finding: &Finding, run: &RunRecord) -> String {
    if let Symptom::Check(CheckName::Command(command)) = &finding.kind {
        return format!("After these steps, {command} succeeds.");
    }
    if let Some(gate) = run.gates().find(|gate| Symptom::Check(gate.name.clone()) == finding.kind) {
        return format!("After these steps, {}.", gate.rule);
    }

    match finding.kind.anomaly() {
        Some(kind) => {
            format!("No client sees this anomaly: {}.", kind.meaning().trim_end_matches('.'))
        }
        None => "The store keeps its guarantees.".to_string(),
    }
}

/// Tells the same story as `splitbrain run`, and quotes the logs.
fn observed(doc: &mut Document, finding: &Finding, run: &RunRecord, detail: Option<&RunDetail>) {
    let mut story = Document::default();
    story::failure(&mut story, run, detail, Medium::Page);
    doc.heading("Observed", "");
    doc.code("text", story.lines());

    quote(doc, "The log around that time, without repeated messages", "text", &finding.log_excerpt);
    if finding.message.is_none() {
        quote(doc, "No passing run logged lines like these", "text", &finding.log_lines);
    }
}

fn reproduction(doc: &mut Document, finding: &Finding) {
    match &finding.setup.suite {
        _ if finding.image.is_some() => {
            doc.item("", "Found with Splitbrain. To repeat its checks, run `splitbrain replay .` in this directory.");
        }
        Some(suite) if suite.lines().count() <= SUITE_LINES_MAX => {
            let instruction = "Found with Splitbrain. Save this as `suite.yaml`, and run `splitbrain run suite.yaml --repeat 5`";
            quote(doc, instruction, "yaml", &[suite.trim_end().to_string()]);
        }
        _ => doc.item("", "Found with Splitbrain. To reproduce it, run `splitbrain run plan.yaml --repeat 5` with this run's `plan.yaml`."),
    }
}

/// Adds a code block after its introduction, unless there are no lines.
fn quote(doc: &mut Document, introduction: &str, language: &'static str, lines: &[String]) {
    if !lines.is_empty() {
        doc.item("", &format!("{introduction}:"));
        doc.code(language, lines.to_vec());
    }
}
