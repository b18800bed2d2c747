//! Times, percentages and rates, as they're written in suites.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::InvalidValue;

/// A duration in whole milliseconds, such as `500ms`, `3s`, `1.5s` or `1m30s`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Time(u32);

impl Time {
    /// The JSON Schema `format` for times.
    pub const FORMAT: &str = "time-span";
    /// The zero duration.
    pub const ZERO: Time = Time(0);
    /// The longest time that we accept. It's far above any suite limit, but small enough that
    /// adding several times can't overflow.
    pub const MAX: Time = Time(24 * 60 * 60 * 1000);

    /// Creates a time; saturates at [`Time::MAX`].
    pub const fn from_millis(millis: u32) -> Time {
        if millis > Time::MAX.0 { Time::MAX } else { Time(millis) }
    }

    /// Creates a time; saturates at [`Time::MAX`].
    pub const fn from_secs(secs: u32) -> Time {
        Time::from_millis(secs.saturating_mul(1000))
    }

    /// Normalizes nonstandard units, for example `2min` to `2m`.
    pub fn with_standard_unit(text: &str) -> Option<String> {
        let mut time = String::new();
        for (number, unit) in terms(text)? {
            time += number;
            time += standard_unit(unit)?;
        }
        time.parse::<Time>().is_ok().then_some(time)
    }

    /// Returns the number of milliseconds.
    pub const fn as_millis(self) -> u32 {
        self.0
    }

    /// Converts to a [`Duration`].
    pub const fn duration(self) -> Duration {
        Duration::from_millis(self.0 as u64)
    }

    /// Returns whether the time is zero.
    pub const fn is_zero(self) -> bool {
        self.0 == 0
    }

    /// Adds two times; saturates at [`Time::MAX`].
    pub const fn plus(self, other: Time) -> Time {
        Time::from_millis(self.0.saturating_add(other.0))
    }

    /// Subtracts a time; saturates at zero.
    pub const fn minus(self, other: Time) -> Time {
        Time(self.0.saturating_sub(other.0))
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let secs = self.0 / 1000;
        let millis = self.0 % 1000;
        let text = match (secs, millis) {
            (0, 1..) => format!("{millis}ms"),
            (_, 0) => format!("{secs}s"),
            _ => format!("{secs}.{}s", format!("{millis:03}").trim_end_matches('0')),
        };
        f.pad(&text)
    }
}

impl FromStr for Time {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        let expected = || InvalidValue::new("a time such as `500ms`, `3s`, `1.5s` or `1m`", text);

        let mut millis: u64 = 0;
        // Each unit must be smaller than the one before it, so `1m1m` is a typo and not a time.
        let mut smaller_units = UNITS.iter();
        for (number, unit) in terms(text).ok_or_else(expected)? {
            let (_, per_unit) =
                smaller_units.find(|(name, _)| *name == unit).ok_or_else(expected)?;
            let term = scaled(number, *per_unit).ok_or_else(expected)?;
            if !term.is_exact {
                return Err(InvalidValue::new("whole milliseconds", text));
            }
            millis = millis.saturating_add(term.integer);
        }

        if millis > u64::from(Time::MAX.0) {
            return Err(InvalidValue::new("a time of at most 24 h", text));
        }
        Ok(Time(millis as u32))
    }
}

/// The units of time with their milliseconds, largest first.
const UNITS: [(&str, u64); 4] = [("h", 3_600_000), ("m", 60_000), ("s", 1000), ("ms", 1)];

/// Splits a time such as `1m30s` into its numbers and their units. Returns `None` if one is missing.
fn terms(mut text: &str) -> Option<Vec<(&str, &str)>> {
    let mut terms = Vec::new();
    while terms.is_empty() || !text.is_empty() {
        let (number, rest) = split_unit(text)?;
        let unit;
        (unit, text) = rest.split_at(rest.find(|c: char| c.is_ascii_digit()).unwrap_or(rest.len()));
        terms.push((number, unit.trim_end()));
    }
    Some(terms)
}

/// Returns our name for a unit of time. `M` has none, since it can mean minutes or months.
fn standard_unit(unit: &str) -> Option<&'static str> {
    Some(match unit.to_lowercase().as_str() {
        "ms" | "msec" | "msecs" | "milli" | "millis" | "millisecond" | "milliseconds" => "ms",
        "s" | "sec" | "secs" | "second" | "seconds" => "s",
        "m" if unit == "m" => "m",
        "min" | "mins" | "minute" | "minutes" => "m",
        "h" | "hr" | "hrs" | "hour" | "hours" => "h",
        _ => return None,
    })
}

as_text!(Time, {
    "type": "string",
    "format": Time::FORMAT,
    "pattern": "^([0-9]+([.][0-9]+)? *(ms|s|m|h) *)+$",
    "examples": ["1s"],
});

/// A percentage with two decimal places, from `0%` to `100%`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Percent(u16);

impl Percent {
    /// 100 %.
    pub const WHOLE: Percent = Percent(10_000);

    /// Creates a percentage; saturates at [`Percent::WHOLE`].
    pub const fn from_hundredths(hundredths: u16) -> Percent {
        if hundredths > Percent::WHOLE.0 { Percent::WHOLE } else { Percent(hundredths) }
    }

    /// Returns the share in hundredths of a percent.
    pub fn hundredths(self) -> u16 {
        self.0
    }

    /// Returns the share as a fraction from 0 to 1.
    pub fn fraction(self) -> f64 {
        f64::from(self.0) / 10_000.0
    }
}

impl fmt::Display for Percent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let whole = self.0 / 100;
        let rest = self.0 % 100;
        let text = match rest {
            0 => format!("{whole}%"),
            _ => format!("{whole}.{}%", format!("{rest:02}").trim_end_matches('0')),
        };
        f.pad(&text)
    }
}

impl FromStr for Percent {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        let expected = || InvalidValue::new("a percentage from `0%` to `100%`", text);
        let (number, unit) = split_unit(text).ok_or_else(expected)?;
        if unit != "%" {
            return Err(expected());
        }

        let hundredths = scaled(number, 100).ok_or_else(expected)?;
        if !hundredths.is_exact {
            return Err(InvalidValue::new("at most two digits after the decimal point", text));
        }
        if hundredths.integer > u64::from(Percent::WHOLE.0) {
            return Err(expected());
        }
        Ok(Percent(hundredths.integer as u16))
    }
}

as_text!(Percent, { "type": "string", "pattern": "%$", "examples": ["10%"] });

/// The operations per second of all clients together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, JsonSchema)]
#[schemars(rename_all = "lowercase")]
pub enum Rate {
    /// As fast as the clients can go: each waits for its response (a closed loop).
    Max,
    /// This many per second, whether or not the target keeps up (an open loop).
    #[schemars(untagged)]
    PerSecond(u32),
}

impl Rate {
    /// Returns the operations per second, or `None` for [`Rate::Max`].
    pub fn per_second(self) -> Option<u32> {
        match self {
            Rate::PerSecond(rate) => Some(rate),
            Rate::Max => None,
        }
    }
}

impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Rate::PerSecond(rate) => rate.fmt(f),
            Rate::Max => f.pad("max"),
        }
    }
}

impl Serialize for Rate {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Rate::PerSecond(rate) => serializer.serialize_u32(*rate),
            Rate::Max => serializer.serialize_str("max"),
        }
    }
}

impl<'de> Deserialize<'de> for Rate {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = serde_json::Value::deserialize(deserializer)?;
        if value == "max" {
            return Ok(Rate::Max);
        }

        let number = value.as_u64().or_else(|| value.as_str()?.parse().ok());
        let expected = match number.map(u32::try_from) {
            Some(Ok(rate)) => return Ok(Rate::PerSecond(rate)),
            Some(Err(_)) => "a smaller number",
            None => "operations per second, such as `500`, or `max`",
        };
        Err(InvalidValue::new(expected, value).into_serde())
    }
}

/// Splits a quantity into its number and its unit. Returns `None` if either is missing.
fn split_unit(text: &str) -> Option<(&str, &str)> {
    let at = text.find(|c: char| !c.is_ascii_digit() && c != '.')?;
    let (number, unit) = text.split_at(at);
    (!number.is_empty()).then_some((number, unit.trim_start()))
}

/// The result of [`scaled`].
pub struct Product {
    /// The part before the decimal point.
    pub integer: u64,
    /// Whether the part after the decimal point is zero.
    pub is_exact: bool,
}

/// Multiplies a decimal number by `per_unit`. Returns `None` if the number is malformed or overflows.
pub fn scaled(number: &str, per_unit: u64) -> Option<Product> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if (number.contains('.') && fraction.is_empty()) || fraction.len() > 9 {
        return None;
    }

    let denominator = 10_u64.pow(fraction.len() as u32);
    let digits: u64 = format!("{whole}{fraction}").parse().ok()?;
    let product = digits.checked_mul(per_unit)?;
    Some(Product { integer: product / denominator, is_exact: product.is_multiple_of(denominator) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_round_trip_through_their_text() {
        for (text, millis, written) in [
            ("500ms", 500, "500ms"),
            ("3s", 3000, "3s"),
            ("1.5s", 1500, "1.5s"),
            ("1m", 60_000, "60s"),
            ("1m30s", 90_000, "90s"),
            ("1h 2m 3s 4ms", 3_723_004, "3723.004s"),
            ("0s", 0, "0s"),
            ("1.050s", 1050, "1.05s"),
        ] {
            let time: Time = text.parse().unwrap();
            assert_eq!(time, Time::from_millis(millis), "{text}");
            assert_eq!(time.to_string(), written);
            assert_eq!(time.to_string().parse(), Ok(time));
        }
    }

    #[test]
    fn malformed_times_are_refused() {
        for text in ["", "3", "s", "-3s", "3 days", "1.s", ".s", "1.0005s", "25h", "1e3s", "1.2.3s"]
        {
            assert!(text.parse::<Time>().is_err(), "{text}");
        }
    }

    #[test]
    fn the_units_of_a_time_descend() {
        for text in ["1m30", "30s1m", "1s1s", "23h61m", "1m-30s"] {
            assert!(text.parse::<Time>().is_err(), "{text}");
        }
    }

    #[test]
    fn advice_has_the_time_that_was_written_or_none() {
        for (text, advice) in [
            ("2min", Some("2m")),
            ("5MS", Some("5ms")),
            ("1 min 30 sec", Some("1m30s")),
            ("1M", None),
            ("1,5s", None),
            ("5us", None),
        ] {
            assert_eq!(Time::with_standard_unit(text).as_deref(), advice, "{text}");
        }
    }

    #[test]
    fn a_percent_stays_within_its_range() {
        assert_eq!("99.95%".parse(), Ok(Percent::from_hundredths(9995)));
        assert_eq!("100%".parse(), Ok(Percent::WHOLE));
        assert_eq!(Percent::from_hundredths(9990).to_string(), "99.9%");
        for text in ["101%", "-1%", "80", "80 percent", "99.999%"] {
            assert!(text.parse::<Percent>().is_err(), "{text}");
        }
    }
}
