//! Feeds gigabytes of garbage to every reader. Invalid input must be rejected within a few
//! megabytes, with a line and column. Valid input without client events must use little memory.

use std::io::{BufReader, Read, Write};

use rand::RngExt;
use splitbrain_history::jsonl;
use splitbrain_history::seed::Seed;
use splitbrain_history::testing::long_tests;
use strum::IntoEnumIterator as _;

use crate::{Format, ReadOptions, open};

const LENGTH: u64 = 1 << 30;

/// The most that a reader may consume before it fails: its longest line or form, plus a buffer.
const TAKEN_MAX: u64 = (jsonl::LINE_MAX + (1 << 20)) as u64;

/// A generated stream: `head`, followed by `unit` repeated.
struct Flood {
    head: Vec<u8>,
    unit: Vec<u8>,
    taken: u64,
}

impl Flood {
    fn new(head: &str, unit: &[u8]) -> Self {
        Flood { head: head.as_bytes().to_vec(), unit: unit.to_vec(), taken: 0 }
    }
}

impl Read for Flood {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let count = buffer.len().min((LENGTH - self.taken.min(LENGTH)) as usize);
        for (offset, byte) in (self.taken..).zip(&mut buffer[..count]) {
            let offset = offset as usize;
            *byte = match self.head.get(offset) {
                Some(byte) => *byte,
                None => self.unit[(offset - self.head.len()) % self.unit.len()],
            };
        }
        self.taken += count as u64;
        Ok(count)
    }
}

/// Returns the number of operations or the error, and the number of bytes consumed.
fn read(flood: Flood, format: Option<Format>) -> (Result<usize, String>, u64) {
    let mut input = BufReader::with_capacity(1 << 16, flood);
    let options = ReadOptions { format, ..ReadOptions::default() };
    let ended = open(&mut input, &options).map(|(parsed, _)| parsed.operations());
    (ended.map_err(|error| error.to_string()), input.get_ref().taken)
}

const HEADER: &str = "{\"history\":1,\"workload\":\"register\",\"nodes\":3}\n";
const EVENT: &str = "{:process 0, :type :invoke, :f :read, :value nil}\n";

/// Returns each kind of garbage: its description, its head and its repeated unit.
fn garbage() -> Vec<(&'static str, &'static str, Vec<u8>)> {
    let mut stream = Seed(20_261_121).stream("garbage");
    let random: Vec<u8> = (0..65_521).map(|_| stream.random_range(0..=255_u8)).collect();
    let letters: Vec<u8> = (0..65_521).map(|_| stream.random_range(b'a'..=b'z')).collect();
    vec![
        ("random bytes", "", random.clone()),
        ("random letters", "", letters.clone()),
        ("zeros", "", vec![0]),
        ("line feeds", "", b"\n".to_vec()),
        ("random bytes after a header", HEADER, random),
        ("one endless line after a header", HEADER, b" ".to_vec()),
        ("one endless key after a header", "{\"history\":1,\"", letters.clone()),
        (
            "an endless list in one event",
            "{\"history\":1,\"workload\":\"set\",\"nodes\":3}\n{\"seq\":0,\"ok\":{\"listed\":[0",
            b",0".to_vec(),
        ),
        ("nesting after a header", HEADER, b"[".to_vec()),
        (
            "the same event after a header",
            HEADER,
            b"{\"seq\":0,\"us\":1,\"client\":1,\"ok\":\"written\"}\n".to_vec(),
        ),
        ("vectors in vectors", "", b"[".to_vec()),
        ("maps in maps", "", b"{:a ".to_vec()),
        ("dropped forms", "", b"#_ ".to_vec()),
        ("tags of tags", "", b"#a ".to_vec()),
        ("an endless string", "[{:a \"", letters.clone()),
        ("an endless word", "[{:a ", letters.clone()),
        ("an endless comment", ";", letters),
        ("an endless vector", "[{:value [", b"0 ".to_vec()),
        ("the same invocation", "", EVENT.as_bytes().to_vec()),
        ("objects without a type", "", b"{\"process\":0,\"f\":\"read\"}\n".to_vec()),
        ("an endless array", "[{\"value\":[", b"0,".to_vec()),
        ("lines of a log", "INFO  jepsen.util - ", b"x\n".to_vec()),
        ("an endless line of a log", "INFO  jepsen.util - ", b"x".to_vec()),
    ]
}

#[test]
fn a_gigabyte_of_garbage_is_rejected_early_with_its_position() {
    // A debug build parses these for several seconds before it reaches the limit.
    let is_slow = |what: &str| what == "line feeds" || what.starts_with("an endless");
    for (what, head, unit) in garbage() {
        if is_slow(what) && !long_tests::are_wanted() {
            continue;
        }
        // Long tests try every reader; otherwise only the detected one.
        let named = Format::iter().map(Some).filter(|_| long_tests::are_wanted());
        for format in [None].into_iter().chain(named) {
            // A log may contain empty lines, so the reader can't reject this until the input ends.
            if what == "line feeds" && format == Some(Format::JepsenLog) {
                continue;
            }
            let (ended, taken) = read(Flood::new(head, &unit), format);
            let Err(error) = ended else {
                panic!("{what} as {format:?} is a history of {ended:?} operations")
            };
            assert!(taken < TAKEN_MAX, "{what} as {format:?}: {taken} bytes were read: {error}");
            assert!(error.starts_with("line "), "{what} as {format:?}: {error}");
            assert!(error.contains(", column ") && error.len() < 400, "{what} {format:?}: {error}");
        }
    }
}

#[test]
#[ignore = "reads three gigabytes"]
fn gigabytes_without_client_events_are_read_in_little_memory() {
    let nemesis = "{:process :nemesis, :type :info, :f :start, :value nil}\n";
    let cases = [
        ("events of the nemesis", nemesis, Some(Format::JepsenEdn)),
        ("the same in JSON", "{\"process\":\"nemesis\",\"type\":\"info\",\"f\":\"a\"}\n", None),
        ("empty lines of a log", "\n", Some(Format::JepsenLog)),
    ];
    for (what, unit, format) in cases {
        let (ended, taken) = read(Flood::new("", unit.as_bytes()), format);
        // The last event may be truncated.
        let is_read = ended.as_ref().is_ok_and(|operations| *operations == 0);
        let is_cut = ended.as_ref().is_err_and(|error| {
            error.contains("closed") || error.contains("truncated") || error.contains("empty")
        });
        assert!(is_read || is_cut, "{what}: {ended:?}");
        assert_eq!(taken, LENGTH, "{what}: {ended:?}");
    }
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let peak = status.lines().find(|line| line.starts_with("VmHWM")).unwrap_or_default();
    let peak: u64 =
        peak.split_whitespace().nth(1).and_then(|kb| kb.parse().ok()).unwrap_or(0) / 1024;
    assert!(peak < 256, "{peak} MB at most");
    let figure = format!("3 GiB without client events were read in at most {peak} MB\n");
    std::io::stderr().write_all(figure.as_bytes()).expect("stderr is open");
}
