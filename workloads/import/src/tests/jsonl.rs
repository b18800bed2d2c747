//! Tests the JSON-lines format with valid, truncated, inconsistent and mutated files.

use proptest::prelude::*;
use splitbrain_history::jsonl::Writer;
use splitbrain_history::operation::{
    ClientId, Consistency, Key, NodeId, Op, Outcome, Reason, Reply, Value,
};
use splitbrain_history::verdict::{Judgement, Verdict};
use splitbrain_history::*;

use crate::tests::read_registers as read;

/// A file with every kind of operation and outcome.
pub(crate) const FILE: &str = r#"{"history":1,"workload":"register","nodes":3}
{"seq":0,"us":1520,"client":3,"node":"n1","invoke":{"write":{"key":"r3","value":7}}}
{"seq":1,"us":1900,"client":3,"ok":"written"}
{"seq":2,"us":2000,"client":4,"node":"n2","waited":300,"invoke":{"read":{"key":"r3"}}}
{"seq":3,"us":2500,"client":4,"info":"timeout"}
{"seq":4,"us":2600,"client":5,"node":"n2","invoke":{"compare-and-set":{"key":"r3","expect":7,"value":8}}}
{"seq":5,"us":2700,"client":5,"ok":{"compared":{"swapped":true,"observed":7}}}
{"seq":6,"us":2800,"client":5,"node":"n2","invoke":{"delete":{"key":"é"}}}
{"seq":7,"us":2900,"client":5,"fail":"no-leader"}
{"seq":8,"us":3000,"client":5,"final":true,"invoke":{"read":{"key":"r3"}}}
{"seq":9,"us":3100,"client":6,"node":"n3","final":true,"invoke":{"list":{"prefix":"r","consistency":"local"}}}
{"seq":10,"us":3200,"client":5,"ok":{"read":null}}
{"seq":11,"us":3300,"client":6,"ok":{"listed":[8]}}
{"end":{"events":12}}
"#;

fn judge(history: &History) -> Vec<Judgement> {
    consistency_checker::check::check_run(history).judgements
}

fn read_text(text: &str) -> Result<History, HistoryError> {
    jsonl::read(text.as_bytes())
}

/// Returns the error for a file with these lines after its header.
fn error(lines: &str) -> String {
    let text = format!("{{\"history\":1,\"workload\":\"register\",\"nodes\":3}}\n{lines}\n");
    read_text(&text).expect_err("an error").to_string()
}

#[test]
fn a_file_round_trips() {
    let history = read_text(FILE).unwrap();
    assert!(history.complete);
    assert_eq!(history.operations.len(), 6);
    assert!(history.operations[4].is_final() && !history.operations[0].is_final());
    assert_eq!(String::from_utf8(jsonl::write(&history, Vec::new()).unwrap()).unwrap(), FILE);
}

#[test]
fn the_writer_writes_the_documented_format() {
    let header = Header::new("register", 3);
    let mut writer = Writer::new(Vec::new(), header).unwrap();
    let stamp = |seq, us| Timestamp { seq, at: Micros(us) };
    let key = Key::new("r3");
    let (write, read) = (
        Op::Write { key: key.clone(), value: Value(7) },
        Op::Read { key, consistency: Consistency::Linearizable },
    );
    writer
        .invoke(stamp(0, 1520), ClientId(3), Some(NodeId(1)), Origin::Load(Micros(0)), &write)
        .unwrap();
    writer.complete(stamp(1, 1900), ClientId(3), &Outcome::Ok(Reply::Written)).unwrap();
    writer
        .invoke(stamp(2, 2000), ClientId(4), Some(NodeId(2)), Origin::Load(Micros(300)), &read)
        .unwrap();
    let timeout = Outcome::Info(Reason::new("timeout"));
    writer.complete(stamp(3, 2500), ClientId(4), &timeout).unwrap();
    let text = String::from_utf8(writer.finish().unwrap()).unwrap();
    let expected: Vec<&str> = FILE.lines().take(5).chain(["{\"end\":{\"events\":4}}"]).collect();
    assert_eq!(text.lines().collect::<Vec<_>>(), expected);
}

#[test]
fn a_file_truncated_after_its_header_is_read_but_never_passes() {
    let header = FILE.find('\n').unwrap() + 1;
    let answer = r#""ok":{"read":null}}"#;
    let answered = FILE.find(answer).unwrap() + answer.len();
    for length in header..FILE.len() - 1 {
        let history = jsonl::read(&FILE.as_bytes()[..length]).unwrap();
        // The loop stops short of the final line feed, because the trailer is complete even without
        // it.
        assert!(!history.complete, "{length}");
        // A read finds a key absent after two writes. That's a violation as soon as the read's
        // response is in the file.
        for judgement in judge(&history) {
            let expected = if judgement.checker == "linearizable" && length >= answered {
                Verdict::Fail
            } else {
                Verdict::Unknown
            };
            assert_eq!(judgement.verdict, expected, "{length}: {judgement:?}");
            assert!(judgement.summary.contains("truncated"), "{}", judgement.summary);
        }
    }
    for length in 1..header - 1 {
        let error = jsonl::read(&FILE.as_bytes()[..length]).unwrap_err().to_string();
        assert!(error.contains("truncated inside its header"), "{length}: {error}");
    }
}

#[test]
fn a_trailer_with_a_wrong_count_is_rejected() {
    let error = read_text(&FILE.replace("\"events\":12", "\"events\":13")).unwrap_err().to_string();
    insta::assert_snapshot!(
        error,
        @"line 14, column 2: the trailer counts 13 events, but there are 12: lines are missing or duplicated, so the history cannot be checked"
    );
}

#[test]
fn other_files_and_misspelled_fields_get_specific_errors() {
    let rejection = |text: &str| read(&mut text.as_bytes()).unwrap_err().to_string();
    let errors = [
        rejection("[{\"name\": \"a\"}, {\"name\": \"b\"}]"),
        rejection("# the plan of a run\nsuite: smoke\n"),
        rejection("{:name 1}"),
        error(r#"{"seq":0,"us":1,"client":1,"invoke":{"read":{"kee":"r"}}}"#),
        error(r#"{"seq":0,"us":1,"client":1,"invoke":{"write":{"value":1}}}"#),
    ];
    insta::assert_snapshot!(errors.join("\n"), @r##"
    line 1, column 2: not a history: expected an event such as {"process": 0, "type": "invoke", "f": "read", "value": null}, got {"name" "a"}
      = help: docs/reference/checkers.md says which events are supported
    line 1, column 1: not a history: expected a header such as {"history":1,"workload":"register","nodes":3}, a line of jepsen.util, or EDN, got "# the plan of a run"
    line 1, column 1: not a history: expected an event such as {:process 0, :type :invoke, :f :read, :value nil}, got {:name 1}
      = help: docs/reference/checkers.md says which events are supported
    line 2, column 50: unknown field `kee`, expected `key` or `consistency`
    line 2, column 56: missing field `key`
    "##);
}

#[test]
fn an_empty_file_is_an_error_and_an_empty_history_is_undecided() {
    let empty = read(&mut "".as_bytes()).unwrap_err().to_string();
    insta::assert_snapshot!(
        empty,
        @"the file is empty: expected a history"
    );
    let none = "{\"history\":1,\"workload\":\"set\",\"nodes\":3}\n{\"end\":{\"events\":0}}\n";
    for judgement in judge(&read_text(none).unwrap()) {
        assert_eq!(judgement.verdict, Verdict::Unknown);
        assert_eq!(judgement.summary, "the history is empty: it has no operations");
    }
}

#[test]
fn a_history_of_an_unknown_workload_is_not_judged() {
    let history = read_text(&FILE.replace("\"register\"", "\"juggling\"")).unwrap();
    let judgements = judge(&history);
    assert_eq!(judgements.len(), 1);
    assert_eq!(judgements[0].verdict, Verdict::Unknown);
    assert!(judgements[0].summary.contains("\"juggling\""), "{}", judgements[0].summary);
}

#[test]
fn inconsistencies_are_reported_with_their_line() {
    let invoke = |seq: u32, client: u32| {
        format!(r#"{{"seq":{seq},"us":1,"client":{client},"invoke":{{"read":{{"key":"r"}}}}}}"#)
    };
    let info = |seq: u32| format!(r#"{{"seq":{seq},"us":1,"client":1,"info":"timeout"}}"#);
    let errors = [
        error(&info(0)),
        error(&[invoke(0, 1), invoke(1, 1)].join("\n")),
        error(&[invoke(0, 1), info(1), invoke(2, 1)].join("\n")),
        error(&[invoke(5, 1), invoke(5, 2)].join("\n")),
        error(&[invoke(0, 1), r#"{"seq":1,"us":1,"client":1,"ok":"written"}"#.into()].join("\n")),
        error(r#"{"seq":0,"us":1,"client":1,"invoke":{"read":{"key":"r"}},"colour":"red"}"#),
        error(r#"{"seq":0,"us":1,"client":1,"invoke":{"reed":{"key":"r"}}}"#),
        error(r#"{"seq":0,"us":1,"client":1,"node":"x1","invoke":{"read":{"key":"r"}}}"#),
        error(r#"{"seq":0,"us":1,"client":1}"#),
        error(r#"{"us":1,"client":1,"ok":"written"}"#),
        error("{\"end\":{\"events\":0}}\n{\"end\":{\"events\":0}}"),
        error("nonsense"),
        read_text("{\"history\":9,\"clocks\":4}\n").unwrap_err().to_string(),
        read_text("{\"history\":1,\"workload\":\"set\",\"nodes\":3,\"x\":1}\n")
            .unwrap_err()
            .to_string(),
        jsonl::read(&b"{\"history\":1,\"workload\":\"set\",\"nodes\":3}\n{\"seq\xff\":0}\n"[..])
            .unwrap_err()
            .to_string(),
        read(&mut "{:process 1, :type :invoke}\n".as_bytes()).unwrap_err().to_string(),
        read(&mut "<html>\n".as_bytes()).unwrap_err().to_string(),
    ];
    insta::assert_snapshot!(errors.join("\n"), @r#"
    line 2, column 17: client c1 completes an operation that it never invoked
      = help: a line before this one may be missing
    line 3, column 17: client c1 invokes an operation, but its operation from line 2 is still open
    line 4, column 17: client c1 continues, but its operation from line 3 ended with "info" and may still be running
      = help: continue with a new client number
    line 3, column 2: expected a "seq" greater than 5 (the previous event's), got 5
    line 3, column 28: this response does not match the operation "read r"
    line 2, column 65: unknown field `colour`, expected one of `seq`, `us`, `client`, `node`, `via`, `final`, `rewrite`, `backup`, `probe`, `waited`, `invoke`, `ok`, `fail`, `info`, `end`
    line 2, column 43: unknown name `reed`, expected one of `read`, `write`, `compare-and-set`, `delete`, `list`, `increment`, `add`, `read-siblings`, `write-siblings`, `append`, `read-list`, `enqueue`, `dequeue`, `read-queue`, `acquire`, `renew`, `release`, `write-guarded`, `read-guarded`, `watch`, `send`, `poll`, `transaction`, `once`
    line 2, column 38: expected a node such as "n1", got "x1"
    line 2, column 1: expected exactly one of "invoke", "ok", "fail" and "info"
    line 2, column 1: expected "seq", "us" and "client"
    line 3, column 1: expected nothing after the trailer of line 2
    line 2, column 2: this line is not JSON
    line 1, column 1: expected a history of version 1, got version 9
      = help: use the release of splitbrain that wrote the history
    line 1, column 43: unknown field `x`, expected one of `history`, `workload`, `nodes`, `without_clients`, `consistency`
    line 2, column 6: expected UTF-8
    line 1, column 1: expected an event with :f, got {:process 1, :type :invoke}
    line 1, column 1: not a history: expected a header such as {"history":1,"workload":"register","nodes":3}, a line of jepsen.util, or EDN, got "<html>"
    "#);
}

#[test]
fn an_endless_line_is_rejected_before_it_fills_memory() {
    let mut text = b"{\"history\":1,\"workload\":\"set\",\"nodes\":3}\n".to_vec();
    text.resize(jsonl::LINE_MAX * 2, b' ');
    let error = jsonl::read(&text[..]).unwrap_err().to_string();
    assert!(error.contains("the line is longer than 67108864 bytes"), "{error}");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, ..ProptestConfig::default() })]

    #[test]
    fn no_changed_file_makes_the_reader_or_a_checker_panic(
        edits in prop::collection::vec((any::<prop::sample::Index>(), edit()), 1..4)
    ) {
        let mut lines: Vec<Vec<u8>> =
            FILE.lines().map(|line| line.as_bytes().to_vec()).collect();
        for (line, edit) in edits {
            let at = line.index(lines.len());
            match edit {
                Edit::Drop => { lines.remove(at); }
                Edit::Repeat => lines.insert(at, lines[at].clone()),
                Edit::Swap => { let last = lines.len() - 1; lines.swap(at, last); }
                Edit::Byte(index, byte) => {
                    if !lines[at].is_empty() {
                        let index = index.index(lines[at].len());
                        lines[at][index] = byte;
                    }
                }
            }
            if lines.is_empty() { break; }
        }
        let text = lines.join(&b'\n');
        if let Ok((history, _)) = read(&mut &text[..]) {
            for judgement in judge(&history) {
                prop_assert!(!judgement.summary.contains("crashed"), "{}", judgement.summary);
            }
        }
    }
}

#[derive(Clone, Debug)]
enum Edit {
    Drop,
    Repeat,
    Swap,
    Byte(prop::sample::Index, u8),
}

fn edit() -> impl Strategy<Value = Edit> {
    let digit = prop::sample::select(b"0123456789{}\"n,x\xff".to_vec());
    prop_oneof![
        Just(Edit::Drop),
        Just(Edit::Repeat),
        Just(Edit::Swap),
        (any::<prop::sample::Index>(), digit).prop_map(|(index, byte)| Edit::Byte(index, byte)),
    ]
}
