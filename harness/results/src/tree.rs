//! Walks a directory tree without following links.

use std::fs::Metadata;
use std::io;
use std::path::Path;

use super::nofollow::Dir;

/// Gets an entry's directory, its path below the root, and its metadata. Returns whether to enter
/// the entry, if it is a directory.
pub(crate) type Visit<'a> = dyn FnMut(&Dir, &Path, &Metadata) -> io::Result<bool> + 'a;

/// Visits everything below `root`, in order of name, and each directory before its entries.
pub(crate) fn walk(root: &Dir, visit: &mut Visit<'_>) -> io::Result<()> {
    walk_below(root, Path::new(""), visit)
}

fn walk_below(directory: &Dir, path: &Path, visit: &mut Visit<'_>) -> io::Result<()> {
    let mut names: Vec<_> = directory.list()?.into_iter().map(|(name, _)| name).collect();
    names.sort();

    for name in names {
        let metadata = match directory.entry(&name)?.metadata() {
            // A running harness may just have removed it.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            metadata => metadata?,
        };

        let path = path.join(&name);
        if visit(directory, &path, &metadata)? && metadata.is_dir() {
            walk_below(&directory.dir(&name)?, &path, visit)?;
        }
    }
    Ok(())
}
