//! Reduces a message to the parts that will be the same next time.
//!
//! For example, `12:00:01 panic: no entry 17 in /tmp/n2/log` becomes `panic: no entry * in`. Two crashes
//! with the same template count as one, and the template is the `message` of their entry in `known`.

/// The longest template, in characters. The rest of a long line is mostly parameters.
const LENGTH_MAX: usize = 200;

/// Words that are part of a timestamp, although they have no digit.
const CALENDAR: [&str; 19] = [
    "Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun", "Jan", "Feb", "Mar", "Apr", "May", "Jun",
    "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
];

/// Returns `message` with `*` in place of times, numbers, IDs and absolute paths. Returns `None` if
/// that leaves no word.
pub fn template(message: &str) -> Option<String> {
    // Java wraps the same exception on some code paths.
    let mut rest = message.trim_start_matches("Caused by: ");
    let mut parts = vec![String::new()];
    let mut follows_word = false;

    while let Some(first) = rest.chars().next() {
        let is_path = first == '/' && !follows_word;
        let end = if is_path {
            rest.find(|c: char| c.is_whitespace() || "\"'`,:)]".contains(c))
        } else if first.is_alphanumeric() {
            rest.find(|c: char| !c.is_alphanumeric())
        } else {
            Some(first.len_utf8())
        };
        let token;
        (token, rest) = rest.split_at(end.unwrap_or(rest.len()));
        follows_word = first.is_alphanumeric();

        let has_digit = token.contains(|c: char| c.is_ascii_digit());
        if is_path || has_digit || CALENDAR.contains(&token) || matches!(token, "…" | "*") {
            parts.push(String::new());
        } else if let Some(part) = parts.last_mut() {
            part.push_str(token);
        }
    }

    parts.retain(|part| part.contains(char::is_alphabetic));
    let joined: String = parts.join("*").chars().take(LENGTH_MAX).collect();
    let trimmed = joined.trim_matches(|c: char| c.is_whitespace() || "*:;,.".contains(c));
    (!trimmed.is_empty()).then(|| trimmed.to_string())
}

/// Returns whether `pattern` occurs in `text`, where `*` stands for anything.
pub fn occurs(pattern: &str, text: &str) -> bool {
    let mut parts = pattern.split('*');
    parts.try_fold(text, |rest, part| Some(rest.split_once(part)?.1)).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_template_leaves_out_what_varies_and_still_occurs_in_its_message() {
        for (message, expected) in [
            ("Fri Jan 8 12:00:01 panic: no entry 17 in /tmp/n2/log", "panic: no entry * in"),
            ("panicked at src/log.rs:41:9: no term", "panicked at src/log.rs:*: no term"),
            ("Caused by: sqlite3.Error: disk I/O error", "Error: disk I/O error"),
        ] {
            assert_eq!(template(message).as_deref(), Some(expected));
            assert!(occurs(expected, message));
        }
        assert_eq!(template("12:00 17"), None);
    }

    #[test]
    fn the_parts_of_a_pattern_must_occur_in_order() {
        assert!(occurs("key*locked", "the key r1 is locked"));
        assert!(!occurs("locked*key", "the key r1 is locked"));
    }
}
