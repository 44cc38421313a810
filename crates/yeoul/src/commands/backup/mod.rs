//! The subcommands of `yeoul backup` that use the store. Its state is a part of `status`.

mod kept;
mod report;
mod restore;

use clap::Subcommand;
use host::Host;
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::output::stdout;

use self::restore::RestoreArgs;

const VERIFY_EXAMPLES: &str = "\
  yeoul backup verify --from s3://bucket/yeoul
  yeoul backup verify orders";

/// The commands of `yeoul backup` that read or change the store.
#[derive(Debug, Subcommand)]
pub enum BackupAction {
    /// Read and check a backup or the kept copy of a deleted topic, and write nothing
    #[command(before_help = VERIFY_EXAMPLES, mut_arg("dry_run", |flag| flag.hide(true)))]
    Verify(RestoreArgs),
    /// Fill a new cluster from the backup of a lost one, or bring a deleted topic back
    Restore(RestoreArgs),
    /// List the deleted topics whose copies the store still keeps
    Deleted(kept::DeletedArgs),
    /// Delete the kept copies of a deleted topic now
    Purge(kept::PurgeArgs),
}

impl BackupAction {
    /// Runs the command.
    ///
    /// # Errors
    /// The caller prints the failure with [`Failure::report`].
    pub fn run(self) -> Result<(), Failure> {
        let out = &mut stdout();
        match self {
            BackupAction::Verify(args) => restore::run(&Host::real(), &args.into_dry_run(), out),
            BackupAction::Restore(args) => restore::run(&Host::real(), &args, out),
            BackupAction::Deleted(args) => kept::show(&args, out),
            BackupAction::Purge(args) => kept::purge(&args, out),
        }
    }
}
