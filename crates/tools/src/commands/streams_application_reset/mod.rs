//! `yeoul streams-application-reset`: resets the input offsets of a Kafka Streams application, and deletes its internal
//! topics. Replaces `kafka-streams-application-reset`.

mod positions;

use std::path::PathBuf;

use clap::Args;
use client::{ClientError, Cluster, DescribedMember, OffsetSpec};
use config::keys::client::{AUTO_OFFSET_RESET, DEFAULT_API_TIMEOUT_MS, ISOLATION_LEVEL};
use protocol::{ApiError, ErrorCode, TopicPartition};
use text::visible;

use super::HELP;
use super::consumer_groups::flags::{self, Distances, Positions, Scenarios};
use super::consumer_groups::new_offsets;
use super::consumer_groups::reset::{self, Goal, Scenario, TopicChoice};
use super::streams_groups::{delete_topics, topology};
use crate::connection::{Brokers, CLUSTER, Settings, block_on, connect, now_ms};
use crate::group_kind::{failure, if_found, print};
use crate::java::order::listed_topics;
use crate::terminal::failure::{Failure, say, say_error};

const EXAMPLES: &str = "\
  yeoul streams-application-reset --bootstrap-server 127.0.0.1:9092 --application-id delays --input-topics flights --dry-run
  yeoul streams-application-reset --bootstrap-server 127.0.0.1:9092 --application-id delays --input-topics flights \\
      --by-duration PT1H";

const AFTER_RESET: &str = "\
The input topics start at their earliest records by default. The tool deletes neither output topics nor local state:
call KafkaStreams#cleanUp() or delete state.dir on each instance. You cannot undo a reset, so use --dry-run first.";

/// The arguments of `streams-application-reset`.
#[derive(Args, Debug, Default)]
#[command(help_template = format!("{HELP}\n\n{AFTER_RESET}"), before_help = EXAMPLES)]
pub struct ApplicationResetArgs {
    #[command(flatten)]
    pub brokers: Brokers,
    /// Deprecated name of --command-config
    #[arg(long, value_name = "FILE", help_heading = CLUSTER)]
    pub config_file: Option<PathBuf>,
    /// The application.id of the application
    #[arg(long, value_name = "ID")]
    pub application_id: Option<String>,
    /// Topics whose offsets are reset
    #[arg(long, value_name = "TOPICS", value_delimiter = ',')]
    pub input_topics: Vec<String>,
    /// Deprecated: topics that are both output and input, whose offsets move to the end
    #[arg(long, value_name = "TOPICS", value_delimiter = ',')]
    pub intermediate_topics: Vec<String>,
    /// Delete only these internal topics; --dry-run lists all of them
    #[arg(long, value_name = "TOPICS", value_delimiter = ',')]
    pub internal_topics: Vec<String>,
    /// Remove the remaining members of a stopped application that uses the classic protocol
    #[arg(long)]
    pub force: bool,
    /// Show the changes without making them
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub positions: Positions,
    #[command(flatten)]
    pub distances: Distances,
}

/// Runs the command.
pub fn run(args: &ApplicationResetArgs) -> Result<(), Failure> {
    let Some(id) = &args.application_id else { return flags::usage("Missing required option(s) [application-id]") };
    let scenarios = Scenarios { positions: &args.positions, distances: &args.distances, to_current: false };
    scenarios.check_single()?;
    let has_config = args.brokers.command_config.is_some();
    flags::check_apart(("config-file", args.config_file.is_some()), &[("command-config", has_config)])?;

    let goal = scenarios.goal(now_ms()).map(|goal| goal.unwrap_or(Goal::AllPartitions(Scenario::ToEarliest)));
    match goal.and_then(|goal| block_on(async { Application::connect(args, id).await?.reset(&goal).await })) {
        Err(Failure::Failed(reason)) => Err(Failure::Failed(format!("ERROR: {reason}"))),
        done => done,
    }
}

/// An application, and the connection to its cluster.
struct Application<'a> {
    id: &'a str,
    args: &'a ApplicationResetArgs,
    settings: Settings,
    cluster: Cluster,
}

impl<'a> Application<'a> {
    async fn connect(args: &'a ApplicationResetArgs, id: &'a str) -> Result<Application<'a>, Failure> {
        if args.config_file.is_some() {
            print([
                "Option --config-file has been deprecated and will be removed in a future version. Use --command-config instead.",
            ])?;
        }

        let settings = Settings::read(args.config_file.as_deref().or(args.brokers.command_config.as_deref()), &[])?;
        let default = ["localhost:9092".to_owned()];
        let servers =
            if args.brokers.bootstrap_server.is_empty() { &default[..] } else { &args.brokers.bootstrap_server };
        let cluster = connect(servers, settings.client("yeoul-admin", DEFAULT_API_TIMEOUT_MS)?).await?;
        Ok(Application { id, args, settings, cluster })
    }

    async fn reset(mut self, goal: &Goal) -> Result<(), Failure> {
        let groups: Vec<String> = self.cluster.list_groups().await?.into_iter().map(|group| group.group_id).collect();
        self.stop_classic_members().await?;

        let mut topics = self.cluster.metadata(None, false).await?.topics;
        topics.retain(|topic| !topic.is_internal);
        let topics = listed_topics(topics);

        if self.args.dry_run {
            print(["----Dry run displays the actions which will be performed when running Streams Reset Tool----"])?;
        }
        let inputs = &self.args.input_topics;
        let intermediates = &self.args.intermediate_topics;
        print(positions::announcements(inputs, intermediates, &topics))?;
        self.reset_offsets(goal, &topics).await?;
        self.delete_internal_topics(&topics, &groups).await?;

        let are_all_found = inputs.iter().chain(intermediates).all(|topic| topics.contains(topic));
        if are_all_found { Ok(()) } else { Err(Failure::Reported) }
    }

    /// Fails if the application's classic group has members. With `--force`, removes them instead.
    async fn stop_classic_members(&mut self) -> Result<(), Failure> {
        let id = self.id;
        let group = if_found(self.cluster.describe_group(self.id).await).map_err(failure)?;
        let members = group.map(|group| group.members).unwrap_or_default();
        if members.is_empty() {
            return Ok(());
        }

        if !self.args.force {
            let member = |it: &DescribedMember| {
                format!("(memberId={}, clientId={}, host={})", it.member_id, it.client_id, it.host)
            };
            return Err(Failure::Failed(format!(
                "java.lang.IllegalStateException: Consumer group '{id}' is still active and has following members: [{}]. \
                 Make sure to stop all running application instances before running the reset tool. \
                 You can use option '--force' to remove active members from the group.",
                members.iter().map(member).collect::<Vec<_>>().join(", ")
            )));
        }

        print([format!("Force deleting all active members in the group: {id}")])?;
        if self.args.dry_run { Ok(()) } else { self.cluster.remove_members(id, &members).await.map_err(failure) }
    }

    /// Fails if the application runs with the streams protocol.
    /// Kafka's tool would delete the internal topics of that application.
    async fn check_streams_members(&mut self) -> Result<(), Failure> {
        let group = match self.cluster.describe_streams_group(self.id, false).await {
            Err(
                ClientError::UnsupportedApi(_)
                | ClientError::Refused(ApiError { code: ErrorCode::UnsupportedVersion, .. }),
            ) => None,
            described => if_found(described).map_err(failure)?,
        };
        match group.map_or(0, |(_, group)| group.members.len()) {
            0 => Ok(()),
            count => Err(Failure::Failed(format!(
                "Streams group '{}' is still active (members: {count}). Stop all instances of the application, and wait until \
                 `yeoul streams-groups --list --state` shows the state Empty.",
                self.id
            ))),
        }
    }

    async fn reset_offsets(&mut self, goal: &Goal, existing: &[String]) -> Result<(), Failure> {
        let args = self.args;
        let inputs = self.partitions(args.input_topics.iter().filter(|topic| existing.contains(topic))).await?;
        let is_intermediate = |topic: &&String| existing.contains(topic) && !args.input_topics.contains(topic);
        let intermediates = self.partitions(args.intermediate_topics.iter().filter(is_intermediate)).await?;

        let mut offsets = self.input_offsets(goal, inputs).await?;
        if !intermediates.is_empty() {
            print([format!(
                "Following intermediate topics offsets will be reset to end (for consumer group {})",
                self.id
            )])?;
            print(intermediates.iter().map(|it| format!("Topic: {}", it.topic)))?;
            let read_committed = self.is_read_committed()?;
            let ends = new_offsets::all_offsets(&mut self.cluster, &intermediates, OffsetSpec::Latest, read_committed);
            offsets.extend(ends.await?);
        }

        if !args.dry_run {
            self.check_streams_members().await?;
            self.cluster.alter_group_offsets(self.id, &offsets).await.map_err(failure)?;
        }
        if offsets.is_empty() { Ok(()) } else { print(["Done."]) }
    }

    fn is_read_committed(&self) -> Result<bool, Failure> {
        Ok(self.settings.one_of(ISOLATION_LEVEL, &["read_committed", "read_uncommitted"])? == Some("read_committed"))
    }

    /// Returns all partitions of the topics, in the order of Kafka's tool.
    async fn partitions(&mut self, topics: impl Iterator<Item = &String>) -> Result<Vec<TopicPartition>, Failure> {
        let topics: Vec<_> = topics.map(|topic| TopicChoice { topic: topic.clone(), partitions: None }).collect();
        let mut partitions = new_offsets::partitions(&mut self.cluster, &topics).await.map_err(failure)?;
        reset::sort_by_partition(&mut partitions, |partition| partition);
        Ok(partitions)
    }

    /// Prints and returns the new offsets of the input partitions.
    async fn input_offsets(
        &mut self,
        goal: &Goal,
        partitions: Vec<TopicPartition>,
    ) -> Result<Vec<(TopicPartition, i64)>, Failure> {
        if partitions.is_empty() {
            return Ok(Vec::new());
        }
        print([format!("Following input topics offsets will be reset to (for consumer group {})", self.id)])?;

        let wanted = positions::wanted(goal, self.id, partitions).map_err(Failure::Failed)?;
        let committed = new_offsets::committed(&mut self.cluster, self.id).await.map_err(failure)?;
        let read_committed = self.is_read_committed()?;
        let known = new_offsets::known(&mut self.cluster, &wanted, &committed, read_committed).await?;
        let starts_early = self.settings.text(AUTO_OFFSET_RESET) == Some("earliest");
        let (offsets, warnings) = positions::determine(goal, wanted, &known, starts_early);

        print(warnings)?;
        print(
            offsets
                .iter()
                .map(|(tp, offset)| format!("Topic: {} Partition: {} Offset: {offset}", tp.topic, tp.partition)),
        )?;
        Ok(offsets)
    }

    async fn delete_internal_topics(&mut self, existing: &[String], groups: &[String]) -> Result<(), Failure> {
        let args = self.args;
        let is_user_topic =
            |topic: &String| args.input_topics.contains(topic) || args.intermediate_topics.contains(topic);
        let is_internal = |topic: &&String| topology::is_internal_name(topic, self.id) && !is_user_topic(topic);
        let inferred: Vec<String> = existing.iter().filter(is_internal).cloned().collect();
        if !args.internal_topics.iter().all(|topic| inferred.contains(topic)) {
            return Err(Failure::failed(
                "java.lang.IllegalArgumentException: Invalid topic specified in the --internal-topics option. Ensure that the \
                 topics specified are all internal topics. Do a dry run without the --internal-topics option to see the list \
                 of all internal topics that can be deleted.",
            ));
        }

        let (source, topics) = if args.internal_topics.is_empty() {
            ("inferred", self.without_neighbors(inferred, groups))
        } else {
            ("specified", args.internal_topics.clone())
        };
        print([format!("Deleting {source} internal topics [{}]", topics.join(", "))])?;
        let failed = if args.dry_run { Vec::new() } else { delete_topics(&mut self.cluster, &topics).await };
        for (topic, error) in failed.iter() {
            say_error(format_args!("ERROR: deleting topic {topic}: {error}"));
        }

        if failed.is_empty() {
            print(["Done."])
        } else {
            Err(Failure::failed("Encountered an error deleting one or more topics"))
        }
    }

    /// Omits the topics of other applications, such as those of `shop-audit` in a reset of `shop`.
    fn without_neighbors(&self, topics: Vec<String>, groups: &[String]) -> Vec<String> {
        let mut own = Vec::new();
        for topic in topics {
            match topology::owner(&topic, groups.iter().map(String::as_str).chain([self.id])) {
                Some(owner) if owner != self.id => say(format_args!(
                    "Keeping topic {topic}, whose name fits the group {}. To delete it, name it in --internal-topics.",
                    visible(owner)
                )),
                _ => own.push(topic),
            }
        }
        own
    }
}
