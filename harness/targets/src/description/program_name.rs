//! Finds the store's own name in the command line that starts it.
//!
//! For example, `sh -c 'cd {data} && exec python3 -u kv.py'` starts `kv.py`. The name only appears
//! in reports.

use std::path::Path;

use crate::template;

/// Programs that run another program or a script, without their version suffix.
const LAUNCHERS: [&str; 15] = [
    "sh", "bash", "dash", "exec", "env", "nice", "nohup", "setsid", "stdbuf", "python", "node",
    "java", "ruby", "perl", "dotnet",
];

/// Launcher options whose value is the next word.
const OPTIONS_WITH_VALUE: [&str; 4] = ["-C", "-cp", "-classpath", "-n"];

/// Returns whether a program, such as `/usr/bin/python3.11`, only runs the store.
pub fn is_launcher(program: &Path) -> bool {
    let name = program.file_name().unwrap_or_default().to_string_lossy();
    LAUNCHERS.contains(&name.trim_end_matches(|c: char| c.is_ascii_digit() || c == '.'))
}

/// Returns the file name of the program or script that a command line runs.
pub(super) fn in_command(line: &str) -> Option<String> {
    // The words of a script count too.
    let split = template::words::split(line)?;
    let mut words: Vec<&str> = Vec::new();
    for (index, word) in split.iter().enumerate() {
        if template::shell::is_script_after(&split[..index], word) {
            words.extend(word.split_whitespace().map(|word| word.trim_matches(['\'', '"'])));
        } else {
            words.push(word);
        }
    }

    // A script prepares first, and starts the store last.
    let last = |wanted: &str| words.iter().rposition(|word| *word == wanted);
    let start = last("exec").or_else(|| last("&&")).unwrap_or(0);

    let mut rest = words[start..].iter();
    while let Some(word) = rest.next() {
        if OPTIONS_WITH_VALUE.contains(word) {
            rest.next();
            continue;
        }

        // A path with special characters is written as a placeholder.
        let decoded = template::names(word).into_iter().next().and_then(template::path);
        let program = Path::new(decoded.as_deref().unwrap_or(word));
        let is_syntax = word.starts_with(['-', '$', '&']) || word.contains(['=', '>']);
        if !is_syntax && !is_launcher(program) {
            return Some(program.file_name()?.to_str()?.to_string());
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shells_interpreters_and_their_options_are_skipped() {
        for (line, name) in [
            ("./kv --http {client}", "kv"),
            ("/usr/bin/python3.11 -u {folder}/kv.py", "kv.py"),
            ("sh -c 'exec kv --node $(({id}-1))'", "kv"),
            ("sh -c 'mkdir -p {data} && cd {data} && /opt/kv'", "kv"),
            (r#"sh -c 'ulimit -n 99; exec "$@"' sh node kv.js"#, "kv.js"),
            ("env -C {data} LOG=info java -cp lib/* kv.Main", "kv.Main"),
            ("python3 \\\n  'my kv.py'", "my kv.py"),
            ("java -Xmx1g -jar kv.jar", "kv.jar"),
        ] {
            assert_eq!(in_command(line).as_deref(), Some(name), "{line}");
        }
    }
}
