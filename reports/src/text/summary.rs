//! The top of a report: the verdict in one sentence, then one line for each run and a few for each
//! canary.

use std::collections::BTreeMap;

use splitbrain_workloads::verdict::AnomalyKind;

use super::{RunDetail, UnfinishedSuite, checked, findings, page, table, words};
use crate::judge::violation;
use crate::record::{Expectation, Opinion, Purpose, RunRecord, RunResult, SuiteRecord};
use crate::units;

/// The number of failed runs that the summary describes.
const DESCRIBED_MAX: usize = 3;

/// Renders the version, seed, time, directory and host of a suite.
pub(super) fn head(suite: &SuiteRecord) -> Vec<String> {
    let processors = units::counted(suite.host.processors.into(), "processor");
    let mut lines = table::wrapped(
        "",
        &format!(
            "splitbrain {} · suite {} · seed {} · {} · took {}",
            suite.version,
            suite.suite,
            suite.seed,
            suite.started,
            units::duration(suite.took)
        ),
    );
    lines.extend(table::wrapped(
        "",
        &format!("{} · {processors} · {}", suite.directory, suite.host.kernel),
    ));
    lines
}

/// Renders the progress of an unfinished suite and its failures so far.
pub(super) fn so_far(suite: &SuiteRecord, unfinished: &UnfinishedSuite) -> Vec<String> {
    let process = match unfinished.process {
        Some(process) => format!("process {process}"),
        None => "its process".to_string(),
    };
    let (word, process) = match unfinished.alive {
        true => ("STILL RUNNING", process),
        false => ("ENDED EARLY", format!("{process} has ended")),
    };
    let done = suite.runs.len();
    let done = match suite.planned {
        Some(planned) => format!("{done} of {} done", units::counted(planned.into(), "run")),
        None => format!("{} done", units::counted(done as u64, "run")),
    };
    let count = |result| suite.runs.iter().filter(|run| run.result == result).count();
    let failed = match count(RunResult::Fail) {
        0 => "none failed".to_string(),
        failed => format!("{failed} failed"),
    };
    let mut text = format!("{process}: {done}, {failed} so far");
    let others = suite.runs.len() - count(RunResult::Fail) - count(RunResult::Pass);
    if others > 0 {
        text.push_str(&format!(", {others} undecided"));
    }
    let mut lines = vec![String::new()];
    lines.extend(table::wrapped(&format!("{word}  "), &text));
    let indent = " ".repeat(word.len() + 2);
    for run in suite.runs.iter().filter(|run| run.result != RunResult::Pass) {
        lines.extend(table::wrapped(&indent, &format!("{}: {}", run.name, run.why)));
    }
    for run in &unfinished.begun {
        if unfinished.alive {
            lines.push(format!("{indent}{run} has begun"));
        } else {
            lines.push(format!("{indent}{run} was cut short; to judge what it has left:"));
            let folder = words::quoted(&format!("{}/{run}", suite.directory));
            lines.extend(page::command(
                &format!("{indent}  "),
                &format!("splitbrain check {folder}"),
            ));
        }
    }
    lines
}

/// Renders the verdict, which a long report shows at its top and again at its end.
pub(super) fn verdict(
    suite: &SuiteRecord,
    detail: &dyn Fn(&RunRecord) -> Option<RunDetail>,
) -> Vec<String> {
    let mut lines = vec![String::new()];
    let word = words::verdict_of_suite(suite);
    let indent = " ".repeat(word.len() + 2);
    let sentences = sentences(suite);
    for (index, sentence) in sentences.iter().flat_map(|text| text.lines()).enumerate() {
        let first = if index == 0 { format!("{word}  ") } else { indent.clone() };
        lines.extend(table::wrapped(&first, sentence));
    }
    if suite.result == RunResult::Fail && !words::was_stopped(suite) {
        let failing = failing(suite);
        for run in failing.iter().take(DESCRIBED_MAX) {
            lines.extend([String::new(), format!("  {}", run.name)]);
            lines.extend(failure(suite, run, detail(run)));
        }
        let others: Vec<&str> =
            failing.iter().skip(DESCRIBED_MAX).map(|run| run.name.as_str()).collect();
        if !others.is_empty() {
            lines.push(String::new());
            lines.extend(table::wrapped("  also failed: ", &others.join(", ")));
        }
    }
    lines
}

/// Describes a failed run: what was wrong, when, under which fault, and how to repeat it.
fn failure(suite: &SuiteRecord, run: &RunRecord, detail: Option<RunDetail>) -> Vec<String> {
    let answers = detail.filter(|_| run.expectation == Expectation::Pass);
    let answers =
        answers.and_then(|detail| violation::answers(run, &detail.history, &detail.events));
    let mut lines = Vec::new();
    for (question, answer) in answers.unwrap_or_else(|| vec![("what", run.why.clone())]) {
        for (index, line) in answer.lines().enumerate() {
            let question = if index == 0 { question } else { "" };
            lines.extend(table::wrapped(&format!("    {question:6}  "), line));
        }
    }
    let replay = format!("splitbrain replay {}", words::directory(suite, run));
    lines.extend(page::command("    again   ", &replay));
    lines
}

/// The table of runs.
pub(super) fn runs(suite: &SuiteRecord) -> Vec<String> {
    if suite.runs.is_empty() {
        return Vec::new();
    }
    let mut rows: Vec<Vec<String>> = suite
        .runs
        .iter()
        .map(|run| {
            let (seen, planned) = words::faults_seen(run);
            vec![
                words::result(run.result).to_string(),
                run.name.clone(),
                words::purpose(&run.purpose).to_string(),
                words::target_and_settings(&run.target, &suite.runs),
                units::count(words::successes(run)),
                if planned == 0 { "none".to_string() } else { format!("{seen} of {planned}") },
                words::finding(run),
            ]
        })
        .collect();
    let mut header = vec!["result", "run", "purpose", "target", "ops ok", "faults", "found"];
    // Drop columns that the run's own block repeats, rather than shorten names.
    for column in [3, 2] {
        if !table::fits(&header, &rows) {
            header.remove(column);
            rows.iter_mut().for_each(|row| drop(row.remove(column)));
        }
    }
    let mut lines = vec![String::new(), "RUNS".to_string()];
    lines.extend(table::blank(&header, &rows, &[header.len() - 3], 1));
    lines
}

/// Renders the finding of each canary, and the results of its control and fault-free run.
pub(super) fn canaries(suite: &SuiteRecord) -> Vec<String> {
    let mut lines = Vec::new();
    for alike in repeated(suite) {
        let canary = alike[0];
        let kind = canary.expectation.anomaly();
        if let Some(kind) = kind.filter(|_| alike.len() > 1) {
            lines.extend(folded(suite, &alike, kind));
            continue;
        }
        let expected = kind.map_or("fail-check", AnomalyKind::name);
        lines.extend(table::wrapped(&format!("  {}: ", canary.name), &caught(canary, expected)));
        for run in &suite.runs {
            let sentence = match &run.purpose {
                Purpose::Control { of } if *of == canary.name => {
                    let target = words::target_in_full(&run.target);
                    format!("control, {target} under the same plan: {}", single_result(run))
                }
                Purpose::FaultFree { of } if *of == canary.name => {
                    let target = words::target_in_full(&run.target);
                    format!("fault-free run, {target}: {}", single_result(run))
                }
                _ => continue,
            };
            lines.extend(table::wrapped("    ", &sentence));
        }
    }
    if !lines.is_empty() {
        let title = "CANARIES  each must fail in the predicted way";
        lines.splice(0..0, [String::new(), title.to_string()]);
    }
    lines
}

/// Groups the repetitions of a canary that all passed.
fn repeated(suite: &SuiteRecord) -> Vec<Vec<&RunRecord>> {
    let mut groups: Vec<Vec<&RunRecord>> = Vec::new();
    for run in suite.runs.iter().filter(|run| run.purpose == Purpose::Canary) {
        let alike = |group: &Vec<&RunRecord>| {
            let first = group[0];
            let base = base(&first.name);
            base.is_some() && base == base_of(run) && is_like(first, run)
        };
        match groups.iter_mut().find(|group| alike(group)) {
            Some(group) => group.push(run),
            None => groups.push(vec![run]),
        }
    }
    groups
}

fn base_of(run: &RunRecord) -> Option<&str> {
    base(&run.name)
}

/// The name of a repeated run without its number.
fn base(name: &str) -> Option<&str> {
    let (base, number) = name.rsplit_once('-')?;
    number.chars().all(|glyph| glyph.is_ascii_digit()).then_some(base)
}

fn is_like(one: &RunRecord, other: &RunRecord) -> bool {
    let caught = |run: &RunRecord| run.result == RunResult::Pass;
    caught(one)
        && caught(other)
        && one.target == other.target
        && one.workload == other.workload
        && one.expectation == other.expectation
        && one.expectation.anomaly().is_some()
}

/// Renders the repetitions of one canary as a single entry.
fn folded(suite: &SuiteRecord, canaries: &[&RunRecord], kind: AnomalyKind) -> Vec<String> {
    let (first, last) = (canaries[0], canaries[canaries.len() - 1]);
    let all = suite.runs.iter().filter(|run| run.purpose == Purpose::Canary);
    let all = all.filter(|run| base_of(run) == base_of(first)).count() as u64;
    let numbers = canaries
        .iter()
        .map(|run| words::found(&run.judgements).get(&kind).copied().unwrap_or_default());
    let (least, most) =
        numbers.fold((u64::MAX, 0), |(least, most), number| (least.min(number), most.max(number)));
    let found = match least == most {
        true => format!("{} in each", words::anomalies(most, kind)),
        false => format!("{} to {}", units::count(least), words::anomalies(most, kind)),
    };
    let confirmed = canaries.iter().filter(|run| is_confirmed(run)).count();
    let opinion = match confirmed {
        0 => String::new(),
        _ if confirmed == canaries.len() => "; each confirmed by brute force".to_string(),
        _ => format!("; {confirmed} of them confirmed by brute force"),
    };
    let number = last.name.rsplit_once('-').map_or("", |(_, number)| number);
    let text = format!(
        "{} of {} on {}, as predicted ({kind}): {found}{opinion}",
        canaries.len(),
        units::count(all),
        words::target_in_full(&first.target)
    );
    let mut lines = table::wrapped(&format!("  {} to -{number}: ", first.name), &text);
    let is_of = |of: &String| canaries.iter().any(|canary| canary.name == *of);
    let twins = |is_twin: &dyn Fn(&Purpose) -> bool| -> Vec<&RunRecord> {
        suite.runs.iter().filter(|run| is_twin(&run.purpose)).collect()
    };
    let controls = twins(&|part| matches!(part, Purpose::Control { of } if is_of(of)));
    let calm = twins(&|part| matches!(part, Purpose::FaultFree { of } if is_of(of)));
    for (what, under, runs) in
        [("control", " under the same plan", controls), ("fault-free run", "", calm)]
    {
        let Some(one) = runs.first() else { continue };
        let target = words::target_in_full(&one.target);
        let text = format!("{what}, {target}{under}: {}", combined_result(&runs));
        lines.extend(table::wrapped("    ", &text));
    }
    lines
}

/// Summarizes several controls or fault-free runs, with the faults that had no effect in them.
fn combined_result(runs: &[&RunRecord]) -> String {
    let passed = runs.iter().filter(|run| run.result == RunResult::Pass).count();
    let mut text = match runs.len() {
        1 => single_result(runs[0]),
        all => format!("{passed} of {all} passed"),
    };
    let mut missed: BTreeMap<String, u64> = BTreeMap::new();
    for why in runs.iter().filter(|_| runs.len() > 1).filter_map(|run| words::missed(run)) {
        *missed.entry(why).or_default() += 1;
    }
    for (why, times) in missed {
        text.push_str(&format!("; in {} of them, not all faults took effect: {why}", times));
    }
    text
}

fn is_confirmed(run: &RunRecord) -> bool {
    run.recheck.as_ref().is_some_and(|recheck| recheck.opinion == Opinion::Confirmed)
}

fn caught(canary: &RunRecord, expected: &str) -> String {
    match canary.result {
        RunResult::Pass => {
            let finding = words::finding(canary);
            let opinion = match is_confirmed(canary) {
                true => "; confirmed by brute force",
                false => "",
            };
            let target = words::target_in_full(&canary.target);
            format!("{finding} on {target}, as predicted ({expected}){opinion}")
        }
        _ => format!("{}: {}", words::result(canary.result), canary.why),
    }
}

fn single_result(run: &RunRecord) -> String {
    match run.result {
        RunResult::Pass => match words::missed(run) {
            Some(missed) => format!("passed, although not all faults took effect: {missed}"),
            None => "passed".to_string(),
        },
        other => format!("{}: {}", words::result(other), run.why),
    }
}

/// The runs that decided the result of the suite.
fn failing(suite: &SuiteRecord) -> Vec<&RunRecord> {
    suite.runs.iter().filter(|run| run.result == suite.result).collect()
}

/// Returns the sentences of the verdict.
fn sentences(suite: &SuiteRecord) -> Vec<String> {
    let failing = failing(suite);
    let all = units::counted(suite.runs.len() as u64, "run");
    if words::was_stopped(suite) {
        return vec![suite.exit_reason.clone()];
    }
    let mut sentences = match suite.result {
        RunResult::Pass => return proven(suite),
        RunResult::Fail => {
            let others: Vec<&RunRecord> =
                suite.runs.iter().filter(|run| run.result == RunResult::Undecided).collect();
            let mut sentences = vec![format!("{} of {all} failed.", failing.len())];
            if !others.is_empty() {
                let verb = if others.len() == 1 { "has" } else { "have" };
                sentences
                    .push(format!("{} more {verb} too little evidence to pass:", others.len()));
            }
            sentences.extend(others.iter().map(|run| format!("{}: {}", run.name, run.why)));
            let missing: Vec<&RunRecord> =
                suite.runs.iter().filter(|run| run.result == RunResult::Environment).collect();
            if !missing.is_empty() {
                sentences.push(format!("{} more could not take place:", missing.len()));
            }
            sentences.extend(missing.iter().map(|run| format!("{}: {}", run.name, run.why)));
            return sentences;
        }
        RunResult::Undecided => vec![format!(
            "{} of {all} {} too little evidence to pass:",
            failing.len(),
            if failing.len() == 1 { "has" } else { "have" }
        )],
        RunResult::Environment => {
            vec![format!(
                "{} of {all} could not take place, so the store was not tested:",
                failing.len()
            )]
        }
        RunResult::HarnessBug => {
            vec![format!("{} of {all} stopped by a bug in Splitbrain:", failing.len())]
        }
    };
    if failing.is_empty() {
        return vec![suite.exit_reason.clone()];
    }
    sentences.extend(failing.iter().map(|run| format!("{}: {}", run.name, run.why)));
    sentences
}

/// Returns the summary sentences of a suite that passed. The losses of its canaries are in the
/// section FINDINGS.
fn proven(suite: &SuiteRecord) -> Vec<String> {
    let tests: Vec<&RunRecord> =
        suite.runs.iter().filter(|run| run.purpose == Purpose::Test).collect();
    let canaries = suite.runs.iter().filter(|run| run.purpose == Purpose::Canary).count();
    let predicted = match canaries {
        1 => "1 canary showed its anomaly and its control passed".to_string(),
        _ => format!("{canaries} canaries showed their anomalies and their controls passed"),
    };
    match (&tests[..], canaries) {
        ([], 0) => vec![suite.exit_reason.clone()],
        (_, 0) => vec![tests_passed(&tests)],
        ([], _) => vec![format!("The suite ended as predicted: {predicted}.")],
        _ if findings::come_first(suite) => vec![
            format!("The suite ended as predicted: {predicted}."),
            format!("Apart from the canaries, {}", tests_passed(&tests)),
        ],
        _ => vec![tests_passed(&tests), format!("As predicted, {predicted}.")],
    }
}

/// Summarizes the tests of a suite that passed, with the amount of evidence.
fn tests_passed(tests: &[&RunRecord]) -> String {
    let successes: u64 = tests.iter().map(|run| words::successes(run)).sum();
    let faults = match tests.iter().map(|run| words::faults_seen(run).0).sum() {
        0 => ", but no fault took effect, so the store was not tested under faults".to_string(),
        faults => format!(" under {}", units::counted(faults, "fault")),
    };

    // A run that passes with an anomaly lists it as a known bug.
    let with_known_bugs = tests.iter().filter(|run| !words::found(&run.judgements).is_empty());
    let (outcome, known) = match with_known_bugs.count() as u64 {
        0 => ("passed", String::new()),
        runs => (
            "showed no new anomaly in",
            format!(" Known bugs showed in {}.", units::counted(runs, "run")),
        ),
    };

    let mut lines = vec![format!(
        "{} {outcome} {}: {}{faults}.{known}",
        words::targets(tests),
        units::counted(tests.len() as u64, "run"),
        units::counted(successes, "successful operation"),
    )];
    lines.extend(checked::lines(tests));
    lines.join("\n")
}
