//! Importer tests that need binary or generated input, or that inspect the converted operations.
//! All other tests are text cases in `tests/cases/import/`.

pub(crate) mod fuzz;
mod garbage;
mod jepsen;
mod jsonl;
mod log;

use consistency_checker::check::{Assessment, Options, check};
use proptest::prelude::*;
use splitbrain_history::operation::{Outcome, Reason};
use splitbrain_history::verdict::Verdict;
use strum::IntoEnumIterator as _;

use super::*;

/// Reads a register history in any format.
pub(crate) fn read_registers(input: &mut dyn BufRead) -> Result<(History, Format), HistoryError> {
    match open(input, &ReadOptions { nil_read: Some(NilRead::Absent), ..ReadOptions::default() })? {
        (ParsedHistory::Operations(history), format) => Ok((history, format)),
        (other, _) => panic!("{other:?}"),
    }
}

/// Checks a history at its strongest level. A checker's panic fails the test.
pub(crate) fn assess(history: &ParsedHistory) -> Assessment {
    let assessment =
        check(history, None, Options { summarize_levels: true, ..Options::default() }).unwrap();
    assert!(
        assessment.judgements.iter().all(|judgement| !judgement.summary.contains("crashed:")),
        "{assessment:?}"
    );
    assessment
}

fn error(bytes: &[u8]) -> String {
    read(&mut &*bytes, &ReadOptions::default()).unwrap_err().to_string()
}

#[test]
fn tagged_records_with_crlf_and_a_byte_order_mark_are_read() {
    let records = "#jepsen.history.Op{:index 0, :time 5, :type :invoke, :process 0, :f :write, :value 3}\r\n\
        #jepsen.history.Op{:index 1, :time 9, :type :info, :process :nemesis, :f :start-partition, \
        :value [:isolated {\"n1\" #{\"n2\"}}]}\r\n\
        #jepsen.history.Op{:index 2, :time 9, :type :ok, :process 0, :f :write, :value 3, \
        :error #object[java.net.ConnectException 0x1f \"refused\"], :latency ##NaN, :debug #inst \"2026\"}\r\n";
    for text in [records.to_string(), format!("\u{feff}{records}")] {
        let (history, format) = open(&mut text.as_bytes(), &ReadOptions::default()).unwrap();
        assert_eq!((format, history.model()), (Format::JepsenEdn, ModelName::Register));
        assert_eq!((history.operations(), assess(&history).verdict), (1, Verdict::Pass));
    }
}

#[test]
fn keys_and_times_that_cannot_be_compared_are_refused() {
    let file = |keys: [&str; 2], times: [&str; 2]| {
        let events = keys.into_iter().zip(times).flat_map(|(key, time)| {
            ["invoke", "ok"].map(|kind| {
                format!("{{:process 0 :type :{kind} :f :write :value [{key} 1] :time {time}}}\n")
            })
        });
        error(events.collect::<String>().as_bytes())
    };

    for (error, line, cause) in [
        (file(["7", r#""7""#], ["1", "2"]), 3, "both as a number and as the text"),
        (file(["7", "7"], [r#""10:00:01.123""#; 2]), 1, "needs a date"),
        (file(["7", "7"], ["1", r#""2027-01-09T10:00:01Z""#]), 3, "an earlier one is a number"),
    ] {
        assert!(error.contains(&format!("line {line}")) && error.contains(cause), "{error}");
    }
}

#[test]
fn a_plume_file_may_have_crlf_and_empty_lines() {
    let lost_update = "r(4,0,0,10)\r\nr(4,0,1,11)\r\nw(4,8,0,10)\r\n\r\nw(4,9,1,11)";
    let (history, _) = open(&mut lost_update.as_bytes(), &ReadOptions::default()).unwrap();
    let at = |level: &str| check(&history, level.parse().ok(), Options::default()).unwrap();
    assert_eq!(at("causal").verdict, Verdict::Pass);
    let found = &at("snapshot-isolation").judgements[0].found;
    assert_eq!(found.keys().map(|kind| kind.name()).collect::<Vec<_>>(), ["lost-update"]);
}

/// Not a text case, because the brute-force checker cannot confirm it: the drain's dequeues overlap in time, and
/// only their client's order shows the violation.
#[test]
fn a_fifo_drain_that_overlaps_an_enqueue_must_keep_the_order() {
    let log = "0 :invoke :enqueue 1\n0 :ok :enqueue 1\n0 :invoke :enqueue 2\n1 :invoke :drain nil\n\
        0 :ok :enqueue 2\n1 :ok :drain [2 1]\n2 :invoke :enqueue 3\n2 :ok :enqueue 3";
    let options = ReadOptions { model: Some(ModelName::FifoQueue), ..ReadOptions::default() };
    let reason = assess(&open(&mut log.as_bytes(), &options).unwrap().0).reason();
    assert!(reason.starts_with("out-of-order: "), "{reason}");
}

#[test]
fn binary_and_wrapped_files_are_rejected_with_help() {
    let errors = [
        error(b"\x1f\x8b\x08\x00\x00\x00"),
        error(b"JEPSEN\x00\x00\x00\x01"),
        error(b"\xc0\xff\xee"),
        error(br#"{"history": [{"process": 0, "type": "invoke"}]}"#),
    ];
    insta::assert_snapshot!(errors.join("\n"), @r#"
    line 1, column 1: not a history: expected a header such as {"history":1,"workload":"register","nodes":3}, a line of jepsen.util, or EDN, got a gzip file
      = help: unpack it first
    line 1, column 1: not a history: expected a header such as {"history":1,"workload":"register","nodes":3}, a line of jepsen.util, or EDN, got binary data
      = help: convert Jepsen's history.fressian or test.jepsen to EDN first
    line 1, column 1: not a history: expected a header such as {"history":1,"workload":"register","nodes":3}, a line of jepsen.util, or EDN, got binary data
      = help: convert Jepsen's history.fressian or test.jepsen to EDN first
    line 1, column 1: not a history: expected a header such as {"history":1,"workload":"register","nodes":3}, a line of jepsen.util, or EDN, got the JSON object "{\"history\": [{\"process\": 0, \"type\": \"inv" around the events
      = help: keep only the array, for example with jq .history
    "#);
}

#[test]
fn the_open_operations_of_a_process_are_limited() {
    let invocations = "{:type :invoke, :f :write, :value 1}\n".repeat(2000);
    insta::assert_snapshot!(error(invocations.as_bytes()), @"
    line 1002, column 1: more than 1000 operations of one process are open, the first since line 1
      = help: give each client its own :process
    ");
}

#[test]
fn a_jepsen_log_is_read_as_one_register() {
    let log = "INFO  jepsen.util - 0\t:invoke\t:write\t3\n\
               INFO  jepsen.util - 1\t:invoke\t:cas\t[3 4]\n\
               INFO  jepsen.util - 0\t:ok\t:write\t3\n\
               INFO  jepsen.util - 1\t:fail\t:cas\t[3 4]\n\
               INFO  jepsen.util - 0\t:invoke\t:read\tnil\n\
               INFO  jepsen.util - 0\t:ok\t:read\tnil\n\
               INFO  jepsen.util - 1\t:invoke\t:write\t5\n\
               INFO  jepsen.util - 1   :info   :write  :timed-out\n";
    let (history, format) = read_registers(&mut log.as_bytes()).unwrap();
    assert_eq!(format, Format::JepsenLog);
    let seen: Vec<String> = history
        .operations
        .iter()
        .map(|operation| format!("{} {:?}", operation.op, operation.outcome))
        .collect();
    insta::assert_snapshot!(seen.join("\n"), @r#"
    write register=3 Ok(Written)
    cas register 3->4 Fail(Reason("fail"))
    read register Ok(Read(None))
    write register=5 Info(Reason("timed-out"))
    "#);
    let failures = log.replace(":cas\t[3 4]", ":cas\t[3 4 5]");
    let error = read_registers(&mut failures.as_bytes()).unwrap_err().to_string();
    assert_eq!(error, "line 2, column 21: expected two values, [from to], got :cas [3 4 5]");
}

#[test]
fn spacing_and_line_prefixes_do_not_change_a_log() {
    let logs = [
        "INFO jepsen.util - 0 :invoke :write  3\n\
         INFO\tjepsen.util\t-\t0 :ok :write 3\n\
         INFO  jepsen.util - :nemesis\t:info\t:start\tnil\n\
         INFO  jepsen.util - 1 :invoke :read nil\n\
         INFO  jepsen.util - 1 :ok :read 3\n",
        "2015-01-02 10:11:12,123 INFO  jepsen.util - 0\t:invoke\t:write\t3\n\
         2015-01-02 10:11:12,124 INFO  jepsen.util - 0\t:ok\t:write\t3\n\
         :nemesis :info :start nil\n\
         2015-01-02 10:11:12,125 INFO  jepsen.util - 1\t:invoke\t:read\tnil\n\
         2015-01-02 10:11:12,126 INFO  jepsen.util - 1\t:ok\t:read\t3\n",
        "0\t:invoke\t:write\t3\n0\t:ok\t:write\t3\n:nemesis\t:info\t:start\tnil\n\
         1\t:invoke\t:read\tnil\n1\t:ok\t:read\t3\n",
    ];
    let read = |log: &str| {
        let (parsed, format) = open(&mut log.as_bytes(), &ReadOptions::default()).unwrap();
        assert_eq!(format, Format::JepsenLog);
        let ParsedHistory::Operations(history) = parsed else { panic!("{log}") };
        history.operations
    };
    let first = read(logs[0]);
    assert_eq!(first.len(), 2);
    assert_eq!(first, read(logs[1]));
    assert_eq!(first, read(logs[2]));
}

#[test]
fn a_failed_write_in_a_log_had_no_effect() {
    let log =
        "INFO  jepsen.util - 0\t:invoke\t:write\t3\nINFO  jepsen.util - 0\t:fail\t:write\t3\n";
    let (history, _) = read_registers(&mut log.as_bytes()).unwrap();
    assert_eq!(history.operations[0].outcome, Outcome::Fail(Reason::new("fail")));
}

const LOG: &str = "INFO  jepsen.util - 0\t:invoke\t:read\tnil\n\
     INFO  jepsen.util - 1\t:invoke\t:write\t3\n\
     INFO  jepsen.util - 1\t:ok\t:write\t3\n\
     INFO  jepsen.util - 0\t:ok\t:read\t3\n\
     INFO  jepsen.util - 4\t:invoke\t:cas\t[3 0]\n\
     INFO  jepsen.util - 4\t:fail\t:cas\t[3 0]\n";

/// Small files in other tools' formats, for several models.
const FOREIGN: [&str; 5] = [
    "; a register\n[{:process 0, :type :invoke, :f :write, :value 1}\n \
     {:process -1, :type :invoke, :f :cas, :value [1 2], :time 1000}\n \
     {:process :nemesis, :type :info, :f :start}\n \
     {:process 0, :type :ok, :f :write, :value 1}\n \
     {:process -1, :type :fail, :f :cas, :value [1 2], :error {:cause {:n 1}}}\n \
     {:process 0, :type :invoke, :f :read, :value 7}\n \
     {:process 0, :type :ok, :f :read, :value 1}\n \
     {:process 0, :type :invoke, :f :read, :value nil}\n \
     {:process 0, :type :ok, :f :read, :value nil}\n \
     {:process 0, :type :invoke, :f :write, :value 2}\n \
     {:process 0, :type :info, :f :write, :value 2}]",
    "{:process 0, :type :invoke, :f :write, :value [5 1]}\n\
     {:process 0, :type :ok, :f :write, :value [5 1]}\n\
     {:process 0, :type :invoke, :f :cas, :value [5 [1 3]]}\n\
     {:process 0, :type :ok, :f :cas, :value [5 [1 3]]}\n\
     {:process 0, :type :invoke, :f :read, :value [5 nil]}\n\
     {:process 0, :type :ok, :f :read, :value [5 3]}\n",
    "{:process 0, :type :invoke, :f :append, :key \"0\", :value \"x 0 y\"}\n\
     {:process 0, :type :ok, :f :append, :key \"0\", :value \"x 0 y\"}\n\
     {:process 0, :type :invoke, :f :put, :key \"0\", :value \"x\"}\n\
     {:process 1, :type :invoke, :f :get, :key \"0\", :value nil}\n\
     {:process 1, :type :ok, :f :get, :key \"0\", :value \"\"}\n",
    "[{:type :invoke, :f :txn, :value [[:read :x nil] [:write :y 1]], :process 3}\n\
     {:type :ok, :f :txn, :value [[:read :x 0] [:write :y 1]], :process 3}\n\
     {:type :invoke, :f :txn, :value [[:read :y nil]], :process 3}\n\
     {:type :ok, :f :txn, :value [[:read :y 0]], :process 3}]",
    "({:process 0, :type :invoke, :f :acquire} {:process 0, :type :ok, :f :acquire}\n\
     {:process 1, :type :invoke, :f :acquire} {:process 1, :type :ok, :f :acquire}\n\
     {:process 0, :type :invoke, :f :release} {:process 0, :type :info, :f :release})",
];

#[test]
fn formats_and_models_are_detected_and_converted() {
    let reports = FOREIGN.map(|file| {
        // The transactions' registers start at 0, which only an explicit `knossos` format implies.
        let format = file.contains(":txn").then_some(Format::Knossos);
        let options =
            ReadOptions { format, nil_read: Some(NilRead::Absent), ..ReadOptions::default() };
        let (parsed, format) = open(&mut file.as_bytes(), &options).unwrap();
        let assessment = assess(&parsed);
        let anomaly = assessment.decisive().and_then(|judgement| judgement.anomalies.first());
        let explained = match &parsed {
            ParsedHistory::Model(history) => anomaly.map(|anomaly| history.explain(anomaly)),
            ParsedHistory::Operations(_) => None,
        };
        let mut text = format!(
            "{} of a {}, {} operations: {}",
            format.name(),
            parsed.model().name(),
            parsed.operations(),
            if assessment.verdict == Verdict::Pass { "possible" } else { "impossible" }
        );
        if let ParsedHistory::Operations(history) = &parsed {
            for operation in &history.operations {
                text += &format!(
                    "\n  {} {}-{:?} {} {:?}",
                    operation.client,
                    operation.invoked.seq,
                    operation.completed.map(|stamp| stamp.seq),
                    operation.op,
                    operation.outcome
                );
            }
        }
        for call in explained.iter().flat_map(|explained| &explained.calls) {
            let mark = if call.is_refused { ">" } else { " " };
            text +=
                &format!("\n{mark} {} {}-{:?} {}", call.client, call.began, call.ended, call.text);
        }
        for line in explained.iter().flat_map(|explained| &explained.sentences) {
            text += &format!("\n  {line}");
        }
        text
    });
    insta::assert_snapshot!(reports.join("\n"), @r#"
    knossos of a register, 5 operations: impossible
      c0 2-Some(5) write register=1 Ok(Written)
      c1 3-Some(6) cas register 1->2 Fail(Reason("{:cause {:n 1}}"))
      c0 7-Some(8) read register Ok(Read(Some(Value(1))))
      c0 9-Some(10) read register Ok(Read(None))
      c0 11-None write register=2 Info(Reason("info"))
    jepsen-edn of a register, 3 operations: possible
      c0 1-Some(2) write 5=1 Ok(Written)
      c0 3-Some(4) cas 5 1->3 Ok(Compared { swapped: true, observed: Some(Value(1)) })
      c0 5-Some(6) read 5 Ok(Read(Some(Value(3))))
    porcupine-kv of a key-value, 3 operations: impossible
      c0 1-Some(2) append 0 "x 0 y": ok
    > c1 4-Some(5) get 0: ""
      No order explains these operations: c1's "get 0: """ must take effect before line 5, and cannot.
      In the state "x 0 y", c1's "get 0: """ is impossible.
    knossos of a multi-register, 2 operations: impossible
      init 0-Some(1) write x=0, write y=0 Ok(Transacted { succeeded: true, results: [Done, Done] })
      c3 3-Some(4) read x, write y=1 Ok(Transacted { succeeded: true, results: [Read(Some(Value(0))), Done] })
      c3 5-Some(6) read y Ok(Transacted { succeeded: true, results: [Read(Some(Value(0)))] })
    knossos of a mutex, 3 operations: impossible
      c0 1-Some(2) acquire: ok
    > c1 3-Some(4) acquire: ok
      No order explains these operations: c1's "acquire: ok" must take effect before line 4, and cannot.
      In the state held, c1's "acquire: ok" is impossible.
    "#);
}

#[test]
fn options_are_applied_and_incompatible_ones_are_rejected() {
    let text = "{:process 0, :type :invoke, :f :read}\n{:process 0, :type :ok, :f :read, :value 7}";
    let decide = |initial: Option<&str>, format, model| {
        let options = ReadOptions {
            format,
            model,
            initial: initial.map(str::to_string),
            ..ReadOptions::default()
        };
        open(&mut text.as_bytes(), &options)
            .map(|(parsed, _)| assess(&parsed).verdict == Verdict::Pass)
            .map_err(|error| error.to_string())
    };
    assert_eq!(decide(Some("7"), None, None), Ok(true));
    assert_eq!(decide(None, None, None), Ok(false));
    assert_eq!(decide(Some("0"), None, None), Ok(false));
    assert_eq!(decide(Some("x"), None, None), Ok(false));
    let errors = [
        decide(Some("x"), None, Some(ModelName::Mutex)),
        decide(None, None, Some(ModelName::Mutex)),
        decide(None, Some(Format::JepsenLog), None),
        decide(None, Some(Format::Jsonl), None),
        decide(Some("1"), Some(Format::Jsonl), None),
    ];
    let errors = errors.map(Result::unwrap_err);
    insta::assert_snapshot!(errors.join("\n"), @r#"
    --initial: expected free or held, for a mutex, got "x"
    line 1, column 1: expected acquire or release, the functions of a lock, got :read
    line 1, column 1: expected an event such as "0 :invoke :write 1", got "{:process 0, :type :invoke, :f :read}"
      = help: keep only the jepsen.util lines
    line 1, column 2: this line is not JSON
    in a jsonl history every key starts without a value
      = help: omit --initial
    "#);
}

#[test]
fn inconsistent_events_are_reported_with_line_and_column() {
    let event = |rest: &str| format!("{{:process 0, {rest}}}\n");
    let invoke = event(":type :invoke, :f :write, :value 1");
    let files = [
        format!("{}{invoke}", event(":type :ok, :f :write, :value 1")),
        format!("{invoke} {invoke}"),
        format!("{invoke}{}", event(":type :ok, :f :read, :value 1")),
        format!("{invoke}{}", event(":type :maybe, :f :write")),
        event(":type :invoke, :f :cas, :value 3"),
        event(":type :invoke, :f :frobnicate, :value 3"),
        event(":type :invoke, :f :put, :value 3"),
        "{:process [1], :type :invoke, :f :read}".to_string(),
        "; nothing\n".to_string(),
        "[1 2]".to_string(),
        "[{:process 0, :type :invoke, :f :txn, :value [[:rd 1 2]]}]".to_string(),
    ];
    let errors = files.map(|file| {
        open(&mut file.as_bytes(), &ReadOptions::default()).map(|_| file).unwrap_err().to_string()
    });
    insta::assert_snapshot!(errors.join("\n"), @r#"
    line 1, column 1: process 0 completes an operation that it never invoked
      = help: a line before this one may be missing
    line 2, column 2: process 0 still has an open operation from line 1
    line 2, column 1: :read does not match the :write that was invoked in line 1
    line 2, column 1: expected :invoke, :ok, :fail or :info as :type, got :maybe
    line 1, column 1: expected two values, [from to], got :cas 3
    line 1, column 1: expected a function of a known model (read, write, cas, delete; get, put, append; txn; insert; acquire, release; add, broadcast; transfer; enqueue, dequeue, drain; generate; send, poll), got :frobnicate
    line 1, column 1: expected an event with :key, got :put
    line 1, column 1: expected a number or a name as :process, got [1]
    the history is empty: expected at least one event
    line 1, column 2: not a history: expected an event such as {:process 0, :type :invoke, :f :read, :value nil}, got 1
      = help: docs/reference/checkers.md says which events are supported
    line 1, column 2: expected a :txn of steps such as [[:read :x nil] [:write :y 1]], got :txn [:rd 1 2]
    "#);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, ..ProptestConfig::default() })]

    #[test]
    fn no_bytes_make_the_reader_panic(bytes in prop::collection::vec(any::<u8>(), 0..400)) {
        for format in Format::iter().map(Some).chain([None]) {
            let _ = open(&mut &bytes[..], &ReadOptions { format, ..ReadOptions::default() });
        }
    }

    #[test]
    fn no_changed_file_of_another_tool_makes_the_reader_or_a_checker_panic(
        file in prop::sample::select(FOREIGN.to_vec()),
        edits in prop::collection::vec((any::<prop::sample::Index>(), any::<prop::sample::Index>(), 0..4_u8), 1..6)
    ) {
        let mut bytes = file.as_bytes().to_vec();
        for (from, to, edit) in edits {
            let (from, to) = (from.index(bytes.len()), to.index(bytes.len()));
            let (from, to) = (from.min(to), from.max(to));
            match edit {
                0 => { bytes.drain(from..to); }
                1 => { let copy = bytes[from..to].to_vec(); bytes.splice(to..to, copy); }
                2 => bytes[from] = b"{}[]()\"#;:\\ 0-n"[to % 15],
                _ => bytes.swap(from, to),
            }
            if bytes.is_empty() { break; }
        }
        if let Ok((parsed, _)) = open(&mut &bytes[..], &ReadOptions::default()) {
            assess(&parsed);
        }
    }
}
