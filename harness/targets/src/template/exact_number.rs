//! Carries a number through a JSON value without changing its digits.
//!
//! A JSON value holds `3.10` as the float 3.1, and rounds an integer beyond 64 bits. So a request's
//! body has the string `{3.10:number}` in its place, also in a saved plan, and [`Exact`] writes that
//! as `3.10`. No placeholder starts with a digit, so templates pass the string on unchanged.

use serde::{Serialize, Serializer};
use serde_json::Value as Json;
use serde_json::value::RawValue;

/// Returns the string that stands for a number, if JSON allows this spelling. It doesn't allow
/// `0x10` or `.5`, for example.
pub(crate) fn encode(digits: &str) -> Option<Json> {
    as_number(digits).map(|_| Json::String(format!("{{{digits}:number}}")))
}

/// Returns the number that a string from [`encode`] stands for.
pub(super) fn decode(text: &str) -> Option<&RawValue> {
    as_number(text.strip_prefix('{')?.strip_suffix(":number}")?)
}

fn as_number(digits: &str) -> Option<&RawValue> {
    let is_numeric = digits.starts_with(|c: char| c.is_ascii_digit() || c == '-');
    serde_json::from_str(digits).ok().filter(|_| is_numeric)
}

/// An expanded JSON template, which serializes with its numbers as they were written.
pub struct Exact<'j>(pub &'j Json);

impl Serialize for Exact<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Json::Array(items) => serializer.collect_seq(items.iter().map(Exact)),
            Json::Object(map) => {
                serializer.collect_map(map.iter().map(|(key, value)| (key, Exact(value))))
            }
            other => match other.as_str().and_then(decode) {
                Some(number) => number.serialize(serializer),
                None => other.serialize(serializer),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::template;

    #[test]
    fn a_number_keeps_its_digits_in_json_and_in_text() {
        let numbers = ["3.10", "-1e3", "123456789012345678901234567890"].map(encode);
        let body = template::json(&json!({ "a": numbers, "b": "{x:literal}" }), &|_| None);

        let sent = serde_json::to_string(&Exact(&body)).unwrap();
        assert_eq!(sent, r#"{"a":[3.10,-1e3,123456789012345678901234567890],"b":"{x}"}"#);
        assert_eq!(template::plain(&body["a"][0]), "3.10");
        assert_eq!(encode("0x10"), None);
    }
}
