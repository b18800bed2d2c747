//! Feeds damaged files to every reader. No reader may panic, and each error must name a line in the
//! file. `scripts/dev/fuzz-checker.sh 600 parsers` runs this for longer.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::panic::{AssertUnwindSafe, catch_unwind};

use anyhow::{anyhow, bail};
use rand::RngExt;
use rand::seq::IteratorRandom as _;
use splitbrain_history::HistoryError;
use splitbrain_history::seed::{Seed, Stream};
use splitbrain_history::testing::{Model, file, random};
use strum::IntoEnumIterator as _;

use super::{FOREIGN, LOG};
use crate::tests::jsonl::FILE;
use crate::{Format, ParsedHistory, ReadOptions, open};

/// Damages and reads one file. Returns whether it was rejected, or an error if the reader
/// misbehaved.
fn parser_case(stream: &mut Stream, case: usize) -> anyhow::Result<bool> {
    let mut bytes = whole(stream, case);
    for _ in 0..stream.random_range(0..5) {
        damage(stream, &mut bytes);
    }
    let format = match stream.random_range(0..4) {
        0 => Some(Format::iter().choose(stream).unwrap()),
        _ => None,
    };
    let text = || String::from_utf8_lossy(&bytes).into_owned();
    let read = || {
        let options = ReadOptions { format, ..ReadOptions::default() };
        let (parsed, _) = open(&mut &bytes[..], &options)?;
        match &parsed {
            ParsedHistory::Operations(history) => {
                drop(consistency_checker::check::check_run(history).judgements)
            }
            other => drop(crate::tests::assess(other)),
        }
        Ok(())
    };
    let error = match catch_unwind(AssertUnwindSafe(read)) {
        Err(_) => bail!("a panic, format {format:?}, of:\n{}", text()),
        Ok(Ok(())) => return Ok(false),
        Ok(Err(error)) => error,
    };
    let lines = bytes.split(|byte| *byte == b'\n').count() as u64;
    let is_clear = match &error {
        HistoryError::Malformed { line, column, what, .. } => {
            (1..=lines).contains(line) && *column > 0 && !what.is_empty()
        }
        _ => true,
    };
    let error = error.to_string();
    // The second line is the help.
    if is_clear && error.lines().count() <= 2 && error.chars().count() < 1000 {
        Ok(true)
    } else {
        Err(anyhow!("\"{error}\" is not clear, format {format:?}, of:\n{}", text()))
    }
}

/// Returns a valid file.
fn whole(stream: &mut Stream, case: usize) -> Vec<u8> {
    let known = [FILE, LOG].into_iter().chain(FOREIGN);
    match case % 9 {
        0 => file(&random(stream, Model::Set)).into_bytes(),
        1 => file(&random(stream, Model::Registers { keys: 2 })).into_bytes(),
        index => {
            known.skip(index - 2).map(|file| file.as_bytes().to_vec()).next().unwrap_or_default()
        }
    }
}

fn damage(stream: &mut Stream, bytes: &mut Vec<u8>) {
    if bytes.is_empty() {
        return;
    }
    let at = stream.random_range(0..bytes.len());
    let mut lines: Vec<Vec<u8>> = bytes.split(|byte| *byte == b'\n').map(<[u8]>::to_vec).collect();
    let (from, to) = (stream.random_range(0..lines.len()), stream.random_range(0..lines.len()));
    match stream.random_range(0..9) {
        // Truncate.
        0 => return bytes.truncate(at),
        // Reorder, duplicate or drop a line.
        1 => lines.swap(from, to),
        2 => lines.insert(to, lines[from].clone()),
        3 => {
            lines.remove(from);
        }
        // Replace a digit, to get a duplicate ID or an overflow.
        4 | 5 => {
            let digits: Vec<usize> =
                (0..bytes.len()).filter(|index| bytes[*index].is_ascii_digit()).collect();
            if digits.is_empty() {
                return;
            }
            let at = digits[stream.random_range(0..digits.len())];
            let number =
                ["0", "1", "-7", "18446744073709551615", "9e99", ""][stream.random_range(0..6)];
            bytes.splice(at..=at, number.bytes());
            return;
        }
        // Insert random bytes.
        6 => {
            let count = stream.random_range(1..20);
            let garbage: Vec<u8> = (0..count).map(|_| stream.random_range(0..=255_u8)).collect();
            bytes.splice(at..at, garbage);
            return;
        }
        7 => {
            bytes[at] = b"{}[]()\"#;:\\ 0-n\n"[stream.random_range(0..16)];
            return;
        }
        // Nest too deeply.
        _ => {
            let bracket = b"[{(\"#"[stream.random_range(0..5)];
            bytes.splice(at..at, std::iter::repeat_n(bracket, 300));
            return;
        }
    }
    *bytes = lines.join(&b'\n');
}

/// Reads damaged files, and returns how many were rejected.
fn rejected(seed: u64, cases: usize) -> usize {
    let mut stream = Seed(seed).stream("parsers");
    let is_rejected =
        |case: &usize| parser_case(&mut stream, *case).unwrap_or_else(|why| panic!("{why}"));
    (0..cases).filter(is_rejected).count()
}

#[test]
fn damaged_files_are_read_or_rejected_with_a_short_error() {
    let rejected = rejected(20_261_121, 6000);
    assert!((2000..5500).contains(&rejected), "{rejected} of 6000 were rejected");
}

/// Reads `SPLITBRAIN_FUZZ="parsers SEED CASES"`, and appends a line to the file `SPLITBRAIN_FUZZ_RECORD`.
#[test]
#[ignore = "runs the batch in SPLITBRAIN_FUZZ; see scripts/dev/fuzz-checker.sh"]
fn a_batch_of_random_files_is_read_or_rejected() {
    let batch = std::env::var("SPLITBRAIN_FUZZ").expect("SPLITBRAIN_FUZZ is set");
    let ["parsers", seed, cases] = batch.split_whitespace().collect::<Vec<_>>()[..] else {
        panic!("expected \"parsers\", a seed and a number");
    };
    let rejected = rejected(seed.parse().unwrap(), cases.parse().unwrap());

    let record = std::env::var("SPLITBRAIN_FUZZ_RECORD").expect("SPLITBRAIN_FUZZ_RECORD is set");
    let mut record = OpenOptions::new().create(true).append(true).open(record).unwrap();
    writeln!(record, "{batch} {rejected}").unwrap();
}
