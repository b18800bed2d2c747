//! Property tests: whatever a store writes, a reader of our reports sees that text, and no program
//! takes it for markup or a command.
//!
//! Only whitespace and control characters may change. A CommonMark parser and a shell's word
//! splitter are the references.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use pulldown_cmark::{Event, Options, Parser, Tag};
use splitbrain_history::Micros;
use splitbrain_record::{Check, CheckName, Incident, Outcome, RunRecord, SuiteRecord, page};

use super::samples;
use crate::export::{github, markdown};
use crate::text::layout::document::Document;
use crate::text::layout::table::Table;
use crate::text::{self, Style};

/// Fragments that mean something in Markdown, in GitHub's log or in a shell.
const FRAGMENTS: &[&str] = &[
    "![x](x.png)",
    "[a]: b",
    "[^1]",
    "[x]",
    "<h1>",
    "</td>",
    "<!--",
    "<a:b>",
    "&amp;",
    "&#35;",
    "`",
    "``",
    "```",
    "~~~",
    "*",
    "**",
    "_",
    "__",
    "~",
    "$",
    "#",
    "|",
    "\\",
    "-",
    "---",
    "+",
    ">",
    "=",
    "1.",
    "2)",
    "https://a.b",
    "::error::",
    "::add-mask x=y::",
    "##[error]",
    "##vso[task.complete]",
    "%0A",
    "'",
    "\"",
    "$(id)",
    ";",
    " ",
    " ",
    "    ",
    "\n",
    "\n\n",
    "\r",
    "\t",
    "\u{1b}[2J",
    "\u{85}",
    "\u{2028}",
    "\u{202e}",
    "word",
    "a-rather-long-word-that-fills-a-line",
    "é",
];

fn store_text() -> impl Strategy<Value = String> {
    let fragment = prop_oneof![
        4 => prop::sample::select(FRAGMENTS).prop_map(String::from),
        1 => prop::char::range(' ', '~').prop_map(String::from),
    ];
    let texts = prop::collection::vec(fragment, 1..12).prop_map(|fragments| fragments.concat());
    texts.prop_filter("it is blank", |text| !visible(text).is_empty())
}

fn visible(text: &str) -> String {
    page::without_controls(text).split_whitespace().collect()
}

/// What a browser shows for a Markdown page.
#[derive(Debug, Default)]
struct Rendered {
    /// The elements, apart from code spans.
    structure: Vec<String>,
    /// The text, with each code span between backticks.
    text: String,
}

fn rendered(markdown: &str) -> Rendered {
    let extensions = Options::ENABLE_TABLES
        | Options::ENABLE_STRIKETHROUGH
        | Options::ENABLE_TASKLISTS
        | Options::ENABLE_FOOTNOTES
        | Options::ENABLE_MATH;

    let mut page = Rendered::default();
    for event in Parser::new_ext(markdown, extensions) {
        match event {
            Event::Text(text) => page.text += &text,
            Event::Code(code) => page.text += &format!("`{code}`"),
            Event::End(_) => {}
            Event::Start(Tag::Table(columns)) => page.structure.push(columns.len().to_string()),
            other => page.structure.push(format!("{other:?}")),
        }
    }
    page
}

/// Returns a document for each place that can hold a store's text.
fn documents(text: &str) -> Vec<Document> {
    let places: [&dyn Fn(&mut Document); 9] = [
        &|doc| doc.title(text),
        &|doc| doc.heading("NAME", text),
        &|doc| doc.item("", text),
        &|doc| doc.item("- ", text),
        &|doc| doc.item("  Note: ", text),
        &|doc| doc.command("Repeat: ", text),
        &|doc| doc.fields(vec![("what", text.into())]),
        &|doc| doc.table(Table::new(&["one", "two"], vec![vec![text.into(), "end".into()]])),
        &|doc| doc.quote([text]),
    ];

    let mut documents = Vec::new();
    for fill in places {
        let mut doc = Document::default();
        fill(&mut doc);
        documents.push(doc);
    }
    documents
}

/// Returns a suite in `directory` that failed an assertion with this message, whose command
/// printed `output`.
fn failed_suite(message: &str, output: &str, directory: &str) -> SuiteRecord {
    let (mut suite, _) = samples::lost_write_on_raft();
    suite.directory = directory.to_string();

    let check = CheckName::Assertion(message.to_string());
    let run = &mut suite.runs[0];
    run.why = message.to_string();
    run.checks = vec![Check::new(check.clone(), "it holds", Outcome::broken(message))];
    run.incidents = vec![Incident {
        check,
        at: Micros(1),
        process: "check.sh".to_string(),
        location: None,
        details: None,
        exit_code: None,
        directory: "commands/1".to_string(),
        output: vec![output.to_string()],
    }];
    suite
}

/// Follows the parser in GitHub's runner, for the commands in [`FRAGMENTS`].
fn has_workflow_command(log: &str) -> bool {
    let is_command = |line: &str| {
        ["::error::", "::error ", "::add-mask "]
            .iter()
            .any(|start| line.trim_start().starts_with(start))
    };
    log.split(['\n', '\r']).any(is_command) || log.contains("##[error]") || log.contains("##vso[")
}

fn no_detail(_: &RunRecord) -> Option<text::RunDetail> {
    None
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..Default::default()
    })]

    #[test]
    fn markdown_shows_the_text_and_keeps_its_structure(text in store_text()) {
        for (doc, plain) in documents(&text).iter().zip(documents("word")) {
            let markdown = doc.markdown();
            let page = rendered(&markdown);

            prop_assert_eq!(&page.structure, &rendered(&plain.markdown()).structure, "{}", markdown);
            // A quotation has a margin between its lines.
            for line in text.lines() {
                prop_assert!(visible(&page.text).contains(&visible(line)), "{markdown}");
            }
        }
    }

    #[test]
    fn a_job_summary_shows_a_message_and_the_output(message in store_text(), output in store_text()) {
        let summary = |message, output| markdown::suite(&failed_suite(message, output, "runs"), &no_detail);
        let markdown = summary(&message, &output);
        let page = rendered(&markdown);

        prop_assert_eq!(&page.structure, &rendered(&summary("word", "word")).structure, "{}", markdown);
        prop_assert!(visible(&page.text).contains(&visible(&message)), "{markdown}");
        for line in output.lines() {
            prop_assert!(visible(&page.text).contains(&visible(line)), "{markdown}");
        }
    }

    #[test]
    fn every_line_of_a_quotation_has_its_margin(text in store_text(), columns in 60..80_usize) {
        let text = text.repeat(4);
        let mut doc = Document::default();
        doc.quote([&text]);
        let screen = page::with_width(Some(columns), || doc.text(&Style::default()));

        let lines: Option<String> = screen.lines().map(|line| line.strip_prefix("    |")).collect();
        prop_assert_eq!(lines.as_deref().map(visible), Some(visible(&text)), "{}", screen);
    }

    #[test]
    fn the_screen_has_no_workflow_command(text in store_text(), columns in prop::option::of(60..80_usize)) {
        let suite = failed_suite(&text.repeat(3), &text, "runs");
        let screen = page::with_width(columns, || text::suite(&suite, &no_detail, &Style::default()));

        let log = page::without_workflow_commands(&screen);
        prop_assert!(!has_workflow_command(&log), "{log}");
    }

    #[test]
    fn an_annotation_is_one_line_with_the_message(message in store_text()) {
        let mut bytes = Vec::new();
        github::write_suite(&failed_suite(&message, "", "runs"), &mut bytes).unwrap();
        let log = String::from_utf8(bytes).unwrap();

        prop_assert_eq!(log.matches(['\n', '\r']).count(), 2, "{}", log);
        let decoded = log.replace("%0D", "\r").replace("%0A", "\n").replace("%25", "%");
        prop_assert!(decoded.contains(&message), "{log}");
    }

    #[test]
    fn a_printed_command_keeps_a_path_in_one_argument(directory in store_text()) {
        let directory = directory.replace(|glyph: char| !glyph.is_ascii_graphic(), " ");
        let suite = failed_suite("word", "word", &directory);
        let screen = text::digest(&suite, &no_detail, &Style::default());

        let command = screen.lines().find_map(|line| line.strip_prefix("  repeat        "));
        let path = format!("{directory}/{}", suite.runs[0].directory);
        let expected = ["splitbrain", "replay", &path].map(String::from).to_vec();
        prop_assert_eq!(command.and_then(shlex::split), Some(expected), "{}", screen);
    }
}
