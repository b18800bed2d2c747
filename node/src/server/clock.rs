//! The two clocks of a node.
//!
//! The *steady* clock is monotonic and counts from the node's start. Timers and leases use it, so
//! it includes time during which the machine is suspended. The *wall* clock can step, and no
//! protection depends on it.
//!
//! `--clock-control FILE` skews both. The file is read before every reading of a clock:
//!
//! ```text
//! {"version":1,"rate":0.25,"wall-offset-ms":-5000,"steady-offset-ms":0}
//! ```
//!
//! `rate` is the speed of both clocks. When it changes, the steady clock continues from its current
//! value, and the wall clock is reset to the true time plus `wall-offset-ms`. `steady-offset-ms`
//! can only grow. A missing file means no skew.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::time::{ClockId, clock_gettime};
use serde::Deserialize;
use tracing::warn;

use crate::types::{Now, WallTime};

/// With a control file, the node wakes at least this often to read it.
const LOOK: Duration = Duration::from_millis(10);

/// Outside this range the node would stand still or only run timers.
const RATE: std::ops::RangeInclusive<f64> = 0.01..=100.0;

const VERSION: u32 = 1;

#[derive(Debug)]
pub(crate) struct Clock {
    started: Now,
    skew: Option<Mutex<Skew>>,
}

impl Clock {
    /// Starts the steady clock at zero.
    pub(crate) fn start(control: Option<&Path>) -> Result<Clock> {
        let started = since_boot()?;
        let skew = control.map(|file| {
            warn!("FAULTY CLOCK: this node's clocks are controlled by {}", file.display());
            Mutex::new(Skew::new(file.to_owned(), started))
        });
        Ok(Clock { started, skew })
    }

    /// The steady clock.
    pub(crate) fn now(&self) -> Result<Now> {
        let real = since_boot()?;
        let Some(skew) = &self.skew else { return Ok(real.saturating_sub(self.started)) };
        let mut skew = skew.lock().unwrap_or_else(PoisonError::into_inner);
        skew.look(real)?;
        Ok(skew.shows(real).saturating_sub(self.started))
    }

    pub(crate) fn wall(&self) -> WallTime {
        let real = WallTime::of_this_machine();
        let (Some(skew), Ok(boot)) = (&self.skew, since_boot()) else { return real };
        let ahead = skew.lock().unwrap_or_else(PoisonError::into_inner).wall_ahead(boot);
        WallTime(real.0.saturating_add_signed(ahead))
    }

    /// The real time until the steady clock reaches `due`.
    pub(crate) fn until(&self, due: Now) -> Result<Duration> {
        let left = due.saturating_sub(self.now()?);
        let Some(skew) = &self.skew else { return Ok(left) };
        let rate = skew.lock().unwrap_or_else(PoisonError::into_inner).control.rate;
        Ok(left.div_f64(rate).min(LOOK))
    }
}

fn since_boot() -> Result<Now> {
    let time = clock_gettime(ClockId::CLOCK_BOOTTIME).context("cannot read the clock")?;
    Ok(time.into())
}

/// The content of the control file.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct ClockControl {
    version: u32,
    #[serde(default = "one")]
    rate: f64,
    #[serde(default)]
    wall_offset_ms: i64,
    #[serde(default)]
    steady_offset_ms: u64,
}

fn one() -> f64 {
    1.0
}

#[derive(Debug)]
struct Skew {
    file: PathBuf,
    /// The file as it was last read.
    text: Vec<u8>,
    control: ClockControl,
    /// The real time of the last change of rate, and the steady clock at that time, without its
    /// offset.
    since: Now,
    showed: Now,
}

impl Skew {
    fn new(file: PathBuf, now: Now) -> Skew {
        let control =
            ClockControl { version: VERSION, rate: 1.0, wall_offset_ms: 0, steady_offset_ms: 0 };
        Skew { file, text: Vec::new(), control, since: now, showed: now }
    }

    /// Reads the file again, and applies any change.
    fn look(&mut self, real: Now) -> Result<()> {
        let text = match fs::read(&self.file) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            Err(error) => return Err(error).context(format!("{}", self.file.display())),
        };
        if text == self.text {
            return Ok(());
        }
        let shown = self.file.display();
        let control = match text.is_empty() {
            // The file was deleted. The steady clock keeps its offset, because it cannot go back.
            true => ClockControl { rate: 1.0, wall_offset_ms: 0, ..self.control },
            false => serde_json::from_slice::<ClockControl>(&text)
                .with_context(|| format!("--clock-control {shown}"))?,
        };
        let ClockControl { version, rate, steady_offset_ms, .. } = control;
        ensure!(
            version == VERSION,
            "--clock-control {shown}: expected version {VERSION}, got {version}"
        );
        ensure!(
            RATE.contains(&rate),
            "--clock-control {shown}: expected a rate of {} to {}, got {rate}",
            RATE.start(),
            RATE.end()
        );
        let least = self.control.steady_offset_ms;
        ensure!(
            steady_offset_ms >= least,
            "--clock-control {shown}: expected a steady-offset-ms of {least} or more, got \
             {steady_offset_ms}: a steady clock cannot go back"
        );
        self.showed = self.runs(real);
        self.since = real;
        (self.control, self.text) = (control, text);
        Ok(())
    }

    /// The steady clock without its offset.
    fn runs(&self, real: Now) -> Now {
        let passed = real.saturating_sub(self.since);
        match self.control.rate == 1.0 {
            true => self.showed + passed,
            false => self.showed + passed.mul_f64(self.control.rate),
        }
    }

    fn shows(&self, real: Now) -> Now {
        self.runs(real) + Duration::from_millis(self.control.steady_offset_ms)
    }

    /// In microseconds.
    fn wall_ahead(&self, real: Now) -> i64 {
        let passed = real.saturating_sub(self.since).as_micros() as f64;
        let drifted = (passed * (self.control.rate - 1.0)) as i64;
        self.control.wall_offset_ms.saturating_mul(1000).saturating_add(drifted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// A skew that starts ten seconds after the machine has booted.
    struct SkewFixture {
        dir: tempfile::TempDir,
        skew: Skew,
    }

    impl SkewFixture {
        fn new() -> SkewFixture {
            let dir = tempfile::tempdir().expect("a directory");
            let skew = Skew::new(dir.path().join("clock"), 10 * SECOND);
            SkewFixture { dir, skew }
        }

        fn tell(&mut self, at: Duration, text: &str) -> Result<()> {
            fs::write(self.dir.path().join("clock"), text).expect("it is written");
            self.skew.look(at)
        }
    }

    #[test]
    fn a_clock_without_a_control_file_shows_the_true_time() {
        let mut told = SkewFixture::new();
        told.skew.look(11 * SECOND).expect("there is no file");
        assert_eq!(
            (told.skew.shows(12 * SECOND), told.skew.wall_ahead(12 * SECOND)),
            (12 * SECOND, 0)
        );
        let clock = Clock::start(None).expect("a clock");
        let first = clock.now().expect("a time");
        assert!(first < SECOND && clock.now().expect("a time") >= first);
        assert_eq!(clock.until(Duration::ZERO).expect("a time"), Duration::ZERO);
    }

    #[test]
    fn a_rate_applies_from_its_change_and_the_steady_clock_never_goes_back() {
        let mut told = SkewFixture::new();
        told.tell(20 * SECOND, r#"{"version":1,"rate":0.25}"#).expect("a rate");
        assert_eq!(told.skew.shows(28 * SECOND), 22 * SECOND);
        assert_eq!(told.skew.wall_ahead(28 * SECOND), -6_000_000);
        told.tell(28 * SECOND, r#"{"version":1,"rate":4.0}"#).expect("a rate");
        assert_eq!(told.skew.shows(29 * SECOND), 26 * SECOND);
        told.tell(29 * SECOND, r#"{"version":1}"#).expect("healed");
        assert_eq!(told.skew.shows(29 * SECOND), 26 * SECOND);
        assert_eq!(told.skew.shows(30 * SECOND), 27 * SECOND);
        assert_eq!(told.skew.wall_ahead(30 * SECOND), 0, "the wall clock is set right");
    }

    #[test]
    fn offsets_move_the_wall_clock_both_ways_and_the_steady_clock_only_forward() {
        let mut told = SkewFixture::new();
        let text = r#"{"version":1,"wall-offset-ms":-3600000,"steady-offset-ms":5000}"#;
        told.tell(20 * SECOND, text).expect("offsets");
        assert_eq!(told.skew.shows(21 * SECOND), 26 * SECOND);
        assert_eq!(told.skew.wall_ahead(21 * SECOND), -3_600_000_000);
        let error = told.tell(22 * SECOND, r#"{"version":1}"#).expect_err("it would go back");
        assert!(error.to_string().contains("a steady clock cannot go back"), "{error}");
        let text = r#"{"version":1,"wall-offset-ms":1,"steady-offset-ms":5000}"#;
        told.tell(22 * SECOND, text).expect("offsets");
        assert_eq!(
            (told.skew.shows(22 * SECOND), told.skew.wall_ahead(22 * SECOND)),
            (27 * SECOND, 1000)
        );
    }

    #[test]
    fn an_invalid_control_file_is_an_error_with_the_reason() {
        for (text, reason) in [
            ("{}", "missing field `version`"),
            (r#"{"version":2}"#, "expected version 1, got 2"),
            (r#"{"version":1,"rate":0}"#, "expected a rate of 0.01 to 100"),
            (r#"{"version":1,"speed":2}"#, "unknown field `speed`"),
        ] {
            let error = format!("{:#}", SkewFixture::new().tell(SECOND, text).expect_err(text));
            assert!(error.contains(reason) && error.contains("--clock-control"), "{text}: {error}");
        }
    }
}
