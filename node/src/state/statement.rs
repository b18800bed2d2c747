//! Statements: writes whose value is computed, as in SQL.
//!
//! ```text
//! statement = "set" KEY "=" value [ "where now() <" MICROSECONDS ]  |  "counter" KEY
//! value     = "now()" | "rand()" | "uuid()" | 'TEXT' | INTEGER | KEY ("+" | "-") INTEGER
//! ```
//!
//! Words are separated by spaces. A key consists of letters, digits and `/ _ - . @ :`. To put a
//! quote in a string, double it. `now()` is microseconds since 1970, `rand()` is in `[0, 1)`, and
//! `uuid()` is a version 4 UUID. `counter k` means `set k = k + 1`, where an absent key counts as
//! 0.
//!
//! [`Statement::row`] evaluates a statement, and `log-format` decides whether each node does that
//! or only the leader. For example, with `log-format=statement`, `set k = now()` gives each replica
//! a different value. With `row`, they all store the leader's.
//!
//! For a sum, the row holds the amount to add rather than the result, because the leader may not
//! have applied the preceding entries yet.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use rand::RngExt;
use rand_xoshiro::Xoshiro256PlusPlus;
use serde::{Deserialize, Serialize};

use super::command::KEY_BYTES_MAX;
use crate::types::InvalidValue;

/// The inputs to a statement that differ between nodes.
#[derive(Debug)]
pub(crate) struct ApplyContext<'a> {
    /// The wall clock, in microseconds since 1970.
    pub(crate) now: u64,
    pub(crate) rng: &'a mut Xoshiro256PlusPlus,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Statement {
    pub(crate) key: Arc<str>,
    pub(crate) value: Expression,
    /// The condition `where now() < before`.
    pub(crate) before: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Expression {
    Now,
    Random,
    Uuid,
    Literal(Arc<str>),
    /// Adds this amount to the key's current value.
    Sum(i64),
}

/// An evaluated statement.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Row {
    /// The condition was false.
    Nothing,
    Value(Arc<str>),
    Sum(i64),
}

impl Statement {
    /// Whether all nodes evaluate the statement to the same row.
    pub(crate) fn is_deterministic(&self) -> bool {
        let value = match &self.value {
            Expression::Now | Expression::Random | Expression::Uuid => false,
            Expression::Literal(_) | Expression::Sum(_) => true,
        };
        value && self.before.is_none()
    }

    pub(crate) fn row(&self, context: &mut ApplyContext<'_>) -> Row {
        let ApplyContext { now, rng } = context;
        if self.before.is_some_and(|before| *now >= before) {
            return Row::Nothing;
        }

        Row::Value(match &self.value {
            Expression::Now => now.to_string().into(),
            Expression::Random => rng.random_range(0.0..1.0).to_string().into(),
            Expression::Uuid => uuid::Builder::from_random_bytes(rng.random())
                .into_uuid()
                .hyphenated()
                .to_string()
                .into(),
            Expression::Literal(text) => Arc::clone(text),
            Expression::Sum(by) => return Row::Sum(*by),
        })
    }
}

impl fmt::Display for Statement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = &self.key;
        write!(f, "set {key} = ")?;
        match &self.value {
            Expression::Now => f.write_str("now()")?,
            Expression::Random => f.write_str("rand()")?,
            Expression::Uuid => f.write_str("uuid()")?,
            Expression::Literal(text) => write!(f, "'{}'", text.replace('\'', "''"))?,
            Expression::Sum(by) if *by < 0 => write!(f, "{key} - {}", by.unsigned_abs())?,
            Expression::Sum(by) => write!(f, "{key} + {by}")?,
        }
        match self.before {
            Some(before) => write!(f, " where now() < {before}"),
            None => Ok(()),
        }
    }
}

impl FromStr for Statement {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        let owned_words = split_words(text)?;
        let words: Vec<&str> = owned_words.iter().map(String::as_str).collect();

        let (clause, before) = match words.as_slice() {
            [clause @ .., "where", "now()", "<", before] => {
                let wrong = || InvalidValue::new("microseconds since 1970", before);
                (clause, Some(before.parse().map_err(|_| wrong())?))
            }
            all => (all, None),
        };

        let (key, value) = match clause {
            ["counter", key] => (*key, Expression::Sum(1)),
            ["set", key, "=", value @ ..] => (*key, parse_expression(key, value)?),
            _ => {
                return Err(InvalidValue::new(
                    "`set KEY = VALUE [where now() < MICROSECONDS]` or `counter KEY`",
                    text,
                ));
            }
        };

        Ok(Statement { key: parse_key(key)?, value, before })
    }
}

/// Parses the words after the `=` in a statement that sets `key`.
fn parse_expression(key: &str, words: &[&str]) -> Result<Expression, InvalidValue> {
    match words {
        ["now()"] => Ok(Expression::Now),
        ["rand()"] => Ok(Expression::Random),
        ["uuid()"] => Ok(Expression::Uuid),
        [text] if text.starts_with('\'') => Ok(Expression::Literal(Arc::from(&text[1..]))),
        [number] if number.parse::<i64>().is_ok() => Ok(Expression::Literal(Arc::from(*number))),
        [own, sign @ ("+" | "-"), amount] if *own == key => {
            let amount = if *sign == "-" { format!("-{amount}") } else { (*amount).to_string() };
            let wrong = || InvalidValue::new("an integer of 64 bits", &amount);
            Ok(Expression::Sum(amount.parse().map_err(|_| wrong())?))
        }
        _ => Err(InvalidValue::new(
            format!("now(), rand(), uuid(), a 'text', an integer or `{key} + 1`"),
            words.join(" "),
        )),
    }
}

fn parse_key(word: &str) -> Result<Arc<str>, InvalidValue> {
    let fits = |letter: char| letter.is_alphanumeric() || "/_-.@:".contains(letter);
    if !word.chars().all(fits) || word.len() > KEY_BYTES_MAX {
        return Err(InvalidValue::new(
            format!("a key of letters, digits and / _ - . @ :, at most {KEY_BYTES_MAX} bytes"),
            word,
        ));
    }
    Ok(Arc::from(word))
}

/// Splits a statement into words. A string literal is one word that keeps only its opening quote.
fn split_words(text: &str) -> Result<Vec<String>, InvalidValue> {
    let mut words = Vec::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let (word, after) = match rest.strip_prefix('\'') {
            Some(quoted) => {
                split_literal(quoted).ok_or_else(|| InvalidValue::new("a closing quote", text))?
            }
            None => {
                let end = rest.find(char::is_whitespace).unwrap_or(rest.len());
                (rest[..end].to_string(), &rest[end..])
            }
        };
        words.push(word);
        rest = after.trim_start();
    }
    Ok(words)
}

/// Reads a string literal, starting just after its opening quote. Returns the word and the
/// remaining text, or `None` if the literal isn't closed.
fn split_literal(mut rest: &str) -> Option<(String, &str)> {
    let mut word = String::from('\'');
    loop {
        let (part, after_quote) = rest.split_once('\'')?;
        word.push_str(part);

        // Two quotes in a row stand for one, and do not close the literal.
        let Some(after_second) = after_quote.strip_prefix('\'') else {
            return Some((word, after_quote));
        };
        word.push('\'');
        rest = after_second;
    }
}

#[cfg(test)]
mod tests {
    use rand_xoshiro::rand_core::SeedableRng;

    use super::*;

    fn statement(text: &str) -> Statement {
        text.parse().unwrap_or_else(|error| panic!("{text}: {error}"))
    }

    fn row(text: &str, now: u64, seed: u64) -> Row {
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(seed);
        statement(text).row(&mut ApplyContext { now, rng: &mut rng })
    }

    #[test]
    fn a_statement_is_parsed_and_printed_alike() {
        for text in [
            "set s/17 = now()",
            "set a = rand()",
            "set a = uuid() where now() < 12",
            "set a = 'it''s = where now() < 1 '",
            "set a = ''",
            "set a = a + 7",
            "set a = a - 9223372036854775808",
        ] {
            assert_eq!(statement(text).to_string(), text);
        }
        assert_eq!(statement("  counter   hits "), statement("set hits = hits + 1"));
        assert_eq!(statement("set a = -7").to_string(), "set a = '-7'");
    }

    #[test]
    fn a_malformed_statement_is_refused_with_what_was_expected() {
        for (text, expected) in [
            ("", "expected `set KEY"),
            ("drop a", "expected `set KEY"),
            ("set a", "expected `set KEY"),
            ("set a = b", "expected now()"),
            ("set a = b + 1", "or `a + 1`"),
            ("set a = 1 2", "expected now()"),
            ("set a = a + x", "an integer of 64 bits, got \"x\""),
            ("set a = a - -9", "an integer of 64 bits"),
            ("set a = 'x", "a closing quote"),
            ("set a;b = 1", "a key of letters"),
            ("set a = 1 where now() < soon", "microseconds since 1970, got \"soon\""),
            ("set a = 1 where rand() < 1", "expected now()"),
        ] {
            let error = text.parse::<Statement>().expect_err(text).to_string();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    #[test]
    fn statements_that_use_the_clock_or_randomness_are_not_deterministic() {
        for text in ["counter a", "set a = 1", "set a = 'now()'"] {
            assert!(statement(text).is_deterministic(), "{text}");
            assert_eq!(row(text, 1, 1), row(text, 2, 2), "{text}");
        }
        let uuid = "set a = uuid()";
        for text in ["set a = now()", "set a = rand()", uuid, "set a = 1 where now() < 2"] {
            assert!(!statement(text).is_deterministic(), "{text}");
            assert_ne!(row(text, 1, 1), row(text, 2, 2), "{text}");
            assert_eq!(row(text, 1, 1), row(text, 1, 1), "{text}");
        }
        assert_eq!(row("counter a where now() < 2", 2, 1), Row::Nothing);
        let Row::Value(id) = row(uuid, 1, 1) else { panic!("it writes a value") };
        assert_eq!((id.len(), id.as_bytes()[14]), (36, b'4'), "{id}");
    }
}
