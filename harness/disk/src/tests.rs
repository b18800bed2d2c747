//! Tests which data survives a kill or a power failure, and how calls fail under each fault.

use std::fs;
use std::io;
use std::path::Path;

use serde_json::json;

use super::testing::Machine;
use super::*;

impl Machine {
    fn read(&self, name: &str) -> Option<String> {
        fs::read_to_string(self.data().join(name)).ok()
    }

    fn write(&self, disk: &Disk, name: &str, text: &str) -> File {
        let file = disk.create(&self.data().join(name)).expect("a file");
        file.write_all_at(text.as_bytes(), 0).expect("it is written");
        file
    }
}

#[test]
fn the_order_to_sync_all_is_carried_out_once() {
    let mut machine = Machine::new();
    let disk = machine.start();
    machine.write(&disk, "before", "kept");
    machine.order(json!({"sync-all": true}));
    machine.write(&disk, "after", "lost");
    drop(disk);

    machine.write(&machine.start(), "after-a-restart", "lost");
    machine.cut_power(None);
    drop(machine.start());

    assert_eq!(machine.read("before").as_deref(), Some("kept"));
    assert_eq!((machine.read("after"), machine.read("after-a-restart")), (None, None));
}

#[test]
fn a_kill_loses_nothing_and_a_power_failure_loses_all_unsynced_data() {
    let mut machine = Machine::new();
    let disk = machine.start();
    let file = machine.write(&disk, "a", "first");
    file.sync_all().expect("synced");
    disk.sync_dir(&machine.data()).expect("synced");
    file.write_all_at(b"ly changed and longer", 5).expect("written");
    file.write_all_at(b"F", 0).expect("written");
    drop((file, disk));
    let killed = machine.start();
    assert_eq!(machine.read("a").as_deref(), Some("Firstly changed and longer"));
    drop(killed);
    machine.cut_power(None);
    drop(machine.start());
    assert_eq!(machine.read("a").as_deref(), Some("first"));
    assert_eq!(machine.report("lost-bytes"), 22);
    // The power failure happens only once.
    let disk = machine.start();
    let file = disk.open(&machine.data().join("a")).expect("it is there");
    file.write_all_at(b"2", 0).expect("written");
    drop((file, disk));
    drop(machine.start());
    assert_eq!(machine.read("a").as_deref(), Some("2irst"));
    assert_eq!(machine.report("power-failures"), 1);
}

#[test]
fn names_are_lost_until_their_directory_is_synced_and_bytes_until_their_file_is() {
    let mut machine = Machine::new();
    let disk = machine.start();
    let dir = machine.data();
    disk.replace(&dir.join("kept"), &[b"old"]).expect("replaced");
    machine.write(&disk, "gone", "g").sync_all().expect("synced");
    disk.sync_dir(&dir).expect("synced");
    // From here on files are synced, but their directory is not.
    machine.write(&disk, "kept.tmp", "new").sync_all().expect("synced");
    disk.rename(&dir.join("kept.tmp"), &dir.join("kept")).expect("renamed");
    disk.remove(&dir.join("gone")).expect("removed");
    machine.write(&disk, "unnamed", "u").sync_all().expect("synced");
    assert_eq!((machine.read("kept"), machine.read("gone")), (Some("new".into()), None));
    drop(disk);
    machine.cut_power(None);
    let disk = machine.start();
    assert_eq!(machine.read("kept").as_deref(), Some("old"));
    assert_eq!(machine.read("gone").as_deref(), Some("g"));
    assert_eq!((machine.read("unnamed"), machine.read("kept.tmp")), (None, None));
    // Now the name is synced, but the bytes are not.
    machine.write(&disk, "empty", "text");
    disk.sync_dir(&dir).expect("synced");
    drop(disk);
    machine.cut_power(None);
    drop(machine.start());
    assert_eq!(machine.read("empty").as_deref(), Some(""));
}

#[test]
fn a_power_failure_before_a_new_name_is_synced_leaves_the_old_file_and_after_it_the_new_one() {
    for synced in [false, true] {
        let mut machine = Machine::new();
        let disk = machine.start();
        let path = machine.data().join("snapshot");
        disk.replace(&path, &[b"the ", b"old one"]).expect("replaced");
        if synced {
            disk.replace(&path, &[b"the new one"]).expect("replaced");
        } else {
            machine.order(json!({ "fail": "syncs" }));
            disk.replace(&path, &[b"the new one"]).expect_err("a sync fails");
        }
        drop(disk);
        machine.cut_power(None);
        drop(machine.start());
        let expected = if synced { "the new one" } else { "the old one" };
        assert_eq!(machine.read("snapshot").as_deref(), Some(expected));
        assert_eq!(machine.read("snapshot.tmp"), None);
        let kept = fs::read_dir(machine.data().join(KEPT_DIRECTORY)).expect("a directory").count();
        assert_eq!(kept, 0, "files without a name are gone");
    }
}

#[test]
fn after_a_failed_sync_only_pages_that_are_written_again_reach_the_disk() {
    let mut machine = Machine::new();
    let disk = machine.start();
    let file = disk.create(&machine.data().join("a")).expect("a file");
    file.write_all_at(&[b'.'; 3 * 4096], 0).expect("written");
    file.sync_all().expect("synced");
    disk.sync_dir(&machine.data()).expect("synced");
    for page in 0..3 {
        file.write_all_at(b"new", page * 4096).expect("written");
    }
    machine.order(json!({ "fail": "syncs" }));
    let error = file.sync_data().expect_err("it fails");
    assert_eq!(error.raw_os_error(), Some(nix::libc::EIO));
    machine.order(json!({}));
    // Writing another byte in the second page makes it dirty again.
    file.write_all_at(b"x", 4096 + 100).expect("written");
    file.sync_data().expect("the kernel knows of no dirty page but one");
    assert_eq!(machine.read("a").expect("it is there").matches("new").count(), 3);
    drop((file, disk));
    machine.cut_power(None);
    drop(machine.start());
    let text = machine.read("a").expect("it is there");
    assert_eq!(text.matches("new").count(), 1);
    assert_eq!((text.find("new"), text.find('x')), (Some(4096), Some(4096 + 100)));
    assert_eq!(machine.report("failed-syncs"), 1);
}

#[test]
fn a_power_failure_that_tears_only_contents_keeps_names_and_lengths() {
    for seed in 0..10 {
        let machine = Machine::new();
        let disk = machine.start();
        let file = disk.create(&machine.data().join("a")).expect("a file");
        file.write_all_at(&[b'1'; 32 * 512], 0).expect("written");
        drop((file, disk));
        let cut = json!({ "number": 1, "torn": seed, "only-contents": true });
        machine.order(json!({ "power-failure": cut }));
        drop(machine.start());
        let text = machine.read("a").expect("it is there");
        assert_eq!(text.len(), 32 * 512);
        assert!(text.contains('1') && text.contains('\0'), "seed {seed}");
    }
}

#[test]
fn a_torn_power_failure_keeps_whole_sectors_and_a_prefix_of_the_writes_to_each() {
    let (mut whole, mut nothing, mut between) = (0, 0, 0);
    for seed in 0..40 {
        let mut machine = Machine::new();
        let disk = machine.start();
        let file = disk.create(&machine.data().join("a")).expect("a file");
        file.write_all_at(&[b'0'; 4 * 512], 0).expect("written");
        file.sync_all().expect("synced");
        disk.sync_dir(&machine.data()).expect("synced");
        // The second write starts in the first write's last sector.
        file.write_all_at(&[b'1'; 2 * 512 + 100], 0).expect("written");
        file.write_all_at(&[b'2'; 512], 2 * 512 + 50).expect("written");
        drop((file, disk));
        machine.cut_power(Some(seed));
        drop(machine.start());
        let text = machine.read("a").expect("it is there").into_bytes();
        assert_eq!(text.len(), 4 * 512);
        let sector = |at: usize| &text[at * 512..(at + 1) * 512];
        let all = |at: usize, byte: u8| sector(at).iter().all(|other| *other == byte);
        assert!((0..2).all(|at| all(at, b'0') || all(at, b'1')), "seed {seed}");
        let shared = String::from_utf8(sector(2).to_vec()).expect("text");
        let (none, one) = ("0".repeat(512), "1".repeat(100) + &"0".repeat(412));
        let two = "1".repeat(50) + &"2".repeat(462);
        assert!([none, one, two].contains(&shared), "seed {seed}: {shared}");
        let last = sector(3);
        let written = last[..50].iter().all(|byte| *byte == b'2');
        assert!(written || all(3, b'0'), "seed {seed}");
        assert!(last[50..].iter().all(|byte| *byte == b'0'), "seed {seed}");
        match machine.report("kept-sectors") {
            0 => nothing += 1,
            4 => whole += 1,
            _ => between += 1,
        }
    }
    assert!(between > 20 && whole < 15 && nothing < 15, "{nothing}, {between}, {whole}");
}

#[test]
fn a_full_disk_refuses_growth_or_all_writes_until_the_order_ends() {
    let machine = Machine::new();
    let disk = machine.start();
    let file = machine.write(&disk, "a", "12345678");
    let refused = |result: io::Result<()>| {
        let error = result.expect_err("no space");
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    };
    machine.order(json!({ "full": "growth" }));
    file.write_all_at(b"in place", 0).expect("no new space is needed");
    refused(file.write_all_at(b"longer than before", 0));
    refused(disk.create(&machine.data().join("b")).map(drop));
    machine.order(json!({ "full": "writes" }));
    refused(file.write_all_at(b"in place", 0));
    file.sync_all().expect("a sync needs no space");
    assert_eq!(machine.report("refused"), 3);
    machine.order(json!({}));
    file.write_all_at(b"longer than before", 0).expect("there is space again");
    assert_eq!(machine.read("a").as_deref(), Some("longer than before"));
}

#[test]
fn writes_fail_and_syncs_are_late_or_stall_as_ordered() {
    let machine = Machine::new();
    let disk = machine.start();
    let file = machine.write(&disk, "a", "12");
    machine.order(json!({ "fail": "writes" }));
    let error = file.write_all_at(b"34", 0).expect_err("it fails");
    assert_eq!(error.raw_os_error(), Some(nix::libc::EIO));
    assert_eq!(machine.report("failed-writes"), 1);
    machine.order(json!({ "sync-delay-ms": 30 }));
    let began = std::time::Instant::now();
    file.sync_all().expect("synced");
    assert!(began.elapsed().as_millis() >= 30);
    assert_eq!((machine.report("late-syncs"), machine.report("late-ms")), (1, 30));
    file.write_all_at(b"34", 0).expect("written");
    machine.order(json!({ "stall-syncs": true }));
    std::thread::scope(|scope| {
        let stalled = scope.spawn(|| file.sync_all());
        while machine.report("unsynced-bytes") == 0 {
            assert!(!stalled.is_finished(), "it does not return");
            std::thread::yield_now();
        }
        machine.order(json!({}));
        stalled.join().expect("no panic").expect("synced in the end");
    });
    assert_eq!((machine.report("stalled-syncs"), machine.report("unsynced-bytes")), (1, 2));
    assert_eq!(machine.read("a").as_deref(), Some("34"));
}

#[test]
fn a_directory_that_was_used_with_faults_is_refused_without_them_and_by_a_second_process() {
    let machine = Machine::new();
    let disk = machine.start();
    let error = Disk::sound(&machine.data()).expect_err("refused").to_string();
    assert!(error.contains("expected --disk-faults"), "{error}");
    Disk::faulty(&machine.orders_dir(), &machine.data()).expect_err("it is locked");
    drop(disk);
    drop(machine.start());
    let missing = machine.data().join("no-orders");
    let error = Disk::faulty(&missing, &machine.data()).expect_err("refused");
    assert!(format!("{error:#}").contains("expected a directory"), "{error:#}");
    Disk::sound(Path::new("/nowhere")).expect("a directory that is yet to come");
}

#[test]
fn an_incomplete_event_is_not_undone() {
    let mut machine = Machine::new();
    let disk = machine.start();
    let file = machine.write(&disk, "a", "12345678");
    file.sync_all().expect("synced");
    disk.sync_dir(&machine.data()).expect("synced");
    file.write_all_at(b"A", 0).expect("written");
    let journal = machine.data().join(JOURNAL_FILE);
    let before = fs::read(&journal).expect("the journal");
    file.write_all_at(b"B", 1).expect("written");
    let after = fs::read(&journal).expect("the journal");
    drop((file, disk));
    for cut in before.len()..after.len() {
        fs::write(machine.data().join("a"), "A2345678").expect("the second write was not done");
        fs::write(&journal, &after[..cut]).expect("the journal is cut off");
        machine.cut_power(None);
        drop(machine.start());
        assert_eq!(machine.read("a").as_deref(), Some("12345678"), "cut at {cut}");
    }
}

/// Uses the same calls as the FUSE file system.
#[test]
fn a_sync_of_a_changed_file_makes_earlier_names_durable_and_an_unsynced_truncation_is_undone() {
    let mut machine = Machine::new();
    let start = |machine: &Machine| {
        FaultyDisk::open(&machine.orders_dir(), &machine.data()).expect("a layer")
    };
    let disk = start(&machine);
    let dir = machine.data();
    let log = disk.create(&dir.join("log")).expect("a file");
    disk.write(&log, b"0123456789", 0).expect("written");
    disk.sync_journal(&log, crate::SyncCall::Fsync, || false).expect("synced");
    disk.add(&dir.join("folder"), |path| fs::create_dir(path)).expect("a directory");
    let other = disk.create(&dir.join("folder/other")).expect("a file");
    disk.write(&other, b"text", 0).expect("written");
    disk.write(&log, b"0", 0).expect("written");
    disk.sync_journal(&log, crate::SyncCall::Fsync, || false).expect("synced");
    // From here on nothing is synced.
    disk.set_len(&log, 4).expect("shorter");
    disk.remove(&dir.join("folder/other")).expect("removed");
    disk.remove(&dir.join("folder")).expect("removed");
    assert_eq!(machine.read("log").as_deref(), Some("0123"));
    drop((log, other, disk));
    machine.cut_power(None);
    let disk = start(&machine);
    assert_eq!(machine.read("log").as_deref(), Some("0123456789"));
    assert_eq!(machine.read("folder/other").as_deref(), Some(""));
    assert!(disk.remove(&dir.join("folder")).is_err(), "a directory that is not empty was removed");
    // The kernel eventually writes back old dirty pages.
    let log = super::open_options().open(dir.join("log")).expect("it is there");
    disk.write(&log, b"old", 0).expect("written");
    let old = disk.write_back(0).expect("committed");
    disk.write(&log, b"new", 4096).expect("written");
    disk.write_back(old).expect("written back");
    drop((log, disk));
    machine.cut_power(None);
    drop(start(&machine));
    assert_eq!(machine.read("log").as_deref(), Some("old3456789"));
}

#[test]
fn a_sync_that_stalls_ends_when_its_program_is_killed() {
    let machine = Machine::new();
    let disk = FaultyDisk::open(&machine.orders_dir(), &machine.data()).expect("a layer");
    machine.order(json!({ "stall-syncs": true }));
    let directory = fs::File::open(machine.data()).expect("it is there");
    let error = disk
        .sync_journal(&directory, crate::SyncCall::Fsync, || true)
        .expect_err("it must not be done");
    assert_eq!(error.raw_os_error(), Some(nix::errno::Errno::EINTR as i32));
}

#[test]
fn a_failed_creation_is_not_undone() {
    let mut machine = Machine::new();
    let path = machine.data().join("a");
    fs::write(&path, "old").expect("written");
    let disk = FaultyDisk::open(&machine.orders_dir(), &machine.data()).expect("a layer");
    disk.add(&path, |path| fs::create_dir(path)).expect_err("it exists");
    drop(disk);

    machine.cut_power(None);
    drop(machine.start());

    assert_eq!(machine.read("a").as_deref(), Some("old"));
}

#[test]
fn a_full_disk_accepts_writes_to_preallocated_space() {
    let machine = Machine::new();
    let disk = FaultyDisk::open(&machine.orders_dir(), &machine.data()).expect("a layer");
    let log = disk.create(&machine.data().join("log")).expect("a file");
    let allocate = |range| disk.allocate(&log, rustix::fs::FallocateFlags::KEEP_SIZE, range);
    allocate(0..8192).expect("allocated");

    machine.order(json!({ "full": "growth" }));

    disk.write(&log, b"fits", 8188).expect("written");
    disk.write(&log, b"too much", 8188).expect_err("no space");
    allocate(0..9000).expect_err("no space");
}

#[test]
fn a_full_journal_makes_the_earlier_changes_durable() {
    let mut machine = Machine::new();
    let disk = machine.start();
    machine.write(&disk, "early", "kept");
    let block = vec![1; 1 << 20];
    let file = machine.write(&disk, "large", "");
    for _ in 0..(journal::SIZE_MAX >> 20) + 3 {
        file.write_all_at(&block, 0).expect("written");
    }
    machine.write(&disk, "late", "lost");
    drop((file, disk));

    machine.cut_power(None);
    drop(machine.start());

    assert_eq!((machine.read("early"), machine.read("late")), (Some("kept".into()), None));
}

/// Appends a forged change to the journal, and then lets the power fail.
fn undo_forged(machine: &mut Machine, change: pending::DirectoryChange) -> anyhow::Error {
    let mut journal = journal::Journal::open(&machine.data()).expect("a journal");
    journal.write(pending::Event::Names(change)).expect("written");
    fs::write(machine.data().join(KEPT_DIRECTORY).join("1"), "planted").expect("written");
    drop(journal);

    machine.cut_power(None);
    Disk::faulty(&machine.orders_dir(), &machine.data()).expect_err("the journal is refused")
}

#[test]
fn a_forged_journal_cannot_touch_a_file_outside_the_data_directory() {
    use pending::DirectoryChange::{Created, Removed, Renamed};

    for detour in ["outside", "data/../outside", "data/link"] {
        for kind in 0..3 {
            let mut machine = Machine::new();
            let outside = machine.data().with_file_name("outside");
            fs::create_dir(&outside).expect("a directory");
            fs::write(outside.join("file"), "theirs").expect("written");
            std::os::unix::fs::symlink(&outside, machine.data().join("link")).expect("a link");

            let path = machine.data().with_file_name(detour).join("file").into_os_string();
            let file = FileId::from(&outside.metadata().expect("it exists"));
            let change = match kind {
                0 => Created { path },
                1 => Removed { path, kept: pending::KeptLink { number: 1, file } },
                _ => {
                    Renamed { from: machine.data().join("stolen").into(), to: path, replaced: None }
                }
            };

            let error = undo_forged(&mut machine, change);
            let found = fs::read_to_string(outside.join("file")).ok();
            assert_eq!(found.as_deref(), Some("theirs"), "{detour} {kind}: {error:#}");
        }
    }
}

#[test]
fn the_journal_is_not_opened_through_a_link() {
    for name in [JOURNAL_FILE, KEPT_DIRECTORY] {
        let machine = Machine::new();
        let outside = tempfile::tempdir().expect("a directory");
        let file = outside.path().join("file");
        fs::write(&file, "").expect("written");

        let target = if name == JOURNAL_FILE { &file } else { outside.path() };
        std::os::unix::fs::symlink(target, machine.data().join(name)).expect("a link");

        assert!(Disk::faulty(&machine.orders_dir(), &machine.data()).is_err(), "{name}");
        assert_eq!(fs::read(&file).expect("it still exists"), b"");
    }
}
