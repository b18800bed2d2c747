//! Chooses character set, colors and width from the options, the environment and the terminal.

use std::env;
use std::io::IsTerminal;
use std::sync::atomic::{AtomicBool, Ordering};

use clap::ColorChoice;
use rustix::termios::tcgetwinsize;
use splitbrain_reports::text::{Charset, Style};

/// Whether this command's reports are colored.
static STDOUT_HAS_COLORS: AtomicBool = AtomicBool::new(false);

/// Options that control how reports look.
#[derive(Clone, Copy, clap::Args)]
pub(super) struct StyleArgs {
    /// Character set of the report; `auto` uses Unicode if the locale and the terminal support it
    #[arg(long, value_enum, default_value_t = CharsetChoice::Auto, help_heading = "Output")]
    charset: CharsetChoice,
    /// When to use colors; `auto` uses them only on a terminal
    #[arg(long, value_enum, default_value_t = ColorChoice::Auto, help_heading = "Output")]
    color: ColorChoice,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum CharsetChoice {
    Auto,
    Unicode,
    Ascii,
}

/// Returns the style for stdout.
pub(super) fn stdout(args: StyleArgs) -> Style {
    let color = color(args.color, std::io::stdout().is_terminal());
    STDOUT_HAS_COLORS.fetch_or(color, Ordering::Relaxed);
    Style { color, ..file(args) }
}

/// Returns the style for report files and progress lines, which have no colors.
pub(super) fn file(args: StyleArgs) -> Style {
    Style { charset: charset(args.charset), color: false }
}

/// Returns whether [`stdout`] has chosen colors.
pub(super) fn stdout_color() -> bool {
    STDOUT_HAS_COLORS.load(Ordering::Relaxed)
}

/// Returns whether stderr is a terminal that can move its cursor.
pub(super) fn is_interactive() -> bool {
    std::io::stderr().is_terminal() && env::var("TERM").is_ok_and(|term| term != "dumb")
}

/// Returns whether error messages on stderr are colored.
pub(super) fn stderr_color() -> bool {
    color(ColorChoice::Auto, std::io::stderr().is_terminal())
}

/// Returns the screen width, from `COLUMNS` if it is set, and otherwise from the terminal.
pub(super) fn columns() -> Option<usize> {
    let requested = variable("COLUMNS").and_then(|columns| columns.parse().ok());
    let terminal = || tcgetwinsize(std::io::stdout()).ok().map(|size| usize::from(size.ws_col));
    requested.or_else(terminal).filter(|columns| *columns > 0)
}

fn charset(requested: CharsetChoice) -> Charset {
    // The first non-empty variable wins, as in locale(7).
    let locale = ["LC_ALL", "LC_CTYPE", "LANG"].into_iter().find_map(variable).unwrap_or_default();
    let utf8 = ["utf-8", "utf8"].iter().any(|name| locale.to_lowercase().contains(name));
    let dumb = is_dumb_terminal();

    match requested {
        CharsetChoice::Unicode => Charset::Unicode,
        CharsetChoice::Ascii => Charset::Ascii,
        // Containers and CI often have no locale, but their logs are UTF-8.
        CharsetChoice::Auto if !dumb && (utf8 || locale.is_empty()) => Charset::Unicode,
        CharsetChoice::Auto => Charset::Ascii,
    }
}

fn color(when: ColorChoice, terminal: bool) -> bool {
    match when {
        ColorChoice::Always => true,
        ColorChoice::Never => false,
        // See no-color.org and the CLICOLOR_FORCE convention.
        ColorChoice::Auto if variable("NO_COLOR").is_some() => false,
        ColorChoice::Auto if variable("CLICOLOR_FORCE").is_some() => true,
        ColorChoice::Auto => terminal && !is_dumb_terminal(),
    }
}

fn is_dumb_terminal() -> bool {
    variable("TERM").is_some_and(|term| term == "dumb")
}

/// Returns an environment variable, unless it is missing or empty.
fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}
