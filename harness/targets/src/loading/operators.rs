//! Finds shell operators in command lines. Commands run without a shell, so `a && b` would pass
//! `&&` and `b` as arguments to `a`, and succeed without running `b`.

/// Returns the first shell operator outside of quotes.
pub(super) fn first_operator(line: &str) -> Option<&'static str> {
    let unquoted = mask_quoted(line);
    if unquoted.starts_with("! ") {
        return Some("!");
    }

    // ssh passes its arguments to a shell on the other machine.
    let is_local = |word: &&str| word.rsplit('/').next() != Some("ssh");
    unquoted.split_whitespace().take_while(is_local).find_map(operator_in)
}

/// Returns the shell operator in a word, if any. Single-character operators only count at the
/// word's start or end, because URLs and peer lists contain them too.
fn operator_in(word: &str) -> Option<&'static str> {
    let inside = ["&&", "||", "$(", "`"].into_iter().find(|operator| word.contains(operator));
    let leading = ["|", "&", ";", "<", ">", "1>", "2>"]
        .into_iter()
        .find(|operator| word.starts_with(operator));
    let trailing = [";", "|", "&"].into_iter().find(|operator| word.ends_with(operator));

    inside.or(leading).or(trailing)
}

/// Replaces quotes, and every quoted or escaped character, with an underscore.
pub(super) fn mask_quoted(line: &str) -> String {
    let mut masked = String::new();
    let mut quote = None;
    let mut characters = line.chars();

    while let Some(character) = characters.next() {
        match (quote, character) {
            (None | Some('"'), '\\') => {
                characters.next();
            }
            (None, '"' | '\'') => quote = Some(character),
            (Some(open), _) if open == character => quote = None,
            (Some(_), _) => {}
            (None, _) => {
                masked.push(character);
                continue;
            }
        }
        masked.push('_');
    }
    masked
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operators_are_found_only_outside_of_quotes_and_arguments() {
        for (line, operator) in [
            ("a 'x' && b", Some("&&")),
            ("a 'x'; b", Some(";")),
            ("a | grep x", Some("|")),
            ("a 2>/dev/null", Some("2>")),
            ("kill $(cat pid)", Some("$(")),
            ("! grep x log", Some("!")),
            (r#"sh -c "a \" && b""#, None),
            (r"find . -exec a {} \;", None),
            ("curl http://h/?a=1&b=2 --peers a;b", None),
            ("ssh host a && b", None),
        ] {
            assert_eq!(first_operator(line), operator, "{line}");
        }
    }
}
