//! Replays of a hand-written recording. `harness/tests/campaigns/crash_images.rs` records
//! real programs.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use splitbrain_disk::Loss;

use super::*;

/// Returns a `Change::Create` for a file with the same owner as `directory`.
fn create_in(directory: &Path, number: u64, path: &str, mode: u32) -> Change {
    let metadata = directory.metadata().unwrap();
    Change::Create {
        file: Inode(number),
        path: Some(path.into()),
        owner: Owner { mode, user: metadata.uid(), group: metadata.gid() },
        target: None,
    }
}

/// Records a program that replaces the file `state` without syncing it first.
fn record(directory: &Path) -> Replay {
    let create = |number, path, mode| create_in(directory, number, path, mode);
    let overwrite =
        |number| Change::Write { file: Inode(number), at: 0, length: 3, is_mapped: false };
    let sync = |number| Change::Sync { file: Inode(number), call: SyncCall::Fsync };

    let changes = [
        (create(1, "", 0o40700), ""),
        (create(2, "state", 0o100600), ""),
        (overwrite(2), "old"),
        (Change::SyncAll, ""),
        (create(3, "tmp", 0o100600), ""),
        (overwrite(3), "new"),
        (Change::Rename { from: "tmp".into(), to: "state".into() }, ""),
        (sync(3), ""),
        (sync(1), ""),
    ];
    let path = directory.join("recording");
    write(&path, changes.map(|(change, text)| (change, text.into()))).unwrap();
    Replay::open(&path, Duration::ZERO).unwrap()
}

fn save(replay: &Replay, changes: u64, loss: Loss, data: &Path) {
    let tree = replay.disk_at(Duration::from_secs(changes + 1)).unwrap().crash(loss).unwrap();
    tree.save(&File::open(replay.path()).unwrap(), data).unwrap();
}

/// Returns what `state` holds after this many changes and a crash.
fn state(changes: u64, loss: Loss) -> String {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    save(&record(directory.path()), changes, loss, &data);
    fs::read_to_string(data.join("state")).unwrap()
}

#[test]
fn a_rename_can_survive_without_its_data() {
    assert_eq!(state(7, Loss::Nothing), "new");
    assert_eq!(state(7, Loss::Everything), "old");
    assert_eq!(state(7, Loss::Data), "");
    assert_eq!(state(7, Loss::Contents), "\0\0\0");
}

#[test]
fn only_by_posix_does_a_synced_file_need_a_sync_of_its_directory() {
    assert_eq!(state(8, Loss::Everything), "new");
    assert_eq!(state(8, Loss::ByPosix), "old");
    assert_eq!(state(9, Loss::ByPosix), "new");
}

#[test]
fn verification_notices_a_change_that_was_not_recorded() {
    let directory = tempfile::tempdir().unwrap();
    let real = directory.path().join("real");
    let mut replay = record(directory.path());
    save(&replay, 9, Loss::Nothing, &real);
    replay.verify(&real).unwrap();

    for name in ["extra", "state"] {
        fs::write(real.join(name), "nEw").unwrap();
        let error = replay.verify(&real).unwrap_err().to_string();
        assert!(error.ends_with(name), "{error}");
    }
}

#[test]
fn verification_accepts_a_missing_socket_but_not_a_missing_file() {
    for (mode, may_be_missing) in [(0o140700, true), (0o100600, false)] {
        let directory = tempfile::tempdir().unwrap();
        let real = directory.path().join("real");
        fs::create_dir(&real).unwrap();

        let path = directory.path().join("recording");
        let changes = [create_in(&real, 1, "", 0o40700), create_in(&real, 2, "gone", mode)];
        write(&path, changes.map(|change| (change, "".into()))).unwrap();

        let mut replay = Replay::open(&path, Duration::ZERO).unwrap();
        assert_eq!(replay.verify(&real).is_ok(), may_be_missing, "{mode:o}");
    }
}
