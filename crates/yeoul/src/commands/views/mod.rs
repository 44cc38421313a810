//! `yeoul views`: SELECTs that stay current as compacted topics. The crate `views` has the rules and the runner.

mod check;
mod delete;
mod file;
mod list;
mod run;

use clap::{Args, Subcommand};
use yeoul_tools::HELP;
use yeoul_tools::connection::block_on;
use yeoul_tools::terminal::failure::Failure;

const EXAMPLES: &str = "\
  yeoul views run shop.sql
  yeoul views
  yeoul get best_sellers";

/// The arguments of `views`. Without a verb, it lists the views.
#[derive(Args, Debug)]
#[command(help_template = HELP, before_help = EXAMPLES, args_conflicts_with_subcommands = true)]
pub struct ViewsArgs {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    list: list::Args,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Create the views of a file, and keep them current
    Run(run::Args),
    /// Try the queries of a file without writing anything, and print the permissions that its runner needs
    Check(check::Args),
    /// List the views with their age
    #[command(help_template = HELP, before_help = "yeoul views list")]
    List(list::Args),
    /// Show the query, the inputs and the age of a view
    #[command(help_template = HELP, before_help = "yeoul views describe best_sellers")]
    Describe {
        /// Name of the view
        view: String,
        #[command(flatten)]
        args: list::Args,
    },
    /// Delete a view with its rows; needs --execute
    Delete(delete::Args),
}

/// Runs the command.
pub fn run(args: ViewsArgs) -> Result<(), Failure> {
    match args.action.unwrap_or(Action::List(args.list)) {
        Action::Run(args) => block_on(run::run(&args)),
        Action::Check(args) => block_on(check::run(&args)),
        Action::List(args) => block_on(list::list(&args)),
        Action::Describe { view, args } => block_on(list::describe(&view, &args)),
        Action::Delete(args) => block_on(delete::run(&args)),
    }
}
