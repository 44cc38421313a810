//! The flags of `yeoul verifiable-share-consumer` and the options that follow from them.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use client::{AcknowledgeType, ClientOptions, ConsumerOptions, ShareOptions};
use config::keys::client::DEFAULT_API_TIMEOUT_MS;

use super::acknowledge_pattern::AcknowledgePattern;
use crate::commands::HELP;
use crate::connection::Settings;
use crate::consumer_settings::share_options;
use crate::terminal::failure::Failure;

const EXAMPLES: &str = "\
  yeoul verifiable-share-consumer --bootstrap-server 127.0.0.1:9092 --topic checked --group-id sharers
  yeoul verifiable-share-consumer --bootstrap-server 127.0.0.1:9092 --topic checked --group-id rejecters --max-messages 1000 \\
      --offset-reset-strategy earliest --acknowledgement-mode sync --ack-pattern accept,reject";

/// When the consumer sends its acknowledgements.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum AcknowledgementMode {
    /// With the next fetch
    Auto,
    /// After each response, without waiting for the result
    Async,
    /// After each response, and it waits for the result
    Sync,
}

/// The arguments of `verifiable-share-consumer`.
#[derive(Args, Clone, Debug)]
#[command(help_template = HELP, before_help = EXAMPLES, arg_required_else_help = true)]
pub struct VerifiableShareConsumerArgs {
    /// Brokers to connect to first
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', required = true)]
    bootstrap_server: Vec<String>,
    /// Topic to consume
    #[arg(long, required = true)]
    topic: String,
    /// Share group
    #[arg(long, value_name = "GROUP", required = true)]
    group_id: String,
    /// Exit after this number of successful acknowledgements; -1 for no limit
    #[arg(long, value_name = "N", default_value = "-1", allow_negative_numbers = true)]
    max_messages: i32,
    /// Print each record
    #[arg(long)]
    verbose: bool,
    /// When the consumer sends its acknowledgements
    #[arg(long, value_name = "MODE", default_value = "auto", ignore_case = true)]
    acknowledgement_mode: AcknowledgementMode,
    /// Cycle of accept, release, reject and renew, separated by commas. The offset selects the entry, and a renewed
    /// record takes the next entry [default: accept]
    #[arg(long, value_name = "TYPES")]
    ack_pattern: Option<String>,
    /// Set the config share.auto.offset.reset of the group first: earliest or latest
    #[arg(long, value_name = "STRATEGY")]
    offset_reset_strategy: Option<String>,
    /// Properties file with client settings
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
}

/// The options that follow from the arguments.
#[derive(Debug)]
pub struct Plan {
    pub servers: Vec<String>,
    pub topic: String,
    pub client: ClientOptions,
    pub consumer: ConsumerOptions,
    pub share: ShareOptions,
    pub max_messages: Option<u64>,
    pub verbose: bool,
    pub mode: AcknowledgementMode,
    pub pattern: Option<AcknowledgePattern>,
    pub reset_strategy: Option<String>,
}

impl VerifiableShareConsumerArgs {
    /// Combines the arguments and the file.
    pub fn plan(self) -> Result<Plan, Failure> {
        let pattern = self.pattern().map_err(Failure::Usage)?;
        let settings = Settings::read(self.command_config.as_deref(), &[])?;
        let (consumer, share) = share_options(&settings, self.group_id)?;
        Ok(Plan {
            client: settings.client("yeoul-verifiable-share-consumer", DEFAULT_API_TIMEOUT_MS)?,
            consumer,
            share,
            max_messages: u64::try_from(self.max_messages).ok(),
            servers: self.bootstrap_server,
            topic: self.topic,
            verbose: self.verbose,
            mode: self.acknowledgement_mode,
            pattern,
            reset_strategy: self.offset_reset_strategy.filter(|it| !it.is_empty()).map(|it| it.to_lowercase()),
        })
    }

    /// Returns the pattern. The errors for valid types have Kafka's messages.
    fn pattern(&self) -> Result<Option<AcknowledgePattern>, String> {
        let text = self.ack_pattern.as_deref().unwrap_or_default().trim_end_matches(',');
        if text.is_empty() {
            return Ok(None);
        }

        let pattern = AcknowledgePattern::parse(text)?;
        if self.acknowledgement_mode == AcknowledgementMode::Auto {
            return Err("--ack-pattern requires --acknowledgement-mode to be 'sync' or 'async', not 'auto'".to_owned());
        }
        if pattern.has_only(AcknowledgeType::Renew) {
            return Err(
                "--ack-pattern must contain at least one non-RENEW type; a pattern of only 'renew' would re-deliver \
                        every record indefinitely without ever resolving it"
                    .to_owned(),
            );
        }
        Ok(Some(pattern))
    }
}
