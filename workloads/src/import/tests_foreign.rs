//! Histories as other tools write them, of every model, made by hand after what their formats say.

use super::*;
use crate::import::ModelName;
use crate::judge::assess;
use crate::verdict::Verdict;

/// What is found out about a file: format, model, decision; and what is wrong with it.
pub(crate) fn told_as(text: &str, reading: &ReadOptions) -> Result<String, String> {
    let (recording, format) =
        open(&mut text.as_bytes(), reading).map_err(|error| error.to_string())?;
    let assessment = assess(&recording);
    let what = match assessment.verdict {
        Verdict::Pass => "possible".to_string(),
        Verdict::Unknown => format!("undecided, with {}", assessment.reason()),
        Verdict::Fail => {
            let mut why = String::from("impossible");
            for anomaly in assessment.judgements.iter().flat_map(|judgement| &judgement.anomalies) {
                why += &format!("\n  {}: {}", anomaly.kind, anomaly.explanation.join("\n    "));
            }
            if let Some(proof) = assessment.conclusion.and_then(|conclusion| conclusion.explanation)
            {
                why += &format!("\n  {}", proof.sentences.join("\n  "));
            }
            why
        }
    };
    let model = recording.model().name();
    Ok(format!("{} of a {model}, {} operations: {what}", format.name(), recording.operations()))
}

pub(crate) fn told(text: &str) -> String {
    told_as(text, &ReadOptions::default()).unwrap_or_else(|error| error)
}

fn modelled(text: &str, model: ModelName) -> String {
    let reading = ReadOptions { model: Some(model), ..ReadOptions::default() };
    told_as(text, &reading).unwrap_or_else(|error| error)
}

pub(crate) fn all(texts: &[&str]) -> String {
    texts.iter().map(|text| told(text)).collect::<Vec<_>>().join("\n")
}

/// Events of operations one after the other: each of a process, a function, what was asked and what was
/// answered.
pub(crate) fn one_by_one(operations: &[(i64, &str, &str, &str)]) -> String {
    let event = |(process, function, asked, answered): &(i64, &str, &str, &str)| {
        format!(
            "{{:process {process}, :type :invoke, :f :{function}, :value {asked}}}\n\
             {{:process {process}, :type :ok, :f :{function}, :value {answered}}}\n"
        )
    };
    operations.iter().map(event).collect()
}

#[test]
fn completions_alone_say_that_only_final_reads_came_later() {
    let after = |reads: &str| {
        format!("{{:type :ok, :f :add, :value 2}}\n{{:type :ok, :f :add, :value 3}}\n{reads}")
    };
    // A read may have begun before what it misses, but not if it is one of the last.
    let early = after("{:type :ok, :f :read, :value 2}");
    let last = after("{:type :ok, :f :read, :value 2, :final? true}");
    let taken = "{:process 1, :type :ok, :f :dequeue, :value 1}";
    let cut = "{:process 1, :type :ok, :f :write, :value 1}
        {:process 1, :type :invoke, :f :read, :value nil}";
    insta::assert_snapshot!(all(&[&early, &last, taken, cut]), @r#"
    jepsen-edn of a counter, 3 operations: possible
    jepsen-edn of a counter, 3 operations: impossible
      The additions that c2's read must have seen make at least 5. It read 2.
    jepsen-edn of a unordered-queue, 1 operations: impossible
      No order explains these operations: c1's "dequeue: 1" must take effect before line 1, and cannot.
      In the state [], c1's "dequeue: 1" is impossible.
    line 1, column 1: process 1 ends an operation that it has not begun
      = help: a line before this one may be missing
    "#);
}

#[test]
fn lines_of_other_parts_of_jepsen_are_passed_over_in_its_log() {
    let stale = "INFO [00:00:00,000] main - jepsen.cli Test options:
         {:concurrency 5}
        INFO [00:00:00,001] jepsen worker 0 - jepsen.util 0 :invoke :write 1
        INFO [00:00:00,002] jepsen worker 0 - jepsen.util 0 :ok :write 1
        WARN [00:00:00,003] jepsen worker 3 - jepsen.core Process 3 crashed
        java.net.ConnectException: Connection refused
            at sun.nio.ch.SocketChannelImpl.checkConnect(Native Method)
        INFO [00:00:00,004] jepsen worker 1 - jepsen.util 1 :invoke :read nil
        INFO [00:00:00,005] jepsen worker 1 - jepsen.util 1 :ok :read nil
        INFO [00:00:00,006] jepsen worker 1 - jepsen.util 1 :invoke :read nil
        INFO [00:00:00,007] jepsen worker 1 - jepsen.util 1 :ok :read 2";
    let half = "INFO jepsen.util - 0 :invoke :write 1\nINFO jepsen.util - 0 :o";
    let [without_logger, nothing] = ["0 :invoke :write 1\nProcess 3 crashed", "INFO Test options:"];
    insta::assert_snapshot!(all(&[stale, half, without_logger, nothing]), @r#"
    jepsen-log of a register, 3 operations: impossible
      phantom: c1 read register=2 from 0.010 s to 0.011 s, a value that nobody ever sent.
      stale-read: c0 wrote register=1, acknowledged at 0.004 s; c1 found register absent from 0.008 s to 0.009 s, although register has had a value since 1 was written.
    line 2, column 1: expected an event such as "0 :invoke :write 1", got "INFO jepsen.util - 0 :o"
      = help: keep only the lines of jepsen.util
    line 2, column 1: expected an event such as "0 :invoke :write 1", got "Process 3 crashed"
      = help: keep only the lines of jepsen.util
    line 1, column 1: expected an event such as "0 :invoke :write 1", got "INFO Test options:"
      = help: keep only the lines of jepsen.util
    "#);
}

#[test]
fn transactions_on_lists_are_judged_as_lists_and_by_their_dependencies() {
    let right = one_by_one(&[
        (0, "txn", "[[:append :x 1] [:r :y nil]]", "[[:append :x 1] [:r :y nil]]"),
        (1, "txn", "[[:r :x nil] [:append :x 2]]", "[[:r :x [1]] [:append :x 2]]"),
        (2, "txn", "[[:r :x nil]]", "[[:r :x [1 2]]]"),
    ]);
    // Two that overwrite each other, written without :f as Elle's examples are.
    let dirty = "{:process 0 :type :invoke :value [[:append 5 1] [:append 6 1]]}
        {:process 1 :type :invoke :value [[:append 5 2] [:append 6 2]]}
        {:process 0 :type :ok :value [[:append 5 1] [:append 6 1]]}
        {:process 1 :type :ok :value [[:append 5 2] [:append 6 2]]}
        {:process 2 :type :invoke :value [[:r 5 nil] [:r 6 nil]]}
        {:process 2 :type :ok :value [[:r 5 [1 2]] [:r 6 [2 1]]]}";
    // Completions alone: each read misses what the other appended.
    let skewed = "({:type :ok, :value [[:r :y nil] [:append :x 1]]}
        {:type :ok, :value [[:r :x nil] [:append :y 1]]}
        {:type :ok, :value [[:r :x [1]] [:r :y [1]]]})";
    // The order of completions says nothing of when they began.
    let late = "[{:type :ok, :value [[:r :x [1]]]} {:type :ok, :value [[:append :x 1]]}]";
    let aborted = "{:process 0, :type :invoke, :f :txn, :value [[:append 1 1]]}
        {:process 0, :type :fail, :f :txn, :value [[:append 1 1]]}
        {:process 0, :type :invoke, :f :txn, :value [[:r 1]]}
        {:process 0, :type :ok, :f :txn, :value [[:r 1 [1]]]}";
    // What an unknown one read says nothing; what it appended may be seen.
    let unknown = "{:process 0, :type :invoke, :f :txn, :value [[:append 1 1] [:r 2 nil]]}
        {:process 0, :type :info, :f :txn, :value [[:append 1 1] [:r 2 nil]], :error :timeout}
        {:process 1, :type :invoke, :f :txn, :value [[:r 1 nil] [:append 2 7]]}
        {:process 1, :type :ok, :f :txn, :value [[:r 1 [1]] [:append 2 7]]}";
    insta::assert_snapshot!(all(&[&right, dirty, skewed, late, aborted, unknown]), @r#"
    jepsen-edn of a list-append, 3 operations: possible
    jepsen-edn of a list-append, 3 operations: impossible
      g0: T1: c0 appended 1 to 5, appended 1 to 6, acknowledged at 0.003 s.
        T2: c1 appended 2 to 5, appended 2 to 6, acknowledged at 0.004 s.
        T1 must come before T2, because c2 read 5 with 1 of T1 directly before 2 of T2.
        T2 must come before T1, because c2 read 6 with 2 of T2 directly before 1 of T1: a contradiction.
    knossos of a list-append, 3 operations: impossible
      g2: T1: c0 read y=[], appended 1 to x, acknowledged at 0.001 s.
        T2: c1 read x=[], appended 1 to y, acknowledged at 0.002 s.
        T1 must come before T2, because T1 read y without 1, which T2 appended.
        T2 must come before T1, because T2 read x without 1, which T1 appended: a contradiction.
    knossos of a list-append, 2 operations: possible
    jepsen-edn of a list-append, 2 operations: impossible
      aborted-read: c0 sent "append 1 to 1" at 0.001 s and was told that it failed (fail); c0 read 1=[1] from 0.003 s to 0.004 s, which includes 1.
      g1a: c0 sent "append 1 to 1" at 0.001 s and was told that it failed (fail); c0 read 1=[1] from 0.003 s to 0.004 s, which includes 1.
    jepsen-edn of a list-append, 2 operations: possible
    "#);
    let wrong = [
        "{:process 0, :type :invoke, :f :txn, :value [[:append :x nil]]}",
        "{:process 0, :type :invoke, :f :txn, :value [[:append :x 1] [:w :y 2]]}",
        "{:process 0, :type :invoke, :f :txn, :value [[:append :x 1]]}
         {:process 0, :type :ok, :f :txn, :value [[:append :x 1] [:r :y [2]]]}",
        "{:process 0, :type :invoke, :f :txn, :value [[:append :x 1]]}
         {:process 0, :type :ok, :f :txn, :value [[:append :y 1]]}",
        "{:type :ok, :value [[:append :x 1]]}\n{:type :invoke, :value [[:append :x 2]]}",
    ];
    insta::assert_snapshot!(all(&wrong), @"
    line 1, column 1: expected a value to append, got :txn [:append :x nil]
    line 1, column 1: expected a step such as [:append :x 1] or [:r :y nil], got :txn [:w :y 2]
    line 2, column 10: expected an answer to each step of its transaction, got :txn [[:append :x 1] [:r :y [2]]]
    line 2, column 10: expected the answer to [:append :x 1] of line 1, got [:append :y 1]
    line 1, column 1: the single process of events without :process ends an operation that it has not begun
      = help: a line before this one may be missing
    ");
}

#[test]
fn what_was_only_read_is_taken_for_what_the_answers_look_like() {
    let lists = one_by_one(&[(0, "txn", "[[:r :x nil]]", "[[:r :x []]]")]);
    let unwritten = one_by_one(&[(3, "txn", "[[:r 4 nil] [:r 5 nil]]", "[[:r 4 nil] [:r 5 [2]]]")]);
    let nothing = one_by_one(&[(0, "txn", "[[:r :x nil]]", "[[:r :x nil]]")]);
    let bank = one_by_one(&[
        (0, "read", "nil", "{:a 7, :b 3}"),
        (1, "read", "nil", "{:a 12, :b -2}"),
        (0, "read", "nil", "{:a 7, :b 2}"),
    ]);
    let set = one_by_one(&[(0, "read", "nil", "#{}"), (1, "read", "nil", "[4]")]);
    let sets = one_by_one(&[(0, "read", "[9 nil]", "[9 [1]]")]);
    let registers = one_by_one(&[(0, "read", "[9 nil]", "[9 nil]")]);
    insta::assert_snapshot!(all(&[&lists, &unwritten, &nothing, &bank, &set, &sets, &registers]), @"
    jepsen-edn of a list-append, 1 operations: possible
    jepsen-edn of a list-append, 1 operations: impossible
      phantom: c3 read 4=[], read 5=[2] from 0.001 s to 0.002 s, which includes 2, but nobody ever appended it.
    jepsen-edn of a multi-register, 1 operations: possible
    jepsen-edn of a bank, 3 operations: impossible
      overdraft: c1 read a=12, read b=-2 from 0.003 s to 0.004 s.
        An account holds -2, but in this bank no account may fall below zero: a transfer took more than there was.
      wrong-total: c0 read a=7, read b=2 from 0.005 s to 0.006 s.
        The total is 9, but the accounts were opened with 10, and transfers cannot change the total.
    jepsen-edn of a set, 2 operations: impossible
      phantom: c1 listed s from 0.003 s to 0.004 s: 1 element, with 4, which nobody ever added.
    jepsen-edn of a set, 1 operations: impossible
      phantom: c0 listed 9 from 0.001 s to 0.002 s: 1 element, with 1, which nobody ever added.
    jepsen-edn of a register, 1 operations: possible
    ");
}

#[test]
fn an_index_that_counts_no_events_leaves_the_order_to_the_lines_and_that_is_said() {
    // Both completions have the number of their invocation; then each process counts for itself.
    let operations = "{:index 1, :process 0, :type :invoke, :f :write, :value 1}
        {:index 2, :process 1, :type :invoke, :f :read}
        {:index 1, :process 0, :type :ok, :f :write, :value 1}
        {:index 2, :process 1, :type :ok, :f :read, :value 1}";
    let each = operations
        .replace(":index 2, :process 1, :type :invoke", ":index 1, :process 1, :type :invoke");
    let shuffled =
        operations.replace(":index 1, :process 0, :type :ok", ":index 0, :process 0, :type :ok");
    let doubled = format!("{operations}\n{{:index 2, :process 1, :type :ok, :f :read, :value 1}}");
    // Two runs in one file.
    let run = operations
        .replace(":index 1, :process 0, :type :ok", ":index 3, :process 0, :type :ok")
        .replace(":index 2, :process 1, :type :ok", ":index 4, :process 1, :type :ok");
    let twice = format!("{run}\n{run}");
    let read = |text: &str| match crate::import::read(&mut text.as_bytes(), &ReadOptions::default())
    {
        Ok(ParsedFile { history: recording, remarks, .. }) => {
            format!("{}: {:?}: {remarks:?}", recording.model().name(), assess(&recording).verdict)
        }
        Err(error) => error.to_string(),
    };
    let all = [operations, &each, &shuffled, &doubled, &twice].map(read).join("\n");
    insta::assert_snapshot!(all, @r#"
    register: Pass: [Order("that of the lines, not of :index: several events have the :index 1"), NoTimes]
    register: Pass: [Order("that of the lines, not of :index: several events have the :index 1"), NoTimes]
    line 3, column 9: expected an :index greater than 2, that of the event before, got 0: events are missing, duplicated or out of order
      = help: if the lines are in order and :index counts something else, remove it
    line 3, column 9: expected an :index greater than 2, that of the event before, got 1: events are missing, duplicated or out of order
      = help: if the lines are in order and :index counts something else, remove it
    line 5, column 1: expected an :index greater than 4, that of the event before, got 1: events are missing, duplicated or out of order
      = help: if the lines are in order and :index counts something else, remove it
    "#);
}

#[test]
fn the_same_in_json_is_judged_the_same() {
    let array = r#"[{"index":0,"process":0,"type":"invoke","value":[["append",1,1],["append",2,1]]},
        {"index":1,"process":0,"type":"ok","value":[["append",1,1],["append",2,1]]},
        {"index":2,"process":1,"type":"invoke","value":[["append",1,2],["append",2,2]]},
        {"index":3,"process":1,"type":"ok","value":[["append",1,2],["append",2,2]]},
        {"index":4,"process":2,"type":"invoke","value":[["r",1,null],["r",2,null]]},
        {"index":5,"process":2,"type":"ok","value":[["r",1,[1,2]],["r",2,[2,1]]]}]"#;
    let lines = r#"{"type":"invoke","f":"cas","value":[1,2],"process":0,"error":"a \"quote\" \/ é"}
        {"type":"info","f":"kill","value":null,"process":"nemesis"}
        {"type":"fail","f":"cas","value":[1,2],"process":0}
        {"type":"invoke","f":"read","value":null,"process":0}
        {"type":"ok","f":"read","value":3,"process":0}"#;
    let lock = r#"{ "f" : "acquire", "process" : 1, "type" : "invoke" }
        { "f" : "acquire", "process" : 1, "type" : "ok" , "value" : null }"#;
    insta::assert_snapshot!(all(&[array, lines, lock, "[{\"type\": \"ok\", \"f\": 1}]"]), @r#"
    jepsen-json of a list-append, 3 operations: impossible
      out-of-order: c0 appended 1 to 1, appended 1 to 2, acknowledged at 0.002 s; only then c1 appended 2 to 1, appended 2 to 2, sent at 0.003 s and acknowledged at 0.004 s; but c2 read 1=[1 2], read 2=[2 1] from 0.005 s to 0.006 s, with 2 before 1.
      g0: T1: c0 appended 1 to 1, appended 1 to 2, acknowledged at 0.002 s.
        T2: c1 appended 2 to 1, appended 2 to 2, acknowledged at 0.004 s.
        T1 must come before T2, because c2 read 1 with 1 of T1 directly before 2 of T2.
        T2 must come before T1, because c2 read 2 with 2 of T2 directly before 1 of T1: a contradiction.
    jepsen-json of a register, 2 operations: impossible
      phantom: c0 read register=3 from 0.004 s to 0.005 s, a value that nobody ever sent.
    jepsen-json of a mutex, 1 operations: possible
    line 1, column 2: expected a keyword as :f, got 1
    "#);
}

#[test]
fn registers_of_transactions_begin_as_their_tool_lets_them_begin() {
    // In the short names of Elle, nil is what was never written; in the long ones it may say nothing.
    let elle = one_by_one(&[
        (0, "txn", "[[:w :x 1]]", "[[:w :x 1]]"),
        (1, "txn", "[[:r :x nil] [:r :y nil]]", "[[:r :x 1] [:r :y nil]]"),
        (1, "txn", "[[:r :x nil]]", "[[:r :x nil]]"),
    ]);
    let knossos = elle.replace(":w ", ":write ").replace(":r ", ":read ");
    let fork = "{:process 0, :type :invoke, :f :write, :value [[:w 1 1]]}
        {:process 0, :type :ok, :f :write, :value [[:w 1 1]]}
        {:process 0, :type :invoke, :f :read, :value [[:r 1 nil] [:r 2 nil]]}
        {:process 0, :type :ok, :f :read, :value [[:r 1 nil] [:r 2 nil]]}";
    // Where values repeat, orders are tried.
    let repeated = one_by_one(&[
        (0, "txn", "[[:w :x 1]]", "[[:w :x 1]]"),
        (1, "txn", "[[:w :x 1]]", "[[:w :x 1]]"),
        (1, "txn", "[[:r :x nil]]", "[[:r :x 1]]"),
        (1, "txn", "[[:r :x nil]]", "[[:r :x nil]]"),
    ]);
    let unknown = ReadOptions { nil_read: Some(NilRead::Unknown), ..ReadOptions::default() };
    let is_possible = |text: &str| told_as(text, &unknown).unwrap().ends_with(": possible");
    assert!(is_possible(&knossos) && !is_possible(&elle));
    insta::assert_snapshot!(all(&[&elle, &knossos, fork, &repeated]), @"
    jepsen-edn of a multi-register, 3 operations: impossible
      g-single-realtime: T1: c1 read x=absent from 0.005 s to 0.006 s.
        T2: c0 wrote x=1, acknowledged at 0.002 s.
        T1 must come before T2, because T1 found x absent, and T2 wrote x=1.
        T2 must come before T1, because it ended at 0.002 s, before T1 began: a contradiction.
    jepsen-edn of a multi-register, 3 operations: impossible
      g-single-realtime: T1: c1 read x=absent from 0.005 s to 0.006 s.
        T2: c0 wrote x=1, acknowledged at 0.002 s.
        T1 must come before T2, because T1 found x absent, and T2 wrote x=1.
        T2 must come before T1, because it ended at 0.002 s, before T1 began: a contradiction.
    jepsen-edn of a multi-register, 2 operations: impossible
      g-single-realtime: T1: c0 read 1=absent, read 2=absent from 0.003 s to 0.004 s.
        T2: c0 wrote 1=1, acknowledged at 0.002 s.
        T1 must come before T2, because T1 found 1 absent, and T2 wrote 1=1.
        T2 must come before T1, because it ended at 0.002 s, before T1 began: a contradiction.
    jepsen-edn of a multi-register, 4 operations: impossible
      non-linearizable: No order explains these operations: c1 read x=absent from 0.007 s to 0.008 s.
        Before it the registers were x=1.
    ");
}

#[test]
fn sets_are_judged_by_what_was_read_of_them() {
    let right =
        one_by_one(&[(0, "add", "1", "1"), (1, "add", "2", "2"), (2, "read", "nil", "#{1 2}")]);
    let lost = one_by_one(&[(0, "add", "1", "1"), (2, "read", "nil", "[2]"), (0, "add", "2", "2")]);
    let keyed = one_by_one(&[
        (0, "add", "[0 1]", "[0 1]"),
        (0, "add", "[7 1]", "[7 1]"),
        (2, "read", "[0 nil]", "[0 #{1}]"),
        (2, "read", "[7 nil]", "[7 #{}]"),
    ]);
    let again = one_by_one(&[
        (0, "add", "1", "1"),
        (0, "remove", "1", "1"),
        (0, "add", "1", "1"),
        (1, "read", "nil", "[1]"),
        (0, "remove", "1", "1"),
        (1, "read", "nil", "[1 1]"),
    ]);
    insta::assert_snapshot!(all(&[&right, &lost, &keyed, &again]), @r#"
    jepsen-edn of a set, 3 operations: possible
    jepsen-edn of a set, 3 operations: impossible
      lost-write: c0 added 1 to s, acknowledged at 0.002 s; c2 listed s from 0.003 s to 0.004 s: 1 element, without 1, and no later list has it.
      future-read: c2 listed s from 0.003 s to 0.004 s: 1 element, with 2; only then c0 added 2 to s, sent at 0.005 s and acknowledged at 0.006 s.
    jepsen-edn of a set, 4 operations: impossible
      lost-write: c0 added 1 to 7, acknowledged at 0.004 s; c2 listed 7 from 0.007 s to 0.008 s: 0 elements, without 1, and no later list has it.
    jepsen-edn of a set, 6 operations: impossible
      No order explains these operations: c1's "read: {1 1}" must take effect before line 12, and cannot.
      In the state {1}, c1's "read: {1 1}" is impossible.
    "#);
    assert!(
        told(&one_by_one(&[(0, "add", "nil", "nil")])).contains("other than nil as the elements")
    );
}

#[test]
fn counters_add_up_in_some_order() {
    let right =
        one_by_one(&[(0, "add", "2", "2"), (1, "read", "nil", "2"), (0, "add", "-1", "-1")]);
    let open = "{:process 0, :type :invoke, :f :add, :value 3}
        {:process 0, :type :info, :f :add, :value 3}
        {:process 1, :type :invoke, :f :read, :value nil}
        {:process 1, :type :ok, :f :read, :value 3}
        {:process 1, :type :invoke, :f :read, :value nil}
        {:process 1, :type :ok, :f :read, :value 0}";
    let keyed = one_by_one(&[
        (0, "add", "[:a 1]", "[:a 1]"),
        (0, "read", "[:a nil]", "[:a 1]"),
        (0, "read", "[:b nil]", "[:b 1]"),
    ]);
    // Which of different amounts make up a sum is searched.
    let mixed = "{:process 0, :type :invoke, :f :add, :value 2}
        {:process 0, :type :ok, :f :add, :value 2}
        {:process 0, :type :invoke, :f :add, :value 3}
        {:process 0, :type :info, :f :add, :value 3}
        {:process 1, :type :invoke, :f :read, :value nil}
        {:process 1, :type :ok, :f :read, :value 4}";
    let beyond = mixed.replace("read, :value 4", "read, :value 6");
    insta::assert_snapshot!(all(&[&right, open, &keyed, mixed, &beyond]), @r#"
    jepsen-edn of a counter, 3 operations: possible
    jepsen-edn of a counter, 3 operations: impossible
      The counter was 3 when c1 read it. After that, c1 read 0, but no addition can undo another.
    jepsen-edn of a counter, 3 operations: impossible
      The counter began with 0. Until c0's read ended, no addition of 1 can have been added to that. It read 1.
    jepsen-edn of a counter, 3 operations: impossible
      No order explains these operations: c1's "read: 4" must take effect before line 6, and cannot.
      In the state 2, c1's "read: 4" is impossible.
      In the state 5, c1's "read: 4" is impossible.
    jepsen-edn of a counter, 3 operations: impossible
      All additions that c1's read can have seen make at most 5. It read 6.
    "#);
    let later = ReadOptions { initial: Some("7".to_string()), ..ReadOptions::default() };
    let nine = one_by_one(&[(0, "add", "2", "2"), (1, "read", "nil", "9")]);
    assert!(told_as(&nine, &later).unwrap().contains("possible"));
    let set = one_by_one(&[(0, "add", "2", "2"), (1, "read", "nil", "#{2}")]);
    assert!(told_as(&set, &later).unwrap_err().contains("the model set always begins empty"));
}

#[test]
fn queues_give_what_was_put_in_and_those_in_order_in_their_order() {
    let swapped = one_by_one(&[
        (0, "enqueue", "1", "1"),
        (0, "enqueue", "2", "2"),
        (1, "dequeue", "nil", "2"),
        (1, "drain", "nil", "[1]"),
    ]);
    let twice = one_by_one(&[
        (0, "enqueue", "1", "1"),
        (1, "dequeue", "nil", "1"),
        (1, "dequeue", "nil", "1"),
    ]);
    let empty = one_by_one(&[(0, "enqueue", "1", "1"), (1, "dequeue", "nil", "nil")]);
    let open = "{:process 0, :type :invoke, :f :enqueue, :value 1}
        {:process 0, :type :info, :f :enqueue, :value 1}
        {:process 1, :type :invoke, :f :dequeue, :value nil}
        {:process 1, :type :info, :f :dequeue, :value nil}
        {:process 2, :type :invoke, :f :dequeue, :value nil}
        {:process 2, :type :ok, :f :dequeue, :value 1}";
    insta::assert_snapshot!(all(&[&swapped, &twice, &empty, open]), @r#"
    jepsen-edn of a unordered-queue, 4 operations: possible
    jepsen-edn of a unordered-queue, 3 operations: impossible
      No order explains these operations: c1's "dequeue: 1" must take effect before line 6, and cannot.
      In the state [], c1's "dequeue: 1" is impossible.
    jepsen-edn of a unordered-queue, 2 operations: impossible
      No order explains these operations: c1's "dequeue: nothing" must take effect before line 4, and cannot.
      In the state [1], c1's "dequeue: nothing" is impossible.
      This is a lost write: 1 was added, nobody took it, and then the queue was empty.
    jepsen-edn of a unordered-queue, 3 operations: possible
    "#);
    let in_order = modelled(&swapped, ModelName::FifoQueue);
    assert!(in_order.contains("out-of-order: c0 enqueued 1 to queue"), "{in_order}");
    assert!(modelled(open, ModelName::FifoQueue).ends_with("possible"));
    let both = open.to_string()
        + &empty.replace(":process 0", ":process 5").replace(":process 1", ":process 6");
    insta::assert_snapshot!(told(&both), @"line 6: 1 was added more than once, and it is not known what the dequeue of line 3 took; expected different elements");
}

#[test]
fn what_clojure_prints_around_the_data_is_read() {
    let record = "#jepsen.history.Op{:index 0, :time 5, :type :invoke, :process 0, :f :write, :value 3}\r\n\
        #jepsen.history.Op{:index 1, :time 9, :type :info, :process :nemesis, :f :start-partition, \
        :value [:isolated {\"n1\" #{\"n2\"}}]}\r\n\
        #jepsen.history.Op{:index 2, :time 9, :type :ok, :process 0, :f :write, :value 3, \
        :error #object[java.net.ConnectException 0x1f \"refused\"], :rate ##NaN, :at #inst \"2026\"}\r\n";
    let marked = format!("\u{feff}{record}");
    let tabbed = "[{:type\t:invoke,,:process\t4\t:f :read :value [:k nil] :ext #:jepsen{:node \"n1\"}}\n\
        ; a comment\n{:type :ok :process 4 :f :read :value [:k nil]} #_ {:type :ok}]";
    insta::assert_snapshot!(all(&[record, &marked, tabbed]), @"
    jepsen-edn of a register, 1 operations: possible
    jepsen-edn of a register, 1 operations: possible
    knossos of a register, 1 operations: possible
    ");
}

#[test]
fn two_inserts_of_which_each_found_no_row_are_write_skew() {
    let text = |second: &str| {
        format!(
            "{{:process 0, :type :invoke, :f :insert, :value [7 [1 nil]]}}\n\
             {{:process 1, :type :invoke, :f :insert, :value [7 [nil 2]]}}\n\
             {{:process 0, :type :ok, :f :insert, :value [7 [1 nil]]}}\n\
             {{:process 1, :type :{second}, :f :insert, :value [7 [nil 2]]}}"
        )
    };
    let both = told(&text("ok"));
    assert!(
        both.starts_with("jepsen-edn of a multi-register, 2 operations: impossible\n  g2: "),
        "{both}"
    );
    assert!(told(&text("fail")).ends_with(": possible"));
}

#[test]
fn commas_are_spaces() {
    let text =
        "{:process 0 :type :invoke :f :write :value 1}\n{:process 0 :type :ok :f :write :value 1}";
    assert_eq!(told(text), told(&text.replace(" :", ", :")));
    assert_eq!(told(&format!("[{text}]")), told(&format!("[{text}]").replace(" :", ", :")));
}

#[test]
fn what_is_no_history_is_refused_with_the_reason() {
    let bytes = |bytes: &[u8]| {
        open(&mut &bytes[..], &ReadOptions::default()).map(|_| ()).unwrap_err().to_string()
    };
    let refused = [
        bytes(b"\x1f\x8b\x08\x00\x00\x00"),
        bytes(b"JEPSEN\x00\x00\x00\x01"),
        bytes(b"\xc0\xff\xee"),
        bytes(b"{\"history\": [{\"process\": 0, \"type\": \"invoke\"}]}"),
        told(
            "{:index 4, :process 0, :type :invoke, :f :write, :value 1}\n{:index 4, :process 0, :type :invoke, :f :write, :value 1}",
        ),
        told(
            "{:index 4, :process 0, :type :invoke, :f :write, :value 1}\n {:index 3, :process 1, :type :invoke, :f :read}",
        ),
        told("{:type :invoke, :f :write, :value 1}\n{:type :invoke, :f :write, :value 1}"),
    ];
    insta::assert_snapshot!(refused.join("\n"), @r#"
    line 1, column 1: not a history: expected a header such as {"history":1,"workload":"register","nodes":3}, a line of jepsen.util, or EDN, got a gzip file
      = help: unpack it first
    line 1, column 1: not a history: expected a header such as {"history":1,"workload":"register","nodes":3}, a line of jepsen.util, or EDN, got binary data
      = help: convert a history.fressian or test.jepsen of Jepsen to EDN first
    line 1, column 1: not a history: expected a header such as {"history":1,"workload":"register","nodes":3}, a line of jepsen.util, or EDN, got binary data
      = help: convert a history.fressian or test.jepsen of Jepsen to EDN first
    line 1, column 1: not a history: expected a header such as {"history":1,"workload":"register","nodes":3}, a line of jepsen.util, or EDN, got the JSON object "{\"history\": [{\"process\": 0, \"type\": \"inv" around the events
      = help: keep only the array, for example with jq .history
    line 2, column 1: expected an :index greater than 4, that of the event before, got 4: events are missing, duplicated or out of order
      = help: if the lines are in order and :index counts something else, remove it
    line 2, column 2: expected an :index greater than 4, that of the event before, got 3: events are missing, duplicated or out of order
      = help: if the lines are in order and :index counts something else, remove it
    jepsen-edn of a register, 2 operations: undecided, with no operation was answered, so nothing can be checked
    "#);
}

#[test]
fn a_lock_that_two_hold_and_a_string_that_lost_a_part_are_told_by_what_they_can_have_been() {
    let lock = one_by_one(&[
        (0, "acquire", "nil", "nil"),
        (1, "acquire", "nil", "nil"),
        (0, "release", "nil", "nil"),
    ]);
    let strings = "{:process 0, :type :invoke, :f :append, :key \"k\", :value \"x\"}
        {:process 0, :type :ok, :f :append, :key \"k\", :value \"x\"}
        {:process 1, :type :invoke, :f :append, :key \"k\", :value \"y\"}
        {:process 1, :type :ok, :f :append, :key \"k\", :value \"y\"}
        {:process 2, :type :invoke, :f :get, :key \"k\", :value nil}
        {:process 2, :type :ok, :f :get, :key \"k\", :value \"y\"}";
    insta::assert_snapshot!(all(&[&lock, strings]), @r#"
    jepsen-edn of a mutex, 3 operations: impossible
      No order explains these operations: c1's "acquire: ok" must take effect before line 4, and cannot.
      In the state held, c1's "acquire: ok" is impossible.
    porcupine-kv of a key-value, 3 operations: impossible
      No order explains these operations: c2's "get k: "y"" must take effect before line 6, and cannot.
      In the state "xy", c2's "get k: "y"" is impossible.
    "#);
}

#[test]
fn logs_of_later_runs_and_of_other_things_than_one_register_are_read() {
    let later = "2023-10-01 12:00:00,123{GMT}\tINFO\t[jepsen worker 0] jepsen.util: 0\t:invoke\t:write\t3\n\
        2023-10-01 12:00:00,223{GMT}\tINFO\t[jepsen worker 0] jepsen.util: 0\t:ok\t:write\t3\n\
        2023-10-01 12:00:00,323{GMT}\tINFO\t[jepsen nemesis] jepsen.util: :nemesis\t:info\t:start\tnil\n\
        2023-10-01 12:00:00,423{GMT}\tINFO\t[jepsen worker 1] jepsen.util: 1\t:invoke\t:read\tnil\n\
        2023-10-01 12:00:00,523{GMT}\tINFO\t[jepsen worker 1] jepsen.util: 1\t:ok\t:read\t4\n";
    let lists = "0\t:invoke\t:txn\t[[:append 9 1] [:r 9 nil]]\n1\t:invoke\t:txn\t[[:r 9 nil]]\n\
        0\t:ok\t:txn\t[[:append 9 1] [:r 9 [1]]]\n:nemesis\t:info\t:start-partition\t:majority\n\
        1\t:ok\t:txn\t[[:r 9 [1]]]\n";
    let keyed = "0\t:invoke\t:write\t[7 1]\n0\t:ok\t:write\t[7 1]\n1\t:invoke\t:read\t[8 nil]\n\
        1\t:info\t:read\t[8 nil]\t:timed-out\n2\t:invoke\t:read\t[7 nil]\n2\t:ok\t:read\t[7 2]\n";
    let whole = "2023-10-01 12:00:00,123{GMT}\tINFO\t[main] jepsen.core: Running test:";
    let other = r#"{"ClientId":1,"Input":{"Type":"put","Key":"k"},"Call":10,"Return":20}"#;
    insta::assert_snapshot!(all(&[later, lists, keyed, whole, other]), @r#"
    jepsen-log of a register, 2 operations: impossible
      phantom: c1 read register=4 from 0.004 s to 0.005 s, a value that nobody ever sent.
    jepsen-log of a list-append, 2 operations: possible
    jepsen-log of a register, 3 operations: impossible
      phantom: c2 read 7=2 from 0.005 s to 0.006 s, a value that nobody ever sent.
    line 1, column 1: not a history: expected a header such as {"history":1,"workload":"register","nodes":3}, a line of jepsen.util, or EDN, got "2023-10-01 12:00:00,123{GMT}\tINFO\t[main]"
      = help: from a jepsen.log keep only the lines of jepsen.util, or use the history.edn or history.txt beside it
    line 1, column 1: not a history: expected a header such as {"history":1,"workload":"register","nodes":3}, a line of jepsen.util, or EDN, got the JSON object "{\"ClientId\":1,\"Input\":{\"Type\":\"put\",\"Key" without "process" and "type"
      = help: docs/checker.md says which events are supported
    "#);
}

#[test]
fn a_process_that_goes_on_after_an_unknown_outcome_keeps_its_number() {
    insta::assert_snapshot!(told("\
        {:process 0, :type :invoke, :f :write, :value 1}
        {:process 0, :type :info, :f :write, :value 1}
        {:process 0, :type :invoke, :f :read, :value nil}
        {:process 3, :type :invoke, :f :write, :value 5}
        {:process 3, :type :ok, :f :write, :value 5}
        {:process 0, :type :ok, :f :read, :value 7}
    "), @"
    jepsen-edn of a register, 3 operations: impossible
      phantom: c0 read register=7 from 0.003 s to 0.006 s, a value that nobody ever sent.
    ");
}

#[test]
fn a_queue_found_empty_says_what_was_lost_unless_an_unknown_dequeue_took_it() {
    let drained = one_by_one(&[
        (0, "enqueue", "1", "1"),
        (0, "enqueue", "2", "2"),
        (0, "drain", "nil", "[2]"),
    ]);
    let unknown =
        "{:process 5, :type :invoke, :f :dequeue}\n{:process 5, :type :info, :f :dequeue}\n";
    let taken = unknown.to_string() + &drained;
    let both = unknown.to_string() + &drained.replace("[2]", "[]");
    // One element after the other was there all the time.
    let covered = "{:process 0, :type :invoke, :f :enqueue, :value 1}
        {:process 0, :type :ok, :f :enqueue, :value 1}
        {:process 1, :type :invoke, :f :dequeue}
        {:process 0, :type :invoke, :f :enqueue, :value 2}
        {:process 0, :type :ok, :f :enqueue, :value 2}
        {:process 0, :type :invoke, :f :dequeue}
        {:process 0, :type :ok, :f :dequeue, :value 1}
        {:process 1, :type :ok, :f :dequeue, :value nil}";
    let doubtful = format!("{unknown}{covered}");
    insta::assert_snapshot!(all(&[&drained, &taken, &both, covered, &doubtful]), @r#"
    jepsen-edn of a unordered-queue, 3 operations: impossible
      No order explains these operations: c0's "dequeue: nothing" must take effect before line 6, and cannot.
      In the state [1], c0's "dequeue: nothing" is impossible.
      This is a lost write: 1 was added, nobody took it, and then the queue was empty.
    jepsen-edn of a unordered-queue, 4 operations: possible
    jepsen-edn of a unordered-queue, 4 operations: impossible
      No order explains these operations: c0's "dequeue: nothing" must take effect before line 8, and cannot.
      In the state [2], c0's "dequeue: nothing" is impossible.
      This is a lost write: 2 was added, nobody took it, and then the queue was empty.
    jepsen-edn of a unordered-queue, 4 operations: impossible
      No order explains these operations: c1's "dequeue: nothing" must take effect before line 8, and cannot.
      In the state [2], c1's "dequeue: nothing" is impossible.
    jepsen-edn of a unordered-queue, 5 operations: undecided, with the queue was found empty while elements were added, and it is not known what some dequeues took
    "#);
}

#[test]
fn whoever_invokes_is_a_client_and_whoever_only_tells_of_faults_is_none() {
    let named = |name: &str| {
        one_by_one(&[(0, "write", "1", "1"), (1, "read", "nil", "2")])
            .replace(":process 1", &format!(":process {name}"))
    };
    let fault = "{:process :chaos, :type :info, :f :kill, :value n1}\n";
    let unpaired = "{:process :chaos, :type :info, :f :write, :value 2}\n";
    let with = |event: &str| named("\"b\"") + event;
    insta::assert_snapshot!(all(&[&named(":a"), &named(":nemesis"), &with(fault), &with(unpaired)]), @r#"
    jepsen-edn of a register, 2 operations: impossible
      phantom: c1 read register=2 from 0.003 s to 0.004 s, a value that nobody ever sent.
    jepsen-edn of a register, 2 operations: impossible
      phantom: c1 read register=2 from 0.003 s to 0.004 s, a value that nobody ever sent.
    jepsen-edn of a register, 2 operations: impossible
      phantom: c1 read register=2 from 0.003 s to 0.004 s, a value that nobody ever sent.
    line 5, column 1: process chaos ends an operation that it has not begun
      = help: a line before this one may be missing
    "#);
}

/// Each was once judged wrongly.
#[test]
fn values_that_come_twice_and_what_failed_are_told_apart() {
    let cases = [
        (
            "two updates of one version, which both write the same",
            "impossible",
            "{:type :invoke, :process 0, :f :txn, :value [[:w :x 0]]}
             {:type :ok, :process 0, :f :txn, :value [[:w :x 0]]}
             {:type :invoke, :process 1, :f :txn, :value [[:r :x nil] [:w :x 1]]}
             {:type :invoke, :process 2, :f :txn, :value [[:r :x nil] [:w :x 1]]}
             {:type :ok, :process 1, :f :txn, :value [[:r :x 0] [:w :x 1]]}
             {:type :ok, :process 2, :f :txn, :value [[:r :x 0] [:w :x 1]]}",
        ),
        (
            "a value that one transaction writes twice",
            "impossible",
            "{:type :invoke, :process 0, :f :txn, :value [[:w 1 2] [:w 1 2]]}
             {:type :ok, :process 0, :f :txn, :value [[:w 1 2] [:w 1 2]]}
             {:type :invoke, :process 0, :f :txn, :value [[:r 1 nil]]}
             {:type :ok, :process 0, :f :txn, :value [[:r 1 nil]]}",
        ),
        (
            "a failed transaction and one that wrote the same",
            "possible",
            "{:type :invoke, :process 0, :f :txn, :value [[:w :x 3]]}
             {:type :ok, :process 0, :f :txn, :value [[:w :x 3]]}
             {:type :invoke, :process 1, :f :txn, :value [[:w :x 3] [:w :x 2]]}
             {:type :fail, :process 1, :f :txn, :value [[:w :x 3] [:w :x 2]]}
             {:type :invoke, :process 0, :f :txn, :value [[:r :x nil]]}
             {:type :ok, :process 0, :f :txn, :value [[:r :x 3]]}",
        ),
        (
            "a read of what its own client had overwritten",
            "impossible",
            "{:type :invoke, :process 0, :f :write, :value 2}
             {:type :ok, :process 0, :f :write, :value 2}
             {:type :invoke, :process 1, :f :write, :value 1}
             {:type :invoke, :process 0, :f :write, :value 1}
             {:type :ok, :process 0, :f :write, :value 1}
             {:type :invoke, :process 0, :f :read, :value nil}
             {:type :ok, :process 1, :f :write, :value 1}
             {:type :ok, :process 0, :f :read, :value 2}",
        ),
        (
            "a drain that found the queue empty after what was added in between",
            "impossible",
            "{:type :invoke, :process 0, :f :drain, :value nil}
             {:type :invoke, :process 1, :f :enqueue, :value 3}
             {:type :ok, :process 1, :f :enqueue, :value 3}
             {:type :invoke, :process 1, :f :enqueue, :value 2}
             {:type :ok, :process 1, :f :enqueue, :value 2}
             {:type :ok, :process 0, :f :drain, :value [2]}",
        ),
        (
            "an append that failed and was sent again",
            "possible",
            "{:type :invoke, :process 0, :f :txn, :value [[:append :x 1] [:append :x 2]]}
             {:type :fail, :process 0, :f :txn, :value [[:append :x 1] [:append :x 2]]}
             {:type :invoke, :process 0, :f :txn, :value [[:append :x 1] [:append :x 2]]}
             {:type :ok, :process 0, :f :txn, :value [[:append :x 1] [:append :x 2]]}
             {:type :invoke, :process 0, :f :txn, :value [[:r :x nil]]}
             {:type :ok, :process 0, :f :txn, :value [[:r :x [1 2]]]}",
        ),
    ];
    for (what, verdict, text) in cases {
        assert!(told(text).contains(verdict), "{what}: {}", told(text));
    }
    let swapped = [
        (0, "enqueue", "1", "1"),
        (0, "enqueue", "2", "2"),
        (0, "drain", "nil", "[2 1]"),
        (0, "enqueue", "3", "3"),
    ];
    let reading = ReadOptions { model: Some(ModelName::FifoQueue), ..ReadOptions::default() };
    let told = |text: &str| told_as(text, &reading).unwrap();
    let swapped = one_by_one(&swapped);
    assert!(told(&swapped).contains("impossible"), "{}", told(&swapped));
    assert!(told(&swapped.replace("[2 1]", "[1 2]")).contains(": possible"));
}
