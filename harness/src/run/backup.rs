//! The restore drill: while clients write, the store is backed up, and a copy is restored and read.
//!
//! For the checkers this is a client that reads everything, and whose reads began before the backup. So
//! they find out whether the copy has all that was acknowledged before, and whether it is a state that the
//! store was ever in.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, bail};
use splitbrain_workloads::history::Micros;
use splitbrain_workloads::operation::{ClientId, Key, NodeId, Op, Outcome, Reply, Value};

use super::Run;

/// How long a backup and its restore may take. Those of an empty store take some seconds.
const BOUND: Duration = Duration::from_secs(60);

/// Who backs up and restores.
const OPERATOR: NodeId = NodeId(1);

impl Run<'_> {
    /// Backs up the store when its time has come. Returns how many keys the copy has; `None` if no
    /// backup is planned.
    pub(super) async fn drill(&self) -> anyhow::Result<Option<u64>> {
        let Some(at) = self.plan.backup else { return Ok(None) };
        tokio::time::sleep(at.duration()).await;
        let recorder = &self.callers.recorder;
        // A client has one operation open at a time.
        let questions = self.plan.workload.final_operations().into_iter();
        let questions: Vec<(ClientId, Op)> =
            questions.map(|question| (self.callers.next_id(), question)).collect();
        for (client, question) in &questions {
            recorder.invoke(*client, OPERATOR, false, Micros(0), question);
        }
        let copy = self.restored().await?;
        for (client, question) in &questions {
            let reply = answer(&copy, question)
                .with_context(|| format!("a backup does not answer {question}"))?;
            recorder.complete(*client, OPERATOR, question, &Outcome::Ok(reply));
        }
        Ok(Some(copy.len() as u64))
    }

    /// What a restored backup holds.
    async fn restored(&self) -> anyhow::Result<BTreeMap<Key, Value>> {
        let topology = self.cluster.topology();
        let line = self.target.description().backup.as_deref();
        let line = line.context("the description of the target has no `backup`")?;
        let words = self.target.argv(line, OPERATOR, &topology)?;
        let commands = topology.commands.as_ref().context("no command can be run")?;
        let (status, text) = commands.run(&words, BOUND).await?;
        if status != 0 {
            bail!("the backup failed with exit code {status}: {text}");
        }
        let pair = |line: &str| {
            let (key, value) = line.split_once(' ')?;
            Some((Key::new(key), Value(value.trim().parse().ok()?)))
        };
        let pairs = text.lines().map(|line| {
            pair(line).with_context(|| {
                format!("`backup` printed `{line}`, expected a key and a number, such as `r0 7`")
            })
        });
        pairs.collect()
    }
}

/// What a copy answers; `None` if it cannot be asked that.
fn answer(copy: &BTreeMap<Key, Value>, question: &Op) -> Option<Reply> {
    match question {
        Op::Read { key, .. } => Some(Reply::Read(copy.get(key).copied())),
        Op::List { prefix, .. } => {
            let listed = copy.iter().filter(|(key, _)| key.as_str().starts_with(prefix.as_str()));
            Some(Reply::Listed(listed.map(|(_, value)| *value).collect()))
        }
        _ => None,
    }
}

/// Whether the final questions of a workload can be asked of a copy.
pub(crate) fn answers(questions: &[Op]) -> bool {
    questions.iter().all(|question| answer(&BTreeMap::new(), question).is_some())
}

#[cfg(test)]
mod tests {
    use splitbrain_workloads::operation::Consistency;

    use super::*;

    #[test]
    fn a_copy_answers_for_single_keys_and_for_all_below_a_prefix() {
        let pairs = [("r0", 7), ("s/1", 1), ("s/2", 2)];
        let copy = pairs.map(|(key, value)| (Key::new(key), Value(value))).into();
        let consistency = Consistency::Linearizable;
        let read = |key| Op::Read { key: Key::new(key), consistency };
        assert_eq!(answer(&copy, &read("r0")), Some(Reply::Read(Some(Value(7)))));
        assert_eq!(answer(&copy, &read("r1")), Some(Reply::Read(None)));
        let all = Op::List { prefix: Key::new("s/"), consistency };
        assert_eq!(answer(&copy, &all), Some(Reply::Listed(vec![Value(1), Value(2)])));
        assert!(!answers(&[Op::ReadList { key: Key::new("l0"), consistency }]));
    }
}
