//! Finds out what this machine can do, and how to get the rest.
//!
//! We try each feature for real, once. If that fails, we read the settings that commonly forbid it.
//! For example, on Ubuntu 24.04 a mount fails in a new user namespace, and
//! `kernel.apparmor_restrict_unprivileged_userns` is 1, so the remedy is to set it to 0.

use std::fs;
use std::io::{self, ErrorKind, Write as _};
use std::path::Path;
use std::process::{Command, ExitCode};
use std::sync::OnceLock;

use anyhow::{Context as _, Result, ensure};
use procfs::process::Process;
use splitbrain_record::Diagnostic;
use splitbrain_targets::OWN_PROGRAM;
use strum::EnumCount;

use crate::file_layer::{self, DEVICE};
use crate::linux::{Namespace, sandbox, seccomp};

/// The hidden subcommand that tries to mount a FUSE file system.
pub(crate) const TRY_MOUNT: &str = "__try-mount";

/// The options with which a container can do everything.
const DOCKER_OPTIONS: &str = "--device /dev/fuse --cap-add SYS_ADMIN --cap-add NET_ADMIN \
    --cap-add SYS_PTRACE --security-opt apparmor=unconfined";

const UBUNTU_SYSCTL: &str = "kernel.apparmor_restrict_unprivileged_userns";

/// A kernel setting that can forbid a feature.
struct Restriction {
    sysctl: &'static str,
    forbidding: &'static [&'static str],
    allowing: &'static str,
}

const RESTRICTIONS: &[Restriction] = &[
    Restriction { sysctl: UBUNTU_SYSCTL, forbidding: &["1"], allowing: "0" },
    Restriction { sysctl: "kernel.unprivileged_userns_clone", forbidding: &["0"], allowing: "1" },
    Restriction { sysctl: "user.max_user_namespaces", forbidding: &["0"], allowing: "10000" },
    Restriction { sysctl: "user.max_net_namespaces", forbidding: &["0"], allowing: "10000" },
    Restriction { sysctl: "user.max_mnt_namespaces", forbidding: &["0"], allowing: "10000" },
    Restriction { sysctl: "kernel.yama.ptrace_scope", forbidding: &["2", "3"], allowing: "1" },
];

/// Something that a test may need from the kernel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumCount)]
pub enum KernelFeature {
    /// A network namespace for each node.
    Networks,
    /// Our FUSE file system, and a way to see the syncs that bypass it.
    FileLayer,
    /// The file layer, and a sandbox for each image.
    CrashImages,
    /// Holding a node's system call until a fault has begun.
    HeldCalls,
    /// ptrace(2), for clocks and stalls.
    Tracing,
}

impl KernelFeature {
    /// Checks that this machine has the feature. The error says why not, and what to do about it.
    pub fn check(self) -> Result<(), Diagnostic> {
        static RESULTS: [OnceLock<Result<(), Diagnostic>>; KernelFeature::COUNT] =
            [const { OnceLock::new() }; KernelFeature::COUNT];
        RESULTS[self as usize].get_or_init(|| self.probe()).clone()
    }

    /// Returns whether this machine has the feature.
    pub fn is_available(self) -> bool {
        self.check().is_ok()
    }

    fn probe(self) -> Result<(), Diagnostic> {
        // The process that started the sandbox has already probed the machine.
        if sandbox::is_entered() {
            return Ok(());
        }

        match self {
            KernelFeature::Networks => Namespace::make().map(drop).map_err(forbidden),
            KernelFeature::FileLayer => {
                try_mount().map_err(forbidden)?;
                // Otherwise we would miss syncfs(2), and lose writes that the store has synced.
                seccomp::try_notification().map_err(|error| without_seccomp(error, "5.8"))
            }
            KernelFeature::CrashImages => {
                KernelFeature::FileLayer.check()?;
                KernelFeature::Networks.check()?;
                check_directory(sandbox::PRIVATE)
            }
            KernelFeature::HeldCalls => {
                seccomp::try_holding().map_err(|error| without_seccomp(error, "5.19"))
            }
            KernelFeature::Tracing => splitbrain_tracer::check_machine().map_err(|error| {
                let help = if cfg!(target_arch = "x86_64") {
                    Settings { device: None, ..Settings::read() }.remedy()
                } else {
                    "use an x86-64 machine".to_string()
                };
                Diagnostic::new(format!("{error:#}"), help)
            }),
        }
    }
}

fn forbidden(error: anyhow::Error) -> Diagnostic {
    Diagnostic::new(format!("{error:#}"), Settings::read().remedy())
}

fn without_seccomp(error: nix::Error, version: &str) -> Diagnostic {
    // A process can have only one listener (seccomp(2)), and WSL's mirrored networking takes it.
    let help = if error == nix::Error::EBUSY {
        "leave the sandbox that already intercepts them; in WSL 2, set `networkingMode=nat` in `.wslconfig`"
            .to_string()
    } else {
        format!("use Linux {version} or later, outside any sandbox that intercepts system calls")
    };
    Diagnostic::new(format!("cannot intercept system calls with seccomp: {}", error.desc()), help)
}

fn check_directory(path: &str) -> Result<(), Diagnostic> {
    if Path::new(path).is_dir() {
        return Ok(());
    }
    Err(Diagnostic::new(format!("{path} does not exist"), format!("run `sudo mkdir {path}`")))
}

/// Mounts a FUSE file system in a child process, so that this process keeps its namespaces.
fn try_mount() -> Result<()> {
    let output = Command::new(OWN_PROGRAM).arg(TRY_MOUNT).output();
    let output = output.context("cannot start a process")?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}

/// Runs the child for [`try_mount`]. Only the child sees its mount, so any directory will do.
pub(crate) fn try_mount_main() -> ExitCode {
    let Err(error) = file_layer::mount_privately(Path::new("/dev")) else {
        return ExitCode::SUCCESS;
    };
    write!(io::stderr(), "{error:#}").ok();
    ExitCode::FAILURE
}

/// What restricts us on this machine.
#[derive(Default)]
struct Settings {
    is_container: bool,
    /// Why we can't open the FUSE device, if we can't.
    device: Option<ErrorKind>,
    /// The assignments that would lift the kernel's restrictions.
    sysctls: Vec<String>,
}

impl Settings {
    fn read() -> Settings {
        let active = RESTRICTIONS.iter().filter(|restriction| restriction.is_active());
        let device = fs::File::options().read(true).write(true).open(DEVICE);
        Settings {
            is_container: is_confined_by_container(),
            device: device.err().map(|error| error.kind()),
            sysctls: active
                .map(|active| format!("{}={}", active.sysctl, active.allowing))
                .collect(),
        }
    }

    /// Lists every step that this machine needs, so that the user doesn't meet one obstacle after
    /// another.
    fn remedy(&self) -> String {
        let mut commands = Vec::new();
        if !self.sysctls.is_empty() {
            commands.push(format!("`sudo sysctl {}`", self.sysctls.join(" ")));
        }
        match self.device {
            Some(ErrorKind::PermissionDenied) => {
                commands.push(format!("`sudo chmod 666 {DEVICE}`"))
            }
            Some(_) if !self.is_container => commands.push("`sudo modprobe fuse`".to_string()),
            _ => {}
        }

        let commands = commands.join(" and ");
        let container = format!("give `docker run` the options `{DOCKER_OPTIONS}`");
        match (self.is_container, commands.is_empty()) {
            (true, true) => container,
            (true, false) => format!("{container}, and on the host, run {commands}"),
            (false, false) => format!("run {commands}"),
            (false, true) => {
                format!(
                    "on Ubuntu, run `sudo sysctl {UBUNTU_SYSCTL}=0`; in a container, {container}"
                )
            }
        }
    }
}

impl Restriction {
    fn is_active(&self) -> bool {
        let value = fs::read_to_string(Path::new("/proc/sys").join(self.sysctl.replace('.', "/")));
        value.is_ok_and(|value| self.forbidding.contains(&value.trim()))
    }
}

/// Returns whether a container's options restrict us. Every engine drops `CAP_SYS_ADMIN` or installs
/// a seccomp filter, and hides the FUSE device, unless it is told not to.
fn is_confined_by_container() -> bool {
    const CAP_SYS_ADMIN: u64 = 1 << 21;
    const SECCOMP_MODE_FILTER: u32 = 2;

    let exists = |path: &str| Path::new(path).exists();
    if !exists(DEVICE) && (exists("/.dockerenv") || exists("/run/.containerenv")) {
        return true;
    }
    Process::myself().and_then(|process| process.status()).is_ok_and(|status| {
        status.seccomp == Some(SECCOMP_MODE_FILTER)
            || status.capbnd.is_some_and(|bounding| bounding & CAP_SYS_ADMIN == 0)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_listener_is_not_blamed_on_the_kernel() {
        let help = without_seccomp(nix::Error::EBUSY, "5.8").help;
        assert!(help.contains("WSL") && !help.contains("5.8"), "{help}");
    }

    #[test]
    fn a_remedy_has_every_step_that_the_machine_needs() {
        let sysctls = vec![format!("{UBUNTU_SYSCTL}=0")];
        let device = Some(ErrorKind::PermissionDenied);
        let ubuntu = Settings { is_container: false, device, sysctls };
        assert_eq!(
            ubuntu.remedy(),
            "run `sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0` and `sudo chmod 666 /dev/fuse`"
        );

        let device = Some(ErrorKind::NotFound);
        let container = Settings { is_container: true, device, sysctls: Vec::new() };
        assert_eq!(container.remedy(), format!("give `docker run` the options `{DOCKER_OPTIONS}`"));

        let unknown = Settings::default().remedy();
        assert!(unknown.contains(UBUNTU_SYSCTL) && unknown.contains(DOCKER_OPTIONS), "{unknown}");
    }
}
