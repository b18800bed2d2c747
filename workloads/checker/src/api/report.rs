//! A check's result, and how it is printed.

use std::fmt;

use splitbrain_history::verdict::{AnomalyKind, Verdict};

use super::recorder::RecordedCall;

/// The result of [`check`](crate::check). `Display` gives the verdict and, for a violation, a small
/// counterexample.
#[derive(Clone, Debug)]
#[must_use = "a report fails no test by itself; call `assert_ok`"]
pub struct Report {
    verdict: Verdict,
    summary: String,
    counterexample: Option<Counterexample>,
}

/// The calls that show a violation.
#[derive(Clone, Debug)]
pub(super) struct Counterexample {
    pub(super) kind: AnomalyKind,
    /// The calls, in invocation order.
    pub(super) calls: Vec<ShownCall>,
    pub(super) sentences: Vec<String>,
}

#[derive(Clone, Debug)]
pub(super) struct ShownCall {
    /// The call's start and end event numbers, such as `12-15`.
    events: String,
    client: u32,
    text: String,
    /// Whether this is the call that reveals the violation.
    is_culprit: bool,
}

impl ShownCall {
    pub(super) fn new<I, O>(call: &RecordedCall<I, O>, text: String, is_culprit: bool) -> Self {
        let ended = call.ended().map_or_else(|| "?".to_string(), |ended| ended.to_string());
        ShownCall {
            events: format!("{}-{ended}", call.began),
            client: call.client,
            text,
            is_culprit,
        }
    }
}

impl Report {
    pub(super) fn pass(summary: String) -> Report {
        Report { verdict: Verdict::Pass, summary, counterexample: None }
    }

    pub(super) fn undecided(why: impl Into<String>) -> Report {
        Report { verdict: Verdict::Unknown, summary: why.into(), counterexample: None }
    }

    pub(super) fn fail(summary: String, counterexample: Counterexample) -> Report {
        Report { verdict: Verdict::Fail, summary, counterexample: Some(counterexample) }
    }

    pub(super) fn with_help(self, help: &str) -> Report {
        Report { summary: format!("{}\nhelp: {help}", self.summary), ..self }
    }

    /// Returns whether the calls are consistent.
    pub fn verdict(&self) -> Verdict {
        self.verdict
    }

    /// Returns the kind of anomaly that the report shows, if any.
    pub fn anomaly(&self) -> Option<AnomalyKind> {
        self.counterexample.as_ref().map(|counterexample| counterexample.kind)
    }

    /// Fails the test unless the verdict is a pass.
    ///
    /// # Panics
    ///
    /// Panics with the report's text if there is a violation or the check is undecided.
    #[track_caller]
    pub fn assert_ok(&self) {
        assert!(self.verdict == Verdict::Pass, "{self}");
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = match self.verdict {
            Verdict::Pass => "PASS",
            Verdict::Fail => "FAIL",
            Verdict::Unknown => "UNDECIDED",
        };
        write!(f, "{word}  {}", self.summary)?;
        let Some(Counterexample { kind, calls, sentences }) = &self.counterexample else {
            return Ok(());
        };

        writeln!(f, "\n\n{kind}: {}\n", kind.meaning())?;
        let width = calls.iter().map(|call| call.events.len()).max().unwrap_or(0);
        for ShownCall { events, client, text, is_culprit } in calls {
            let mark = if *is_culprit { '>' } else { ' ' };
            writeln!(f, "{mark} events {events:width$}  c{client}  {text}")?;
        }

        for sentence in sentences {
            write!(f, "\n{sentence}")?;
        }
        Ok(())
    }
}
