//! Reads and rewrites case files, and judges a case's history.

use std::fs;
use std::path::{Path, PathBuf};

use consistency_checker::check::table::needs_final_reads;
use consistency_checker::check::{Assessment, Options, check};
use splitbrain_history::level::Level;
use splitbrain_history::verdict::Verdict;
use splitbrain_import::{self as import, Format, ParsedFile, ParsedHistory, ReadOptions};
use strum::IntoEnumIterator as _;

use crate::notation;

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cases");
const KEYS: [&str; 10] =
    ["expect", "checker", "keeps", "breaks", "at", "says", "never", "flags", "workload", "show"];

/// A history file and its verdict.
pub(crate) struct JudgedFile {
    pub(crate) file: ParsedFile,
    pub(crate) assessment: Assessment,
}

/// A file of cases on one subject.
pub(crate) struct CaseFile {
    path: PathBuf,
    /// Everything before the first case.
    introduction: String,
    pub(crate) cases: Vec<Case>,
}

/// One history with its expected results.
pub(crate) struct Case {
    /// The file name and the title.
    pub(crate) name: String,
    /// The title and the `key: value` lines.
    head: String,
    history: String,
    /// The expected output, if the case has such a section.
    pub(crate) output: Option<String>,
}

impl CaseFile {
    /// Reads all case files, sorted by path.
    pub(crate) fn all() -> Vec<CaseFile> {
        let (mut pending, mut files) = (vec![PathBuf::from(DIRECTORY)], Vec::new());
        while let Some(path) = pending.pop() {
            if path.is_dir() {
                pending.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
            } else if path.extension().is_some_and(|extension| extension == "txt") {
                files.push(CaseFile::read(path));
            }
        }
        files.sort_by(|one, other| one.path.cmp(&other.path));
        files
    }

    fn read(path: PathBuf) -> CaseFile {
        let contents = fs::read_to_string(&path).unwrap();
        let mut parts = contents.split("\n=== ");
        let introduction = parts.next().unwrap_or_default().to_string();
        assert!(!introduction.starts_with("==="), "{path:?}: expected an introduction");
        let name = path.strip_prefix(DIRECTORY).unwrap();
        let cases = parts.map(|case| Case::parse(name, case)).collect();
        CaseFile { path, introduction, cases }
    }

    /// Writes the file back with the current expected outputs.
    pub(crate) fn save(&self) {
        let mut contents = self.introduction.clone();
        for Case { head, history, output, .. } in &self.cases {
            contents += &format!("\n=== {head}\n---\n{history}\n");
            contents.extend(output.iter().map(|output| format!("--- output\n{output}")));
        }
        // Other tests read the file at the same time, so it must never be half written.
        let temporary = self.path.with_extension("new");
        fs::write(&temporary, contents).and_then(|()| fs::rename(&temporary, &self.path)).unwrap();
    }
}

impl Case {
    fn parse(file: &Path, source: &str) -> Case {
        let name = format!("{}: {}", file.display(), source.lines().next().unwrap_or_default());
        let (head, body) = source.split_once("\n---\n").expect(&name);
        let (history, output) = match body.split_once("\n--- output") {
            Some((history, output)) => (history, Some(format!("{}\n", output.trim()))),
            None => (body.trim_end(), None),
        };
        for line in head.lines().skip(1).filter(|line| !line.starts_with('#')) {
            let is_known = line.split_once(": ").is_some_and(|(key, _)| KEYS.contains(&key));
            assert!(is_known, "{name}: expected one of the keys {KEYS:?}, got {line:?}");
        }
        let case = Case { name, head: head.to_string(), history: history.to_string(), output };
        let has_verdict =
            ["expect", "keeps", "breaks", "at"].iter().any(|key| case.value(key).is_some());
        assert!(has_verdict, "{}: expected the key expect, keeps, breaks or at", case.name);
        case
    }

    pub(crate) fn values(&self, key: &'static str) -> impl Iterator<Item = &str> {
        self.head.lines().skip(1).filter_map(move |line| line.strip_prefix(key)?.strip_prefix(": "))
    }

    pub(crate) fn value(&self, key: &'static str) -> Option<&str> {
        self.values(key).next()
    }

    /// Returns the history file that the case describes, as text.
    pub(crate) fn file(&self) -> String {
        match self.value("workload") {
            Some(workload) => notation::file(&notation::history(workload, &self.history)),
            None if self.history.contains(" => ") => {
                let events = notation::jepsen_events(&self.history);
                events.lines().map(as_edn).collect::<Vec<_>>().join("\n")
            }
            None => self.history.clone(),
        }
    }

    /// Judges `file` with the case's flags. `level` overrides `--consistency`.
    pub(crate) fn check(
        &self,
        file: &(impl AsRef<[u8]> + ?Sized),
        level: Option<&str>,
    ) -> anyhow::Result<JudgedFile> {
        let (mut options, mut level) = (ReadOptions::default(), level);
        let flags: Vec<&str> = self.values("flags").flat_map(str::split_whitespace).collect();
        for flag in flags.chunks(2) {
            match *flag {
                ["--consistency", name] => level = level.or(Some(name)),
                ["--initial", value] => options.initial = Some(value.to_string()),
                ["--model", name] => options.model = Some(name.parse().unwrap()),
                ["--nil-read", value] => options.nil_read = Some(value.parse().unwrap()),
                ["--order", value] => options.order = Some(value.parse().unwrap()),
                ["--sessions", value] => options.sessions = Some(value.parse().unwrap()),
                ["--ok-false", value] => options.ok_false = Some(value.parse().unwrap()),
                ["--written", value] => options.written = Some(value.parse().unwrap()),
                ["--ignore-field", name] => options.ignored_fields.push(name.to_string()),
                ["--pairs", value] => options.pairs = Some(value.parse().unwrap()),
                ["--format", name] => {
                    let mut formats = Format::iter();
                    options.format = Some(formats.find(|format| format.name() == name).unwrap());
                }
                _ => panic!("{}: unknown flag {flag:?}", self.name),
            }
        }
        options.level = level.map(|level| level.parse().unwrap());
        let file = import::read(&mut file.as_ref(), &options)?;

        let effort = Options { summarize_levels: options.level.is_none(), ..Options::default() };
        let mut assessment = check(&file.history, options.level, effort)?;
        // A run without final reads never passes, but most cases about levels have none.
        if let ParsedHistory::Operations(history) = &file.history
            && self.value("workload").is_some()
            && !history.has_final_reads()
            && options.level.is_some_and(|level| level.name() != Level::EVENTUAL.name())
        {
            assessment.judgements.retain(|judgement| !needs_final_reads(&judgement.checker));
            assessment.verdict = assessment
                .judgements
                .iter()
                .map(|judgement| judgement.verdict)
                .fold(Verdict::Pass, Verdict::and);
        }
        Ok(JudgedFile { file, assessment })
    }
}

/// Converts a line `0 :invoke :read nil` to an EDN event, and leaves any other line as it is.
fn as_edn(line: &str) -> String {
    match line.splitn(4, ' ').collect::<Vec<_>>()[..] {
        [process, kind @ (":invoke" | ":ok" | ":fail" | ":info"), function, value]
            if !process.starts_with(['{', '[']) =>
        {
            format!("{{:process {process}, :type {kind}, :f {function}, :value {value}}}")
        }
        _ => line.to_string(),
    }
}
