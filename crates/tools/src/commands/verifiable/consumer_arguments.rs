//! The flags of `yeoul verifiable-consumer` and the options that follow from them.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use client::{Assignor, ClientOptions, ConsumerOptions, GroupOptions, Start};
use config::keys::client::*;

use crate::commands::HELP;
use crate::connection::Settings;
use crate::consumer_settings::{consumer_options, group_options, reset_policy};
use crate::terminal::failure::Failure;

const EXAMPLES: &str = "\
  yeoul verifiable-consumer --bootstrap-server 127.0.0.1:9092 --topic checked --group-id checkers
  yeoul verifiable-consumer --bootstrap-server 127.0.0.1:9092 --topic checked --group-id checkers --max-messages 1000 --verbose";

/// The arguments of `verifiable-consumer`.
#[derive(Args, Clone, Debug)]
#[command(help_template = HELP, before_help = EXAMPLES, arg_required_else_help = true)]
pub struct VerifiableConsumerArgs {
    /// Brokers to connect to first
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', required = true)]
    pub bootstrap_server: Vec<String>,
    /// Topic to consume
    #[arg(long, required = true)]
    pub topic: String,
    /// Consumer group
    #[arg(long, value_name = "GROUP", required = true)]
    pub group_id: String,
    /// Group protocol: classic or consumer
    #[arg(long, value_name = "PROTOCOL", default_value = "classic", ignore_case = true, value_parser = ["classic", "consumer"])]
    pub group_protocol: String,
    /// Assignor on the broker for the consumer protocol, for example uniform or range
    #[arg(long, value_name = "NAME")]
    pub group_remote_assignor: Option<String>,
    /// Static member ID, which stays the same after a restart
    #[arg(long, value_name = "ID")]
    pub group_instance_id: Option<String>,
    /// Exit after this number of records; -1 for no limit
    #[arg(long, value_name = "N", default_value = "-1", allow_negative_numbers = true)]
    pub max_messages: i64,
    /// Session timeout: the coordinator removes a member that sends no heartbeat for this time
    #[arg(long, value_name = "MS")]
    pub session_timeout: Option<u64>,
    /// Print each record
    #[arg(long)]
    pub verbose: bool,
    /// Commit offsets periodically instead of after each response
    #[arg(long)]
    pub enable_autocommit: bool,
    /// Time limit for leaving the group
    #[arg(long, value_name = "MS", default_value = "30000")]
    pub close_timeout: u64,
    /// Start position without a committed offset: earliest, latest, none or by_duration:PnDTnHnMnS
    #[arg(long, value_name = "POLICY", default_value = "earliest")]
    pub reset_policy: String,
    /// Assignor of a classic group: range, roundrobin, sticky, cooperative-sticky, or a class name of Kafka
    #[arg(long, value_name = "CLASS", default_value = Assignor::Range.class())]
    pub assignment_strategy: String,
    /// Properties file with client settings
    #[arg(long, alias = "consumer.config", value_name = "FILE")]
    pub command_config: Option<PathBuf>,
}

/// The options that follow from the arguments.
#[derive(Debug)]
pub struct Plan {
    pub servers: Vec<String>,
    pub topic: String,
    pub client: ClientOptions,
    pub consumer: ConsumerOptions,
    pub group: GroupOptions,
    pub max_messages: Option<u64>,
    pub verbose: bool,
    pub close_timeout: Duration,
}

impl VerifiableConsumerArgs {
    /// Combines the arguments and the file.
    pub fn plan(self) -> Result<Plan, Failure> {
        let mut settings = Settings::read(self.command_config.as_deref(), &[])?;
        settings.flag(SESSION_TIMEOUT_MS, self.session_timeout, None);
        settings.flag(GROUP_INSTANCE_ID, self.group_instance_id.as_ref(), None);
        let is_classic = self.group_protocol == "classic";
        settings.flag(GROUP_PROTOCOL, Some(&self.group_protocol), None);
        if is_classic {
            settings.flag(PARTITION_ASSIGNMENT_STRATEGY, Some(self.assignment_strategy), None);
        } else {
            settings.flag(GROUP_REMOTE_ASSIGNOR, self.group_remote_assignor, None);
        }
        settings.flag(ENABLE_AUTO_COMMIT, Some(self.enable_autocommit), None);
        settings.flag(AUTO_OFFSET_RESET, Some(self.reset_policy), None);

        let reset = reset_policy(&settings)?.unwrap_or(Start::Earliest);
        Ok(Plan {
            client: settings.client("yeoul-verifiable-consumer", DEFAULT_API_TIMEOUT_MS)?,
            consumer: consumer_options(&settings, reset)?,
            group: group_options(&settings, self.group_id)?,
            max_messages: u64::try_from(self.max_messages).ok(),
            close_timeout: Duration::from_millis(self.close_timeout),
            servers: self.bootstrap_server,
            topic: self.topic,
            verbose: self.verbose,
        })
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: VerifiableConsumerArgs,
    }

    fn plan(line: &str) -> Plan {
        let words = ["c", "--topic", "t", "--bootstrap-server", "h:1", "--group-id", "g"].into_iter();
        Line::try_parse_from(words.chain(line.split_whitespace())).unwrap().args.plan().unwrap()
    }

    #[test]
    fn the_defaults_equal_those_of_kafkas_tool() {
        let plan = plan("");
        assert_eq!((plan.max_messages, plan.verbose, plan.consumer.reset), (None, false, Start::Earliest));
        assert_eq!((plan.group.auto_commit_interval, plan.group.instance_id), (None, None));
        assert_eq!(plan.close_timeout, Duration::from_secs(30));
    }

    #[test]
    fn flags_set_the_options_of_the_member() {
        let plan = plan("--session-timeout 7000 --group-instance-id i --enable-autocommit --reset-policy latest");
        assert_eq!(plan.group.session_timeout, Duration::from_secs(7));
        assert_eq!(plan.group.instance_id.as_deref(), Some("i"));
        assert_eq!(plan.group.auto_commit_interval, Some(Duration::from_secs(5)));
        assert_eq!(plan.consumer.reset, Start::Latest);
    }
}
