//! Files as people type them: their text survives, or the message names the cause.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::LazyLock;

use indoc::{formatdoc, indoc};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::json;
use splitbrain_history::operation::OpKind;
use splitbrain_history::seed::Seed;
use splitbrain_runner::suite;
use splitbrain_runner::suite::plan::{self, PlannedRun};
use splitbrain_targets::KnownTargets;
use splitbrain_targets::description::Description;
use splitbrain_targets::template::{Exact, words};

use crate::support::program;

static KINDS: LazyLock<KnownTargets> =
    LazyLock::new(|| splitbrain_targets::kinds_of(program::PATH.as_ref()).unwrap());

const PLAN_HEADER: &str = "splitbrain 0.2.0, seed 0x1";

fn seeded(cases: u32) -> ProptestConfig {
    let rng_seed = RngSeed::Fixed(20_270_108);
    ProptestConfig { cases, rng_seed, failure_persistence: None, ..ProptestConfig::default() }
}

fn planned(text: &str) -> PlannedRun {
    let suite = suite::parse("suite.yaml", text, &KINDS).unwrap_or_else(|error| panic!("{error}"));
    plan::expand(&suite, &KINDS, Seed(1), None).unwrap().remove(0)
}

/// Returns a suite's first run, as it is read back from its saved plan.
fn replayed(text: &str) -> PlannedRun {
    planned(&suite::write(&planned(text).to_suite("s"), &[PLAN_HEADER.to_string()]))
}

/// Returns a run's target with its settings applied.
fn configured(run: &PlannedRun) -> Description {
    run.target.kind_in(&KINDS).unwrap().with(&run.target.all_settings()).unwrap()
}

/// Returns what `cluster show` prints for a suite or a target.
fn shown(text: &str) -> String {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("typed.yaml"), text).unwrap();
    let (code, stdout, stderr) = program::run(directory.path(), &["cluster", "show", "typed.yaml"]);
    assert_eq!(code, 0, "{text}\n{stderr}");
    stdout
}

/// A value, and how the user has typed it in YAML.
#[derive(Clone, Debug)]
struct Typed<T> {
    value: T,
    yaml: String,
}

fn json_number() -> impl Strategy<Value = String> {
    "-?[1-9][0-9]{0,24}(\\.[0-9]{0,3}0)?([eE][+-]?[0-9])?"
}

/// Generates scalars that YAML takes for numbers or booleans, and any text without a placeholder.
fn scalar() -> impl Strategy<Value = Typed<String>> {
    let other = "0x[0-9a-fA-F]{1,4}|0o[0-7]{2}|0[0-9]{2}|\\+[0-9]|\\.[0-9]0|\\.inf|\\.NaN|True|FALSE|no|1_000";
    let plain = prop_oneof![json_number(), other];
    let plain = plain.prop_map(|value| Typed { yaml: value.clone(), value });

    let quoted = prop_oneof!["[ -z|~é😀\u{a0}\t]{1,12}", "null|~|<<|3\\.10"];
    let quoted = quoted.prop_map(|value| Typed { yaml: json!(value).to_string(), value });
    prop_oneof![2 => plain, 1 => quoted]
}

/// Returns a suite that passes a scalar to its nodes in each way that a target can.
fn suite_with_scalar(yaml: &str) -> String {
    formatdoc! {r#"
        suite: s
        target:
          nodes: 1
          run: echo {{client}}
          driver: echo
          set: {{ short: {yaml}, long: {{ default: {yaml}, values: [{yaml}] }}, mode: a }}
          env: {{ SHORT: "{{short}}", LONG: "{{long}}", DIRECT: {yaml} }}
          vars: {{ DIRECT: {yaml} }}
          when: {{ mode: {{ a: {{ env: {{ PATCHED: {yaml} }} }} }} }}
          services: {{ db: {{ run: "echo {{client}}", env: {{ SERVICE: {yaml} }} }} }}
        tests: [{{ name: a, workload: set }}]
    "#}
}

/// Generates one argument, quoted in one of the ways that a shell allows.
fn argument() -> impl Strategy<Value = Typed<String>> {
    ("[a-c #'\"\\\\$;&*=é]{0,6}", 0..3).prop_map(|(value, style)| {
        let escaped = |special: &str| -> String {
            let escape =
                |c: char| if special.contains(c) { format!("\\{c}") } else { c.to_string() };
            value.chars().map(escape).collect()
        };
        // Between words, a backslash and a space continue the line. And YAML may trim a last space.
        let needs_quotes = value.is_empty() || value.trim() != value;
        let yaml = match style {
            0 if !needs_quotes => escaped(" #'\"\\$;&*"),
            1 => format!("\"{}\"", escaped("\"\\$")),
            _ => format!("'{}'", value.replace('\'', r"'\''")),
        };
        Typed { value, yaml }
    })
}

/// Generates a suite whose `run` has arbitrary arguments, on one line or continued over several.
fn suite_with_command() -> impl Strategy<Value = Typed<Vec<String>>> {
    let separator = prop::sample::select(vec![" ", "  ", " \\\n    ", " \\\n      ", "\n    "]);
    let arguments = prop::collection::vec((separator, argument()), 0..6);

    (prop::sample::select(vec!["|", "|-", ">", ">-"]), arguments).prop_map(|(style, arguments)| {
        let line: String =
            arguments.iter().map(|(separator, word)| format!("{separator}{}", word.yaml)).collect();
        let yaml = formatdoc! {"
            suite: s
            target:
              nodes: 1
              driver: echo
              run: {style}
                echo {{client}}{line}
            tests: [{{ name: a, workload: set }}]
        "};
        Typed { value: arguments.into_iter().map(|(_, word)| word.value).collect(), yaml }
    })
}

proptest! {
    #![proptest_config(seeded(64))]

    #[test]
    fn a_scalar_survives_the_reader_and_the_saved_plan(Typed { value, yaml } in scalar()) {
        let run = replayed(&suite_with_scalar(&yaml));
        let settings = run.target.all_settings();
        let target = configured(&run);
        let service = &target.service_targets(&settings, &KINDS).unwrap()["db"];

        prop_assert_eq!(&settings["short"], &value);
        prop_assert_eq!(&settings["long"], &value);
        prop_assert_eq!(&target.launch.env["DIRECT"], &value);
        prop_assert_eq!(&target.launch.vars["DIRECT"], &value);
        prop_assert_eq!(&target.launch.env["PATCHED"], &value);
        prop_assert_eq!(&service.kind_in(&KINDS).unwrap().launch.env["SERVICE"], &value);
        let in_report = format!("short {value}");
        prop_assert!(run.target.to_string().ends_with(&in_report));
    }

    #[test]
    fn a_number_in_a_body_keeps_its_digits(number in json_number()) {
        let run = replayed(&formatdoc! {r#"
            suite: s
            target:
              run: kv {{client}}
              http:
                read: {{ GET: "/{{key}}" }}
                write: {{ PUT: "/{{key}}", body: {{ <<: {{ ttl: [{number}] }}, v: "{{value}}" }} }}
            tests: [{{ name: a, workload: {{ register: {{ compare-and-sets: 0 }} }} }}]
        "#});

        let body = configured(&run).client.http[&OpKind::Write].body.clone().unwrap();
        prop_assert_eq!(serde_json::to_string(&Exact(&body["ttl"])).unwrap(), format!("[{number}]"));
    }

    #[test]
    fn a_command_survives_the_reader_and_the_saved_plan(Typed { value, yaml } in suite_with_command()) {
        let line = configured(&replayed(&yaml)).launch.run.unwrap();
        prop_assert_eq!(&words::split(&line).unwrap()[2..], &value[..]);
    }
}

proptest! {
    #![proptest_config(seeded(12))]

    #[test]
    fn a_scalar_is_shown_as_it_was_typed(Typed { value, yaml } in scalar()) {
        let screen = shown(&suite_with_scalar(&yaml));
        for name in ["SHORT", "LONG", "DIRECT", "PATCHED"] {
            let line = format!("env: {name}={value}\n");
            prop_assert!(screen.contains(&line), "no {line:?} in\n{screen}");
        }
    }

    #[test]
    fn a_shown_command_has_the_typed_arguments(Typed { value, yaml } in suite_with_command()) {
        let screen = shown(&yaml);
        let line = screen.lines().find_map(|line| line.strip_prefix("run: ")).unwrap();
        prop_assert_eq!(&shlex::split(line).unwrap()[2..], &value[..]);
    }
}

#[test]
fn an_earlier_plan_keeps_the_comment_that_a_suite_may_not_have() {
    let text = indoc! {"
        suite: s
        target: { run: 'echo {client} # for clients', driver: echo }
        tests: [{ name: a, workload: set }]
    "};
    let error = suite::parse("suite.yaml", text, &KINDS).unwrap_err().to_string();
    assert!(error.contains("cannot have a comment"), "{error}");

    let run = planned(&format!("# {PLAN_HEADER}\n{text}"));
    assert_eq!(words::split(&configured(&run).launch.run.unwrap()).unwrap(), ["echo", "{client}"]);
}

#[test]
fn numbers_in_quotes_and_times_with_several_units_are_read() {
    let run = planned(indoc! {r#"
        suite: s
        target: { run: "kv {client}", driver: kv-driver }
        standard: "false"
        tests: [{ name: a, workload: set, rate: "200", clients: '4', duration: 1m30s }]
    "#});

    assert_eq!((run.rate.per_second(), run.clients), (Some(200), 4));
    assert_eq!(run.duration.as_millis(), 90_000);
}

fn write_executable(file: &Path, text: &str) {
    fs::write(file, text).unwrap();
    fs::set_permissions(file, fs::Permissions::from_mode(0o755)).unwrap();
}

#[test]
fn a_file_that_we_cannot_take_gets_a_message_that_names_the_cause() {
    let directory = tempfile::tempdir().unwrap();
    write_executable(&directory.path().join("my kv.sh"), "#!/bin/sh\r\ntrue\r\n");
    let test = |keys: &str| {
        format!("suite: s\ntarget: store\ntests:\n- name: a\n  workload: set\n  {keys}")
    };

    for (text, expected) in [
        (test("checks: { audit: \"'./my kv.sh'\" }"), "my kv.sh has Windows line endings"),
        ("run: sh 'my kv.sh' {client}".to_string(), "my kv.sh has Windows line endings"),
        ("run: ./my\\ kv.sh {client}".to_string(), "my kv.sh has Windows line endings"),
        ("run: kv --color #fff --id {node}".to_string(), "as a comment"),
        ("run: >\n  kv {client} # for clients\n  --fsync".to_string(), "`# for clients --fsync`"),
        (test("rate\u{a0}: 5"), "a no-break space (U+00A0)"),
        (test("rate: 1,000"), "write `rate: 1000`"),
        (test("duration: 1M"), "one of the units"),
    ] {
        fs::write(directory.path().join("typed.yaml"), text).unwrap();
        program::ends(directory.path(), "validate typed.yaml", 2, &[expected]);
    }
}

#[test]
fn a_history_is_read_after_other_tools_have_rewritten_it() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("history.jsonl");
    let sorted_with_blank_lines = indoc! {r#"
        {"consistency":"linearizable","history":1,"nodes":1,"workload":"register"}
        {"client":0,"invoke":{"write":{"key":"r0","value":1}},"node":"n1","seq":0,"us":1}
        {"client":0,"ok":"written","seq":1,"us":2}

        {"client":0,"invoke":{"read":{"key":"r0"}},"node":"n1","seq":2,"us":3}
        {"client":0,"ok":{"read":1},"seq":3,"us":4}
        {"end":{"events":4}}

    "#};
    fs::write(&file, sorted_with_blank_lines).unwrap();
    // Without final reads, the history is undecided.
    program::ends(directory.path(), "check history.jsonl", 3, &["order of all 2 operations"]);

    let units = "\u{feff}".encode_utf16().chain(sorted_with_blank_lines.encode_utf16());
    fs::write(&file, units.flat_map(u16::to_le_bytes).collect::<Vec<_>>()).unwrap();
    program::ends(directory.path(), "check history.jsonl", 2, &["UTF-16"]);
}

#[test]
fn init_quotes_its_next_command_and_explains_a_members_own_entry() {
    let directory = tempfile::tempdir().unwrap();
    let mut init = program::command();
    init.current_dir(directory.path()).args(["init", "my $(x).yaml", "--nodes", "1"]);
    init.args(["--run", "false {client} {all.dial}"]);
    init.args(["--read", "POST /read \"{key}\"", "--write", "PUT /{key} {value}"]);

    program::assert_ends(&mut init, 4, &["splitbrain run 'my $(x).yaml'", "`{all.peer}`"]);

    let suite = fs::read_to_string(directory.path().join("my $(x).yaml")).unwrap();
    assert!(suite.contains(r#"body: '"{key}"'"#), "{suite}");
}
