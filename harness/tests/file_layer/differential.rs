//! Runs the same random operations on the file layer and in a plain directory, and compares the
//! results.
//!
//! For example, if we create `a`, rename it to `b` and then read `a`, both must give the same error
//! and end up with the same files.
//!
//! Each test re-executes itself with the layer mounted at `data`. `PROPTEST_CASES` sets the number
//! of sequences.

use std::path::Path;
use std::{env, fs};

use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;

use super::operations::{FileOperation, Operation, Program, sequences};
use super::script;
use crate::support::{process, program};

const ON_THE_LAYER: &str = "SPLITBRAIN_TEST_ON_THE_LAYER";

fn runner() -> TestRunner {
    let cases = env::var("PROPTEST_CASES").map_or(48, |cases| cases.parse().unwrap());
    TestRunner::new(ProptestConfig {
        cases,
        failure_persistence: None,
        ..ProptestConfig::default()
    })
}

/// Runs the calling test on the layer, with the privilege to remount it.
fn run_on_the_layer(directory: &Path) {
    let mut command = process::command("unshare");
    command.args((!nix::unistd::geteuid().is_root()).then_some("--map-root-user"));
    command.args([program::PATH, "disk", "--data", "data", "--orders", "orders", "--"]);
    command
        .arg(env::current_exe().unwrap())
        .args(["--exact", std::thread::current().name().unwrap()]);

    let output = command.env(ON_THE_LAYER, "1").current_dir(directory).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains("ok. 1 passed"), "{text}{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn a_program_cannot_tell_the_layer_from_a_plain_directory() {
    needs!(Fuse);
    if env::var_os(ON_THE_LAYER).is_some() {
        runner().run(&(sequences(), 1..12usize), compare).unwrap();
    } else {
        run_on_the_layer(tempfile::tempdir().unwrap().path());
    }
}

/// Runs the operations in both directories, and compares them. Looking at the files refreshes the
/// kernel's caches, so we only do that once every `stride` operations.
fn compare((operations, stride): (Vec<Operation>, usize)) -> Result<(), TestCaseError> {
    let roots = ["data", "."].map(|parent| tempfile::tempdir_in(parent).unwrap());
    let [mut layer, mut plain] = roots.each_ref().map(|root| Program::new(root.path()));

    for batch in operations.chunks(stride) {
        for &operation in batch {
            prop_assert_eq!(layer.execute(operation), plain.execute(operation), "{:?}", operation);
        }
        prop_assert_eq!(layer.observe(), plain.observe());
    }
    Ok(())
}

#[test]
fn a_power_failure_restores_the_state_of_the_last_sync() {
    needs!(Fuse);
    if env::var_os(ON_THE_LAYER).is_some() {
        return change_after_a_sync();
    }

    let temporary = tempfile::tempdir().unwrap();
    let directory = temporary.path();
    run_on_the_layer(directory);
    let observe = |root| Program::new(&directory.join(root)).observe();
    assert_ne!(observe("data/cases"), observe("synced"));

    fs::write(directory.join("orders/orders"), r#"{"version":1,"power-failure":{"number":1}}"#)
        .unwrap();
    script(directory, "true");

    let found = observe("data/cases");
    let expected = observe("synced");
    found.iter().zip(&expected).for_each(|(found, expected)| assert_eq!(found, expected));
    assert_eq!(found.len(), expected.len());
}

/// Fills `data/cases` and `synced` with the same files, syncs the layer, and then changes only
/// `data/cases`.
fn change_after_a_sync() {
    let mut runner = runner();
    let cases = runner.config().cases;
    let mut draw = || sequences().new_tree(&mut runner).unwrap().current();

    let mut programs = Vec::new();
    for case in 0..cases {
        let [mut layer, mut plain] = ["data/cases", "synced"].map(|parent| {
            let root = Path::new(parent).join(case.to_string());
            fs::create_dir_all(&root).unwrap();
            Program::new(&root)
        });
        for operation in draw() {
            assert_eq!(layer.execute(operation), plain.execute(operation), "{operation:?}");
        }
        programs.push(layer);
    }

    // Stalled syncs also stop the periodic writeback. A power failure does not undo permissions.
    fs::write("orders/new", r#"{"version":1,"sync-all":true,"stall-syncs":true}"#).unwrap();
    fs::rename("orders/new", "orders/orders").unwrap();
    for program in &mut programs {
        for operation in draw() {
            if !matches!(
                operation,
                Operation::OnFile(_, FileOperation::Sync | FileOperation::Chmod(_))
            ) {
                program.execute(operation);
            }
        }
    }
}
