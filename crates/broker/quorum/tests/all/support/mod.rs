//! A quorum on a simulated machine, and metadata changes for tests.
#![allow(dead_code, reason = "not every test uses all of it")]

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use config::Voter;
use host::Host;
use host::sim::{ManualClock, SeededRandom, SimDisk};
use metadata::{Delta, Image, MetadataVersion};
use protocol::messages::{BeginTransactionRecord, ConfigRecord, EndTransactionRecord, MetadataRecord, TopicRecord};
use protocol::records::{BatchHeader, Batches, records, verify};
use protocol::{Uuid, metadata_record};
use quorum::{
    CommittedChange, CommittedImage, Endpoint, Formatting, MetadataListener, Quorum, QuorumError, QuorumSettings,
    VoterSet, format, load_directories,
};
use storage::{Log, LogDir, LogDirOptions, ReadLimit, ReadRequest, SliceData};

pub const DIR: &str = "/data";
pub const CLUSTER: &str = "MkU3OEVBNTcwNTJENDM2Qk";

/// A simulated machine with this disk.
pub fn host(disk: &SimDisk, seed: u64) -> Host {
    Host {
        disk: Arc::new(disk.process()),
        clock: Arc::new(ManualClock::new(1_700_000_000_000)),
        random: Arc::new(SeededRandom::new(seed)),
    }
}

pub fn voter() -> Voter {
    Voter { id: 1, host: "127.0.0.1".to_owned(), port: 41_093 }
}

pub fn standalone() -> VoterSet {
    VoterSet::Standalone(vec![Endpoint { name: "CONTROLLER".into(), host: "127.0.0.1".into(), port: 41_093 }])
}

pub fn formatting(dir: &Path, voters: VoterSet) -> Formatting {
    Formatting {
        cluster_id: CLUSTER.to_owned(),
        node_id: 1,
        log_dirs: vec![dir.to_owned()],
        metadata_log_dir: dir.to_owned(),
        metadata_version: MetadataVersion::LATEST,
        features: Vec::new(),
        records: Vec::new(),
        voters,
    }
}

/// The images that a listener received.
#[derive(Default)]
pub struct Received {
    pub loaded: Mutex<Vec<Arc<CommittedImage>>>,
    pub committed: Mutex<Vec<(Arc<CommittedImage>, Delta)>>,
}

impl MetadataListener for Received {
    fn loaded(&self, image: &Arc<CommittedImage>) {
        self.loaded.lock().expect("no panic").push(image.clone());
    }

    fn committed(&self, image: &Arc<CommittedImage>, delta: Delta) {
        self.committed.lock().expect("no panic").push((image.clone(), delta));
    }
}

/// A node with its log directory.
pub struct Node {
    pub quorum: Arc<Quorum>,
    pub log_dir: Arc<LogDir>,
    pub received: Arc<Received>,
}

pub fn small_options() -> LogDirOptions {
    LogDirOptions { journal_bytes_min: 64 * 1024, ..LogDirOptions::default() }
}

/// Opens a formatted directory and starts the quorum with changed settings.
pub async fn start_with(
    host: Host,
    dir: &Path,
    change: impl FnOnce(QuorumSettings) -> QuorumSettings,
) -> Result<Node, QuorumError> {
    let loaded = load_directories(&host, &[PathBuf::from(dir)], dir, 1).expect("a formatted directory");
    let settings = change(QuorumSettings::new(1, loaded.directories[0].directory_id, vec![voter()]));
    let (log_dir, _) = LogDir::open(host.clone(), dir, small_options())?;
    let received = Arc::new(Received::default());
    let started = Quorum::start(host, log_dir.clone(), settings, bootstrap, received.clone()).await;
    Ok(Node { quorum: started?, log_dir, received })
}

pub async fn start(host: Host) -> Result<Node, QuorumError> {
    start_with(host, Path::new(DIR), |settings| settings).await
}

/// Formats the directory if necessary, and starts the quorum.
pub async fn fresh(host: &Host) -> Node {
    format(host, &formatting(Path::new(DIR), VoterSet::Static), true).expect("free disk space");
    start(host.clone()).await.expect("a formatted directory")
}

impl Node {
    /// Stops normally and leaves a log directory without Yeoul's files.
    pub async fn stop(self) {
        self.quorum.stop().await;
        let log_dir = self.log_dir;
        tasks::spawn_blocking(move || log_dir.close()).await.expect("no panic").expect("a working disk");
    }

    pub async fn create_topic(&self, name: &str) -> Result<CommittedChange<Uuid>, QuorumError> {
        self.quorum.change(|_, _| topic(name)).await
    }
}

/// Builds the first records of a cluster as the controller does.
pub fn bootstrap(formatted: Vec<MetadataRecord>) -> Vec<MetadataRecord> {
    let setting = ConfigRecord {
        resource_type: 4,
        resource_name: String::new(),
        name: "min.insync.replicas".to_owned(),
        value: Some("1".to_owned()),
    };
    let begin = BeginTransactionRecord { name: Some("Bootstrap records".to_owned()) };
    std::iter::once(begin.into()).chain(formatted).chain([setting.into(), EndTransactionRecord {}.into()]).collect()
}

pub fn topic_id(name: &str) -> Uuid {
    let mut bytes = [9; 16];
    for (at, byte) in name.bytes().enumerate() {
        bytes[at % 15 + 1] ^= byte.rotate_left((at / 15) as u32 + 1);
    }
    Uuid(bytes)
}

pub fn topic(name: &str) -> (Vec<MetadataRecord>, Uuid) {
    let topic_id = topic_id(name);
    (vec![TopicRecord { name: name.to_owned(), topic_id }.into()], topic_id)
}

pub fn has_topic(image: &Image, name: &str) -> bool {
    image.topics.by_name(name).is_some_and(|topic| topic.id == topic_id(name))
}

/// Reads and verifies all batches of the log.
pub fn batches(log: &Log) -> Vec<(BatchHeader, Bytes)> {
    let mut offset = log.local_log_start_offset();
    let mut all = Vec::new();
    loop {
        let request = ReadRequest { offset, max_bytes: 1 << 20, min_one_batch: true, up_to: ReadLimit::LogEnd };
        let bytes: Bytes = match log.read(request).expect("a readable log").data {
            SliceData::Empty => return all,
            SliceData::Memory(slices) => slices.concat().into(),
            SliceData::File { file, position, len, .. } => {
                let mut bytes = vec![0; len];
                assert_eq!(file.read_at(&mut bytes, position).expect("a readable log"), len);
                bytes.into()
            }
        };
        for batch in Batches::new(&bytes) {
            let (header, batch) = batch.expect("a complete batch");
            verify(batch).expect("a valid batch");
            offset = header.next_offset();
            all.push((header, bytes.slice_ref(batch)));
        }
    }
}

/// Decodes a batch of metadata records.
pub fn metadata_records(batch: &Bytes) -> Vec<MetadataRecord> {
    records(batch, 1 << 20)
        .expect("a batch")
        .map(|record| metadata_record::decode(&record.expect("a record").value.expect("a value")).expect("known"))
        .collect()
}
