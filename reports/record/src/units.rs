//! Formats durations, counts and sizes for display. All reports use these functions.

use splitbrain_history::Micros;

/// A length of time: `0.4 ms`, `412 ms`, `1.01 s`, `61.2 s`, `3m 04s`.
pub fn duration(length: Micros) -> String {
    let us = length.0;
    // Each range ends where rounding would add another digit.
    match us {
        0..9_950 => format!("{:.1} ms", us as f64 / 1e3),
        9_950..999_500 => format!("{:.0} ms", us as f64 / 1e3),
        999_500..9_995_000 => format!("{:.2} s", length.as_secs_f64()),
        9_995_000..119_950_000 => format!("{:.1} s", length.as_secs_f64()),
        _ => {
            let seconds = (us + 500_000) / 1_000_000;
            format!("{}m {:02}s", seconds / 60, seconds % 60)
        }
    }
}

/// Like [`duration`], but `at once` below 50 µs.
pub fn after(length: Micros) -> String {
    match length.0 {
        0..50 => "at once".to_string(),
        _ => duration(length),
    }
}

/// A time since the run started, to the millisecond: `14.970 s`.
pub fn moment(at: Micros) -> String {
    format!("{:.3} s", at.as_secs_f64())
}

/// The wall-clock time at `at`, such as `20:03:28.512`, for comparison with the nodes' logs.
/// Returns `None` unless `began` has the form `2026-12-23T20:03:26.512+00:00`.
pub fn time_of_day(began: &str, at: Micros) -> Option<String> {
    let began = chrono::DateTime::parse_from_rfc3339(began).ok()?;
    let (time, _days) =
        began.time().overflowing_add_signed(chrono::TimeDelta::microseconds(at.0.try_into().ok()?));
    Some(time.format("%H:%M:%S%.3f").to_string())
}

/// A time interval: `2.104 – 5.201 s`.
pub fn stretch(from: Micros, to: Micros) -> String {
    format!("{:.3} – {:.3} s", from.as_secs_f64(), to.as_secs_f64())
}

/// A count with thousands separators: `45,106`.
pub fn count(number: u64) -> String {
    let digits = number.to_string();
    let mut grouped = String::with_capacity(digits.len() + digits.len() / 3);
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            grouped.push(',');
        }
        grouped.push(digit);
    }
    grouped
}

/// A count with a noun, pluralized with `s`: `1 fault`, `3 faults`.
pub fn counted(number: u64, noun: &str) -> String {
    if number == 1 { format!("1 {noun}") } else { format!("{} {noun}s", count(number)) }
}

/// Space on a disk: `0.4 kB`, `63 kB`, `4.2 MB`, `1.3 GB`.
pub fn bytes(number: u64) -> String {
    let (number, unit) = match number {
        0..999_500 => (number as f64 / 1e3, "kB"),
        999_500..999_500_000 => (number as f64 / 1e6, "MB"),
        _ => (number as f64 / 1e9, "GB"),
    };
    let digits = usize::from(number < 9.95);
    format!("{number:.digits$} {unit}")
}

/// A rate per second, rounded to a whole number: `379/s`.
pub fn rate(number: u64, over: Micros) -> String {
    if over.0 == 0 {
        return "-".to_string();
    }
    format!("{}/s", count((number as f64 / over.as_secs_f64()).round() as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_has_about_three_significant_digits() {
        let cases = [
            (0, "0.0 ms"),
            (412, "0.4 ms"),
            (9_949, "9.9 ms"),
            (9_950, "10 ms"),
            (412_300, "412 ms"),
            (999_499, "999 ms"),
            (999_500, "1.00 s"),
            (1_012_000, "1.01 s"),
            (9_995_000, "10.0 s"),
            (61_240_000, "61.2 s"),
            (184_000_000, "3m 04s"),
        ];
        for (us, expected) in cases {
            assert_eq!(duration(Micros(us)), expected, "{us} us");
        }
    }

    #[test]
    fn counts_are_grouped_and_nouns_follow_the_number() {
        assert_eq!(count(0), "0");
        assert_eq!(count(999), "999");
        assert_eq!(count(45_106), "45,106");
        assert_eq!(count(1_234_567), "1,234,567");
        assert_eq!(counted(1, "fault"), "1 fault");
        assert_eq!(counted(0, "fault"), "0 faults");
        assert_eq!(counted(1_200, "fault"), "1,200 faults");
    }

    #[test]
    fn the_time_of_day_wraps_at_midnight() {
        let at = |began, us| time_of_day(began, Micros(us));
        assert_eq!(at("2026-12-23T20:03:26.512+00:00", 2_554_900).unwrap(), "20:03:29.066");
        assert_eq!(at("2026-12-23T23:59:59.900+01:00", 200_000).unwrap(), "00:00:00.100");
        assert_eq!(at("yesterday", 0), None);
    }

    #[test]
    fn moments_and_rates_have_one_form() {
        assert_eq!(moment(Micros(14_970_400)), "14.970 s");
        assert_eq!(stretch(Micros(2_104_000), Micros(5_201_000)), "2.104 – 5.201 s");
        assert_eq!(rate(3_790, Micros(10_000_000)), "379/s");
        assert_eq!(rate(1, Micros(0)), "-");
    }
}
