//! Turns file names into glob patterns that are the same in every run. For example, `wal/17.wal`
//! becomes `wal/*.wal`.

use glob::Pattern;

/// Replaces decimal and hexadecimal numbers and random identifiers with `*`.
pub(super) fn pattern(file: &str) -> String {
    words(file).concat()
}

/// Splits a name into words and separators, and returns the pattern for each.
fn words(file: &str) -> Vec<String> {
    // Python's `tempfile` appends eight lowercase letters, digits or underscores.
    if let Some((before, rest)) = file.rsplit_once("tmp") {
        let after = rest.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || c == '_');
        if rest.len() - after.len() == 8 && !rest.starts_with('_') {
            return [words(before), vec!["tmp*".to_string()], words(after)].concat();
        }
    }

    let characters: Vec<_> = file.chars().collect();
    characters
        .chunk_by(|a, b| a.is_alphanumeric() == b.is_alphanumeric())
        .map(word_pattern)
        .collect()
}

fn word_pattern(word: &[char]) -> String {
    if is_number_or_identifier(word) {
        return "*".to_string();
    }

    // In a word such as `tmp482913`, only the digits change.
    let part_pattern = |part: &[char]| {
        if part[0].is_ascii_digit() {
            "*".to_string()
        } else {
            Pattern::escape(&part.iter().collect::<String>())
        }
    };
    word.chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit()).map(part_pattern).collect()
}

fn is_number_or_identifier(word: &[char]) -> bool {
    let digits = word.iter().filter(|c| c.is_ascii_digit()).count();
    let capitals = word.iter().filter(|c| c.is_ascii_uppercase()).count();
    let is_number = digits > 0 && word.iter().all(char::is_ascii_hexdigit);
    let is_mixed = capitals > 0 && capitals < word.len() && capitals + digits >= 2;
    is_number || (word.len() >= 6 && is_mixed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_random_identifiers_become_wildcards() {
        for (file, expected) in [
            ("wal/0000000a-00000ff0.wal", "wal/*-*.wal"),
            ("snap/tmp482913", "snap/tmp*"),
            ("tmpib_m3jrn.new", "tmp*.new"),
            ("snap.aB3xYz", "snap.*"),
            ("snap/db", "snap/db"),
            ("db/log.1a", "db/log.*"),
            ("v-2/acceptedEpoch", "v-*/acceptedEpoch"),
            ("MANIFEST", "MANIFEST"),
            ("groups/S-xQpLmnab/[x]", "groups/S-*/[[]x[]]"),
        ] {
            assert_eq!(pattern(file), expected);
            assert!(Pattern::new(expected).unwrap().matches(file), "{file}");
        }
    }
}
