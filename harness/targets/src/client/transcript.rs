//! Keeps the text of one operation's requests and responses, so that a report can show what the store
//! really said.

use std::borrow::Cow;

use memchr::memmem;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, COOKIE, ETAG, HeaderName, LINK, LOCATION};
use splitbrain_record::{Exchange, units};
use splitbrain_results::secret;

use crate::description::{ClientSpec, Protocol, Response};

/// How many exchanges we keep for one operation. Redirects and pages make several.
const EXCHANGES_MAX: usize = 3;

/// How many bytes we keep from the start and from the end of a long text.
const KEPT: usize = 500;

/// How many bytes around a cut we search for secrets, since half a secret would not be recognized.
const MASKED: usize = 8 << 10;

/// What a padded value repeats: a zero, or three zeros in Base64.
const PADDING: [&str; 2] = ["0", "MDAw"];

/// How many repetitions we take for padding.
const PADDING_MIN: usize = 100;

/// The last exchanges of one operation.
#[derive(Default)]
pub(crate) struct Transcript(Vec<Exchange>);

impl Transcript {
    pub(super) fn add(&mut self, request: String, response: Option<String>) {
        if self.0.len() == EXCHANGES_MAX {
            self.0.remove(0);
        }
        self.0.push(Exchange { request, response });
    }

    pub(super) fn take(&mut self) -> Vec<Exchange> {
        std::mem::take(&mut self.0)
    }
}

/// Formats a request: `PUT /kv/r0 [if-match: "3"] {"value":"7"}`. We leave out the headers that all
/// requests have, because they carry the login.
pub(super) fn request_text(request: &reqwest::Request, spec: &ClientSpec) -> String {
    let url = request.url();
    let mut text = format!("{} {}", request.method(), url.path());
    text.extend(url.query().map(|query| format!("?{query}")));

    let is_common = |name: &HeaderName| {
        [AUTHORIZATION, COOKIE, CONTENT_TYPE].contains(name)
            || spec.headers.keys().any(|common| common.eq_ignore_ascii_case(name.as_str()))
    };
    for (name, value) in request.headers().iter().filter(|(name, _)| !is_common(name)) {
        text += &format!(" [{name}: {}]", String::from_utf8_lossy(value.as_bytes()));
    }

    let body = request.body().and_then(reqwest::Body::as_bytes).unwrap_or_default();
    joined(&text, &String::from_utf8_lossy(body))
}

/// Formats a response: `200 [etag: "4"] {"value":"7"}`.
pub(super) fn response_text(response: &Response) -> String {
    if response.protocol != Protocol::Http {
        return abridged(&response.text);
    }

    let mut text = response.status.to_string();
    for name in [ETAG, LINK, LOCATION] {
        text.extend(response.header(name.as_str()).map(|value| format!(" [{name}: {value}]")));
    }
    joined(&text, &response.text)
}

fn joined(head: &str, body: &str) -> String {
    format!("{} {}", abridged(head), abridged(body)).trim_end().to_string()
}

/// Replaces the padding of large values with its length, as in `[0 x 49,999]7`.
pub(super) fn without_padding(text: &str) -> Cow<'_, str> {
    PADDING.into_iter().fold(Cow::Borrowed(text), collapse)
}

/// Replaces each long run of `unit`.
fn collapse<'t>(text: Cow<'t, str>, unit: &str) -> Cow<'t, str> {
    if text.len() < PADDING_MIN {
        return text;
    }

    let run = unit.repeat(PADDING_MIN);
    let mut collapsed = String::new();
    let mut rest = &*text;
    while let Some(start) = memmem::find(rest.as_bytes(), run.as_bytes()) {
        // Skipping whole runs first is much faster than skipping each unit.
        let mut after = &rest[start..];
        while let Some(shorter) = after.strip_prefix(&run).or_else(|| after.strip_prefix(unit)) {
            after = shorter;
        }

        let repetitions = (rest.len() - start - after.len()) / unit.len();
        collapsed += &format!("{}[{unit} x {}]", &rest[..start], units::count(repetitions as u64));
        rest = after;
    }
    if collapsed.is_empty() { text } else { Cow::Owned(collapsed + rest) }
}

/// Masks a text's secrets, and cuts out the middle if it is long even without its padding.
pub(super) fn abridged(text: &str) -> String {
    let size = text.len();
    let text = &*without_padding(text);

    let start = secret::masked(first(text, MASKED));
    if text.len() <= MASKED && start.len() <= 2 * KEPT {
        return start;
    }

    let end = secret::masked(last(text, MASKED));
    let size = units::counted(size as u64, "byte");
    format!("{} [... {size} in all ...] {}", first(&start, KEPT), last(&end, KEPT))
}

fn first(text: &str, bytes: usize) -> &str {
    &text[..text.floor_char_boundary(bytes)]
}

fn last(text: &str, bytes: usize) -> &str {
    &text[text.ceil_char_boundary(text.len().saturating_sub(bytes))..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cut_leaves_no_part_of_a_secret() {
        secret::remember("TRANSCRIPT_KEY", "zq8-vk3-xw7-jm2");
        let text = format!("{}zq8-vk3-xw7-jm2{}more", "é".repeat(KEPT / 2 - 4), "é".repeat(KEPT));

        let abridged = abridged(&text);
        assert!(!abridged.contains("zq8"), "{abridged}");
        assert!(abridged.contains("bytes in all") && abridged.ends_with("more"), "{abridged}");
    }

    #[test]
    fn padding_is_replaced_with_its_length() {
        let text = format!("1000 é{}7 {}Nw==", "0".repeat(49_999), "MDAw".repeat(150));
        assert_eq!(abridged(&text), "1000 é[0 x 49,999]7 [MDAw x 150]Nw==");
    }
}
