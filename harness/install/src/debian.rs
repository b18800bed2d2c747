//! Unpacks Debian packages into a directory. Unlike a normal installation, this needs no root and
//! starts no service.
//!
//! We run APT with the system's sources, but with our own package lists and cache. It downloads the
//! named packages, plus any dependencies that the system lacks.

use std::fs;
use std::path::Path;

use anyhow::Context as _;

use super::runner::{Invocation, Runner, ToolFailure};

/// Unpacks `packages` into `root`. We keep the downloads under the name `store` until unpacking
/// succeeds.
pub(super) fn unpack(
    store: &str,
    packages: &[String],
    root: &Path,
    runner: &Runner<'_>,
) -> anyhow::Result<()> {
    let state = runner.cache().join("apt");
    let archives = state.join("archives").join(store);
    let configuration = state.join("apt.conf");
    configure(&configuration, &state, &archives)
        .with_context(|| format!("cannot write to {}", state.display()))?;
    let apt_get = || Invocation::new("apt-get", &state).arg("--config-file").path(&configuration);

    // One unreachable source fails the update, even though the others may have everything we need.
    let update_failure = match runner.run(apt_get().arg("update")) {
        Ok(_) => None,
        Err(error) => Some(error.downcast::<ToolFailure>()?),
    };

    // `autoclean` removes outdated versions that an earlier attempt downloaded.
    runner.run(apt_get().arg("autoclean"))?;
    let options = ["--download-only", "--reinstall", "--no-install-recommends", "--yes"];
    if let Err(error) = runner.run(apt_get().arg("install").args(options).args(packages)) {
        return Err(match update_failure {
            Some(first_failure) if error.is::<ToolFailure>() => first_failure.into(),
            _ => error,
        });
    }

    for entry in fs::read_dir(&archives)? {
        let archive = entry?.path();
        if archive.extension().is_some_and(|extension| extension == "deb") {
            runner.run(
                Invocation::new("dpkg-deb", &state).arg("--extract").path(&archive).path(root),
            )?;
        }
    }
    fs::remove_dir_all(&archives).with_context(|| format!("cannot remove {}", archives.display()))
}

/// Writes an APT configuration that keeps all state in `state`, and runs none of the system's hooks.
fn configure(file: &Path, state: &Path, archives: &Path) -> std::io::Result<()> {
    fs::create_dir_all(state.join("lists/partial"))?;
    fs::create_dir_all(archives.join("partial"))?;

    let state = state.display();
    let archives = archives.display();
    let text = format!(
        r#"Dir::State::Lists "{state}/lists";
Dir::Cache "{state}";
Dir::Cache::Archives "{archives}";
Debug::NoLocking "true";
#clear APT::Update::Pre-Invoke;
#clear APT::Update::Post-Invoke;
#clear APT::Update::Post-Invoke-Success;
"#
    );
    fs::write(file, text)
}
