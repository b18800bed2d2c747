//! Finds the name that a user probably meant, and lists names in messages.

use std::collections::BTreeSet;

/// The minimum Jaro-Winkler similarity (0 to 1) for suggesting a name. This allows one or two wrong
/// letters, or a longer form of the same word.
const SIMILARITY_MIN: f64 = 0.8;

/// The longest list of names that a message shows in full.
pub(super) const LISTED_MAX: usize = 50;

/// How many names we show from a longer list.
const NEAREST_LISTED: usize = 5;

/// Returns the name that's most similar to `got`, if any is similar enough. If `got` is a prefix of
/// several names, we'd only be guessing, so we don't suggest any of them.
pub fn nearest<'a>(got: &str, names: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let got = comparable(got);
    let mut close: BTreeSet<_> = names.into_iter().collect();
    close.retain(|name| *name != got && !got.is_empty() && is_close(got, name));

    let is_longer_form = |name: &str| name.starts_with(got) && name.len() > got.len() + 2;
    if close.iter().filter(|name| is_longer_form(name)).count() > 1 {
        close.retain(|name| !is_longer_form(name));
    }

    close
        .into_iter()
        .map(|name| (strsim::jaro_winkler(got, name), name))
        .filter(|(similarity, _)| *similarity >= SIMILARITY_MIN)
        .max_by(|(a, _), (b, _)| a.total_cmp(b))
        .map(|(_, name)| name)
}

/// Shortens a word that is longer than any name, because comparing words takes quadratic time.
fn comparable(got: &str) -> &str {
    &got[..got.floor_char_boundary(256)]
}

/// Returns whether one word starts with the other, or fewer than half of their letters differ.
/// Two swapped letters count as one. Jaro-Winkler alone would suggest names that merely have
/// letters in common.
fn is_close(got: &str, name: &str) -> bool {
    let length = got.chars().count().max(name.chars().count());
    name.starts_with(got) || got.starts_with(name) || strsim::osa_distance(got, name) * 2 < length
}

/// Returns a help text that suggests the [`nearest`] name, or `fallback` if there is none.
pub fn similar<'a>(
    got: &str,
    names: impl IntoIterator<Item = &'a str>,
    fallback: &str,
) -> Option<String> {
    Some(nearest(got, names).map_or(fallback.to_string(), |name| format!("did you mean `{name}`?")))
}

/// Returns a label such as "expected one of `a`, `b`, `c`".
pub fn one_of(names: &[&str]) -> String {
    format!("expected {}", alternatives(names))
}

/// Like [`one_of`], but lists only the names nearest to `got` if there are too many to read.
pub(super) fn one_near(got: &str, names: &[&str]) -> String {
    if names.len() <= LISTED_MAX {
        return one_of(names);
    }

    let got = comparable(got);
    let mut names = names.to_vec();
    names.sort_by(|a, b| strsim::jaro_winkler(got, b).total_cmp(&strsim::jaro_winkler(got, a)));
    let listed = names[..NEAREST_LISTED].join("`, `");
    format!("expected one of {} names; the nearest are `{listed}`", names.len())
}

pub(super) fn alternatives(names: &[&str]) -> String {
    match names {
        [] => "nothing, because there are none".to_string(),
        [only] => format!("`{only}`"),
        [first, second] => format!("`{first}` or `{second}`"),
        _ => format!("one of `{}`", names.join("`, `")),
    }
}

#[cfg(test)]
mod tests {
    use super::nearest;

    #[test]
    fn an_ambiguous_beginning_gets_no_suggestion() {
        assert_eq!(
            nearest("strong", ["strong-read-committed", "strong-session-serializable"]),
            None
        );
        assert_eq!(nearest("serial", ["serializable", "causal"]), Some("serializable"));
    }
}
