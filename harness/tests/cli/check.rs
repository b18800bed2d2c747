//! Tests the output and exit codes of `splitbrain check` on other tools' histories.

use std::fs;
use std::path::Path;

use crate::support::{process, program};

const REGISTER: &str = "\
[{:process 0, :type :invoke, :f :write, :value 1}
 {:process 0, :type :ok, :f :write, :value 1}
 {:process 1, :type :invoke, :f :write, :value 2}
 {:process 1, :type :ok, :f :write, :value 2}
 {:process 0, :type :invoke, :f :write, :value 1}
 {:process 0, :type :ok, :f :write, :value 1}
 {:process 2, :type :invoke, :f :read, :value nil}
 {:process 2, :type :ok, :f :read, :value 2}]
";

const STRINGS: &str = r#"{:process 0, :type :invoke, :f :append, :key "0", :value "a"}
{:process 0, :type :ok, :f :append, :key "0", :value "a"}
{:process 1, :type :invoke, :f :append, :key "0", :value "b"}
{:process 0, :type :invoke, :f :get, :key "0", :value nil}
{:process 0, :type :ok, :f :get, :key "0", :value "b"}
"#;

/// Runs the command, and returns its exit code, stdout and stderr.
fn check(directory: &Path, arguments: &[&str]) -> (i32, String, String) {
    let plain = ["--charset", "ascii", "--color", "never"];
    program::run(directory, &[&["check"], arguments, &plain].concat())
}

fn directory() -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("register.edn"), REGISTER).unwrap();
    fs::write(directory.path().join("strings.txt"), STRINGS).unwrap();
    fs::write(directory.path().join("right.edn"), REGISTER.replace(":value 2}]", ":value 1}]"))
        .unwrap();
    fs::write(directory.path().join("cut.edn"), &REGISTER[..100]).unwrap();
    directory
}

#[test]
fn a_register_history_with_repeated_values_gets_a_confirmed_counterexample() {
    let directory = directory();
    let (code, stdout, stderr) = check(directory.path(), &["register.edn", "--timing"]);
    assert_eq!(code, 1, "{stdout}{stderr}");
    assert!(stderr.contains("checked in"), "{stderr}");
    insta::assert_snapshot!(stdout, @r#"
    history register.edn

    FAIL  not linearizable: 1 stale read
          consistency levels: sequential, but not linearizable: c2 missed register=1, which c0 had
          written before c2 began
          if the store guarantees less, check that: --consistency sequential

      workload    register, 3 clients
      operations  read 1 ok, 0 failed, 0 unknown; write 3 ok, 0 failed, 0 unknown
      format      knossos
      times       none in a known unit; each line counts as 0.001 s

    CHECKERS
      linearizable  fail     1 stale read
                             counted: keys 1, operations 4, searched-keys 1

    COUNTEREXAMPLE  stale read on "register": a read missed a write that had taken effect before the
                    read began
      proven by 3 of 4 operations
      sent     returned  client  node  request           response
      0.003 s  0.004 s   c1      -     write register=2  ok
      0.005 s  0.006 s   c0      -     write register=1  ok
      0.007 s  0.008 s   c2      -     read register     2 <- stale read

      c0 wrote register=1, acknowledged at 0.006 s; c2 read register=2 from 0.007 s to 0.008 s, although
      2 was there before 1 was sent, so 1 overwrote it.
      checked again by brute force: confirmed, no order of these 3 operations is possible, 3 tried

    exit 1: a violation was proven; see `splitbrain explain stale-read`
    "#);
    let (code, stdout, _) = check(directory.path(), &["right.edn"]);
    assert_eq!(code, 0, "{stdout}");
    assert!(stdout.contains("PASS"), "{stdout}");
}

#[test]
fn a_key_value_history_is_judged_by_its_model() {
    let directory = directory();
    let (code, stdout, _) = check(directory.path(), &["strings.txt"]);
    assert_eq!(code, 1, "{stdout}");
    insta::assert_snapshot!(stdout, @r#"
    history strings.txt

    FAIL  not linearizable: no order of the operations explains every response

      model       key-value
      format      porcupine-kv
      operations  3
      times       none in a known unit; each line counts as 0.001 s

    COUNTEREXAMPLE  proven by 3 operations of 3

      line 1-2   c0  append 0 "a": ok
      line 3 on  c1  append 0 "b", unknown
    > line 4-5   c0  get 0: "b"

      No order explains these operations: c0's "get 0: "b"" must take effect before line 5, and cannot.
      In the state "a", c0's "get 0: "b"" is impossible.
      In the state "ab", c0's "get 0: "b"" is impossible.

    exit 1: a violation was proven
    "#);
}

#[test]
fn the_report_mentions_an_index_that_does_not_order_the_events() {
    let directory = directory();
    let text = "\
{:process 4, :index 1, :type :invoke, :value [[:append k 7] [:r k]]}
{:process 4, :index 2, :type :ok, :value [[:append k 7] [:r k [7]]]}
{:process 5, :index 1, :type :invoke, :value [[:r k] [:append k 9]]}
{:process 5, :index 2, :type :ok, :value [[:r k [7 9]] [:append k 9]]}
";
    fs::write(directory.path().join("own.edn"), text).unwrap();
    let (code, stdout, stderr) = check(directory.path(), &["own.edn"]);
    assert_eq!(code, 1, "{stdout}{stderr}");
    insta::assert_snapshot!(stdout, @r#"
    history own.edn

    FAIL  not strict-serializable: 1 future read
          consistency levels: read-uncommitted, but not read-committed: a read returned a value before
          its write began
          if the store guarantees less, check that: --consistency read-uncommitted

      workload    append, 2 clients
      operations  transaction 2 ok, 0 failed, 0 unknown
      format      jepsen-edn
      order       by line, not by :index: several events have the :index 1
      times       none in a known unit; each line counts as 0.001 s

    CHECKERS
      list          pass     found a valid order of 2 appends and 2 reads of 1 list, key by key
                             counted: appends 2, lists 1, reads 2
      transactions  fail     1 future read
                             counted: transactions 2

    COUNTEREXAMPLE  future read on "k": a read returned a value before its write began
      proven by 1 of 2 operations
      sent     returned  client  node  request                response
      0.003 s  0.004 s   c5      -     read k, append 9 to k  [7 9] <- future read

      c5 read k=[7 9], appended 9 to k, acknowledged at 0.004 s: it saw 9 in k before its own step had
      appended 9.
      checked again by brute force: confirmed, no order of this operation is possible, 1 tried

    exit 1: a violation was proven; see `splitbrain explain future-read`
    "#);
    let (_, stdout, _) = check(directory.path(), &["own.edn", "right.edn"]);
    insta::assert_snapshot!(stdout, @"
    fail     own.edn  transactions: 1 future read (jepsen-edn, list-append); still read-uncommitted; order of events: by line, not by :index: several events have the :index 1
    pass     right.edn  knossos, register

    exit 1: a violation was proven
    ");
}

#[test]
fn several_files_have_one_line_each_and_the_worst_code() {
    let directory = directory();
    let (code, stdout, _) = check(directory.path(), &["right.edn", "register.edn", "cut.edn"]);
    assert_eq!(code, 1, "{stdout}");
    insta::assert_snapshot!(stdout, @"
    pass     right.edn  knossos, register
    fail     register.edn  linearizable: 1 stale read (knossos, register); still sequential
    unknown  cut.edn  linearizable: the history is truncated after 1 operation: its trailer is missing; no violation was found in the available part

    exit 1: a violation was proven
    ");
    let (code, stdout, _) = check(directory.path(), &["right.edn", "cut.edn"]);
    assert_eq!(code, 3, "{stdout}");
    let (code, stdout, _) = check(directory.path(), &["right.edn", "right.edn"]);
    assert_eq!(code, 0, "{stdout}");
}

#[test]
fn format_model_and_initial_value_can_be_given_and_a_mismatch_is_refused() {
    let directory = directory();
    let read =
        "{:process 0, :type :invoke, :f :read}\n{:process 0, :type :ok, :f :read, :value 7}\n";
    fs::write(directory.path().join("read.edn"), read).unwrap();
    let (code, stdout, _) = check(directory.path(), &["read.edn"]);
    assert_eq!(code, 1, "{stdout}");
    let (code, stdout, _) = check(directory.path(), &["read.edn", "--initial", "7"]);
    assert_eq!(code, 0, "{stdout}");
    let knossos = ["read.edn", "--format", "knossos", "--model", "cas-register", "--initial", "0"];
    let (code, stdout, _) = check(directory.path(), &knossos);
    assert_eq!(code, 1, "{stdout}");
    let (code, _, stderr) = check(directory.path(), &["read.edn", "--model", "mutex"]);
    assert_eq!(code, 2, "{stderr}");
    assert!(stderr.contains("line 1, column 1: expected acquire or release"), "{stderr}");
    let (code, _, stderr) = check(directory.path(), &["read.edn", "--model", "queue"]);
    assert_eq!(code, 2, "{stderr}");
}

/// A history in our format, with a stale read after two writes.
const OURS: &str = r#"{"history":1,"workload":"register","nodes":3}
{"seq":0,"us":1000,"client":1,"node":"n1","invoke":{"write":{"key":"r1","value":1}}}
{"seq":1,"us":2000,"client":1,"ok":"written"}
{"seq":2,"us":3000,"client":1,"node":"n1","invoke":{"write":{"key":"r1","value":2}}}
{"seq":3,"us":4000,"client":1,"ok":"written"}
{"seq":4,"us":9000,"client":2,"node":"n2","invoke":{"read":{"key":"r1"}}}
{"seq":5,"us":9500,"client":2,"ok":{"read":1}}
{"seq":6,"us":9600,"client":2,"node":"n2","final":true,"invoke":{"read":{"key":"r1"}}}
{"seq":7,"us":9700,"client":2,"ok":{"read":2}}
{"end":{"events":8}}
"#;

#[test]
fn a_history_is_checked_against_a_given_consistency_level() {
    let directory = directory();
    fs::write(directory.path().join("ours.jsonl"), OURS).unwrap();
    let judged = |level| check(directory.path(), &["ours.jsonl", "--consistency", level]);
    for (level, expected) in [
        ("bounded-staleness=4ms", 1),
        ("bounded-staleness=5ms", 0),
        ("consistent-prefix", 0),
        ("monotonic-reads", 0),
        ("bounded-staleness=0s", 2),
    ] {
        let (code, stdout, stderr) = judged(level);
        assert_eq!(code, expected, "{level}: {stdout}{stderr}");
    }
    let (_, stdout, _) = judged("bounded-staleness=4ms");
    assert!(stdout.contains("Even if reads can be 4ms old"), "{stdout}");
    assert!(stdout.contains("FAIL  not bounded-staleness=4ms: "), "{stdout}");
    let (_, stdout, _) = judged("bounded-staleness=5ms");
    assert!(stdout.contains("PASS  bounded-staleness=5ms: "), "{stdout}");
    let (code, _, stderr) =
        check(directory.path(), &["strings.txt", "--consistency", "monotonic-reads"]);
    assert_eq!(code, 2, "{stderr}");
}

#[test]
fn the_conflict_rule_comes_from_the_option_or_else_from_the_header() {
    let directory = directory();
    let history = r#"{"history":1,"workload":"register","nodes":1,"consistency":"eventual=last-writer-wins"}
{"seq":0,"us":0,"client":1,"invoke":{"write":{"key":"x","value":1}}}
{"seq":1,"us":1,"client":1,"ok":"written"}
{"seq":2,"us":2,"client":2,"invoke":{"write":{"key":"x","value":2}}}
{"seq":3,"us":3,"client":2,"ok":"written"}
{"seq":4,"us":4,"client":1,"final":true,"invoke":{"read":{"key":"x"}}}
{"seq":5,"us":5,"client":1,"ok":{"read":1}}
{"end":{"events":6}}
"#;
    fs::write(directory.path().join("skew.jsonl"), history).unwrap();
    for (options, expected) in [
        ("", 1),
        ("--consistency eventual", 1),
        ("--consistency eventual --conflicts any-concurrent", 0),
        ("--consistency causal --conflicts any-concurrent", 2),
    ] {
        let arguments: Vec<&str> = options.split_whitespace().chain(["skew.jsonl"]).collect();
        let (code, stdout, stderr) = check(directory.path(), &arguments);
        assert_eq!(code, expected, "{options}: {stdout}{stderr}");
    }
}

#[test]
fn the_directory_of_a_jepsen_test_is_found_through_its_link() {
    let directory = directory();
    let test = directory.path().join("store/etcd/20260101T000000");
    fs::create_dir_all(&test).unwrap();
    std::os::unix::fs::symlink(&test, directory.path().join("store/latest")).unwrap();
    assert_eq!(check(directory.path(), &["store"]).0, 2);
    fs::write(test.join("history.txt"), "0 :invoke :write 1\n0 :ok :write 1\n").unwrap();
    assert_eq!(check(directory.path(), &["store"]).0, 0);
    fs::write(test.join("history.edn"), REGISTER).unwrap();
    for path in ["store", "store/latest", "store/etcd/20260101T000000"] {
        let (code, stdout, stderr) = check(directory.path(), &[path]);
        assert!(code == 1 && stdout.contains("history.edn"), "{path}: {stdout}{stderr}");
    }
}

#[test]
fn an_ambiguous_file_is_refused_until_an_option_resolves_it() {
    let log = "0 :invoke :write 1\n0 :ok :write 1\n1 :invoke :read nil\n1 :ok :read 1\n\
               1 :invoke :read nil\n1 :ok :read nil\n";
    let directory = directory();
    fs::write(directory.path().join("nil.txt"), log).unwrap();
    let (code, _, stderr) = check(directory.path(), &["nil.txt"]);
    assert_eq!(code, 2);
    assert!(
        stderr.contains("line 6 can be read in two ways") && stderr.contains("--nil-read absent"),
        "{stderr}"
    );
    assert_eq!(check(directory.path(), &["nil.txt", "--nil-read", "absent"]).0, 1);
    assert_eq!(check(directory.path(), &["nil.txt", "--nil-read", "unknown"]).0, 0);
    let mut piped = process::command("sh");
    piped.args(["-c", r#"cat nil.txt | "$0" check /dev/stdin --nil-read absent"#, program::PATH]);
    assert_eq!(piped.current_dir(directory.path()).output().unwrap().status.code(), Some(1));
}
