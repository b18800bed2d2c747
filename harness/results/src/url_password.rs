//! Finds the passwords in URLs by their position, so that we can mask them without knowing them.
//!
//! For example, `postgres://app:hunter2@db/shop` becomes `postgres://app:***@db/shop`, whether it
//! comes from a setting, an argument or a store's log.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::LazyLock;

use memchr::memmem;
use parking_lot::RwLock;

/// The end of a parameter's name that marks its value as a password, in any case.
const PARAMETER: &[u8] = b"password=";

/// We look no further into a URL, so that a line of nothing but `://` takes linear time.
pub(crate) const URL_MAX: usize = 4096;

/// The passwords that we generated ourselves.
static EXEMPT: RwLock<BTreeSet<Vec<u8>>> = RwLock::new(BTreeSet::new());

/// Leaves a run's own random password visible. The user needs it to connect to the cluster.
pub fn exempt(password: &str) {
    EXEMPT.write().insert(password.into());
}

/// Returns `text` with `***` in place of the password in each URL.
pub fn masked(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    let mut copied = 0;
    for password in find(text.as_bytes()) {
        shown += &text[copied..password.start];
        shown += "***";
        copied = password.end;
    }
    shown + &text[copied..]
}

/// Returns the password in a value that is one whole connection string. Unlike in running text, it
/// may contain any character.
pub fn in_connection_string(url: &str) -> Option<&str> {
    if let Some(password) = in_parameter(url) {
        return Some(password);
    }

    let (scheme, rest) = url.split_once("://")?;
    let password = in_login(rest.as_bytes())
        .or_else(|| in_redis_login(scheme.as_bytes(), rest.as_bytes()))
        .or_else(|| in_login_with_slash(scheme.as_bytes(), rest.as_bytes()))?;
    let end = rest.rfind('@')?;
    Some(&rest[password.start..end])
}

/// Returns the value of `password=` in a connection string, such as `host=db password='a b'`.
pub(crate) fn in_parameter(text: &str) -> Option<&str> {
    let start = memmem::find(&text.as_bytes().to_ascii_lowercase(), PARAMETER)? + PARAMETER.len();
    match text[start..].strip_prefix('\'') {
        Some(quoted) => quoted.split('\'').next(),
        None => text[start..].split(['&', ' ', ';']).next(),
    }
}

/// Returns the positions of the passwords in `text`, in order and without overlaps.
pub(crate) fn find(text: &[u8]) -> Vec<Range<usize>> {
    // Some JSON encoders escape each slash.
    static SLASHES: LazyLock<[memmem::Finder<'static>; 2]> =
        LazyLock::new(|| [":/", r":\/\/"].map(memmem::Finder::new));

    let mut colons: Vec<usize> = SLASHES.iter().flat_map(|slash| slash.find_iter(text)).collect();
    colons.sort_unstable();

    let mut found: Vec<Range<usize>> = Vec::new();
    for colon in colons {
        // A URL that was taken for a path has lost one of its slashes.
        let full = [&b"://"[..], br":\/\/"].into_iter().find(|it| text[colon..].starts_with(it));
        let start = colon + full.map_or(2, <[u8]>::len);
        let url = up_to_end_of_url(&text[start..]);

        let login = in_login(url)
            .or_else(|| in_redis_login(&text[..colon], url))
            .or_else(|| full.and(in_login_with_slash(&text[..colon], url)));
        for password in login.into_iter().chain(in_parameters(url)) {
            let password = start + password.start..start + password.end;
            let is_new = found.last().is_none_or(|last| last.end <= password.start);
            if is_new && is_secret(&text[password.clone()]) {
                found.push(password);
            }
        }
    }
    found
}

/// If `text` ends in the middle of what may be a URL, returns the position of its colon.
pub(crate) fn find_unfinished(text: &[u8]) -> Option<usize> {
    let word = text.iter().rev().take(URL_MAX).take_while(|byte| **byte > b' ' && **byte != b'"');
    let from = text.len() - word.count();
    (from..text.len()).find(|at| matches!(text[*at..], [b':'] | [b':', b'/' | b'\\', ..]))
}

/// A URL ends before a double quote or any escape but `\/`, so masking never breaks a JSON string.
fn up_to_end_of_url(text: &[u8]) -> &[u8] {
    let is_in_url = |at: &usize| match text[*at..] {
        [b'\\', b'/', ..] => true,
        [] | [..=b' ' | b'"' | b'\\' | b'<' | b'>' | b'`', ..] => false,
        _ => true,
    };
    let length = (0..URL_MAX).take_while(is_in_url).count();

    // Don't cut a character in two at the limit.
    let characters_end = text[length..].iter().take_while(|byte| **byte >> 6 == 0b10).count();
    &text[..length + characters_end.min(3)]
}

fn authority(url: &[u8]) -> &[u8] {
    url.split(|byte| matches!(byte, b'/' | b'?')).next().unwrap_or_default()
}

/// Finds the password in `user:password@host/path`.
fn in_login(url: &[u8]) -> Option<Range<usize>> {
    let end = memchr::memrchr(b'@', authority(url))?;
    let colon = memchr::memchr(b':', &url[..end])?;
    Some(colon + 1..end)
}

/// Finds the password in `redis://password@host`, as `redis-cli` reads it. `before` ends with the scheme.
fn in_redis_login(before: &[u8], url: &[u8]) -> Option<Range<usize>> {
    let schemes = ["redis", "rediss", "valkey", "valkeys"];
    let is_redis = schemes.iter().any(|scheme| before.ends_with(scheme.as_bytes()));
    memchr::memrchr(b'@', authority(url)).filter(|_| is_redis).map(|end| 0..end)
}

/// Finds the password in `user:pass/word@host`. Such a URL is invalid, but random passwords often
/// have a slash, and programs print the URL that they reject. `before` ends with the scheme.
fn in_login_with_slash(before: &[u8], url: &[u8]) -> Option<Range<usize>> {
    let start = memchr::memchr(b':', authority(url))? + 1;
    let at = start + memchr::memchr(b'@', &url[start..])?;
    let password = &url[start..at];

    // In `http://host:80/@user` and `db://host:1/shop?user=a@b`, a port follows the colon.
    let digits = password.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let may_be_port = (digits > 0 && !url[start + digits].is_ascii_alphabetic())
        || matches!(password, [b'{' | b'$' | b'%', ..]);
    let is_web = before.ends_with(b"http") || before.ends_with(b"https");
    let has_more_parts = password.iter().any(|byte| b"?,:".contains(byte));
    if url.starts_with(b"[") || (may_be_port && (is_web || has_more_parts)) {
        return None;
    }
    Some(start..at + memchr::memrchr(b'@', authority(&url[at..]))?)
}

/// Finds the passwords in `host/path?password=one&sslPassword=two`.
fn in_parameters(url: &[u8]) -> impl Iterator<Item = Range<usize>> {
    let is_password = |start: &usize| {
        let name = start.checked_sub(PARAMETER.len()).map(|from| &url[from..*start]);
        name.is_some_and(|name| name.eq_ignore_ascii_case(PARAMETER))
    };
    memchr::memchr_iter(b'=', url).map(|equals| equals + 1).filter(is_password).map(|start| {
        let value = url[start..].iter().take_while(|byte| !matches!(byte, b'&' | b';' | b'\''));
        start..start + value.count()
    })
}

fn is_secret(password: &[u8]) -> bool {
    !is_placeholder(password) && !EXEMPT.read().contains(password)
}

/// Returns whether a text only stands for a password, like `{env.NAME}`, `$NAME`, `%s` or the
/// `PASSWORD` in a help text.
pub(crate) fn is_placeholder(password: &[u8]) -> bool {
    let is_in_variable = |byte: &u8| byte.is_ascii_uppercase() || *byte == b'_';
    match password {
        [] | [b'{', .., b'}'] | [b'$', b'{', .., b'}'] | [b'$', b'(', ..] => true,
        b"PASSWORD" | b"%s" | b"%v" | b"***" => true,
        [b'$', name @ ..] => name.iter().all(is_in_variable),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_masked_in_the_login_and_in_parameters() {
        for (text, expected) in [
            ("redis://word@cache and ssh://me@host", "redis://***@cache and ssh://me@host"),
            ("at db://app:s@crét@host:1/a@b, r://:x@h", "at db://app:***@host:1/a@b, r://:***@h"),
            (
                "'jdbc:db://h/?password=a&sslPassword=b'",
                "'jdbc:db://h/?password=***&sslPassword=***'",
            ),
            (r#"{"a":"http://u:p@h\n"}"#, r#"{"a":"http://u:***@h\n"}"#),
        ] {
            assert_eq!(masked(text), expected);
        }
    }

    #[test]
    fn a_password_may_contain_what_would_end_a_valid_login() {
        for password in ["Zq81/kkP0x7", "/Zq81+=", "81/kk", "a?b#c", "a/b@c", r"Zq\/kk"] {
            assert_eq!(masked(&format!("db://app:{password}@db/shop")), "db://app:***@db/shop");
        }
        assert_eq!(masked(r"db:\/\/app:Zq\/kk@db\/shop"), r"db:\/\/app:***@db\/shop");

        let text = "db://h:1/shop?user=a@b http://[::1]:80/@a http://h:{port}/@a a:/bin:/home/a@b";
        assert_eq!(masked(text), text);
    }

    #[test]
    fn ports_placeholders_and_our_own_password_stay() {
        exempt("0f3a");
        let text =
            r#"http://h:80/a@b db://u@h:1 db://u:{env.P}@h db://u:0f3a@h "http://h:1","a@b""#;
        assert_eq!(masked(text), text);
    }

    #[test]
    fn a_password_is_found_in_each_form_of_connection_string() {
        let password_in = in_connection_string;
        assert_eq!(password_in("db://app:se%40cret@host:1/shop?tls=true"), Some("se%40cret"));
        assert_eq!(password_in("db://:secret@host"), Some("secret"));
        assert_eq!(password_in("db://host/shop?password=secret&tls=true"), Some("secret"));
        assert_eq!(password_in("host=a password='secret' user=app"), Some("secret"));
        assert_eq!(password_in("db://app@host:1/shop"), None);
    }
}
