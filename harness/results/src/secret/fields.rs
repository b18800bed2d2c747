//! Finds the named fields in a request's text: `name=value` in a query, a form or a cookie, and
//! `"name": "value"` in JSON. Also finds the options in a command line.

use std::ops::Range;

/// Returns each field's name and the position of its value, in order.
pub(super) fn find(text: &str) -> Vec<(&str, Range<usize>)> {
    let mut fields = Vec::new();
    let mut searched = 0;
    for (at, separator) in text.match_indices(['=', ':']) {
        let field = if separator == "=" { parameter(text, at) } else { json_field(text, at) };
        // A value may contain separators itself.
        if let Some((name, value)) = field.filter(|_| at >= searched) {
            searched = value.end;
            fields.push((name, value));
        }
    }
    fields
}

/// Returns the name of each option such as `--name value` or `--name=value`, and the position of its value.
pub(super) fn options(text: &str) -> Vec<(&str, Range<usize>)> {
    let option = |(at, _): (usize, &str)| {
        let rest = text[at..].trim_start().strip_prefix('-')?.trim_start_matches('-');
        let length = rest.find(|c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c))?;
        let (name, rest) = rest.split_at(length);

        let rest = rest.strip_prefix('=').or(rest.strip_prefix(' ').map(str::trim_start))?;
        let (rest, value) = match rest.strip_prefix(['"', '\'']) {
            Some(quoted) => (quoted, quoted.split(&rest[..1]).next()?),
            None => (rest, rest.split(|c: char| c.is_whitespace() || "\"';]".contains(c)).next()?),
        };
        let start = text.len() - rest.len();
        (!value.starts_with('-')).then_some((name, start..start + value.len()))
    };
    text.match_indices(" -").filter_map(option).collect()
}

fn parameter(text: &str, equals: usize) -> Option<(&str, Range<usize>)> {
    let name = text[..equals].rsplit(['?', '&', ';', ' ']).next()?;
    let value = text[equals + 1..].split(['&', ';']).next()?;
    Some((name, equals + 1..equals + 1 + value.len()))
}

fn json_field(text: &str, colon: usize) -> Option<(&str, Range<usize>)> {
    let name = text[..colon].trim_end().strip_suffix('"')?.rsplit('"').next()?;
    let rest = text[colon + 1..].trim_start().strip_prefix('"')?;

    let mut quotes = rest.match_indices('"').map(|(at, _)| at);
    let length = quotes.find(|at| !rest[..*at].ends_with('\\'))?;
    let start = text.len() - rest.len();
    Some((name, start..start + length))
}
