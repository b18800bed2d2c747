//! Keeps secrets out of messages and saved files.
//!
//! A secret is any value that a suite reads with `{env.NAME}`, or an inherited environment variable
//! with a name like `API_TOKEN`, or the password in any variable that holds a URL. Plans contain
//! the name, never the value. But a store or command
//! can print what it was given, so we pass their output through [`masked`], and a run's logs
//! through `erase`. We never rewrite a store's data, because that would damage the evidence.
//!
//! For example, if a suite uses `{env.DB_PASSWORD}` and a node logs its connection URL, our
//! messages show `{env.DB_PASSWORD}` in place of the password, and the saved log shows asterisks.
//! This also works if the password was URL-escaped or Base64-encoded.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{File, Permissions};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use parking_lot::RwLock;
use percent_encoding::percent_decode_str;

use super::directory::is_log;
use super::nofollow::{Access, Dir};
use super::url_password;

/// Shorter values are not masked: they occur in ordinary text, and are too short for a password.
const LENGTH_MIN: usize = 4;

/// In a multi-line secret, we also mask each individual line that's at least this long.
const LINE_LENGTH_MIN: usize = 8;

/// How many bytes we search at a time in a file.
const CHUNK: usize = 1 << 20;

/// Name suffixes that mark a variable as secret, as in `MYSQL_PWD` or `PGPASSWORD`.
const SECRET_SUFFIXES: [&str; 9] =
    ["TOKEN", "SECRET", "PASSWORD", "PASSWD", "PASSPHRASE", "_PASS", "_PWD", "_AUTH", "_KEY"];

/// Maps every spelling (encoding) of every secret to its variable name.
static SPELLINGS: LazyLock<RwLock<BTreeMap<String, String>>> = LazyLock::new(|| {
    let text = |(name, value): (OsString, OsString)| {
        Some((name.into_string().ok()?, value.into_string().ok()?))
    };

    let mut spellings = BTreeMap::new();
    for (name, value) in std::env::vars_os().filter_map(text) {
        spellings.extend(spell_url_password(&name, &value));
        if looks_secret(&name, &value) {
            spellings.extend(spell(&value).map(|spelling| (spelling, name.clone())));
        }
    }
    RwLock::new(spellings)
});

/// Variables set by [`define`]. We keep them here because a multithreaded process can't safely
/// change its own environment.
static DEFINED: RwLock<BTreeMap<String, String>> = RwLock::new(BTreeMap::new());

/// Defines `{env.NAME}` with a value from the command line, and returns that placeholder.
pub fn define(name: &str, value: &str) -> String {
    DEFINED.write().insert(name.to_string(), value.to_string());
    format!("{{env.{name}}}")
}

/// Returns whether the variable was set by [`define`], in which case child processes don't inherit
/// it.
pub fn is_defined(name: &str) -> bool {
    DEFINED.read().contains_key(name)
}

/// A template needs an environment variable that has no usable value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the environment variable {name} {what}, but `{{env.{name}}}` needs it")]
pub struct UnsetVariable {
    name: String,
    what: &'static str,
}

/// Reads an environment variable, and masks its value from now on.
///
/// # Errors
///
/// When the variable is not set, or is not UTF-8.
pub fn read(name: &str) -> Result<String, UnsetVariable> {
    let defined = DEFINED.read().get(name).cloned();
    let value = defined.map_or_else(|| std::env::var(name), Ok).map_err(|error| {
        let what = match error {
            std::env::VarError::NotPresent => "is not set",
            std::env::VarError::NotUnicode(_) => "is not UTF-8",
        };
        UnsetVariable { name: name.to_string(), what }
    })?;
    remember(name, &value);
    Ok(value)
}

/// Treats `value` as a secret, and prints it as `{env.NAME}` from now on.
pub fn remember(name: &str, value: &str) {
    let is_known = SPELLINGS.read().contains_key(value);
    if !is_known {
        SPELLINGS.write().extend(spell(value).map(|spelling| (spelling, name.to_string())));
    }
}

/// Returns whether an inherited variable should be masked even though no suite mentions it.
fn looks_secret(name: &str, value: &str) -> bool {
    let name = name.to_uppercase();
    let is_marked = SECRET_SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
        || name.split('_').any(|word| SECRET_SUFFIXES[..3].contains(&word));
    is_marked && !is_ordinary(value)
}

/// Returns whether a value also occurs in ordinary text. With POSTGRES_PASSWORD=postgres or
/// TOKEN_TTL=3600, masking would mangle every log and data file.
fn is_ordinary(value: &str) -> bool {
    let is_word = value.len() < 12 && value.chars().all(|c| c.is_ascii_alphabetic());
    let is_number = value.len() < 8 && value.chars().all(|c| c.is_ascii_digit());
    let is_file = value.starts_with('/') && Path::new(value).exists();
    is_word || is_number || is_file
}

/// If the variable `name` holds a URL, returns its password's spellings, each with the name to show.
/// A program may print the password without the URL around it.
fn spell_url_password(name: &str, value: &str) -> Vec<(String, String)> {
    let Some(password) = url_password::in_connection_string(value) else { return Vec::new() };
    let decoded = percent_decode_str(password).decode_utf8_lossy();
    if is_ordinary(&decoded) {
        return Vec::new();
    }

    let spellings = spell(password).chain(spell(&decoded));
    spellings.map(|spelling| (spelling, format!("{name}.password"))).collect()
}

/// Returns the encodings that a program might print a value in. [`find`] also matches URL-escaped
/// versions of each.
fn spell(value: &str) -> impl Iterator<Item = String> + use<> {
    let json = serde_json::Value::from(value).to_string();
    let mut spellings = vec![
        value.to_string(),
        json[1..json.len() - 1].to_string(),
        value.replace('\'', r"'\''"),
        BASE64.encode(value),
    ];

    // Output is masked line by line, which would never match a private key or a value that ends in a newline.
    let lines = value.lines().map(str::trim).filter(|line| line.len() >= LINE_LENGTH_MIN);
    spellings.extend(lines.map(String::from));

    // In a Basic authentication header, the value follows a user name, so it can start at any of
    // three offsets in a Base64 group. We drop the characters at each end that also depend on the
    // neighboring bytes.
    for offset in 0..3_usize {
        let encoded = BASE64.encode(" ".repeat(offset) + value);
        let inner = encoded.get((offset * 8).div_ceil(6)..(offset + value.len()) * 8 / 6);
        spellings.extend(inner.map(String::from));
    }

    let is_long_enough = value.len() >= LENGTH_MIN;
    spellings.into_iter().filter(move |_| is_long_enough)
}

/// Returns all spellings with their variable names. They're sorted longest first, because one
/// secret can contain another.
fn spellings() -> Vec<(String, String)> {
    let mut all: Vec<_> = SPELLINGS.read().clone().into_iter().collect();
    all.sort_by_key(|(spelling, _)| std::cmp::Reverse(spelling.len()));
    all
}

/// Finds all occurrences of `spelling` in `text`. URL and JSON encoders differ in what they escape,
/// so we allow any character except ASCII letters and digits to be escaped.
fn find(text: &[u8], spelling: &str) -> Vec<Range<usize>> {
    let bytes = spelling.as_bytes();
    let literal = bytes.iter().take_while(|byte| byte.is_ascii_alphanumeric()).count();
    let finder = memchr::memmem::Finder::new(&bytes[..literal]);
    let next_candidate = |rest: &[u8]| match literal {
        0 => memchr::memchr3(bytes[0], b'%', b'\\', rest),
        _ => finder.find(rest),
    };

    let mut found = Vec::new();
    let mut at = 0;
    while let Some(skipped) = next_candidate(&text[at..]) {
        at += skipped;
        let length = match_escaped(&text[at..], spelling);
        found.extend(length.map(|length| at..at + length));
        at += length.unwrap_or(1);
    }
    found
}

/// If `text` starts with a possibly escaped form of `wanted`, returns that prefix's length.
fn match_escaped(text: &[u8], wanted: &str) -> Option<usize> {
    if text.starts_with(wanted.as_bytes()) {
        return Some(wanted.len());
    }

    let mut rest = text;
    for character in wanted.chars() {
        let plain = character.to_string();
        let after_escape = match rest.first()? {
            b'%' | b'\\' => strip_escape(rest, character),
            b'+' if character == ' ' => Some(&rest[1..]),
            _ => None,
        };
        rest = after_escape.or_else(|| rest.strip_prefix(plain.as_bytes()))?;
    }
    Some(text.len() - rest.len())
}

/// Strips a URL or JSON escape for `character`, such as `%2F`, `\u002f` or `\/`.
fn strip_escape(text: &[u8], character: char) -> Option<&[u8]> {
    let url: String = character.to_string().bytes().map(|byte| format!("%{byte:02x}")).collect();
    let json: String =
        character.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")).collect();

    [url, json, format!("\\{character}")].iter().find_map(|escape| {
        let (start, rest) = text.split_at_checked(escape.len())?;
        start.eq_ignore_ascii_case(escape.as_bytes()).then_some(rest)
    })
}

/// Returns `text` with `{env.NAME}` in place of each secret, and without passwords in URLs. Call it
/// before you shorten or change the text.
pub fn masked(text: &str) -> String {
    let mut text = text.to_string();
    for (spelling, name) in spellings() {
        for range in find(text.as_bytes(), &spelling).into_iter().rev() {
            text.replace_range(range, &format!("{{env.{name}}}"));
        }
    }
    url_password::masked(&text)
}

/// Overwrites secrets with asterisks in the selected files below `directory`. `is_selected` gets
/// each file's path relative to `directory`.
///
/// # Errors
///
/// Returns the first error from reading or writing a file, but still processes the remaining files.
pub(crate) fn erase(directory: &Path, is_selected: fn(&Path) -> bool) -> io::Result<()> {
    search(directory, is_selected, &mut |found| {
        let Found { parent, path, file, range, .. } = found;
        let name = Path::new(path.file_name().expect("a file has a name"));
        let writable = reopen_for_update(parent, name, file)?;
        writable.write_all_at(&vec![b'*'; range.len()], range.start as u64)
    })
}

/// Returns the first selected file that contains a secret, and that secret's variable name.
pub(crate) fn first_in_files(
    directory: &Path,
    is_selected: fn(&Path) -> bool,
) -> Option<(PathBuf, String)> {
    let mut first = None;
    // An unreadable file must not hide a secret in the next one.
    _ = search(directory, is_selected, &mut |found| {
        first.get_or_insert_with(|| (found.path.to_path_buf(), found.variable.to_string()));
        Ok(())
    });
    first
}

/// One occurrence of a secret in a file.
struct Found<'a> {
    parent: &'a Dir,
    path: &'a Path,
    file: &'a File,
    range: Range<usize>,
    /// Empty for a password that we only know by its position in a URL.
    variable: &'a str,
}

/// Calls `visit` for each secret in the selected files below `directory`.
fn search(
    directory: &Path,
    is_selected: fn(&Path) -> bool,
    visit: &mut dyn FnMut(Found<'_>) -> io::Result<()>,
) -> io::Result<()> {
    let spellings = spellings();
    walk(&Dir::open(directory)?, Path::new(""), &mut |parent, path| {
        if is_selected(path) { search_file(parent, path, &spellings, visit) } else { Ok(()) }
    })
}

/// Calls `visit` for each file below `directory`, whose own path is `path`. Doesn't follow links.
/// Keeps going after an error, and returns the first one.
fn walk(
    directory: &Dir,
    path: &Path,
    visit: &mut dyn FnMut(&Dir, &Path) -> io::Result<()>,
) -> io::Result<()> {
    let mut result = Ok(());
    for (name, kind) in directory.list()? {
        let visited = if kind.is_dir() {
            directory.dir(&name).and_then(|below| walk(&below, &path.join(&name), visit))
        } else if kind.is_file() {
            visit(directory, &path.join(&name))
        } else {
            continue;
        };
        if result.is_ok()
            && let Err(error) = visited
        {
            result = Err(io::Error::other(format!("{}: {error}", name.display())));
        }
    }
    result
}

fn search_file(
    parent: &Dir,
    path: &Path,
    spellings: &[(String, String)],
    visit: &mut dyn FnMut(Found<'_>) -> io::Result<()>,
) -> io::Result<()> {
    // A configuration file keeps the passwords in its URLs, because a crash image starts from it.
    let name = Path::new(path.file_name().expect("a file has a name"));
    let is_log = is_log(path);
    if spellings.is_empty() && !is_log {
        return Ok(());
    }
    let file = &parent.file(name, Access::Read)?;

    // Chunks overlap, so that we find a secret that spans a chunk boundary even if every byte is
    // escaped.
    let size = file.metadata()?.len() as usize;
    let longest = spellings.first().map_or(0, |(spelling, _)| spelling.len());
    let mut chunk = vec![0; (CHUNK + url_password::URL_MAX.max(6 * longest)).min(size)];
    for offset in (0..size).step_by(CHUNK) {
        let length = file.read_at(&mut chunk, offset as u64)?;
        let text = &chunk[..length];

        let mut found = Vec::new();
        for (spelling, variable) in spellings {
            found.extend(find(text, spelling).into_iter().map(|range| (range, variable.as_str())));
        }
        if is_log {
            found.extend(url_password::find(text).into_iter().map(|range| (range, "")));
        }

        for (range, variable) in found {
            let range = offset + range.start..offset + range.end;
            visit(Found { parent, path, file, range, variable })?;
        }
    }
    Ok(())
}

/// Reopens `file`, called `name`, for writing. Changes its permissions if necessary.
fn reopen_for_update(directory: &Dir, name: &Path, file: &File) -> io::Result<File> {
    match directory.file(name, Access::Update) {
        // Programs often make credential files read-only.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            file.set_permissions(Permissions::from_mode(0o600))?;
            directory.file(name, Access::Update)
        }
        opened => opened,
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_value_is_masked_in_every_encoding_and_a_short_one_is_not() {
        remember("WORD", "pa\"ss/wo rd");
        remember("ONE", "1");
        let text = r#"1 pa"ss/wo rd "pa\"ss/wo rd" ?p=pa%22ss%2Fwo%20rd cGEic3Mvd28gcmQ="#;
        assert_eq!(masked(text), r#"1 {env.WORD} "{env.WORD}" ?p={env.WORD} {env.WORD}"#);
    }

    #[test]
    fn any_url_escaping_and_a_basic_header_are_masked() {
        remember("PASS", "s3cr3t-p@ss w!");
        remember("KEY", "BEGIN\n11-long-line\n");
        assert_eq!(masked("111-long-line"), "1{env.KEY}");
        for escaped in ["s3cr3t-p%40ss%20w%21", "s3cr3t%2dp%40ss+w!", r"s3cr3t-p\u0040ss w!"] {
            assert_eq!(masked(&format!("?p={escaped}&q")), "?p={env.PASS}&q");
        }
        for user in ["ab", "abc", "root"] {
            let header = masked(&BASE64.encode(format!("{user}:s3cr3t-p@ss w!")));
            assert!(header.replace("{env.PASS}", "").len() <= 10, "{header}");
        }
    }

    #[test]
    fn an_inherited_variable_is_secret_if_its_name_says_so_and_its_value_is_unusual() {
        for name in
            ["TOKEN", "PGPASSWORD", "AWS_SECRET_ACCESS_KEY", "TOKEN_PROD", "npm_config__auth"]
        {
            assert!(looks_secret(name, "hunter2"), "{name}");
        }
        for (name, value) in
            [("PWD", "/a"), ("PGPASSWORD", "postgres"), ("TOKEN_TTL", "3600"), ("TOKEN_DIR", "/")]
        {
            assert!(!looks_secret(name, value), "{name}");
        }
    }

    #[test]
    fn a_value_is_erased_across_chunks_and_not_behind_a_link() {
        remember("TOKEN", "tiger-lily-77");
        let root = tempfile::tempdir().unwrap();
        let (run, outside) = (root.path().join("run"), root.path().join("outside"));
        fs::create_dir_all(run.join("data")).unwrap();
        let padding = "x".repeat(CHUNK - 3);
        fs::write(run.join("data/log"), format!("{padding}tiger-lily-77 end")).unwrap();
        fs::write(&outside, "tiger-lily-77").unwrap();
        std::os::unix::fs::symlink(&outside, run.join("link")).unwrap();
        erase(&run, |_| true).unwrap();
        let erased = fs::read_to_string(run.join("data/log")).unwrap();
        assert_eq!(erased.strip_prefix(&padding), Some("************* end"));
        assert_eq!(fs::read_to_string(outside).unwrap(), "tiger-lily-77");
    }
}
