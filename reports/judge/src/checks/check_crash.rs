//! Recognizes the crash of a user's check. Several runtimes exit with 1 after an uncaught
//! exception, which is also the exit code for a violation, so only the output tells them apart.

/// The beginning of a line that a runtime prints for an uncaught exception, and another part of it.
const CRASH_LINES: [(&str, &str); 7] = [
    // Python
    ("  File \"", "\", line "),
    ("", ": No module named "),
    // Node.js
    ("Node.js v", ""),
    // Java
    ("Exception in thread \"", ""),
    ("Error: Could not find or load main class", ""),
    ("Error: Unable to access jarfile", ""),
    // Ruby
    ("", "<main>'"),
];

/// The exception with which a check reports a violation on purpose.
const ASSERTION: &str = "AssertionError";

/// Returns whether the last lines of a check's output report an exception other than an assertion.
pub(crate) fn is_crash_report(output: &[String]) -> bool {
    let is_of_crash = |line: &String| {
        CRASH_LINES.iter().any(|(start, part)| line.starts_with(start) && line.contains(part))
    };

    output.iter().any(is_of_crash) && !output.iter().any(|line| line.contains(ASSERTION))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exception_is_a_crash_unless_it_is_an_assertion() {
        for (output, is_crash) in [
            ("  File \"<string>\", line 1, in <module>\nKeyError: 'rows'", true),
            ("ReferenceError: rows is not defined\n\nNode.js v20.1.0", true),
            ("  File \"audit.py\", line 9, in <module>\nAssertionError: rows differ", false),
            ("Error: two rows differ", false),
            ("", false),
        ] {
            let lines: Vec<String> = output.lines().map(String::from).collect();
            assert_eq!(is_crash_report(&lines), is_crash, "{output}");
        }
    }
}
