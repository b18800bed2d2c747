//! Writes the shell completions and the man pages into a directory, for a release.

use std::path::PathBuf;
use std::{env, fs};

use clap_complete::Shell;

fn main() -> std::io::Result<()> {
    let directory = PathBuf::from(env::args_os().nth(1).expect("usage: pages DIRECTORY"));
    let mut command = splitbrain::cli::command();
    let completions = directory.join("completions");
    fs::create_dir_all(&completions)?;
    for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
        clap_complete::generate_to(shell, &mut command, "splitbrain", &completions)?;
    }
    let pages = directory.join("man1");
    fs::create_dir_all(&pages)?;
    // `help` needs no man page.
    let plain = |command: clap::Command| command.disable_help_subcommand(true);
    clap_mangen::generate_to(plain(command).mut_subcommands(plain), pages)
}
