//! The tools, one file for each. The file contains the command's flags and does its I/O; the files beside it contain
//! the pure rules.

mod acls;
mod broker_api_versions;
mod client_metrics;
mod cluster;
mod configs;
mod console_consumer;
pub(crate) mod console_producer;
pub mod consumer_groups;
mod delegation_tokens;
mod delete_records;
mod dump_log;
mod features;
mod get_offsets;
mod groups;
mod leader_election;
mod log_dirs;
mod metadata_quorum;
mod perf;
mod reassign_partitions;
mod share_groups;
pub mod storage;
mod streams_application_reset;
mod streams_groups;
mod topics;
mod transactions;
mod verifiable;

use clap::Subcommand;

use crate::terminal::failure::Failure;

/// The layout of the help: description, examples, usage, all flags, then the steps of a procedure.
pub const HELP: &str = "{about}\n\nExamples:\n  {before-help}{usage-heading} {usage}\n\n{all-args}{after-help}";

/// The commands that replace a Kafka tool. They accept its flags, print the same text and return the same exit codes.
pub const KAFKA_TOOLS: [&str; 32] = [
    "storage",
    "topics",
    "acls",
    "console-producer",
    "console-consumer",
    "console-share-consumer",
    "consumer-groups",
    "share-groups",
    "streams-groups",
    "streams-application-reset",
    "groups",
    "get-offsets",
    "delete-records",
    "configs",
    "broker-api-versions",
    "cluster",
    "features",
    "log-dirs",
    "metadata-quorum",
    "verifiable-producer",
    "verifiable-consumer",
    "verifiable-share-consumer",
    "dump-log",
    "producer-perf-test",
    "consumer-perf-test",
    "share-consumer-perf-test",
    "e2e-latency",
    "client-metrics",
    "delegation-tokens",
    "leader-election",
    "transactions",
    "reassign-partitions",
];

/// The release of Apache Kafka that the tests compare these commands with. `--version` prints it.
pub const KAFKA_RELEASE: &str = "4.4.0";

/// Returns whether a command replaces a Kafka tool.
pub fn is_kafka_tool(name: &str) -> bool {
    KAFKA_TOOLS.contains(&name)
}

/// Returns the words that follow the command's name on the command line.
fn words_of(command: &str) -> Vec<String> {
    let words: Vec<String> = std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned()).collect();
    let start = words.iter().position(|word| word == command).map_or(0, |index| index + 1);
    words.into_iter().skip(start).collect()
}

/// A command that replaces a Kafka tool, with its arguments. The program adds [`storage::Action`] to its own `storage`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create, list, describe, alter and delete topics
    Topics(topics::TopicsArgs),
    /// Describe and change dynamic configs
    Configs(configs::ConfigsArgs),
    /// Read lines from standard input and produce them as records
    #[command(visible_alias = "produce")]
    ConsoleProducer(Box<console_producer::ConsoleProducerArgs>),
    /// Consume records and print them to standard output
    #[command(visible_alias = "consume")]
    ConsoleConsumer(console_consumer::ConsoleConsumerArgs),
    /// Consume records in a share group, print them and acknowledge them
    ConsoleShareConsumer(console_consumer::ConsoleShareConsumerArgs),
    /// List, describe, reset and delete share groups
    ShareGroups(share_groups::ShareGroupsArgs),
    /// List, describe, reset and delete streams groups
    StreamsGroups(streams_groups::StreamsGroupsArgs),
    /// Reset the input offsets of a Kafka Streams application, and delete its internal topics
    StreamsApplicationReset(streams_application_reset::ApplicationResetArgs),
    /// List groups, and describe, move, reserve or delete a consumer group
    Groups(groups::GroupsArgs),
    /// Show the earliest, latest or timestamp-based offsets of partitions
    GetOffsets(get_offsets::GetOffsetsArgs),
    /// Delete the records before a given offset
    DeleteRecords(delete_records::DeleteRecordsArgs),
    /// Add, remove and list the permissions of users (ACLs)
    Acls(Box<acls::AclsArgs>),
    /// Describe and change client metrics subscriptions
    ClientMetrics(client_metrics::ClientMetricsArgs),
    /// Create, renew, expire and describe delegation tokens
    DelegationTokens(delegation_tokens::DelegationTokensArgs),
    /// Show the API versions that each broker supports
    BrokerApiVersions(broker_api_versions::BrokerApiVersionsArgs),
    /// Show the cluster ID and endpoints, and unregister brokers; to run a cluster, see local-cluster
    Cluster(cluster::ClusterArgs),
    /// Describe and change feature levels
    Features(features::FeaturesArgs),
    /// Elect partition leaders
    LeaderElection(leader_election::LeaderElectionArgs),
    /// Move partitions between brokers and log directories
    ReassignPartitions(reassign_partitions::ReassignPartitionsArgs),
    /// List and describe transactions, and abort hanging transactions
    Transactions(transactions::TransactionsArgs),
    /// Show the size of the partitions in each log directory
    LogDirs(log_dirs::LogDirsArgs),
    /// Describe the metadata quorum, and add or remove controllers
    MetadataQuorum(metadata_quorum::MetadataQuorumArgs),
    /// Produce numbered records and print the result of each as JSON
    VerifiableProducer(verifiable::producer::VerifiableProducerArgs),
    /// Consume in a consumer group and print assignments, records and commits as JSON
    VerifiableConsumer(verifiable::consumer::VerifiableConsumerArgs),
    /// Consume in a share group and print records and acknowledgements as JSON
    VerifiableShareConsumer(verifiable::share_consumer::VerifiableShareConsumerArgs),
    /// Print the contents of segment, index and snapshot files
    DumpLog(dump_log::DumpLogArgs),
    /// Measure producer throughput and latency
    ProducerPerfTest(perf::producer::ProducerPerfArgs),
    /// Measure consumer throughput
    ConsumerPerfTest(perf::consumer::ConsumerPerfArgs),
    /// Measure the throughput of a share group
    ShareConsumerPerfTest(perf::share_consumer::ShareConsumerPerfArgs),
    /// Measure the latency from producer to consumer
    E2eLatency(perf::latency::LatencyArgs),
}

impl Command {
    /// Runs the tool until it ends. It uses the standard streams of the process, and starts its own runtime.
    ///
    /// # Errors
    /// The caller prints the failure with [`Failure::report`].
    pub fn run(self) -> Result<(), Failure> {
        match self {
            Command::Topics(args) => topics::run(args),
            Command::ConsoleProducer(args) => console_producer::run(*args),
            Command::ConsoleConsumer(args) => console_consumer::run(args),
            Command::ConsoleShareConsumer(args) => console_consumer::run_in_share_group(args),
            Command::ShareGroups(args) => share_groups::run(&args),
            Command::StreamsGroups(args) => streams_groups::run(&args),
            Command::StreamsApplicationReset(args) => streams_application_reset::run(&args),
            Command::Groups(args) => groups::run(&args),
            Command::GetOffsets(args) => get_offsets::run(&args),
            Command::DeleteRecords(args) => delete_records::run(&args),
            Command::Configs(args) => configs::run(&args),
            Command::Acls(args) => acls::run(&args),
            Command::ClientMetrics(args) => client_metrics::run(&args),
            Command::DelegationTokens(args) => delegation_tokens::run(&args),
            Command::BrokerApiVersions(args) => broker_api_versions::run(&args),
            Command::Cluster(args) => cluster::run(&args),
            Command::Features(args) => features::run(&args),
            Command::LeaderElection(args) => leader_election::run(&args),
            Command::ReassignPartitions(args) => reassign_partitions::run(&args),
            Command::Transactions(args) => transactions::run(&args),
            Command::LogDirs(args) => log_dirs::run(&args),
            Command::MetadataQuorum(args) => metadata_quorum::run(&args),
            Command::VerifiableProducer(args) => verifiable::producer::run(args),
            Command::VerifiableConsumer(args) => verifiable::consumer::run(args),
            Command::VerifiableShareConsumer(args) => verifiable::share_consumer::run(args),
            Command::DumpLog(args) => dump_log::run(&args),
            Command::ProducerPerfTest(args) => perf::producer::run(&args),
            Command::ConsumerPerfTest(args) => perf::consumer::run(&args),
            Command::ShareConsumerPerfTest(args) => perf::share_consumer::run(&args),
            Command::E2eLatency(args) => perf::latency::run(&args),
        }
    }
}
