//! How the values of switches are written, such as `on`, `50ms` or `after 3s`.

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

use strum::IntoEnumIterator;

use crate::settings::Standbys;

/// A way to write a switch's values.
pub(super) trait Syntax {
    type Value;

    /// Describes the allowed values to users.
    fn describe(&self) -> String;

    fn format(&self, value: &Self::Value) -> String;

    fn parse(&self, text: &str) -> Option<Self::Value>;
}

pub(super) const ON_OFF: Either = Either("on", "off");
pub(super) const NODES: Number<u16> = Number("a number of nodes such as 1 or 2", 0..=u16::MAX);
pub(super) const ENTRIES: Number<u64> = Number("a number such as 20000", 0..=u64::MAX);

/// The names of an enum's variants. The function returns a variant's duration, if it has one, which
/// then follows the name: `after 3s`.
pub(super) struct Words<T>(pub(super) fn(&mut T) -> Option<&mut Duration>);

/// Returns the syntax for an enum without durations.
pub(super) fn words<T>() -> Words<T> {
    Words(|_| None)
}

impl<T: Copy + IntoEnumIterator + Into<&'static str>> Syntax for Words<T> {
    type Value = T;

    fn describe(&self) -> String {
        let describe = |mut variant: T| {
            let duration = if self.0(&mut variant).is_some() { " <duration>" } else { "" };
            format!("{}{duration}", variant.into())
        };
        T::iter().map(describe).collect::<Vec<_>>().join(", ")
    }

    fn format(&self, value: &T) -> String {
        let mut variant = *value;
        let word: &str = variant.into();
        match self.0(&mut variant) {
            Some(duration) => format!("{word} {}", Time.format(duration)),
            None => word.to_string(),
        }
    }

    fn parse(&self, text: &str) -> Option<T> {
        let mut parts = text.splitn(2, ' ');
        let word = parts.next()?;
        let mut variant = T::iter().find(|variant| word == (*variant).into())?;
        match (self.0(&mut variant), parts.next()) {
            (Some(duration), Some(text)) => *duration = Time.parse(text)?,
            (None, None) => {}
            _ => return None,
        }
        Some(variant)
    }
}

/// The words for `true` and for `false`.
pub(super) struct Either(pub(super) &'static str, pub(super) &'static str);

impl Syntax for Either {
    type Value = bool;

    fn describe(&self) -> String {
        format!("{}, {}", self.0, self.1)
    }

    fn format(&self, value: &bool) -> String {
        if *value { self.0 } else { self.1 }.to_string()
    }

    fn parse(&self, text: &str) -> Option<bool> {
        [true, false].into_iter().find(|value| self.format(value) == text)
    }
}

/// A number's description and its range.
pub(super) struct Number<T>(pub(super) &'static str, pub(super) RangeInclusive<T>);

impl<T: Display + FromStr + PartialOrd> Syntax for Number<T> {
    type Value = T;

    fn describe(&self) -> String {
        self.0.to_string()
    }

    fn format(&self, value: &T) -> String {
        value.to_string()
    }

    fn parse(&self, text: &str) -> Option<T> {
        text.parse().ok().filter(|number| self.1.contains(number))
    }
}

/// A duration in milliseconds or seconds.
pub(super) struct Time;

impl Syntax for Time {
    type Value = Duration;

    fn describe(&self) -> String {
        "a duration such as 50ms or 3s".to_string()
    }

    fn format(&self, value: &Duration) -> String {
        let millis = value.as_millis();
        if millis > 0 && millis.is_multiple_of(1000) {
            format!("{}s", millis / 1000)
        } else {
            format!("{millis}ms")
        }
    }

    fn parse(&self, text: &str) -> Option<Duration> {
        let (digits, unit_millis) = match text.strip_suffix("ms") {
            Some(digits) => (digits, 1),
            None => (text.strip_suffix('s')?, 1000),
        };
        let number: u64 = digits.parse().ok()?;
        Some(Duration::from_millis(number.checked_mul(unit_millis)?))
    }
}

/// The word for `None`, and the syntax for all other values.
pub(super) struct Optional<S>(pub(super) &'static str, pub(super) S);

impl<S: Syntax> Syntax for Optional<S> {
    type Value = Option<S::Value>;

    fn describe(&self) -> String {
        format!("{}, or {}", self.0, self.1.describe())
    }

    fn format(&self, value: &Self::Value) -> String {
        value.as_ref().map_or(self.0.to_string(), |value| self.1.format(value))
    }

    fn parse(&self, text: &str) -> Option<Self::Value> {
        if text == self.0 { Some(None) } else { self.1.parse(text).map(Some) }
    }
}

/// `all`, or a list of distinct nodes.
pub(super) struct NodeList;

impl Syntax for NodeList {
    type Value = Standbys;

    fn describe(&self) -> String {
        "all, or nodes such as n1,n2".to_string()
    }

    fn format(&self, value: &Standbys) -> String {
        let Standbys::Named(nodes) = value else { return "all".to_string() };
        let names: Vec<String> = nodes.iter().map(|node| format!("n{node}")).collect();
        names.join(",")
    }

    fn parse(&self, text: &str) -> Option<Standbys> {
        if text == "all" {
            return Some(Standbys::All);
        }

        let numbers = text.split(',').map(|name| name.trim().strip_prefix('n')?.parse().ok());
        let mut nodes: Vec<u16> = numbers.collect::<Option<_>>()?;
        nodes.sort_unstable();
        let is_valid = nodes[0] != 0 && nodes.is_sorted_by(|left, right| left < right);
        is_valid.then_some(Standbys::Named(nodes))
    }
}

/// `even`, or the points at which ranges start.
pub(super) struct Splits;

impl Syntax for Splits {
    type Value = Vec<String>;

    fn describe(&self) -> String {
        "even, or keys or hash slots in ascending order such as g,p".to_string()
    }

    fn format(&self, value: &Vec<String>) -> String {
        if value.is_empty() { "even".to_string() } else { value.join(",") }
    }

    fn parse(&self, text: &str) -> Option<Vec<String>> {
        Some(if text == "even" { Vec::new() } else { text.split(',').map(String::from).collect() })
    }
}
