//! Finds the store's own name in the command line that starts it.
//!
//! For example, `sh -c 'cd {data} && exec python3 -u kv.py'` starts `kv.py`. The name only appears
//! in reports.

use std::collections::BTreeMap;
use std::path::Path;

use super::general::Setting;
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
pub(super) fn in_command(line: &str, settings: &BTreeMap<String, Setting>) -> Option<String> {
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

        let word = default_of(word, settings).unwrap_or(word);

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

/// If a word is a setting, such as `{program}`, returns its default. If that names no file, returns
/// the setting's name.
fn default_of<'a>(word: &str, settings: &'a BTreeMap<String, Setting>) -> Option<&'a str> {
    let (name, setting) = settings.get_key_value(word.strip_prefix('{')?.strip_suffix('}')?)?;
    let names_file = !setting.default.is_empty() && !setting.default.contains('$');
    Some(if names_file { &setting.default } else { name })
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
            assert_eq!(in_command(line, &BTreeMap::new()).as_deref(), Some(name), "{line}");
        }
    }

    #[test]
    fn a_program_in_a_setting_is_named_after_its_default() {
        for (default, name) in [("target/debug/kv", "kv"), ("", "server"), ("${KV}", "server")] {
            let setting = Setting { default: default.to_string(), ..Setting::default() };
            let settings = BTreeMap::from([("server".to_string(), setting)]);
            assert_eq!(in_command("{server} start", &settings).as_deref(), Some(name));
        }
    }
}
