//! Brings back the store that failed, so that a proof can show that its replays reach the bug.
//!
//! For example, `run: ./target/debug/kv` fails a test, and the user then rebuilds `kv`. We have kept a copy, so
//! the old build is the recorded target with that copy. An edited script is gone for good.

use std::io::Read as _;
use std::path::{Path, PathBuf};

use splitbrain_record::{RunRecord, Store};
use splitbrain_results::directory::PROGRAMS;
use splitbrain_runner::batch::{Batch, Targets};
use splitbrain_runner::inputs::cached_hash;
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_targets::loading::TargetSpec;
use splitbrain_targets::loading::anchor::has_code_extension;
use splitbrain_targets::template::words;
use splitbrain_targets::{KnownTargets, OWN_PROGRAM};

use super::{PROGRAM, RecordedRun, build_with};
use crate::campaign::resume::is_edited;

/// Copies the executable that has failed `plan` into the results, unless it is not the user's to rebuild. An
/// error must not hide the failure, and only costs a later proof its old build.
pub(crate) fn keep_program(batch: &Batch<'_>, plan: &PlannedRun) {
    let open = batch.targets.get(plan);
    let (program, description) = (open.target.program(), open.target.description());
    let copy = batch.directory.path().join(PROGRAMS).join(&open.record.binary);

    let line = description.launch.run.as_deref().and_then(words::split).unwrap_or_default();
    let is_interpreter = line.iter().any(|word| has_code_extension(Path::new(word.as_str())));
    let is_installed = description.general.package.is_some()
        || cached_hash(OWN_PROGRAM.as_ref()).as_ref() == Some(&open.record.binary);
    let is_unchanged = cached_hash(program).as_ref() == Some(&open.record.binary);
    if copy.exists() || is_interpreter || is_installed || !is_unchanged || !is_elf(program) {
        return;
    }

    let name = program.file_name().expect("it is a file");
    let copied =
        std::fs::create_dir_all(&copy).and_then(|()| std::fs::copy(program, copy.join(name)));
    if let Err(error) = copied {
        tracing::warn!("cannot keep a copy of {}: {error}", program.display());
    }
}

fn is_elf(program: &Path) -> bool {
    let mut magic = [0; 4];
    let read = std::fs::File::open(program).and_then(|mut file| file.read_exact(&mut magic));
    read.is_ok() && magic == *b"\x7fELF"
}

/// Returns a target that starts the same store as a `recorded` run did, if there still is one.
pub(super) fn restore(recorded: &RecordedRun, kinds: &KnownTargets) -> Option<TargetSpec> {
    let (record, target) = (recorded.record.as_ref()?, &recorded.plan.target);
    let with_copy = || {
        let program = kept_program(recorded, record)?.display().to_string();
        build_with(target, &[(PROGRAM.to_string(), program)].into(), kinds).ok()
    };

    let is_same = |target: &TargetSpec| is_same_store(target, recorded, record);
    Some(target.clone()).filter(is_same).or_else(|| with_copy().filter(is_same))
}

fn kept_program(recorded: &RecordedRun, record: &RunRecord) -> Option<PathBuf> {
    let copies = recorded.directory.path().parent()?.join(PROGRAMS);
    let mut kept = std::fs::read_dir(copies).ok()?.flatten();
    let own = kept.find(|entry| entry.file_name() == record.target.binary.as_str())?;
    std::fs::read_dir(own.path()).ok()?.next()?.ok()?.path().canonicalize().ok()
}

fn is_same_store(target: &TargetSpec, recorded: &RecordedRun, record: &RunRecord) -> bool {
    let plan = PlannedRun { target: target.clone(), ..recorded.plan.clone() };
    let Ok(targets) = Targets::open(std::slice::from_ref(&plan), 1) else { return false };
    let open = targets.get(&plan);

    // The copy has another path than the program had, and so gives the target another fingerprint.
    let named = Store { target: None, ..Store::named_by(&open.record) };
    let mut others =
        record.store().files.into_iter().filter(|it| it.sha256 != record.target.binary);
    !open.target.description().is_external()
        && named.difference(&Store::named_by(&record.target)).is_none()
        && !others.any(|file| is_edited(&file))
}
