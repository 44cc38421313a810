//! `yeoul storage recover-quorum`: makes a stopped node the only voter of a quorum that has lost its majority.

use std::io::Write;

use ::config::BrokerConfig;
use clap::Args;
use host::Host;
use quorum::{QuorumSettings, Survivor};
use serde_json::json;
use storage::{LogDir, LogDirOptions};

use yeoul_tools::HELP;
use yeoul_tools::storage::endpoints;
use yeoul_tools::storage::{ConfigFile, read_config};
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::output::Print;
use yeoul_tools::terminal::progress::Work;
use yeoul_tools::terminal::table::{Form, Output, Table};

const EXAMPLES: &str = "\
  yeoul storage recover-quorum --config server.properties
  yeoul storage recover-quorum --config server.properties --execute";

const STEPS: &str = "\
Use this command only if the lost controllers cannot return. It loses all metadata changes that this node lacks.
  1. Stop all nodes.
  2. Run this command without --execute on each node that has kept its disk, also on brokers and the witness.
  3. Add --execute on the node with the highest last epoch. Among equal epochs, choose the highest end offset.
  4. Start that node, and the other nodes that have kept their disks. Then start the rest with `yeoul server --replace`.
     Each other controller needs --replace once, to become a voter again.
A witness has only the newest records of a partition, so a broker must have kept its disk too.
With exactly two voters, use `yeoul server --take-over` instead.";

const CLAIM: &str = "\
If the store has newer metadata than this log, the cluster is barred from uploads and deletions. So finally run:
  yeoul storage claim --execute --bootstrap-server HOST:PORT";

const NO_CONTROLLER: &str = "this node is only a broker, so it cannot vote. Add `controller` to its process.roles, and a controller \
     listener to its listeners. On all nodes, replace controller.quorum.voters by a controller.quorum.bootstrap.servers that names \
     this listener. Then repeat the command";

/// The arguments of `storage recover-quorum`.
#[derive(Args, Debug)]
#[command(help_template = HELP, before_help = EXAMPLES, after_help = STEPS)]
pub struct RecoverQuorumArgs {
    #[command(flatten)]
    file: ConfigFile,
    /// Change the metadata log. Without this flag, the command only describes it
    #[arg(long)]
    execute: bool,
    #[command(flatten)]
    form: Form,
}

/// Describes the metadata log, and recovers the quorum with `--execute`.
pub fn run(host: &Host, args: &RecoverQuorumArgs, out: &mut impl Write) -> Result<(), Failure> {
    let config = read_config(&args.file.config)?;
    if args.execute && !config.node.roles.controller {
        return Err(Failure::failed(NO_CONTROLLER));
    }

    let survivor = Work::new("reading the metadata log").busy_step(|| recover(host, &config, args.execute))?;
    let id = config.node.id;
    let topics = survivor.image().topics.len();
    let has_store = survivor.image().tiers.id().is_some();
    let Survivor { last_epoch, end_offset, voters, new_epoch, .. } = survivor;

    if args.form.output == Output::Json {
        let mut table = Table::new(&["NodeId", "LastEpoch", "EndOffset", "Voters", "Topics", "Executed"]);
        table.add([json!(id), json!(last_epoch), json!(end_offset), json!(voters), json!(topics), json!(args.execute)]);
        return Ok(out.write_text(table.show(Output::Json))?);
    }

    writeln!(
        out,
        "Metadata log of node {id}: last epoch {last_epoch}, end offset {end_offset}, voters {voters:?}, topics: {topics}"
    )?;
    if !args.execute {
        writeln!(out, "The quorum is unchanged. With --execute, node {id} becomes the only voter.\n")?;
        out.write_lines(STEPS.lines())?;
        return Ok(());
    }

    writeln!(out, "Node {id} is now the only voter of a dynamic quorum, in epoch {new_epoch}.")?;
    writeln!(out, "Start it and the brokers. Then start each other controller with `yeoul server --replace`.")?;
    if has_store {
        out.write_lines(CLAIM.lines())?;
    }
    Ok(())
}

fn recover(host: &Host, config: &BrokerConfig, executes: bool) -> Result<Survivor, Failure> {
    let path = &config.node.metadata_log_dir;
    let node_id = config.node.id;
    let loaded = quorum::load_directories(host, &[], path, node_id).map_err(Failure::failed)?;
    let directory_id = loaded.directories.first().map(|directory| directory.directory_id).unwrap_or_default();
    let (log_dir, _) = LogDir::open(host.clone(), path, LogDirOptions::default()).map_err(Failure::failed)?;

    let recovered =
        Survivor::load(host.clone(), &log_dir, QuorumSettings::of(config, directory_id)).and_then(|survivor| {
            if executes {
                survivor.become_only_voter(&endpoints(config))?;
            }
            Ok(survivor)
        });
    // Close the directory after a failed recovery too, but report the recovery's error first.
    let closed = log_dir.close().map_err(Failure::failed);
    let survivor = recovered.map_err(Failure::failed)?;
    closed?;
    Ok(survivor)
}
