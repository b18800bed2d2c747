//! Decides which tests run on this machine, so that the others show as ignored, with the reason.
//!
//! `SPLITBRAIN_LONG_TESTS` becomes `cfg(long_tests)`, and each requirement that is met becomes `cfg(has_NAME)`.
//! After installing what a test needs, touch this file.

use std::process::Command;

const ETCD: &str = r#"{ command -v etcd || [ -d /usr/local/share/splitbrain/stores/etcd ] ||
    [ -d "${XDG_DATA_HOME:-$HOME/.local/share}/splitbrain/stores/etcd" ]; }"#;

/// Each requirement, with the shell commands that must all succeed.
const REQUIREMENTS: [(&str, &[&str]); 8] = [
    ("namespaces", &["unshare -r --net --mount true"]),
    ("bridge", &["unshare -r --net sh -c 'ip link add type bridge && nft add table ip t'"]),
    (
        "fuse",
        &[
            "[ -c /dev/fuse ] && : <>/dev/fuse",
            "{ unshare --mount true || unshare --user --mount true; }",
        ],
    ),
    (
        "ptrace",
        &["[ $(uname -m) = x86_64 ]", "! grep -s '[23]' /proc/sys/kernel/yama/ptrace_scope"],
    ),
    ("seccomp", &["{ echo 5.19; uname -r; } | sort -CV"]),
    ("etcd", &[ETCD]),
    ("compose", &[ETCD, "[ $(id -u) = 0 ]", r#"[ -n "$SPLITBRAIN_TEST_ENGINE" ]"#]),
    (
        "ssh",
        &[
            r#"[ -x "${SSHD:-/usr/sbin/sshd}" ]"#,
            "command -v ssh",
            "unshare --net ip link add type bridge",
        ],
    ),
];

fn main() {
    for variable in ["SPLITBRAIN_LONG_TESTS", "SPLITBRAIN_TEST_ENGINE", "SSHD"] {
        println!("cargo::rerun-if-env-changed={variable}");
    }

    set("long_tests", std::env::var_os("SPLITBRAIN_LONG_TESTS").is_some());
    for (name, commands) in REQUIREMENTS {
        let probe = Command::new("sh").args(["-c", &commands.join(" && ")]).output();
        set(&format!("has_{name}"), probe.is_ok_and(|probe| probe.status.success()));
    }
}

fn set(name: &str, is_on: bool) {
    println!("cargo::rustc-check-cfg=cfg({name})");
    if is_on {
        println!("cargo::rustc-cfg={name}");
    }
}
