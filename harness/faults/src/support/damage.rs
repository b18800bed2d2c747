//! The action behind `disk-flip`, `disk-truncate` and `disk-rollback`: damages a node's data while
//! it is down.
//!
//! For example, `disk-flip` kills n2, copies its data, flips a bit in the live data, and starts n2
//! again. The evidence is the difference between the live data and the copy.
//!
//! The node can then refuse to start, repair itself from its peers, or serve wrong data. The action
//! detects the first case, and the checkers tell the other two apart.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use anyhow::Context as _;
use async_trait::async_trait;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{OnData, units};
use splitbrain_results::damage::Losses;
use splitbrain_targets::description::{FilePattern, FileRole, Files};
use splitbrain_testbed::{DataChange, DataDir, NodeChange};

use super::process_snapshot::ProcessSnapshot;
use super::stored_byte::{BLOCK, ByteKind, StoredByte};
use crate::{Action, Evidence, FaultContext, Feature, Needs, NoEffect, Problem, Selector};

/// We only damage files with at least this many non-zero bytes. In a shorter log, even the first
/// half may be unsynced.
const BYTES_MIN: usize = 1024;

/// How many files the evidence lists by name.
const FILES_SHOWN: usize = 2;

/// The kind of damage.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Damage {
    /// Flip one bit, chosen by the seed.
    Flip(ByteKind, u32),
    /// Truncate a file at a byte in its first half, chosen by the seed.
    Truncate(u32),
    /// Restore a copy of this age.
    Rollback(Duration),
}

/// Returns what a fault that damages `files` needs.
pub(crate) fn needs(files: Option<&Files>) -> Needs {
    let files = files.and_then(Files::role);
    Needs {
        files,
        data: Some(OnData::Damaged),
        blocks_clients: true,
        ..Needs::from_features(&[Feature::OwnProcesses])
    }
}

/// Rejects a multi-node selector: no store can survive damage on a majority of disks.
pub(crate) fn problems(node: &Selector) -> Vec<Problem> {
    let mut problems = Vec::new();
    if node.is_many() {
        let message = node.several("only one disk can be damaged");
        let help = "name one node or a role: `leader`, `follower`, `random`";
        problems.push(Problem::at(&["node"], message).with_help(help));
    }
    problems
}

/// Describes the selected files: "in *.wal".
pub(crate) fn in_files(files: &Files) -> String {
    match files {
        Files::Role(role) => format!("in the files for {}", role.name()),
        Files::Pattern(pattern) => format!("in {}", String::from(pattern.clone())),
    }
}

/// The action that damages one node's data.
pub(crate) struct DamageAction {
    node: NodeId,
    damage: Damage,
    files: Option<Files>,
    /// The pattern that `files` resolves to. Set during the injection.
    pattern: Option<FilePattern>,
    before: ProcessSnapshot,
    /// The damaged byte, unless the damage is a rollback.
    byte: Option<StoredByte>,
    /// The observed differences from the undamaged copy, one per file.
    differences: Vec<String>,
    /// Describes how the node reacted; `None` if it neither exited nor responded.
    reaction: Option<String>,
}

impl DamageAction {
    pub(crate) fn new(node: NodeId, damage: Damage, files: Option<Files>) -> DamageAction {
        DamageAction {
            node,
            damage,
            files,
            pattern: None,
            before: ProcessSnapshot::default(),
            byte: None,
            differences: Vec::new(),
            reaction: None,
        }
    }

    async fn change_data(&self, ctx: &FaultContext<'_>, change: DataChange) -> anyhow::Result<()> {
        ctx.change(self.node, NodeChange::Data(change)).await
    }

    /// Returns the pattern that selects the files to damage, or `None` for all files.
    fn resolve_pattern(&self, ctx: &FaultContext<'_>) -> anyhow::Result<Option<FilePattern>> {
        match self.files.clone() {
            None => Ok(None),
            Some(Files::Pattern(pattern)) => Ok(Some(pattern)),
            Some(Files::Role(role)) => {
                let missing = || format!("the target has no files for {}", role.name());
                ctx.layout().files.get(&role).cloned().with_context(missing).map(Some)
            }
        }
    }

    /// Makes the copy that a rollback restores. We pause the node, so that its files don't change
    /// while we copy them.
    async fn copy_for_rollback(&self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        ctx.change(self.node, NodeChange::Pause).await?;
        let copied = self.change_data(ctx, DataChange::Copy(DataDir::Older)).await;
        ctx.change(self.node, NodeChange::Resume).await?;
        copied
    }

    /// Damages the node's data and records the differences. The node must be down.
    async fn damage_data(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        self.change_data(ctx, DataChange::Copy(DataDir::Undamaged)).await?;
        if let Some(change) = self.choose_change(ctx).await? {
            self.change_data(ctx, change).await?;
        }
        self.compare(ctx).await
    }

    /// Returns the file change that does the planned damage, or `None` if there is too little data.
    /// Flips and truncations happen at a random byte, which we save in `self.byte`.
    async fn choose_change(
        &mut self,
        ctx: &FaultContext<'_>,
    ) -> anyhow::Result<Option<DataChange>> {
        let (kind, seed) = match self.damage {
            Damage::Flip(kind, seed) => (kind, seed),
            Damage::Truncate(seed) => (ByteKind::Any, seed),
            Damage::Rollback(_) => return Ok(Some(DataChange::Rollback(self.pattern.clone()))),
        };
        let min_bytes = match self.files.as_ref().and_then(Files::role) {
            // These files are written in one piece, and may be small.
            Some(FileRole::Snapshot | FileRole::Metadata) => 1,
            _ => BYTES_MIN,
        };

        // One seed chooses both the byte and one of its eight bits.
        let bit = seed % 8;
        let byte_seed = u64::from(seed / 8);
        let pattern = self.pattern.as_ref();
        self.byte = StoredByte::choose(ctx, self.node, pattern, min_bytes, kind, byte_seed).await?;
        let Some(StoredByte { file, offset, value }) = self.byte.clone() else { return Ok(None) };

        Ok(Some(match self.damage {
            Damage::Flip(ByteKind::Any, _) => {
                DataChange::WriteByte(file, offset, value ^ (1 << bit))
            }
            // Flipping the lowest bit turns a digit into another digit.
            Damage::Flip(ByteKind::Digits, _) => DataChange::WriteByte(file, offset, value ^ 1),
            _ => DataChange::Truncate(file, offset),
        }))
    }

    /// Compares the live data with the undamaged copy. Records no differences if there is no copy.
    async fn compare(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        let Some(copy) = ctx.list_data(self.node, DataDir::Undamaged).await? else {
            return Ok(());
        };
        let live = ctx.list_data(self.node, DataDir::Live).await?.unwrap_or_default();
        let mut losses = Losses::new();
        for file in copy.files.iter().chain(&live.files).collect::<BTreeSet<_>>() {
            let old = ctx.read_data(self.node, DataDir::Undamaged, file).await?;
            let new = ctx.read_data(self.node, DataDir::Live, file).await?;
            let (name, old, new) = (file.to_string(), old.as_deref(), new.as_deref());
            if let Some(difference) = difference(&name, old, new) {
                self.differences.push(difference);
                let range = old.zip(new).and_then(|(old, new)| damaged_range(old, new));
                losses.insert(name.into(), range.into_iter().collect());
            }
        }

        ctx.record_damage(self.node, Some(losses)).await;
        Ok(())
    }

    /// Waits until the node is ready or exits, up to the start timeout. Returns whether it is
    /// ready.
    async fn becomes_ready(&self, ctx: &FaultContext<'_>) -> bool {
        let deadline = tokio::time::Instant::now() + ctx.layout().timeouts.start;
        while ctx.exit(self.node).await.is_none() && tokio::time::Instant::now() < deadline {
            if ctx.is_ready(self.node).await {
                return true;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        false
    }

    /// Describes whether a node that started successfully has repaired the damage.
    async fn describe_start(&self, ctx: &FaultContext<'_>) -> String {
        let repair = match &self.byte {
            None => "",
            Some(byte) if byte.is_intact(ctx, self.node).await => " and has repaired it",
            Some(_) => ", and the damage is still there",
        };
        format!("{} started on the damaged data{repair}", self.node)
    }

    /// Explains why no file was changed.
    async fn why_unchanged(&self, ctx: &FaultContext<'_>) -> String {
        let node = self.node;
        if let Some(pattern) = &self.pattern
            && let Ok(Some(live)) = ctx.list_data(node, DataDir::Live).await
            && !live.files.iter().any(|file| file.matches(Some(pattern)))
        {
            let examples: Vec<String> =
                live.files.iter().take(FILES_SHOWN).map(ToString::to_string).collect();
            let others = examples.join(", ");
            let pattern = String::from(pattern.clone());
            return format!("no file of {node} matches {pattern}, but there are {others}");
        }

        match self.damage {
            Damage::Rollback(age) => {
                format!("{node}'s data had not changed in {} s", age.as_secs_f64())
            }
            _ => format!("{node} had too little data to damage in these files"),
        }
    }
}

#[async_trait]
impl Action for DamageAction {
    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        let node = self.node;
        self.before = ProcessSnapshot::take(ctx, ctx.victims).await;
        self.pattern = self.resolve_pattern(ctx)?;

        if let Damage::Rollback(age) = self.damage {
            self.copy_for_rollback(ctx).await?;
            tokio::time::sleep(age).await;
        }

        ctx.change(node, NodeChange::Kill).await?;
        if ctx.list_data(node, DataDir::Live).await?.is_some() {
            self.damage_data(ctx).await?;
        }

        // The node may refuse to start on the damaged data.
        ctx.change(node, NodeChange::ExpectExit).await?;
        ctx.change(node, NodeChange::Start).await
    }

    async fn heal(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        let node = self.node;
        let is_ready = self.becomes_ready(ctx).await;
        self.reaction = match ctx.exit(node).await {
            Some(status) => {
                Some(format!("{node} exited ({status}) when restarted on the damaged data"))
            }
            None if is_ready => Some(self.describe_start(ctx).await),
            None => None,
        };

        if !is_ready {
            ctx.change(node, NodeChange::Kill).await?;
            self.change_data(ctx, DataChange::RestoreUndamaged).await?;
        }
        for copy in [DataDir::Undamaged, DataDir::Older] {
            self.change_data(ctx, DataChange::Delete(copy)).await?;
        }
        ctx.change(node, NodeChange::Revive).await
    }

    async fn evidence(&self, ctx: &FaultContext<'_>) -> Evidence {
        self.before.evidence(ctx).await?;
        if self.differences.is_empty() {
            return Err(NoEffect(self.why_unchanged(ctx).await));
        }
        let Some(reaction) = &self.reaction else {
            return Err(NoEffect(format!(
                "{} neither responded nor exited on the damaged data within {:?}; if it is only \
                 slow, raise `timeouts.start`",
                self.node,
                ctx.layout().timeouts.start
            )));
        };

        let (shown, omitted) = self.differences.split_at(self.differences.len().min(FILES_SHOWN));
        let more = match omitted.len() {
            0 => String::new(),
            count => format!(", and {} changed", units::counted(count as u64, "more file")),
        };
        Ok(format!("{}{more}; {reaction}", shown.join(", ")))
    }
}

/// Describes how a file changed, if it did. In `old` and `new`, `None` means that the file is
/// missing.
fn difference(name: &str, old: Option<&[u8]>, new: Option<&[u8]>) -> Option<String> {
    if old == new {
        return None;
    }

    Some(match (old, new) {
        (Some(_), None) => format!("{name} is gone"),
        (None, _) => format!("{name} has reappeared"),
        (Some(old), Some(new)) if old.starts_with(new) => {
            format!("{name} has only {} of its {} bytes", new.len(), old.len())
        }
        (Some(old), Some(new)) => match only_difference(old, new) {
            Some(at) => {
                format!("byte {at} of {name} was {:02x} and became {:02x}", old[at], new[at])
            }
            None => format!("{name} has different contents"),
        },
    })
}

/// Returns the bytes that a truncation or a flip has damaged, or `None` for any other change.
fn damaged_range(old: &[u8], new: &[u8]) -> Option<Range<u64>> {
    if old.starts_with(new) {
        return Some(new.len() as u64..old.len() as u64);
    }
    only_difference(old, new).map(|at| at as u64..at as u64 + 1)
}

/// Returns the offset at which two files differ, if they differ in a single byte.
fn only_difference(old: &[u8], new: &[u8]) -> Option<usize> {
    let mut offsets = differing_offsets(old, new);
    offsets.next().filter(|_| old.len() == new.len() && offsets.next().is_none())
}

/// Returns the offsets at which two files differ. It compares blocks first, because logs are large.
fn differing_offsets(old: &[u8], new: &[u8]) -> impl Iterator<Item = usize> {
    let blocks = old.chunks(BLOCK).zip(new.chunks(BLOCK)).enumerate();
    blocks.filter(|(_, (old, new))| old != new).flat_map(|(block, (old, new))| {
        let bytes = old.iter().zip(new).enumerate();
        bytes.filter(|(_, (old, new))| old != new).map(move |(at, _)| block * BLOCK + at)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_truncation_or_a_flip_has_a_range() {
        assert_eq!(damaged_range(b"1234567", b"12345"), Some(5..7));
        assert_eq!(damaged_range(b"abd", b"abc"), Some(2..3));
        assert_eq!(damaged_range(b"abd", b"xbc"), None);
    }

    #[test]
    fn each_kind_of_difference_is_described() {
        for (old, new, expected) in [
            (Some("same"), Some("same"), None),
            (Some("1234567"), Some("12345"), Some("f has only 5 of its 7 bytes")),
            (Some("abd"), Some("abc"), Some("byte 2 of f was 64 and became 63")),
            (Some("other"), Some("same"), Some("f has different contents")),
            (Some("new"), None, Some("f is gone")),
            (None, Some(""), Some("f has reappeared")),
        ] {
            let found = difference("f", old.map(str::as_bytes), new.map(str::as_bytes));
            assert_eq!(found.as_deref(), expected);
        }
    }
}
