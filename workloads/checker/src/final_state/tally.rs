//! Counts what happened to a history's acknowledged writes, and produces the durability judgement.

use rustc_hash::FxHashSet;
use splitbrain_history::level::Conflicts;
use splitbrain_history::names::counted;
use splitbrain_history::operation::{Key, Op, Reply, Value};
use splitbrain_history::verdict::{Anomaly, AnomalyKind, DiscardedWrites, Judgement, Verdict};
use splitbrain_history::{History, Operation};

use crate::support::Undecidable;
use crate::support::findings::{Candidate, Findings};
use crate::support::time::{begin, end};

/// What happened to the acknowledged writes. Each write is counted in `acknowledged`, and in at
/// most one other category.
#[derive(Default)]
pub(crate) struct Tally {
    pub(crate) acknowledged: u64,
    /// Writes that the final reads returned.
    pub(crate) observed: u64,
    /// Writes that another write may have replaced or canceled out, so the final reads say nothing
    /// about them.
    pub(crate) superseded: u64,
    pub(crate) lost: u64,
    /// Whether more than `lost` writes may be lost.
    pub(crate) is_loss_inexact: bool,
    /// How many superseded writes lost a conflict; `None` if the level allows no conflicts.
    pub(crate) discarded: Option<u64>,
    /// The rule that resolves conflicts, if writes can conflict.
    pub(crate) rule: Option<Conflicts>,
    /// How many writes have no usable final reads, and the reason for the first such write.
    pub(crate) unjudged: Option<(u64, String)>,
}

/// Adds message counts to a queue's or log's judgement: acknowledged, observed and lost. A message
/// is observed if it was dequeued, or if a final read returned it. It is lost if the judgement
/// already reports it as lost.
pub(crate) fn count_messages(history: &History, judgement: Judgement) -> Judgement {
    let mut delivered: FxHashSet<(&Key, Value)> = FxHashSet::default();
    let mut acknowledged = Vec::new();
    for operation in &history.operations {
        let key = operation.op.key();
        match (&operation.op, operation.reply()) {
            (Op::Enqueue { value, .. }, Some(Reply::Enqueued))
            | (Op::Send { value, .. }, Some(_)) => {
                acknowledged.push((key, *value));
            }
            (_, Some(Reply::Dequeued(value))) => delivered.extend(value.map(|value| (key, value))),
            (_, Some(Reply::Listed(values))) if operation.is_final() => {
                delivered.extend(values.iter().map(|value| (key, *value)));
            }
            (_, Some(Reply::Polled(messages))) if operation.is_final() => {
                delivered.extend(messages.iter().map(|message| (key, message.value)));
            }
            _ => {}
        }
    }

    let tally = Tally {
        acknowledged: acknowledged.len() as u64,
        observed: acknowledged.iter().filter(|message| delivered.contains(message)).count() as u64,
        lost: judgement.found.get(&AnomalyKind::LostWrite).copied().unwrap_or(0),
        ..Tally::default()
    };
    tally.add_counts(judgement)
}

impl Tally {
    /// Counts one key's acknowledged writes, and returns the final reads to judge them by. If there
    /// are no usable reads, the writes count as unjudged, never as lost.
    pub(crate) fn admit<'r, 'h>(
        &mut self,
        writes: &[&Operation],
        reads: Result<&'r [&'h Operation], Undecidable>,
    ) -> Option<&'r [&'h Operation]> {
        self.acknowledged += writes.len() as u64;

        let last = writes.iter().max_by_key(|write| end(write))?;
        let why = match reads {
            Ok(reads) if reads.iter().all(|read| end(last) < begin(read)) => return Some(reads),
            Ok(_) => format!("\"{}\" was acknowledged after a final read began", last.op),
            Err(why) => why.to_string(),
        };
        self.skip(writes.len(), why);
        None
    }

    /// Counts writes that cannot be judged.
    pub(crate) fn skip(&mut self, writes: usize, why: String) {
        self.unjudged.get_or_insert((0, why)).0 += writes as u64;
    }

    /// Builds the judgement. It only passes if there are acknowledged writes, and we could judge
    /// them all.
    pub(crate) fn judge<P: Copy>(
        self,
        checker: &str,
        findings: Findings<P>,
        explain: impl FnMut(&Candidate<P>) -> Anomaly,
    ) -> Judgement {
        let is_decided = self.unjudged.is_none() && self.acknowledged > 0;
        let verdict = if is_decided { Verdict::Pass } else { Verdict::Unknown };

        let mut judgement = findings.judge(checker, verdict, self.summary(), explain);
        if self.lost > 0 {
            judgement.summary = self.summary();
        }
        self.add_counts(judgement)
    }

    /// Adds the counts to a judgement, where [`Judgement::verified_writes`] reads them.
    fn add_counts(self, mut judgement: Judgement) -> Judgement {
        let counts = [
            ("acknowledged", self.acknowledged),
            ("observed", self.observed),
            ("superseded", self.superseded),
            ("lost", self.lost),
            ("unjudged", self.unjudged.map_or(0, |(writes, _)| writes)),
        ];
        let discarded = self.discarded.map(|count| (DiscardedWrites::COUNT, count));

        for (name, count) in counts.into_iter().chain(discarded) {
            judgement.counts.insert(name.to_string(), count);
        }
        judgement
    }

    fn summary(&self) -> String {
        let all = counted(self.acknowledged, "acknowledged write");
        let conflicts = match self.rule.zip(self.discarded) {
            Some((rule, 0)) if self.lost == 0 => format!("; no conflict was seen (rule: {rule})"),
            Some((rule, some @ 1..)) => {
                format!("; conflicts discarded at least {some}, as {rule} allows")
            }
            _ => String::new(),
        };

        let at_least = if self.is_loss_inexact { "at least " } else { "" };
        match (self.lost, &self.unjudged) {
            (1, _) => format!("{at_least}1 of {all} is lost{conflicts}"),
            (lost @ 2.., _) => format!("{at_least}{lost} of {all} are lost{conflicts}"),
            (0, Some((writes, why))) => {
                format!("{} cannot be checked: {why}", counted(*writes, "acknowledged write"))
            }
            _ if self.acknowledged == 0 => "no write was acknowledged, so none can be lost".into(),
            _ if self.superseded == 0 => format!("none of {all} is lost{conflicts}"),
            _ => format!(
                "{} of {all} verified; the rest may have been overwritten{conflicts}",
                self.observed
            ),
        }
    }
}
