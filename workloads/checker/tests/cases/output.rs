//! Renders a case's result, and has the brute-force checker confirm its anomalies.

use std::fmt::Write as _;

use consistency_checker::check::{Assessment, Explanation};
use consistency_checker::recheck::{brute_force, counterexample};
use splitbrain_history::verdict::{Anomaly, Judgement, Verdict};
use splitbrain_history::{History, OperationId};
use splitbrain_import::{ParsedHistory, Remark};

use crate::case::{Case, JudgedFile};
use crate::notation;

/// Returns the verdict as `expect` spells it, and the output.
pub(crate) fn render(case: &Case, result: &anyhow::Result<JudgedFile>) -> (&'static str, String) {
    let JudgedFile { file, assessment } = match result {
        Ok(judged) => judged,
        Err(error) => return ("refused", format!("{error}\n")),
    };
    let Assessment { judgements, levels, .. } = assessment;
    let (parsed, mut verdict, mut out) = (&file.history, assessment.verdict, String::new());
    if case.value("workload").is_none() {
        let (format, model) = (file.format.name(), parsed.model().name());
        writeln!(out, "{format}, model {model}, {} operations", parsed.operations()).unwrap();
        let remarks = file.remarks.iter().filter(|remark| **remark != Remark::NoTimes);
        out.extend(remarks.map(|remark| format!("{remark:?}\n")));
    }
    if let ParsedHistory::Operations(history) = parsed
        && !assessment.is_withheld()
    {
        if let Some(name) = case.value("checker") {
            let named = judgements.iter().find(|judgement| judgement.checker == name);
            verdict = named.map_or(Verdict::Unknown, |judgement| judgement.verdict);
        }
        for judgement in judgements {
            if judgement.verdict == verdict || judgement.verdict == Verdict::Fail {
                write_judgement(&mut out, case, history, judgement);
            }
        }
    } else if let Some(Judgement { summary, anomalies, .. }) = assessment.decisive() {
        writeln!(out, "{verdict}: {summary}").unwrap();
        if let ParsedHistory::Model(history) = parsed {
            for anomaly in anomalies {
                write_explanation(&mut out, &history.explain(anomaly));
            }
        }
    }
    out.extend(levels.iter().map(|levels| format!("levels: {levels}\n")));
    let verdict = match verdict {
        Verdict::Pass => "pass",
        Verdict::Fail => "fail",
        Verdict::Unknown => "undecided",
    };
    (verdict, out)
}

fn write_judgement(out: &mut String, case: &Case, history: &History, judgement: &Judgement) {
    let Judgement { checker, verdict, summary, anomalies, counts, .. } = judgement;
    writeln!(out, "{checker}: {verdict}: {summary}").unwrap();
    if case.value("show") == Some("counts") {
        let counts: Vec<_> = counts.iter().map(|(name, count)| format!("{name} {count}")).collect();
        writeln!(out, "  {}", counts.join(", ")).unwrap();
    }
    let ids = |ids: &[OperationId]| ids.iter().map(|id| format!(" {}", id.0)).collect::<String>();
    for anomaly in anomalies {
        let Anomaly { kind, key, culprit, operations, swaps, explanation, .. } = anomaly;
        write!(out, "  {kind} of {key}, culprit {}, operations{}", culprit.0, ids(operations))
            .unwrap();
        if !swaps.is_empty() {
            write!(out, ", swaps{}", ids(swaps)).unwrap();
        }
        writeln!(out, "\n    {}", explanation.join("\n    ")).unwrap();
        match is_possible(history, judgement, anomaly) {
            Ok(possible) => assert!(!possible, "{}: the brute force refutes\n{out}", case.name),
            Err(why) => writeln!(out, "    (not rechecked: {why})").unwrap(),
        }
    }
}

/// Asks the brute-force checker whether an anomaly's minimal history is legal after all.
fn is_possible(
    history: &History,
    judgement: &Judgement,
    anomaly: &Anomaly,
) -> anyhow::Result<bool> {
    let file = notation::file(&counterexample::minimal(history, judgement, anomaly)?);
    let result = match counterexample::level_judged(history, judgement) {
        Some(level) => brute_force::levels::judge_file(&file, &level.to_string()),
        None => brute_force::judge_file(&file),
    };
    Ok(result?.possible)
}

fn write_explanation(out: &mut String, explanation: &Explanation) {
    for call in &explanation.calls {
        let mark = if call.is_refused { ">" } else { " " };
        writeln!(out, "  {mark} {} {}", call.client, call.text).unwrap();
    }
    writeln!(out, "    {}", explanation.sentences.join("\n    ")).unwrap();
}
