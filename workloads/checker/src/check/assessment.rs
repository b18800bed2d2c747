//! The result of checking a history.

use splitbrain_history::verdict::{Anomaly, Judgement, Verdict};

use super::LevelSummary;

/// The checker name for a judgement that explains why the history itself cannot pass.
pub(super) const CAVEAT: &str = "history";

/// The result of judging a history.
#[derive(Clone, Debug)]
pub struct Assessment {
    /// The combined verdict from all checkers; `Unknown` if no checker applies.
    pub verdict: Verdict,
    /// The result of each checker.
    pub judgements: Vec<Judgement>,
    /// The consistency levels that the history satisfies and violates, if requested and applicable.
    pub levels: Option<LevelSummary>,
}

impl Assessment {
    pub(super) fn new(judgements: Vec<Judgement>, levels: Option<LevelSummary>) -> Self {
        let verdicts = judgements.iter().map(|judgement| judgement.verdict);
        let verdict = verdicts.reduce(Verdict::and).unwrap_or(Verdict::Unknown);
        Assessment { verdict, judgements, levels }
    }

    pub(super) fn undecided(why: String) -> Self {
        Assessment::new(vec![Judgement::unknown(CAVEAT, why)], None)
    }

    /// Returns whether the verdict is unknown because the file has too little information, or a checker crashed.
    pub fn is_withheld(&self) -> bool {
        self.decisive().is_some_and(|judgement| judgement.checker == CAVEAT)
    }

    /// Returns the first judgement whose verdict matches the overall verdict.
    pub fn decisive(&self) -> Option<&Judgement> {
        self.judgements.iter().find(|judgement| judgement.verdict == self.verdict)
    }

    /// Returns the reason for the verdict: the first counterexample, or else the deciding summary.
    pub fn reason(&self) -> String {
        let Some(judgement) = self.decisive() else { return String::new() };
        judgement.anomalies.first().map_or_else(|| judgement.summary.clone(), describe)
    }
}

pub(super) fn describe(anomaly: &Anomaly) -> String {
    format!("{}: {}", anomaly.kind, anomaly.explanation.join(" "))
}
