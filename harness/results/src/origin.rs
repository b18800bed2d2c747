//! Says who wrote a file in a run directory, which determines how we keep secrets out of it.

use std::path::{Path, PathBuf};

use splitbrain_disk::damage::COPIES;
use splitbrain_record::Execution;

use super::directory::{ASSERTIONS, DATA, DISK, IMAGE, NODES, RECORDING, SCRATCH};
use super::logs::LOGS;

/// The extensions of our own files at the top of a run directory.
const EXTENSIONS: [&str; 8] = ["gz", "json", "jsonl", "log", "md", "svg", "txt", "yaml"];

/// Who wrote a file or created a directory.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// We did, and masked it as we wrote it.
    Masked,
    /// It is a part of this data directory, or of a copy. Changing it would damage the evidence.
    Data(PathBuf),
    /// It lies beside a node's data, like a configuration file.
    Configuration,
    /// It is another file that a store or a command wrote or reads, such as an assertion file.
    Other,
}

/// Classifies a path that is relative to a run directory.
pub(crate) fn origin(path: &Path) -> Origin {
    let names: Vec<_> = path.iter().map(|name| name.to_str().unwrap_or_default()).collect();
    let data = |rest: &[&str]| Origin::Data(path.iter().take(names.len() - rest.len()).collect());

    // These subdirectories are laid out like a run's.
    let inner = match &names[..] {
        ["services", _, inner @ ..] => inner,
        [workload, inner @ ..] if workload.starts_with("alongside-") => inner,
        all => all,
    };

    match inner {
        [] | [NODES | IMAGE | Execution::PARENT | "services" | "hosts"] => Origin::Masked,
        [NODES | Execution::PARENT, _] | [Execution::PARENT, _, "output.log"] => Origin::Masked,
        [NODES, _, "before.log" | "command.txt"] => Origin::Masked,
        [NODES, _, log] if LOGS.contains(log) => Origin::Masked,
        [IMAGE, "image.json" | "history.jsonl"] => Origin::Masked,
        [name] if name.rsplit_once('.').is_some_and(|(_, end)| EXTENSIONS.contains(&end)) => {
            Origin::Masked
        }

        [RECORDING | "programs", rest @ ..] | [IMAGE, SCRATCH, rest @ ..] => data(rest),
        [NODES, _, in_node @ ..] | [IMAGE, NODES, _, in_node @ ..] => match in_node {
            [DISK, COPIES, rest @ ..] => data(rest),
            [] | [ASSERTIONS | DISK, ..] => Origin::Other,
            [name] if *name != DATA => Origin::Configuration,
            // A target may keep copies of the data in directories of its own.
            [_, rest @ ..] => data(rest),
        },
        _ => Origin::Other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_our_own_files_count_as_masked() {
        let data = |directory: &str| Origin::Data(directory.into());
        for (path, expected) in [
            ("alongside-watch/history.jsonl.gz", Origin::Masked),
            ("nodes/n1/stderr.log", Origin::Masked),
            ("commands/00001-buy/output.log", Origin::Masked),
            ("commands/00001-buy/own.log", Origin::Other),
            ("scratch/own.log", Origin::Other),
            ("image/start.sh", Origin::Other),
            ("nodes/n1/assertions/1/a.jsonl", Origin::Other),
            ("nodes/n1/own.log", Origin::Configuration),
            ("nodes/n1/data/stderr.log", data("nodes/n1/data")),
            ("image/nodes/n2/data/a/b", data("image/nodes/n2/data")),
            ("image/scratch/db", data("image/scratch")),
            ("services/db/nodes/n1/copy/wal", data("services/db/nodes/n1/copy")),
        ] {
            assert_eq!(origin(Path::new(path)), expected, "{path}");
        }
    }
}
