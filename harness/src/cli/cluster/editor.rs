//! Reads input lines for `cluster up`, using a line editor in a terminal and plain stdin otherwise.

use std::io::{self, IsTerminal as _};

use rustix::termios::{OptionalActions, Termios, tcgetattr, tcsetattr};
use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::DefaultHistory;
use rustyline::validate::Validator;
use rustyline::{CompletionType, Config, Context, Editor, Helper};
use splitbrain_runner::run::prompt::command;

use crate::cli::screen::print;

const PROMPT: &str = "splitbrain> ";

pub(super) enum Line {
    Text(String),
    /// Ctrl-D, or the end of piped input.
    End,
    /// Ctrl-C.
    Interrupted,
}

pub(super) enum Lines {
    Terminal(Box<Editor<Words, DefaultHistory>>),
    Pipe,
}

impl Lines {
    /// Opens the input. `nodes` are the node names to offer for tab completion.
    pub(super) fn open(nodes: Vec<String>) -> anyhow::Result<Lines> {
        if !io::stdin().is_terminal() {
            return Ok(Lines::Pipe);
        }

        let config = Config::builder().auto_add_history(true).completion_type(CompletionType::List);
        let mut editor = Editor::with_config(config.build())?;
        editor.set_helper(Some(Words { nodes }));
        Ok(Lines::Terminal(Box::new(editor)))
    }

    pub(super) fn read(&mut self) -> anyhow::Result<Line> {
        match self {
            Lines::Terminal(editor) => match editor.readline(PROMPT) {
                Ok(text) => Ok(Line::Text(text)),
                Err(ReadlineError::Eof) => Ok(Line::End),
                Err(ReadlineError::Interrupted) => Ok(Line::Interrupted),
                Err(error) => Err(error.into()),
            },
            Lines::Pipe => {
                let Some(text) = io::stdin().lines().next().transpose()? else {
                    return Ok(Line::End);
                };
                // Echo the command, so that the output looks as it would in a terminal.
                print(&format!("{PROMPT}{text}\n"));
                Ok(Line::Text(text))
            }
        }
    }
}

/// Completes commands, nodes and roles.
pub(super) struct Words {
    nodes: Vec<String>,
}

impl Completer for Words {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        position: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        let start = line[..position].rfind(' ').map_or(0, |space| space + 1);
        let before: Vec<&str> = line[..start].split_whitespace().collect();
        let nodes = self.nodes.iter().map(String::as_str);

        let words: Vec<&str> = match before[..] {
            [] => command::names().collect(),
            ["put" | "get"] => nodes.collect(),
            ["get", _, _] => vec!["local"],
            ["partition", ..] | ["delay" | "kill" | "stop" | "pause" | "wipe" | "promote"] => {
                nodes.chain(command::ROLES).collect()
            }
            _ => Vec::new(),
        };

        let fitting = words.into_iter().filter(|word| word.starts_with(&line[start..position]));
        Ok((start, fitting.map(|word| format!("{word} ")).collect()))
    }
}

impl Hinter for Words {
    type Hint = String;
}

impl Highlighter for Words {}

impl Validator for Words {}

impl Helper for Words {}

/// Restores the terminal settings on drop. We need this because a signal can end the run while the
/// editor is waiting for a key.
pub(super) struct SavedTerminal(Option<Termios>);

impl SavedTerminal {
    pub(super) fn new() -> SavedTerminal {
        SavedTerminal(tcgetattr(io::stdin()).ok())
    }
}

impl Drop for SavedTerminal {
    fn drop(&mut self) {
        if let Some(saved) = &self.0 {
            tcsetattr(io::stdin(), OptionalActions::Now, saved).ok();
        }
    }
}
