//! Finds the passwords in URLs by their position, so that we can mask them without knowing them.
//!
//! For example, `postgres://app:hunter2@db/shop` becomes `postgres://app:***@db/shop`, whether it
//! comes from a setting, an argument or a store's log.

use std::collections::BTreeSet;
use std::ops::Range;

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
    if let Some((_, rest)) = url.split_once("password=") {
        return rest.trim_start_matches('\'').split(['&', ' ', '\'']).next();
    }

    let (_, rest) = url.split_once("://")?;
    let (login, _) = rest.rsplit_once('@')?;
    let (_, password) = login.split_once(':')?;
    Some(password)
}

/// Returns the positions of the passwords in `text`, in order and without overlaps.
pub(crate) fn find(text: &[u8]) -> Vec<Range<usize>> {
    let mut found: Vec<Range<usize>> = Vec::new();
    // A URL that was taken for a path has lost one of its slashes.
    for scheme in memmem::find_iter(text, ":/") {
        let start = scheme + if text[scheme..].starts_with(b"://") { 3 } else { 2 };
        let rest = &text[start..];
        let length = rest.iter().take(URL_MAX).take_while(|byte| is_in_url(**byte)).count();
        // Don't cut a character in two at the limit.
        let characters_end = rest[length..].iter().take_while(|byte| **byte >> 6 == 0b10).count();
        let url = &rest[..length + characters_end.min(3)];

        for password in in_login(url).into_iter().chain(in_parameters(url)) {
            let password = start + password.start..start + password.end;
            let is_new = found.last().is_none_or(|last| last.end <= password.start);
            if is_new && is_secret(&text[password.clone()]) {
                found.push(password);
            }
        }
    }
    found
}

/// A URL ends before a backslash or a double quote, so masking never breaks a JSON string.
fn is_in_url(byte: u8) -> bool {
    byte > b' ' && !matches!(byte, b'"' | b'\\' | b'<' | b'>' | b'`')
}

/// Finds the password in `user:password@host/path`.
fn in_login(url: &[u8]) -> Option<Range<usize>> {
    let authority = url.split(|byte| matches!(byte, b'/' | b'?')).next()?;
    let end = memchr::memrchr(b'@', authority)?;
    let colon = memchr::memchr(b':', &authority[..end])?;
    Some(colon + 1..end)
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

/// Returns false for a placeholder, such as `{env.NAME}`, `${NAME}` or the `PASSWORD` in a help text.
fn is_secret(password: &[u8]) -> bool {
    let is_placeholder =
        matches!(password, [] | [b'{', .., b'}'] | [b'$', b'{', .., b'}'] | b"PASSWORD");
    !is_placeholder && !EXEMPT.read().contains(password)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_masked_in_the_login_and_in_parameters() {
        for (text, expected) in [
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
