//! Finds the whole number that a user meant, for advice. For example, `1,000` and `1e3` both mean
//! 1000. If the text could mean something else, we suggest nothing.

use super::units::scaled;

/// The ways to say "per second" after a rate.
const PER_SECOND: [&str; 7] = ["/s", "/sec", "/second", "ops/s", "ops/sec", "qps", "rps"];

/// Returns the whole number that `text` stands for, as the value of `key`.
pub(super) fn meant(text: &str, key: &str) -> Option<u64> {
    let end = text.find(|c: char| c.is_alphabetic() || c == '/').unwrap_or(text.len());
    let (number, suffix) = text.split_at(end);

    let product = scaled(&without_separators(number.trim_end())?, factor(suffix, key)?)?;
    product.is_exact.then_some(product.integer)
}

/// Returns what a suffix multiplies a number by. A unit is only dropped if the key already has it.
fn factor(suffix: &str, key: &str) -> Option<u64> {
    let is_own_unit =
        key.rsplit('-').next() == Some(suffix) || (key == "rate" && PER_SECOND.contains(&suffix));
    match suffix {
        "k" | "K" => Some(1000),
        _ if suffix.is_empty() || is_own_unit => Some(1),
        _ => 10_u64.checked_pow(suffix.strip_prefix(['e', 'E'])?.parse().ok()?),
    }
}

/// Removes thousands separators. Returns `None` for `1,5` and `1.000`, whose meaning depends on the
/// country.
fn without_separators(number: &str) -> Option<String> {
    if number.split_once('.').is_some_and(|(_, fraction)| fraction.len() == 3) {
        return None;
    }

    let groups: Vec<&str> = number.split([',', '_', ' ', '\'', '\u{a0}', '\u{202f}']).collect();
    let is_grouped = groups[1..].iter().all(|group| group.len() == 3);
    is_grouped.then(|| groups.concat())
}

#[cfg(test)]
mod tests {
    use super::meant;

    #[test]
    fn advice_has_the_value_that_was_written_or_none() {
        for text in ["1,000", "1_000", "1 000", "1e3", "1k", "1000.0", "1000/s", "1,000 ops/s"] {
            assert_eq!(meant(text, "rate"), Some(1000), "{text}");
        }
        assert_eq!(meant("1.5k", "rate"), Some(1500));
        assert_eq!(meant("10 clients", "clients"), Some(10));
        assert_eq!(meant("500ms", "within-ms"), Some(500));

        for text in ["1,5", "1.000", "2.5", "1M", "60/min", "10-20", "5s", "50%", "-3", "k", ""] {
            assert_eq!(meant(text, "rate"), None, "{text}");
        }
        assert_eq!(meant("5s", "within-ms"), None);
    }
}
