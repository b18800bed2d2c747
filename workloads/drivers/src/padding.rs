//! The option `--value-size BYTES`, which pads the values that a driver writes with leading zeros.
//!
//! For example, `--value-size 4` writes 7 as `0007`, which [`crate::integer`] parses back.

use std::sync::LazyLock;

use crate::usage;

/// The option's value, or 0 without it.
static VALUE_SIZE: LazyLock<usize> = LazyLock::new(|| {
    let mut args = std::env::args().skip_while(|arg| arg != OPTION);
    if args.next().is_none() {
        return 0;
    }
    args.next().and_then(|bytes| bytes.parse().ok()).unwrap_or_else(|| usage("--value-size BYTES"))
});

const OPTION: &str = "--value-size";

/// Returns the arguments without `--value-size BYTES`. Only a driver that pads may call this, so that
/// the others refuse the option.
pub fn take_option(mut args: Vec<String>) -> Vec<String> {
    // Refuse an invalid size now, and not at the first write.
    LazyLock::force(&VALUE_SIZE);
    if let Some(at) = args.iter().position(|arg| arg == OPTION) {
        args.drain(at..at + 2);
    }
    args
}

/// Formats a value for a store that keeps text.
pub fn padded(value: i64) -> String {
    padded_to(value, *VALUE_SIZE)
}

/// Returns the text to store beside a value that must stay a number, or `None` without the option.
pub fn padding(value: i64) -> Option<String> {
    (*VALUE_SIZE > 0).then(|| padded(value))
}

fn padded_to(value: i64, size: usize) -> String {
    // `format!` panics on a width above 65,535.
    let sign = if value < 0 { "-" } else { "" };
    let digits = value.unsigned_abs().to_string();
    let zeros = "0".repeat(size.saturating_sub(sign.len() + digits.len()));
    format!("{sign}{zeros}{digits}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::integer;

    #[test]
    fn a_padded_value_has_the_size_and_parses_back() {
        assert_eq!(padded_to(7, 0), "7");
        assert_eq!(padded_to(-7, 4), "-007");
        assert_eq!(padded_to(123_456, 4), "123456");

        let large = padded_to(i64::MIN, 100_000);
        assert_eq!(large.len(), 100_000);
        assert_eq!(integer(large.as_bytes()).unwrap(), i64::MIN);
    }
}
