//! Compares the disk model with ext4 and XFS.
//!
//! We run some commands on a loop device, and copy the device's file while it is mounted. The copy
//! lacks whatever was only in memory, as after a power failure.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use splitbrain_file_layer::recording::Replay;

use crate::support::{process, program};

const SETUP: &str =
    "mkdir sub; echo old >value; echo x >other; fallocate -l 9 log; sync value other log sub .
    replace() { echo new >draft; sync draft; mv draft value; }";

const SHOW: &str = r"if [ -e value ]; then tr -d '\n' <value | tr '\0' 0; else printf missing; fi";

/// Some steps, and what `value` then holds after the worse of the two file systems has lost power.
const CASES: &[(&str, &str)] = &[
    ("replace", "old"),
    ("replace; sync .", "new"),
    ("replace; sync sub", "old"),
    ("replace; sync value", "new"),
    ("replace; sync -d value", "old"),
    ("replace; sync other", "old"),
    ("replace; echo y 1<>other; sync -d other", "old"),
    ("replace; sleep 0.1; echo y 1<>other; sync other", "new"),
    ("replace; echo y >>other; sync -d other", "new"),
    ("replace; echo y 1<>log; sync -d log", "new"),
    ("echo y >>other; replace; sync other", "old"),
    ("mv value sub; sync .", "missing"),
    ("rm value; echo new >value; sync -d value", "new"),
    ("rm value; echo new >draft; ln draft value; sync .", ""),
    ("rm value; truncate -s 3 value; touch new; sync .", "000"),
    ("truncate -s 1 value; sync .", "old"),
    ("truncate -s 1 value; touch new; sync .", "o"),
    ("echo new >>value", "old"),
];

fn output(mut command: Command, script: &str, directory: &Path) -> String {
    let output = command.args(["sh", "-ec", script]).current_dir(directory).output().unwrap();
    assert!(output.status.success(), "{script}\n{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Returns `value` after a live power failure, and in each crash image.
fn on_the_model(steps: &str) -> (String, Vec<String>) {
    let temporary = tempfile::tempdir().unwrap();
    let directory = temporary.path();
    let mut layer = program::command();
    layer.args(["disk", "--data", "data", "--orders", "orders", "--record", "recording", "--"]);
    output(layer, &format!("cd data; {SETUP}; {steps}"), directory);

    fs::write(directory.join("orders/orders"), r#"{"version":1,"power-failure":{"number":1}}"#)
        .unwrap();
    let live = String::from_utf8(super::script(directory, SHOW).stdout).unwrap();

    let recording = directory.join("recording");
    let disk = Replay::open(&recording, Duration::ZERO).unwrap().disk_at(Duration::MAX).unwrap();
    let images = disk
        .losses(0)
        .into_iter()
        .filter(|loss| *loss != splitbrain_disk::Loss::ByPosix)
        .map(|loss| {
            let image = tempfile::tempdir().unwrap();
            disk.crash(loss).unwrap().save(&File::open(&recording).unwrap(), image.path()).unwrap();
            output(process::command("env"), SHOW, image.path())
        });
    (live, images.collect())
}

fn on_a_loop_device(file_system: &str, steps: &str) -> String {
    let script = format!(
        "mkdir mounted; truncate -s 320M disk; mkfs.{file_system} -q disk; mount -o loop disk mounted
         (cd mounted; {SETUP}; {steps})
         cp --sparse=always disk copy; umount mounted; mount -o loop copy mounted
         cd mounted; {SHOW}"
    );
    let mut private = process::command("unshare");
    private.arg("--mount");
    output(private, &script, tempfile::tempdir().unwrap().path())
}

#[test]
fn live_power_failures_and_crash_images_lose_the_same() {
    needs!(Fuse);
    for (steps, expected) in CASES {
        let (live, images) = on_the_model(steps);

        assert_eq!(live, *expected, "{steps}");
        assert!(images.contains(&live), "{steps}: {images:?}");
        assert_eq!(images.contains(&"old".to_string()), live == "old", "{steps}");
    }
}

#[test]
#[ignore = "long"]
fn the_model_allows_what_ext4_and_xfs_leave_and_loses_no_more_than_one_of_them() {
    needs!(Fuse, LoopDevices);
    for (steps, _) in CASES {
        let (live, images) = on_the_model(steps);

        let real = ["ext4", "xfs"].map(|file_system| on_a_loop_device(file_system, steps));

        assert!(real.contains(&live), "{steps}: {real:?}, but the model gives {live:?}");
        assert!(
            real.iter().all(|value| images.contains(value)),
            "{steps}: {real:?}, but the images are {images:?}"
        );
    }
}
