//! The texts that come with the program: suites, descriptions of targets, and the pages that `explain` prints.
//! `build.rs` has their list.

/// Paths in the repository and texts, each followed by a zero byte.
static TEXTS: &str = include_str!(concat!(env!("OUT_DIR"), "/texts.txt"));

/// The files in a folder of the repository, in the order of the list: their names and their texts.
pub(crate) fn files(folder: &str) -> impl Iterator<Item = (&'static str, &'static str)> {
    let mut parts = TEXTS.split_terminator('\0');
    let all = std::iter::from_fn(move || Some((parts.next()?, parts.next()?)));
    all.filter_map(move |(path, text)| {
        let (of, file) = path.rsplit_once('/')?;
        (of == folder).then_some((file, text))
    })
}

/// One of these files.
///
/// # Panics
///
/// When the list lacks it.
pub(crate) fn file(folder: &str, name: &str) -> (&'static str, &'static str) {
    let found = files(folder).find(|(file, _)| *file == name);
    found.unwrap_or_else(|| panic!("{folder}/{name} does not come with the program"))
}
