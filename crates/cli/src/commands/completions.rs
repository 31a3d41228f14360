//! `conclave completions` and `conclave manual`.

use crate::commands::line::Cli;
use crate::error::CliError;
use crate::stdout;
use clap::{Args, CommandFactory as _};
use clap_complete::Shell;
use std::path::Path;

pub(crate) const HELP: &str = "\
Examples:
  conclave completions bash > ~/.local/share/bash-completion/completions/conclave
  conclave completions zsh > ~/.zfunc/_conclave
  conclave completions fish > ~/.config/fish/completions/conclave.fish

If the folder does not exist, create it first.";

#[derive(Debug, Args)]
pub(crate) struct CompletionsArgs {
    /// Which shell
    #[arg(value_enum)]
    shell: Shell,
}

pub(crate) fn run(args: &CompletionsArgs) -> Result<(), CliError> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Cli::command(), "conclave", &mut script);
    stdout::write(&script)
}

pub(crate) fn manual(dir: &Path) -> Result<(), CliError> {
    let made = std::fs::create_dir_all(dir);
    made.and_then(|()| clap_mangen::generate_to(Cli::command(), dir))
        .map_err(CliError::file("write into", dir))
}
