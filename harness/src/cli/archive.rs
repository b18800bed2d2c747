//! `splitbrain archive`: packs results into one file, leaving out files that hold a secret.

use std::io;
use std::path::PathBuf;

use anyhow::Context as _;
use splitbrain_record::{Diagnostic, ExitCode, units};
use splitbrain_results::archive::{self, LeftOut};
use splitbrain_results::draft::Draft;
use splitbrain_results::secret;

use super::failure::{CommandResult, Failure};
use super::screen::print;

/// We name this many of the files that we left out. A killed search can have hundreds.
const NAMED_MAX: usize = 20;

#[derive(clap::Args)]
#[command(after_help = "\
Example:
  splitbrain archive runs.tar          `tar -xf runs.tar` unpacks it into runs/

Node data and crash images are left out if they hold a secret, or if their run was killed.")]
pub(super) struct Args {
    /// The tar file to create; it must not exist yet
    file: PathBuf,
    /// Directory with the results of earlier commands
    #[arg(long, value_name = "DIR", default_value = "runs")]
    out: PathBuf,
}

pub(super) fn main(args: &Args) -> CommandResult {
    let (name, out) = (args.file.display(), args.out.display());
    if !args.out.is_dir() {
        return Err(Failure::usage(Diagnostic::new(
            format!("{out} is not a directory"),
            "give the --out of earlier commands; `splitbrain run` creates runs",
        )));
    }

    let cannot_create = |error: io::Error| {
        let help = "give the name of a new file, in a directory that you can write to";
        Failure::usage(Diagnostic::new(format!("cannot create {name}: {error}"), help))
    };
    let draft = Draft::create(&args.file).map_err(cannot_create)?;
    let left_out = archive::pack(&args.out, draft.as_file())
        .with_context(|| format!("cannot pack {out} into {name}"))?;
    let file = draft.publish().map_err(cannot_create)?;

    for LeftOut { path, reason } in left_out.iter().take(NAMED_MAX) {
        print(&secret::masked(&format!("left out {}: {reason}\n", args.out.join(path).display())));
    }
    if left_out.len() > NAMED_MAX {
        print(&format!("left out {} more\n", left_out.len() - NAMED_MAX));
    }

    let size = file.metadata().with_context(|| format!("cannot read {name}"))?.len();
    print(&format!("packed {out} into {name}, {}\n", units::bytes(size)));
    Ok(ExitCode::Pass)
}
