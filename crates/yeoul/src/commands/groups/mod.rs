//! `yeoul consumer-groups`: Kafka's tool, and Yeoul's own actions on a group. `yeoul groups VERB` runs it too.

mod reservation;
mod skip;
mod watch;

use std::time::Duration;

use clap::Args;
use yeoul_tools::HELP;
use yeoul_tools::connection::block_on;
use yeoul_tools::consumer_groups::flags::{VIEWS, check_available, reject};
use yeoul_tools::consumer_groups::{self, ConsumerGroupsArgs};
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::output::stdout;

const EXAMPLES: &str = "\
  yeoul consumer-groups --bootstrap-server 127.0.0.1:9092 --list --state
  yeoul consumer-groups --bootstrap-server 127.0.0.1:9092 --describe --group airports
  yeoul consumer-groups --bootstrap-server 127.0.0.1:9092 --describe --all-groups --state --output json
  yeoul consumer-groups --bootstrap-server 127.0.0.1:9092 --describe --group airports --lag-time
  yeoul consumer-groups --bootstrap-server 127.0.0.1:9092 --describe --group airports --watch 10
  yeoul consumer-groups --bootstrap-server 127.0.0.1:9092 --reset-offsets --group airports --topic flights:0,2 \\
      --to-datetime 2026-11-27T08:30:00.000 --dry-run
  yeoul consumer-groups --bootstrap-server 127.0.0.1:9092 --reset-offsets --group airports --all-topics --to-earliest --execute
  yeoul consumer-groups --bootstrap-server 127.0.0.1:9092 --skip --group airports --topic flights:2 --records 1 --save-to flights.skipped
  yeoul consumer-groups --bootstrap-server 127.0.0.1:9092 --reserve --group billing --owner payments --client-id 'billing-*'
  yeoul consumer-groups --bootstrap-server 127.0.0.1:9092 --delete --group airports";

/// The arguments of `consumer-groups`.
#[derive(Args, Debug)]
#[group(skip)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct GroupsArgs {
    #[command(flatten)]
    tool: ConsumerGroupsArgs,
    /// Show produce and consume rates and the estimated catch-up time, updated every few seconds
    #[arg(long, value_name = "SECONDS", num_args = 0..=1, default_missing_value = "5", value_parser = clap::value_parser!(u64).range(1..), help_heading = VIEWS)]
    pub watch: Option<u64>,
    #[command(flatten)]
    skip: skip::SkipFlags,
    #[command(flatten)]
    reservation: reservation::ReservationFlags,
}

impl GroupsArgs {
    /// Rejects invalid combinations of flags, if the command line has one of Yeoul's own actions.
    fn check(&self) -> Result<(), Failure> {
        let tool = &self.tool;
        tool.check()?;
        check_available(&[("watch", self.watch.is_some() && (!tool.shows_offsets() || tool.lag_time))])?;
        let own_actions = usize::from(self.skip.skip) + usize::from(self.reservation.is_action());
        reject(own_actions + tool.action_count() > 1, "The command takes a single action.")
    }
}

/// Runs the command. Unlike those of Kafka's tool, the errors of Yeoul's actions always have an exit code.
pub fn run(args: &GroupsArgs) -> Result<(), Failure> {
    let GroupsArgs { tool, watch, skip, reservation } = args;
    reservation.check()?;
    if watch.is_none() && !skip.skip && !reservation.is_action() {
        return consumer_groups::run(tool);
    }

    args.check()?;
    let out = &mut stdout();
    match watch {
        Some(seconds) => block_on(watch::run(tool, Duration::from_secs(*seconds), out)),
        None if skip.skip => block_on(skip::run(skip, tool, out)),
        None => block_on(reservation::run(reservation.change(&tool.group, &tool.reset)?, tool, out)),
    }
}
