//! The program's own commands, one file for each. The file contains the command's flags and does its I/O; the files
//! beside it contain the pure rules.

mod backup;
mod cache;
mod completion;
mod current_values;
mod demo;
mod erase;
mod get;
mod groups;
mod health;
mod install_tools;
mod lag;
mod lake;
mod local_cluster;
mod migrate;
mod plan;
mod profile;
mod put;
mod rebalance;
mod running_brokers;
mod schemas;
mod scrub;
mod security;
mod server;
mod sql;
mod status;
mod stop;
mod storage;
mod users;
mod views;

use ::server::Loggers;
use clap::Subcommand;
use yeoul_tools::terminal::failure::Failure;

pub use self::server::limit_arenas;

/// Removes the permissions of other users from all new files.
/// The umask still decides about the group, which containers often need.
fn hide_new_files() {
    use rustix::fs::Mode;
    // The only way to read the umask is to set it.
    rustix::process::umask(rustix::process::umask(Mode::RWXO) | Mode::RWXO);
}

/// The commands of the program.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run a broker
    Server(server::ServerArgs),
    /// Run a temporary broker with a small shop, to try the console and the tools
    Demo(demo::DemoArgs),
    /// Stop a broker on this machine
    Stop(stop::StopArgs),
    /// Run a cluster on this machine, and kill, pause and restart its nodes
    LocalCluster(local_cluster::LocalClusterArgs),
    /// Set up TLS, logins and permissions
    Security(security::SecurityArgs),
    /// List, add and delete users, and replace their passwords
    Users(users::UsersArgs),
    /// List, show, check, register and delete schemas
    Schemas(schemas::SchemasArgs),
    /// Spread partitions evenly over brokers and racks, or drain and remove brokers
    Rebalance(rebalance::RebalanceArgs),
    /// Move a cluster from Apache Kafka to Yeoul, or back
    Migrate(migrate::MigrateArgs),
    /// Check the stored records now, and repair damage from other replicas
    Scrub(scrub::ScrubArgs),
    /// Erase single records from all replicas and tables, with a receipt
    Erase(erase::EraseArgs),
    /// List, describe, reset and delete consumer groups
    ConsumerGroups(Box<groups::GroupsArgs>),
    /// Show how far each group is behind, the cause, and the remedy
    Lag(lag::LagArgs),
    /// Wait until all nodes run and all replicas are in sync, so that you can stop a node
    Wait(migrate::WaitArgs),
    /// Show the nodes and the problems of a cluster, with their causes and remedies
    Status(status::StatusArgs),
    /// Show the state of the backup, verify it, and restore a cluster or a deleted topic
    Backup(status::backup::BackupArgs),
    /// Check that the node in this container is ready
    Health(health::HealthArgs),
    /// Print the current value of a key
    Get(get::GetArgs),
    /// Write several keys or none, if their conditions hold
    Put(put::PutArgs),
    /// Query topics with SQL, in DuckDB
    Sql(sql::SqlArgs),
    /// Keep the results of queries current, as topics with lookups
    Views(views::ViewsArgs),
    /// Show how much of each partition is in memory, and where consumers read
    Cache(cache::CacheArgs),
    /// Size and price a cluster, on premises and in a cloud
    Plan(plan::PlanArgs),
    /// Write topics to Apache Iceberg tables, and serve them through a REST catalog
    Lake(lake::LakeArgs),
    /// Remember the address and the login of a cluster
    Profile(profile::ProfileArgs),
    /// Create links to this program with the names of Kafka's scripts
    InstallTools(install_tools::InstallToolsArgs),
    /// Print the completion script for a shell
    Completion(completion::CompletionArgs),
    /// Format, inspect and recover log directories
    Storage(storage::StorageArgs),
    #[command(flatten)]
    Tool(yeoul_tools::Command),
}

impl Command {
    /// Returns whether the command runs a server.
    pub fn is_server(&self) -> bool {
        matches!(self, Command::Server(_))
    }

    /// Returns the stream for the log of a server, and `None` for other commands.
    #[expect(clippy::disallowed_methods, reason = "the server escapes the names in its log")]
    pub fn server_log(&self) -> Option<Box<dyn std::os::fd::AsFd>> {
        match self {
            Command::Server(args) if args.temporary => Some(Box::new(std::io::stderr())),
            Command::Server(_) => Some(Box::new(std::io::stdout())),
            _ => None,
        }
    }

    /// Runs the command.
    pub fn run(self, loggers: Loggers) -> Result<(), Failure> {
        let is_storage = matches!(self, Command::Storage(_) | Command::Backup(_));
        if is_storage || matches!(self, Command::Server(_) | Command::LocalCluster(_) | Command::Security(_)) {
            hide_new_files();
        }

        match self {
            Command::Server(args) => server::run(args, loggers),
            Command::Demo(args) => demo::run(&args, loggers),
            Command::Stop(args) => stop::run(&args),
            Command::LocalCluster(args) => local_cluster::run(&args),
            Command::Security(args) => security::run(&args),
            Command::Users(args) => users::run(&args),
            Command::Schemas(args) => schemas::run(&args),
            Command::Rebalance(args) => rebalance::run(&args),
            Command::Migrate(args) => migrate::run(&args),
            Command::Status(args) => status::run(&args),
            Command::Backup(args) => status::backup::run(args),
            Command::Health(_) => health::run(),
            Command::Scrub(args) => scrub::run(&args),
            Command::Erase(args) => erase::run(&args),
            Command::ConsumerGroups(args) => groups::run(&args),
            Command::Lag(args) => lag::run(&args),
            Command::Wait(args) => migrate::wait(&args),
            Command::Get(args) => get::run(&args),
            Command::Put(args) => put::run(&args),
            Command::Sql(args) => sql::run(&args),
            Command::Views(args) => views::run(args),
            Command::Cache(args) => cache::run(&args),
            Command::Plan(args) => plan::run(&args),
            Command::Profile(args) => profile::run(&args),
            Command::InstallTools(args) => install_tools::run(&args),
            Command::Lake(args) => lake::run(&args),
            Command::Completion(args) => completion::run(&args),
            Command::Storage(args) => storage::run(args),
            Command::Tool(tool) => tool.run(),
        }
    }
}
