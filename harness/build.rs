//! Names the version, and packs the texts that come with the program for `src/texts.rs`.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::Command;

/// Paths in the repository, in the order in which `splitbrain list` names them.
const TEXTS: &[&str] = &[
    "docs/glossary.md",
    "docs/manual.md",
    "workloads/suites/protections.yaml",
    "workloads/suites/seeded-bugs.yaml",
    "workloads/suites/release.yaml",
    "workloads/suites/etcd.yaml",
    "workloads/suites/etcd-3.5.yaml",
    "workloads/suites/etcd-compaction.yaml",
    "workloads/suites/etcd-damage.yaml",
    "workloads/suites/etcd-pause.yaml",
    "workloads/suites/etcd-power.yaml",
    "workloads/suites/etcd-upgrade.yaml",
    "workloads/suites/galera.yaml",
    "workloads/suites/mariadb.yaml",
    "workloads/suites/nats.yaml",
    "workloads/suites/nats-compare-and-set.yaml",
    "workloads/suites/nats-damage.yaml",
    "workloads/suites/nats-rejoin.yaml",
    "workloads/suites/nats-power.yaml",
    "workloads/suites/patroni.yaml",
    "workloads/suites/patroni-failover.yaml",
    "workloads/suites/postgres.yaml",
    "workloads/suites/postgres-failover.yaml",
    "workloads/suites/postgres-power.yaml",
    "workloads/suites/rabbitmq.yaml",
    "workloads/suites/redis.yaml",
    "workloads/suites/redis-failover.yaml",
    "workloads/suites/redis-power.yaml",
    "workloads/suites/redis-wait.yaml",
    "workloads/suites/valkey.yaml",
    "workloads/suites/zookeeper.yaml",
    "workloads/targets/store.yaml",
    "workloads/targets/etcd.yaml",
    "workloads/targets/galera.yaml",
    "workloads/targets/mariadb.yaml",
    "workloads/targets/nats.yaml",
    "workloads/targets/patroni.yaml",
    "workloads/targets/postgres.yaml",
    "workloads/targets/rabbitmq.yaml",
    "workloads/targets/redis.yaml",
    "workloads/targets/zookeeper.yaml",
];

fn main() {
    println!("cargo::rustc-env=SPLITBRAIN_VERSION={}", version());
    pack();
}

/// Such as `0.1.0 (1a2b3c4, x86_64)`. The build of `cargo run` names no commit, because every commit would
/// then cost a developer a minute of compiling.
fn version() -> String {
    let told = |name| std::env::var(name).expect("cargo names it");
    let build = match told("PROFILE").as_str() {
        "release" => commit().unwrap_or_else(|| "unknown commit".to_string()),
        _ => "dev build".to_string(),
    };
    format!("{} ({build}, {})", told("CARGO_PKG_VERSION"), told("CARGO_CFG_TARGET_ARCH"))
}

/// The commit that is checked out, if the sources are a repository.
fn commit() -> Option<String> {
    let git = |arguments: &[&str]| {
        let output = Command::new("git").arg("--git-dir=../.git").args(arguments).output().ok()?;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_string())
    };
    // Git adds a line to this file whenever another commit is checked out.
    println!("cargo::rerun-if-changed={}", git(&["rev-parse", "--git-path", "logs/HEAD"])?);
    git(&["rev-parse", "--short", "HEAD"])
}

fn pack() {
    let packed = Path::new(&std::env::var_os("OUT_DIR").expect("cargo names it")).join("texts.txt");
    let mut packed = File::create(packed).expect("cargo made the folder");
    for path in TEXTS {
        let file = Path::new("..").join(path);
        println!("cargo::rerun-if-changed={}", file.display());
        let text = fs::read_to_string(file).unwrap_or_else(|error| panic!("{path}: {error}"));
        write!(packed, "{path}\0{text}\0").expect("the disk has room");
    }
}
