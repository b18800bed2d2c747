//! Why a text is no YAML, in the words of whoever wrote it. The parser stops at the first mistake and
//! names what it was scanning, often a line too late. What was forgotten is found in the text.

use splitbrain_reports::units;

use super::form::Mistake;
use super::tree::Place;
use crate::suite::advice::Advice;

/// What the parser found, in its own words, and where.
struct Found<'t> {
    lines: Vec<&'t str>,
    message: &'t str,
    at: Place,
    /// Where what it was reading begins.
    context: Place,
}

/// Explains an error of the parser.
pub(crate) fn explain(text: &str, message: &str, at: Option<Place>) -> Mistake {
    let lines: Vec<&str> = text.lines().collect();
    if message.contains("more than one document") {
        return second_document(&lines);
    }
    let at = at.unwrap_or((1, 1));
    let context = message.split_once(", while ").and_then(|(_, context)| place_in(context));
    let found = Found { lines, message, at, context: context.unwrap_or(at) };
    let causes = [
        comment,
        tab,
        unquoted,
        open_quote,
        no_colon_before_brace,
        braces,
        open_brace,
        colon,
        indentation,
    ];
    causes.iter().find_map(|cause| cause(&found)).unwrap_or_else(|| {
        let reason = message.split(" at line ").next().unwrap_or(message);
        let help = "compare colons, quotes, braces and indentation with an example in \
                    docs/suite-reference.md";
        mistake(at, format!("this is no YAML: {reason}"), help)
    })
}

fn mistake(at: Place, message: impl Into<String>, help: impl Into<String>) -> Mistake {
    let (message, help) = (message.into(), help.into());
    Mistake { at, before: None, advice: Advice { message, help, ..Advice::default() } }
}

fn place_in(text: &str) -> Option<Place> {
    let (line, column) = text.rsplit_once(" at line ")?.1.split_once(" column ")?;
    Some((line.parse().ok()?, column.parse().ok()?))
}

fn second_document(lines: &[&str]) -> Mistake {
    let is_content = |line: &&str| !line.trim().is_empty() && !line.starts_with(['#', '-', '%']);
    let begun = lines.iter().position(is_content).unwrap_or(0);
    let second = lines.iter().skip(begun).position(|line| line.starts_with("---"));
    let Some(second) = second else {
        let help = "write `key: value` in each line; `splitbrain init` writes a first suite";
        return mistake((begun + 1, 1), "this is no YAML: the text goes on behind its end", help);
    };
    mistake(
        (begun + second + 1, 1),
        "a second YAML document begins here",
        "give each suite a file of its own, without `---`",
    )
}

impl<'t> Found<'t> {
    fn line(&self, number: usize) -> &'t str {
        self.lines.get(number.wrapping_sub(1)).copied().unwrap_or("")
    }

    /// The rest of a line from a place on.
    fn from(&self, (line, column): Place) -> &'t str {
        let line = self.line(line);
        line.char_indices().nth(column.saturating_sub(1)).map_or("", |(at, _)| &line[at..])
    }

    /// The number of the last line above one that is neither blank nor a comment.
    fn above(&self, line: usize) -> Option<usize> {
        let is_content = |text: &str| !text.trim().is_empty() && !text.trim().starts_with('#');
        (1..line).rev().find(|number| is_content(self.line(*number)))
    }
}

/// A comment of another language.
fn comment(found: &Found) -> Option<Mistake> {
    let is_comment =
        ["//", "/*", "--", ";"].iter().any(|sign| found.from(found.at).starts_with(sign));
    is_comment.then(|| mistake(found.at, "this is no comment", "begin comments with ` # `"))
}

fn tab(found: &Found) -> Option<Mistake> {
    let indented = |line: &&str| line.len() - line.trim_start().len();
    let has_tab = |line: &&str| line[..indented(line)].contains('\t');
    let line = found.lines.iter().take(found.at.0).position(has_tab)?;
    let column = found.lines[line].find('\t')? + 1;
    let help = "indent it with spaces; YAML allows no tabs there";
    Some(mistake((line + 1, column), "this line is indented with a tab", help))
}

/// A value that begins with a character that means something to YAML.
fn unquoted(found: &Found) -> Option<Mistake> {
    let is_special =
        |place: &Place| found.from(*place).starts_with(['>', '|', '%', '@', '`', '*', '&']);
    let at = [found.context, found.at].into_iter().find(is_special)?;
    let rest = found.from(at);
    let value = rest.split([',', '}', ']']).next().unwrap_or(rest).trim_end();
    let sign = &value[..1];
    let meaning = match sign {
        ">" | "|" => "the beginning of a text over several lines",
        "*" | "&" => "a reference to another value",
        _ => "a character of its own",
    };
    let help = format!("put the value in quotes: `\"{value}\"`");
    Some(mistake(at, format!("without quotes, YAML takes `{sign}` for {meaning}"), help))
}

fn open_quote(found: &Found) -> Option<Mistake> {
    let quote = found.from(found.context).chars().next().filter(|c| ['"', '\''].contains(c))?;
    let help = format!("write `{quote}` behind the last character of the text");
    found.message.contains("quoted scalar").then(|| {
        let message = match found.message.contains("escape") {
            true => "a backslash in this text begins nothing that YAML knows",
            false => "this quote is not closed",
        };
        mistake(found.context, message, help)
    })
}

/// Such as `kill { node: leader }`.
fn no_colon_before_brace(found: &Found) -> Option<Mistake> {
    [found.context.0, found.at.0].into_iter().find_map(|number| {
        let line = found.line(number);
        let brace = line.find(['{', '['])?;
        let before = line[..brace].trim_end();
        let start = before.rfind(' ').map_or(0, |space| space + 1);
        let word = &before[start..];
        let is_name = word.chars().all(|c| c.is_alphanumeric() || ['-', '_'].contains(&c));
        (is_name && word.contains(char::is_alphabetic)).then(|| {
            let at = (number, line[..start].chars().count() + 1);
            let help = format!("write `{word}: {}`", &line[brace..=brace]);
            mistake(at, format!("there is no colon behind `{word}`"), help)
        })
    })
}

/// A brace too many, or no comma between two keys in braces.
fn braces(found: &Found) -> Option<Mistake> {
    let (opening, next) = (found.from(found.context), found.from(found.at));
    if !opening.starts_with(['{', '[']) {
        let extra = next.chars().next().filter(|c| ['}', ']'].contains(c))?;
        return Some(mistake(found.at, format!("this `{extra}` closes nothing"), "remove it"));
    }
    let before: String = found.line(found.at.0).chars().take(found.at.1 - 1).collect();
    if let (true, Some(colon)) = (next.starts_with(['{', '[']), before.rfind(": ")) {
        let at = (found.at.0, before[..colon].chars().count() + 3);
        return Some(mistake(at, "this value has a brace in it", "put the whole value in quotes"));
    }
    let word = last(&before);
    (found.context.0 == found.at.0 && next.starts_with(':')).then(|| {
        let at = (found.at.0, found.at.1 - word.chars().count());
        let help = format!("write a comma in front of it: `, {word}:`");
        mistake(at, format!("there is no comma before `{word}`"), help)
    })
}

/// What is opened and never closed: what was being read, or what is open at the end of the text.
fn open_brace(found: &Found) -> Option<Mistake> {
    let mut open = Vec::new();
    for (line, text) in found.lines.iter().enumerate() {
        for (column, c) in text.split(" #").next().unwrap_or(text).chars().enumerate() {
            match c {
                '{' | '[' => open.push((line + 1, column + 1)),
                '}' | ']' => drop(open.pop()),
                _ => {}
            }
        }
    }
    let is_open = |at: &Place| found.from(*at).starts_with(['{', '[']);
    let at = Some(found.context)
        .filter(is_open)
        .or_else(|| open.pop().filter(|_| found.from(found.at).is_empty()))?;
    let (opening, closing) = if found.from(at).starts_with('{') { ('{', '}') } else { ('[', ']') };
    let help = format!("write `{closing}` behind the last of what belongs into it");
    Some(mistake(at, format!("this `{opening}` is not closed"), help))
}

/// A line without a colon, or without the space behind it.
fn colon(found: &Found) -> Option<Mistake> {
    let is_late = found.message.starts_with("mapping values are not allowed");
    let before: String = found.line(found.at.0).chars().take(found.at.1 - 1).collect();
    if let Some((key, value)) = before.split_once(": ").filter(|_| is_late) {
        let at = (found.at.0, key.chars().count() + 3);
        let help = format!("put the value in quotes, or begin a new line before `{}`", last(value));
        return Some(mistake(at, "this value has a colon in it", help));
    }
    let suspects = match is_late || found.message.contains("expected ':'") {
        true => [found.above(found.at.0), Some(found.context.0)],
        false => return None,
    };
    suspects.into_iter().flatten().find_map(|number| {
        let line = found.line(number);
        let text = line.trim_start_matches([' ', '-']);
        let at = (number, line.len() - text.len() + 1);
        let text = text.trim_end();
        if text.contains(": ") || text.ends_with(':') {
            return None;
        }
        let (key, value) = text.split_once([':', ' ']).unwrap_or((text, ""));
        let help = format!("write `{}`", format!("{key}: {}", value.trim()).trim_end());
        let what = if text.contains(':') { "space behind the colon" } else { "colon" };
        Some(mistake(at, format!("there is no {what} in this line"), help))
    })
}

fn last(text: &str) -> &str {
    text.rsplit(' ').next().unwrap_or(text)
}

/// A line that begins neither where the one above does nor where a map or a list can begin. An item of
/// a list is compared with the item above.
fn indentation(found: &Found) -> Option<Mistake> {
    let line = found.line(found.at.0);
    let is_item = |line: &str| line.trim_start().starts_with("- ");
    let spaces = |line: &str| line.len() - line.trim_start().len();
    let (what, expected) = if is_item(line) {
        let items = (1..found.at.0).rev().map(|number| found.line(number));
        ("item", spaces(items.into_iter().find(|line| is_item(line))?))
    } else {
        let above = found.line(found.above(found.at.0)?);
        ("line", above.len() - above.trim_start_matches([' ', '-']).len())
    };
    let got = spaces(line);
    (got != expected && !line.trim().is_empty()).then(|| {
        let by = units::counted(got as u64, "space");
        let message = format!("this {what} is indented by {by}, the one above by {expected}");
        let help = match expected {
            0 => format!("begin it without a space if it belongs beside the {what} above"),
            _ => format!("indent it by {expected} if it belongs beside the {what} above"),
        };
        mistake((found.at.0, got + 1), message, help)
    })
}
