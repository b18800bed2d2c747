//! Replays of hand-written recordings. `harness/tests/crash_images.rs` records real programs.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use super::file::{HEADER, encode};
use super::*;

const ROOT: Inode = Inode(1);

/// Records a program that replaces the file `state` without syncing its directory. Entry N is
/// timestamped at N seconds.
fn record(directory: &Path) -> std::path::PathBuf {
    let metadata = directory.metadata().unwrap();
    let create = |number, path: &str, mode| Change::Create {
        file: Inode(number),
        path: Some(path.into()),
        owner: Owner { mode, user: metadata.uid(), group: metadata.gid() },
        target: None,
    };
    let write = |number| Change::Write { file: Inode(number), at: 0, length: 3, is_mapped: false };

    let changes = [
        (create(1, "", 0o40700), ""),
        (create(2, "state", 0o100600), ""),
        (write(2), "old"),
        (Change::SyncAll, ""),
        (create(3, "tmp", 0o100600), ""),
        (write(3), "new"),
        (Change::Rename { from: "tmp".into(), to: "state".into() }, ""),
        (create(4, "log", 0o100600), ""),
        (Change::Sync { file: Inode(4) }, ""),
        (Change::Sync { file: Inode(3) }, ""),
        (Change::Sync { file: ROOT }, ""),
    ];

    let mut bytes = HEADER.to_vec();
    for (seconds, (change, text)) in (0..).zip(changes) {
        bytes.extend(encode(&Entry { at: Duration::from_secs(seconds), change }, text.as_bytes()));
    }
    let path = directory.join("recording");
    fs::write(&path, bytes).unwrap();
    path
}

/// Returns the files in the crash image taken just before entry `before`, as `NAME=CONTENTS`.
fn image(before: u64, loss: Loss) -> String {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    replay(&record(directory.path()), Duration::from_secs(before), loss, &data).unwrap();

    let entries = fs::read_dir(data).unwrap().map(Result::unwrap);
    let files = BTreeMap::from_iter(entries.map(|entry| (entry.file_name(), entry.path())));
    let show = |(name, path): (OsString, _)| {
        format!("{}={}", name.display(), fs::read_to_string(path).unwrap())
    };
    Vec::from_iter(files.into_iter().map(show)).join(" ")
}

#[test]
fn a_kill_keeps_every_change_before_the_cut() {
    assert_eq!(image(5, Loss::Nothing), "state=old tmp=");
    assert_eq!(image(7, Loss::Nothing), "state=new");
}

#[test]
fn any_sync_makes_a_rename_durable_but_not_the_contents() {
    assert_eq!(image(8, Loss::Unsynced), "state=old");
    assert_eq!(image(9, Loss::Unsynced), "log= state=");
    assert_eq!(image(10, Loss::Unsynced), "log= state=new");
}

#[test]
fn by_posix_a_name_needs_a_sync_of_its_directory() {
    assert_eq!(image(10, Loss::UnsyncedByPosix), "state=old");
    assert_eq!(image(11, Loss::UnsyncedByPosix), "log= state=new");
}

#[test]
fn a_torn_image_depends_only_on_its_seed() {
    let images = || Vec::from_iter((0..20).map(|seed| image(8, Loss::Torn(seed))));
    assert_eq!(images(), images());
    assert!(
        images().contains(&"state=new".to_string()) && images().contains(&"state=".to_string())
    );
}

#[test]
fn verification_notices_a_change_that_was_not_recorded() {
    let directory = tempfile::tempdir().unwrap();
    let recording = record(directory.path());
    let [real, scratch] = ["real", "scratch"].map(|name| directory.path().join(name));
    replay(&recording, Duration::MAX, Loss::Nothing, &real).unwrap();
    verify(&recording, &real, &scratch).unwrap();

    fs::write(real.join("state"), "nEw").unwrap();
    let error = verify(&recording, &real, &scratch).unwrap_err().to_string();
    assert!(error.ends_with("real/state"), "{error}");
}
