//! `conclave backup`: all commands about backups in one place.

use super::backup::{self, SourceArgs, drill, repositories, take};
use super::restore;
use crate::error::CliError;
use crate::session::Session;
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// Take a backup, once or on a schedule
    #[command(after_help = take::HELP)]
    Take(take::TakeArgs),
    /// List the backups of a repository, with their shares and their health
    #[command(after_help = repositories::LIST_HELP)]
    List(repositories::ListArgs),
    #[command(flatten)]
    Read(backup::ReadCommand),
    /// Restore a backup into a throwaway node, and show how long this takes and what would be lost
    #[command(after_help = drill::HELP)]
    Drill(SourceArgs),
    /// Bring a lost cluster back from its backups, on new machines
    Restore(Box<restore::RestoreArgs>),
    /// Stop watching a repository that is lost, or that you no longer use
    #[command(after_help = repositories::GIVE_UP_HELP)]
    GiveUp(repositories::GiveUpArgs),
}

pub(crate) async fn run(command: BackupCommand, session: &Session) -> Result<(), CliError> {
    match command {
        BackupCommand::Take(args) => take::run(args, session).await,
        BackupCommand::List(args) => repositories::list(args, session).await,
        BackupCommand::GiveUp(args) => repositories::give_up(&args, session).await,
        BackupCommand::Read(command) => backup::run(&command, session).await,
        BackupCommand::Drill(args) => drill::run(&args, session).await,
        BackupCommand::Restore(args) => restore::run(*args, session).await,
    }
}
