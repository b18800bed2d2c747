//! Skips the tests that this machine can't run, such as tests that need FUSE.
//!
//! Such a test starts with `needs!(Fuse)`. If the machine lacks FUSE, the test prints a line and
//! returns. CI must not skip tests by accident, so it sets `SPLITBRAIN_MAY_SKIP` to the
//! requirements that may be missing. Any other missing requirement then fails the test.

use std::io::Write as _;

use crate::support::process;

const HAS_ETCD: &str = r#"{ command -v etcd || [ -d /usr/local/share/splitbrain/stores/etcd ] ||
    [ -d "${XDG_DATA_HOME:-$HOME/.local/share}/splitbrain/stores/etcd" ]; }"#;

/// Returns from the test unless the machine meets all of these [`Requirement`]s.
macro_rules! needs {
    ($($requirement:ident),+) => {
        if !($(crate::support::machine::Requirement::$requirement.is_met())&&+) {
            return;
        }
    };
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Requirement {
    Bridge,
    Compose,
    Etcd,
    Fuse,
    LoopDevices,
    Namespaces,
    Ptrace,
    Root,
    Seccomp,
}

impl Requirement {
    /// Returns what a developer must provide, and shell commands that all succeed if it is
    /// available.
    fn probe(self) -> (&'static str, &'static [&'static str]) {
        match self {
            Self::Bridge => (
                "user namespaces, ip and nft",
                &["unshare -r --net sh -c 'ip link add type bridge && nft add table ip t'"],
            ),
            Self::Compose => (
                "root, etcd and scripts/dev/engine.sh",
                &[HAS_ETCD, "[ $(id -u) = 0 ]", r#"[ -n "$SPLITBRAIN_TEST_ENGINE" ]"#],
            ),
            Self::Etcd => ("`splitbrain install etcd`", &[HAS_ETCD]),
            Self::Fuse => (
                "access to /dev/fuse",
                &[
                    "[ -c /dev/fuse ] && : <>/dev/fuse",
                    "{ unshare --mount true || unshare --user --mount true; }",
                ],
            ),
            Self::LoopDevices => (
                "root, loop devices, mkfs.ext4 and mkfs.xfs",
                &[
                    "[ $(id -u) = 0 ]",
                    "losetup --find",
                    "command -v mkfs.ext4",
                    "command -v mkfs.xfs",
                ],
            ),
            Self::Namespaces => ("user namespaces", &["unshare -r --net --mount true"]),
            Self::Ptrace => (
                "x86-64, and permission to trace",
                &[
                    "[ $(uname -m) = x86_64 ]",
                    "! grep -s '[23]' /proc/sys/kernel/yama/ptrace_scope",
                ],
            ),
            Self::Root => ("root", &["[ $(id -u) = 0 ]"]),
            Self::Seccomp => ("Linux 5.19", &["{ echo 5.19; uname -r; } | sort -CV"]),
        }
    }

    /// Probes the machine. If the requirement is not met, reports that we are skipping the test.
    pub(crate) fn is_met(self) -> bool {
        let (what, commands) = self.probe();
        let probe = process::command("sh").args(["-c", &commands.join(" && ")]).output();
        if probe.is_ok_and(|probe| probe.status.success()) {
            return true;
        }

        let name = format!("{self:?}").to_lowercase();
        if let Ok(allowed) = std::env::var("SPLITBRAIN_MAY_SKIP") {
            let may_skip = allowed.split(' ').any(|allowed| allowed == name);
            assert!(
                may_skip,
                "this test needs {what}, and SPLITBRAIN_MAY_SKIP does not list `{name}`"
            );
        }

        // The test runner would swallow `eprintln!`.
        let thread = std::thread::current();
        writeln!(
            std::io::stderr(),
            "SKIPPED {}: it needs {what}",
            thread.name().unwrap_or("a test")
        )
        .ok();
        false
    }
}
