//! Packs results into one tar file, leaving out files that hold a secret.
//!
//! A CI system's own upload drops hidden files, empty directories and modes, and rejects some names,
//! so a crash image would not replay afterwards. It would also include the files that a run has
//! [withheld](crate::withheld).

use std::fs::{self, File, Metadata};
use std::io::{self, BufWriter, Read as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use tar::{Builder, Header};

use super::claim::CLAIM;
use super::directory::PROGRAMS;
use super::nofollow::{Access, Dir};
use super::secret::Scope;
use super::tree::walk;
use super::withheld::{Withheld, first_secret};

/// The archive's top directory.
const ROOT: &str = "runs";

/// BusyBox can't unpack a sparse file, so we write holes as zeros, up to this many bytes in one file.
const HOLES_MAX: u64 = 256 << 20;

/// A file or directory that is not in the archive.
#[derive(Debug, PartialEq, Eq)]
pub struct LeftOut {
    /// Its path below the packed directory.
    pub path: PathBuf,
    /// Why it was left out.
    pub reason: String,
}

/// Writes everything in `out` to `archive`, except what may hold a secret. Returns what it left out.
pub fn pack(out: &Path, archive: &File) -> io::Result<Vec<LeftOut>> {
    let root = Dir::trusted(out)?;
    let own = archive.metadata()?;
    let mut builder = Builder::new(BufWriter::new(archive));
    let mut filter = Filter::default();
    filter.enter(&root, Path::new(""));

    let mut left_out = Vec::new();
    walk(&root, &mut |parent, path, metadata| {
        if (metadata.dev(), metadata.ino()) == (own.dev(), own.ino()) || path.ends_with(PROGRAMS) {
            return Ok(false);
        }

        match filter.open(parent, path, metadata) {
            Ok(contents) => append(&mut builder, path, metadata, contents).map(|()| true),
            Err(Refusal(reason)) => {
                left_out.push(LeftOut { path: path.to_path_buf(), reason });
                Ok(false)
            }
        }
    })?;

    builder.into_inner()?.flush()?;
    Ok(left_out)
}

/// A directory entry that is ready to be packed.
enum Contents {
    Directory,
    File(File),
    Link(PathBuf),
    /// A socket, a FIFO or a device, which has nothing to pack.
    Special,
}

/// Why an entry is left out.
struct Refusal(String);

impl From<io::Error> for Refusal {
    fn from(error: io::Error) -> Refusal {
        Refusal(format!("it can't be read: {error}"))
    }
}

/// What we know about the directories around the current entry.
#[derive(Default)]
struct Filter {
    /// The runs that withhold something, outermost first.
    runs: Vec<(PathBuf, Withheld)>,
    /// The directory with one command's results.
    results: Option<PathBuf>,
}

impl Filter {
    fn enter(&mut self, directory: &Dir, path: &Path) {
        self.runs.extend(Withheld::read(directory).map(|withheld| (path.to_path_buf(), withheld)));
        if self.results.is_none() && directory.file(CLAIM, Access::Read).is_ok() {
            self.results = Some(path.to_path_buf());
        }
    }

    fn open(&mut self, parent: &Dir, path: &Path, kind: &Metadata) -> Result<Contents, Refusal> {
        self.runs.retain(|(run, _)| path.starts_with(run));
        self.results.take_if(|results| !path.starts_with(results));
        for (run, withheld) in &self.runs {
            let in_run = path.strip_prefix(run).expect("we kept only the runs around the path");
            if let Some(reason) = withheld.reason(in_run) {
                return Err(Refusal(reason.to_string()));
            }
        }

        let name = Path::new(path.file_name().expect("an entry has a name"));
        if kind.is_dir() {
            self.enter(&parent.dir(name)?, path);
            return Ok(Contents::Directory);
        }
        if kind.is_symlink() {
            return Ok(Contents::Link(fs::read_link(parent.entry(name)?.path())?));
        }
        if !kind.is_file() {
            return Ok(Contents::Special);
        }

        // No run has reviewed the files between the results, such as the scripts of `explore --write`.
        if self.results.is_none()
            && let Some(reason) = first_secret(parent, name, Scope::Output)?
        {
            return Err(Refusal(reason));
        }
        Ok(Contents::File(parent.file(name, Access::Read)?))
    }
}

fn append(
    builder: &mut Builder<BufWriter<&File>>,
    path: &Path,
    metadata: &Metadata,
    contents: Contents,
) -> io::Result<()> {
    let path = Path::new(ROOT).join(path);
    let mut header = Header::new_gnu();
    header.set_metadata(metadata);

    match contents {
        Contents::Directory => builder.append_data(&mut header, path, io::empty()),
        Contents::File(mut file) => {
            let length = metadata.len();
            if length.saturating_sub(metadata.blocks() * 512) > HOLES_MAX {
                return builder.append_file(path, &mut file);
            }
            // The contents must have the header's length, even if a dying harness still writes to the file.
            builder.append_data(&mut header, path, file.chain(io::repeat(0)).take(length))
        }
        Contents::Link(target) => builder.append_link(&mut header, path, target),
        Contents::Special => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt as _;

    use super::*;
    use crate::directory::SuiteDirectory;

    #[test]
    fn a_sparse_log_survives_and_files_that_nobody_reviewed_are_left_out() {
        let out = tempfile::tempdir().unwrap();
        let suite = SuiteDirectory::create(out.path(), "20261121-095148", "s").unwrap();
        let run = suite.run("killed");
        run.create(1).unwrap();
        run.withhold_unmasked_files(false).unwrap();
        fs::create_dir(run.path().join("nodes/n1/data")).unwrap();
        let log = File::create(run.path().join("nodes/n1/stdout.log")).unwrap();
        log.write_all_at(b"end", 8 << 20).unwrap();
        let huge = File::create(run.path().join("nodes/n1/stderr.log")).unwrap();
        huge.write_all_at(b"end", 2 * HOLES_MAX).unwrap();
        fs::write(out.path().join("script"), "psql db://app:hunter2@db").unwrap();

        let path = out.path().join("runs.tar");
        let left_out = pack(out.path(), &File::create(&path).unwrap()).unwrap();

        let left_out: Vec<_> = left_out.iter().map(|it| it.path.to_str().unwrap()).collect();
        assert_eq!(left_out, ["20261121-095148-s/killed/nodes/n1/data", "script"]);
        let mut archive = tar::Archive::new(File::open(&path).unwrap());
        let kinds = archive.entries().unwrap().map(|entry| entry.unwrap().header().entry_type());
        assert_eq!(kinds.filter(tar::EntryType::is_gnu_sparse).count(), 1);

        let download = tempfile::tempdir().unwrap();
        tar::Archive::new(File::open(path).unwrap()).unpack(&download).unwrap();
        let log = download.path().join("runs/20261121-095148-s/killed/nodes/n1/stdout.log");
        assert_eq!(&fs::read(log).unwrap()[8 << 20..], b"end");
        assert!(!download.path().join("runs/runs.tar").exists());
    }
}
