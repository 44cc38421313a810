//! A voter or an observer of a metadata quorum, without a broker and without the rules of a controller.
//! `tests/run quorum` runs it together with Apache Kafka.
//! Usage: `quorum_node SERVER.PROPERTIES`, on a formatted directory.
//!
//! The program answers each line of its standard input with one line, and stops at the end of the input.
//!
//! | command | answer |
//! |---|---|
//! | `status` | epoch, leader id or -1, 1 if this node is the active controller, high watermark, log end offset, `kraft.version` |
//! | `change NAME` | the offset after a new client metrics subscription, when it is committed |
//! | `submit NAME` | nothing: the same change, without waiting |
//! | `upgrade` | nothing, when `kraft.version` is 1 |
//! | `image` | the records of the committed metadata |
//! | `snapshot PATH` | the records of the metadata in a snapshot |

mod listener;

use std::path::Path;
use std::sync::Arc;

use config::{BrokerConfig, Properties};
use futures::FutureExt;
use host::{Host, RealDisk};
use listener::{ControllerListener, Failure};
use metadata::{Delta, Image};
use net::{SocketOptions, Sockets, TcpSockets};
use protocol::messages::{ConfigRecord, MetadataRecord};
use protocol::metadata_record;
use quorum::{CommittedImage, Leadership, MetadataListener, Quorum, QuorumNetwork, QuorumSettings, load_directories};
use storage::files::snapshot;
use storage::{LogDir, LogDirOptions};

struct Logger;

impl MetadataListener for Logger {
    fn loaded(&self, image: &Arc<CommittedImage>) {
        tracing::info!(image.offset, "loaded the metadata");
    }

    fn committed(&self, _image: &Arc<CommittedImage>, _delta: Delta) {}
}

fn main() -> Result<(), Failure> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).with_ansi(false).init();
    let path = std::env::args().nth(1).ok_or("usage: quorum_node SERVER.PROPERTIES [--allow-missing-voters]")?;
    let properties = Properties::parse(&std::fs::read_to_string(path)?)?;
    let (config, _) = BrokerConfig::new(&properties).map_err(|errors| format!("{errors:?}"))?;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let (quorum, log_dir) = runtime.block_on(join(&config))?;
    for line in std::io::stdin().lines() {
        println!("{}", runtime.block_on(execute(&quorum, &line?)).unwrap_or_else(|error| format!("error: {error}")));
    }
    runtime.block_on(quorum.stop());
    log_dir.close()?;
    Ok(())
}

async fn join(config: &BrokerConfig) -> Result<(Arc<Quorum>, Arc<LogDir>), Failure> {
    let host = Host::real();
    let dir = &config.node.metadata_log_dir;
    let directory = load_directories(&host, std::slice::from_ref(dir), dir, config.node.id)?.directories.remove(0);
    let (log_dir, _) = LogDir::open(host.clone(), dir, LogDirOptions::default())?;
    let allows_missing_voters = std::env::args().any(|word| word == "--allow-missing-voters");
    let settings = QuorumSettings { allows_missing_voters, ..QuorumSettings::of(config, directory.directory_id) };
    let network = QuorumNetwork::of(config, directory.cluster_id.clone(), Arc::new(TcpSockets), Default::default());
    let quorum = Quorum::join(host, log_dir.clone(), settings, network, |records| records, Arc::new(Logger)).await?;
    if let Some(bound) = config.network.controller_listeners.first() {
        let options = SocketOptions { backlog: 50, ..Default::default() };
        let listener = ControllerListener { quorum: quorum.clone(), cluster_id: directory.cluster_id, is_old: false };
        tokio::spawn(listener.serve(TcpSockets.bind(&bound.host, bound.port, options).await?));
    }
    Ok((quorum, log_dir))
}

async fn execute(quorum: &Quorum, line: &str) -> Result<String, Failure> {
    match line.split_once(' ').unwrap_or((line, "")) {
        ("status", _) => Ok(status(quorum)),
        ("change", name) => change(quorum, name).await,
        ("submit", name) => change(quorum, name).now_or_never().unwrap_or(Ok(String::new())),
        ("upgrade", _) => Ok(quorum.move_voters_to_log(listener::NAME).await.map(|()| String::new())?),
        ("image", _) => Ok(records_of(&quorum.image().image)),
        ("snapshot", path) => Ok(records_of(&image_in(Path::new(path))?)),
        _ => Err("unknown command".into()),
    }
}

fn status(quorum: &Quorum) -> String {
    let Leadership { epoch, leader_id, is_active, .. } = quorum.leadership().get();
    let leader_id = leader_id.unwrap_or(-1);
    let is_active = u8::from(is_active);
    let kraft_version = quorum.kraft_version();
    format!("{epoch} {leader_id} {is_active} {} {} {kraft_version}", quorum.high_watermark(), quorum.log_end_offset())
}

/// A subscription is valid in a cluster without brokers.
async fn change(quorum: &Quorum, name: &str) -> Result<String, Failure> {
    const CLIENT_METRICS: i8 = 16;
    let record = ConfigRecord {
        resource_type: CLIENT_METRICS,
        resource_name: name.to_owned(),
        name: "interval.ms".to_owned(),
        value: Some("60000".to_owned()),
    };
    Ok(quorum.change(|_, _| (vec![record.into()], ())).await?.offset.to_string())
}

/// Sorts the features of nodes, because Apache Kafka can write them in another order to a snapshot than to the log.
fn records_of(image: &Image) -> String {
    let mut records = image.to_records();
    for record in &mut records {
        match record {
            MetadataRecord::RegisterBroker(node) => node.features.sort_by(|a, b| a.name.cmp(&b.name)),
            MetadataRecord::RegisterController(node) => node.features.sort_by(|a, b| a.name.cmp(&b.name)),
            _ => {}
        }
    }
    format!("{records:?}")
}

fn image_in(path: &Path) -> Result<Image, Failure> {
    let mut image = Image::default();
    for value in snapshot::load(&RealDisk::DURABLE, path)?.ok_or("the snapshot does not exist")?.values {
        image.apply(&metadata_record::decode(&value)?, &mut Delta::default())?;
    }
    Ok(image)
}
