//! Finds where a store crashed, from the stack trace in its log.
//!
//! A message alone doesn't identify a crash: every nil dereference in Go prints the same one. The
//! innermost frames don't either, because they are usually in the runtime or a logging library. So
//! we take the first frames in the store's own code. For example, this gives `main.apply (fsm.go:41)`:
//!
//! ```text
//! panic: runtime error: invalid memory address or nil pointer dereference
//!
//! goroutine 7 [running]:
//! sync.(*Mutex).Lock(...)
//!         /usr/lib/go/src/sync/mutex.go:81
//! main.apply(0xc000012345)
//!         /src/kv/fsm.go:41 +0x1d
//! ```
//!
//! We know the formats of Go, Java, Node.js, Python and Rust. The frames only group and title failures.

/// How many frames identify a crash. The first may be a helper that many callers share.
const FRAMES: usize = 2;

/// How many lines after its message a stack trace may start.
const GAP_MAX: usize = 6;

/// Go packages that panic on their callers' behalf.
const GO_LOGGERS: [&str; 5] = ["go.uber.org/zap", "logrus", "capnslog", "zerolog", "klog"];

/// The packages of the Java, Scala and Kotlin runtimes.
const JAVA_RUNTIME: [&str; 6] = ["java.", "javax.", "jdk.", "sun.", "scala.", "kotlin."];

/// Returns the innermost frames in the store's own code, for the last crash in `log` with this
/// `message`. Empty if the crash has no stack trace.
pub(super) fn own_frames(log: &str, message: &str) -> Vec<String> {
    let lines: Vec<&str> = log.lines().collect();
    // A Rust panic's message is joined from two lines.
    let is_message = |line: &&str| {
        line.contains(message)
            || (line.contains("panicked at ") && message.starts_with(line.trim()))
    };
    let Some(index) = lines.iter().rposition(is_message) else { return Vec::new() };
    let (before, after) = lines.split_at(index);

    let languages = [rust(after), go(after), node(after), java(after), python(before)];
    let mut frames = languages.into_iter().find(|frames| !frames.is_empty()).unwrap_or_default();
    frames.truncate(FRAMES);
    frames
}

/// Parses `thread 'main' panicked at src/log.rs:12:5:`. A backtrace is optional, so we don't use it.
fn rust(lines: &[&str]) -> Vec<String> {
    let location = lines[0].split_once("panicked at ").map(|(_, rest)| rest.trim_end_matches(':'));
    location.into_iter().map(String::from).collect()
}

/// Parses the first goroutine's trace, in which each frame is a call and a location on two lines.
fn go(lines: &[&str]) -> Vec<String> {
    let Some(start) = lines.iter().take(GAP_MAX).position(|line| line.starts_with("goroutine "))
    else {
        return Vec::new();
    };

    let mut frames = Vec::new();
    for pair in lines[start + 1..].chunks_exact(2) {
        let Some((function, _)) = pair[0].rsplit_once('(') else { break };
        let Some(location) = pair[1].split_whitespace().next() else { break };
        if !is_go_library(function, location) {
            frames.push(format!("{} ({})", file_name(function), file_name(location)));
        }
    }
    frames
}

/// Returns whether a function belongs to a logger or to the standard library. The standard
/// library's import paths have no domain, and its sources are in `src/` under the same path.
fn is_go_library(function: &str, location: &str) -> bool {
    let package = function.split('.').next().unwrap_or_default();
    let is_standard = location.contains(&format!("/src/{package}/")) || function == "panic";
    (is_standard && package != "main") || GO_LOGGERS.iter().any(|logger| function.contains(logger))
}

/// Parses the lines like `at open (/srv/kv.js:12:7)` below an exception. The runtime's own frames
/// have no absolute path.
fn node(lines: &[&str]) -> Vec<String> {
    let frame = |call: &str| {
        let (function, location) = call.split_once(" (").unwrap_or(("<anonymous>", call));
        let location = location.trim_start_matches("file://").trim_end_matches([')', ' ', '{']);
        location.starts_with('/').then(|| format!("{function} ({})", file_name(location)))
    };
    let calls = lines[1..].iter().map_while(|line| line.trim_start().strip_prefix("at "));
    calls.filter_map(frame).collect()
}

/// Parses the lines like `at kv.Log.append(Log.java:12)` below an exception.
fn java(lines: &[&str]) -> Vec<String> {
    let calls = lines[1..].iter().map_while(|line| line.trim_start().strip_prefix("at "));
    // A call may start with its module, as in `java.base/java.util.Objects`.
    let own = calls.filter(|call| {
        !call.contains("node:") && !JAVA_RUNTIME.iter().any(|package| call.starts_with(package))
    });
    own.map(String::from).collect()
}

/// Parses the traceback above an exception. Python prints the innermost frame last.
fn python(lines: &[&str]) -> Vec<String> {
    let frame = |line: &&str| {
        let (path, rest) = line.trim_start().strip_prefix("File \"")?.split_once("\", line ")?;
        let (number, function) = rest.split_once(", in ")?;
        let is_standard = path.contains("/lib/python") && !path.contains("-packages/");
        (!is_standard).then(|| format!("{function} ({}:{number})", file_name(path)))
    };
    lines.iter().rev().take_while(|line| line.starts_with(' ')).filter_map(frame).collect()
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn go_frames_skip_the_runtime_and_the_logger() {
        let log = "\
panic: tocommit(7) is out of range

goroutine 9 [running]:
go.uber.org/zap.(*SugaredLogger).Panicf(...)
\t/go/pkg/mod/go.uber.org/zap@v1.17.0/sugar.go:159
container/list.(*List).Remove(0x0)
\t/usr/lib/go/src/container/list/list.go:135 +0x2a
go.etcd.io/raft/v3.(*raftLog).commitTo(0xc0001, 0x7)
\t/go/pkg/mod/go.etcd.io/raft/v3@v3.6.0/log.go:324 +0xf3
main.run()
\t/home/a/src/main/main.go:12 +0x11
created by main.main in goroutine 1
";
        let expected = ["v3.(*raftLog).commitTo (log.go:324)", "main.run (main.go:12)"];
        assert_eq!(own_frames(log, "panic: tocommit(7) is out of range"), expected);
    }

    #[test]
    fn java_frames_belong_to_the_quoted_exception() {
        let log = "\
java.lang.RuntimeException: cannot start
\tat kv.Main.main(Main.java:7)
Caused by: java.io.EOFException
\tat java.base/java.io.DataInputStream.readInt(DataInputStream.java:398)
\tat kv.Log.open(Log.java:31)
\t... 1 more
";
        assert_eq!(
            own_frames(log, "Caused by: java.io.EOFException"),
            ["kv.Log.open(Log.java:31)"]
        );
    }

    #[test]
    fn node_js_frames_skip_the_runtime() {
        let log = "\
Error: no log
    at Object.openSync (node:fs:573:18)
    at recover (/srv/kv.js:12:7)
    at file:///srv/main.js:3:1 {
";
        assert_eq!(
            own_frames(log, "Error: no log"),
            ["recover (kv.js:12:7)", "<anonymous> (main.js:3:1)"]
        );
    }

    #[test]
    fn python_frames_are_listed_innermost_first() {
        let log = r#"Traceback (most recent call last):
  File "/srv/kv.py", line 90, in <module>
    start()
  File "/srv/kv.py", line 41, in start
    json.loads(text)
  File "/usr/lib/python3.11/json/__init__.py", line 346, in loads
    return _default_decoder.decode(s)
JSONDecodeError: Expecting value
"#;
        let expected = ["start (kv.py:41)", "<module> (kv.py:90)"];
        assert_eq!(own_frames(log, "JSONDecodeError: Expecting value"), expected);
    }

    #[test]
    fn a_rust_panic_names_its_location() {
        let log = "thread 'main' panicked at src/log.rs:12:5:\nno entry\n";
        let message = "thread 'main' panicked at src/log.rs:12:5: no entry";
        assert_eq!(own_frames(log, message), ["src/log.rs:12:5"]);
    }

    #[test]
    fn an_error_without_a_trace_has_no_frames() {
        assert!(own_frames("started\nerror: no seed node\n", "error: no seed node").is_empty());
    }
}
