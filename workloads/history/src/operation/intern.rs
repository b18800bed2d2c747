//! String values. Splitbrain's workloads write integers, but imported histories can also hold
//! values such as `"a"`.
//!
//! Checkers only compare values, so we intern each string as an integer from a reserved range. For
//! example, the first string that we see becomes `i64::MIN`, and the second `i64::MIN + 1`. The
//! table is global so that a [`Value`] can stay `Copy` and display itself.

use std::sync::{LazyLock, RwLock};

use rustc_hash::FxHashMap;

use super::Value;

/// Integers below this are reserved for interned strings.
const NUMBERS_BEGIN: i64 = i64::MIN + (1 << 32);

/// All strings that this process has interned. Entries are never removed.
static STRINGS: LazyLock<RwLock<Strings>> = LazyLock::new(RwLock::default);

#[derive(Default)]
struct Strings {
    all: Vec<String>,
    numbers: FxHashMap<String, i64>,
}

impl Value {
    /// Returns the value for an integer in a file. An integer in the reserved range is interned.
    #[inline]
    pub fn number(number: i64) -> Self {
        if number < NUMBERS_BEGIN { Value::intern(&number.to_string()) } else { Value(number) }
    }

    /// Returns the value for a string. Equal strings yield equal values.
    pub fn intern(string: &str) -> Self {
        let mut strings = STRINGS.write().unwrap_or_else(|error| error.into_inner());
        if let Some(number) = strings.numbers.get(string) {
            return Value(*number);
        }
        let number = i64::MIN + strings.all.len() as i64;
        strings.all.push(string.to_string());
        strings.numbers.insert(string.to_string(), number);
        Value(number)
    }

    /// Returns the string, if the value is an interned one.
    pub fn as_interned(self) -> Option<String> {
        if self.0 >= NUMBERS_BEGIN {
            return None;
        }
        let strings = STRINGS.read().unwrap_or_else(|error| error.into_inner());
        strings.all.get(self.0.wrapping_sub(i64::MIN) as usize).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interned_strings_compare_and_display_like_the_originals() {
        let (a, b) = (Value::intern("\"a\""), Value::intern("\"b\""));
        assert_eq!(a, Value::intern("\"a\""));
        assert_ne!(a, b);
        assert_eq!(format!("{a} {b} {}", Value::number(7)), "\"a\" \"b\" 7");
        assert_eq!(Value::number(i64::MIN).to_string(), i64::MIN.to_string());
    }
}
