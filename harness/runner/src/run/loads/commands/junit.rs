//! Reads failed test names from any JUnit files that a command left behind.

use std::collections::BTreeMap;
use std::io::BufReader;
use std::path::Path;

use quick_xml::Reader;
use quick_xml::events::{BytesStart, Event};
use splitbrain_record::Execution;
use splitbrain_record::page::quoted;
use splitbrain_results::logs::printable;
use splitbrain_results::nofollow::{self, Access};

const PYTEST_OPTIONS: &str = "PYTEST_ADDOPTS";

/// The file that we ask pytest to write.
const PYTEST_FILE: &str = "pytest.xml";

/// Limits on how much we keep in an event.
const TESTS_MAX: usize = 100;
const NAME_MAX: usize = 200;

/// Asks pytest to write a JUnit file into `directory`. The user's own options come later, and take precedence.
pub(super) fn request(env: &mut BTreeMap<String, String>, directory: &Path) {
    let own = env.get(PYTEST_OPTIONS).cloned().or(std::env::var(PYTEST_OPTIONS).ok());
    let option =
        quoted(&format!("--junitxml={}", directory.join(PYTEST_FILE).display())).to_string();
    env.insert(PYTEST_OPTIONS.into(), format!("{option} {}", own.unwrap_or_default()));
}

/// Adds the tests from the XML files in `directory` to an execution's record.
pub(super) fn read(directory: &Path, execution: &mut Execution) {
    let files = directory.read_dir().into_iter().flatten().flatten().map(|entry| entry.path());
    for path in files.filter(|path| path.extension().is_some_and(|extension| extension == "xml")) {
        let Ok(file) = nofollow::open(&path, Access::Read) else { continue };
        let (failures, errors) = parse(BufReader::new(file));
        execution.failed_tests.extend(failures);

        // For pytest, an error is a broken fixture. For Java's runners and most others, it is an
        // exception in the test itself.
        if path.ends_with(PYTEST_FILE) {
            execution.broken_tests.extend(errors);
        } else {
            execution.failed_tests.extend(errors);
        }
    }
}

/// Returns the tests with a `<failure>` and the tests with an `<error>`. We ignore the errors in a
/// malformed file, because the unreadable part may have held a failure.
fn parse(file: impl std::io::BufRead) -> (Vec<String>, Vec<String>) {
    let mut reader = Reader::from_reader(file);
    let mut buffer = Vec::new();
    let mut test = String::new();
    let (mut failed, mut broken) = (Vec::new(), Vec::new());

    loop {
        match reader.read_event_into(&mut buffer) {
            Ok(Event::Start(tag) | Event::Empty(tag)) => match tag.name().as_ref() {
                b"testcase" => test = name_of(&tag),
                b"failure" if failed.len() < TESTS_MAX => failed.push(test.clone()),
                b"error" if broken.len() < TESTS_MAX => broken.push(test.clone()),
                _ => {}
            },
            Ok(Event::Eof) => return (failed, broken),
            Ok(_) => {}
            Err(_) => return (failed, Vec::new()),
        }
        buffer.clear();
    }
}

fn name_of(test: &BytesStart<'_>) -> String {
    let name =
        test.try_get_attribute("name").ok().flatten().map(|name| name.value).unwrap_or_default();
    let name = String::from_utf8_lossy(&name);
    printable(&quick_xml::escape::unescape(&name).unwrap_or_default(), NAME_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_and_errors_are_told_apart() {
        let file = r#"<testsuite><testcase name="ok"/><testcase name="a&lt;b"><failure>no</failure></testcase>
            <testcase name="fixture"><error message="setup"/></testcase></testsuite>"#;
        assert_eq!(parse(file.as_bytes()), (vec!["a<b".to_string()], vec!["fixture".to_string()]));

        let torn = r#"<testsuite><testcase name="fixture"><error/></testcase><testcase na"#;
        assert_eq!(parse(torn.as_bytes()), (Vec::new(), Vec::new()));
    }
}
