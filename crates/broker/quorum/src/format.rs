//! Formats the log directories of a new node, as `kafka-storage format` does.

use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use config::BrokerConfig;
use host::{Disk, Host};
use metadata::{KRAFT_VERSION, MetadataVersion, readable_features};
use protocol::messages::{MetadataRecord, VotersRecord, voters_record};
use protocol::{EncodeError, Uuid, metadata_record};
use storage::files::meta_properties::{self, MetaProperties};
use storage::files::snapshot::{self, SnapshotWriter};
use storage::files::{FileError, make_durable_dir, names};
use thiserror::Error;

use crate::directories::{self, VerifyError, new_directory_id};
use crate::features::{FeatureError, initial_features};

/// The parameters for formatting log directories.
#[derive(Clone, Debug)]
pub struct Formatting {
    /// The cluster id: any text, usually a UUID.
    pub cluster_id: String,
    /// The node id.
    pub node_id: i32,
    /// `log.dirs`.
    pub log_dirs: Vec<PathBuf>,
    /// `metadata.log.dir`, or the first log directory. It does not have to be in `log_dirs`.
    pub metadata_log_dir: PathBuf,
    /// The `metadata.version` of the cluster (`--release-version`).
    pub metadata_version: MetadataVersion,
    /// Feature levels that differ from the defaults (`--feature`).
    pub features: Vec<(String, i16)>,
    /// Additional records, such as the credentials of `--add-scram`.
    pub records: Vec<MetadataRecord>,
    /// The voters of the metadata quorum.
    pub voters: VoterSet,
}

impl Formatting {
    /// Reads the parameters from the node's settings, with the newest `metadata.version` and voters from the settings.
    pub fn of(config: &BrokerConfig, cluster_id: String) -> Formatting {
        Formatting {
            cluster_id,
            node_id: config.node.id,
            log_dirs: config.node.log_dirs.clone(),
            metadata_log_dir: config.node.metadata_log_dir.clone(),
            metadata_version: MetadataVersion::LATEST,
            features: Vec::new(),
            records: Vec::new(),
            voters: VoterSet::Static,
        }
    }

    /// Returns the ids of the directories that are formatted already.
    ///
    /// # Errors
    /// If they belong to another node or cluster, or a directory id is reserved or occurs twice.
    /// Unreadable directories are skipped.
    pub fn formatted_directory_ids(&self, host: &Host) -> Result<Vec<Uuid>, VerifyError> {
        let formatted = DirectoryScan::scan(&*host.disk, self).formatted;
        directories::verify(&formatted, Some(&self.cluster_id), self.node_id)?;
        Ok(formatted.iter().filter_map(|(_, properties)| properties.directory_id).collect())
    }
}

/// The source of the voters of the metadata quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VoterSet {
    /// The setting `controller.quorum.voters`.
    Static,
    /// The log of other controllers (`--no-initial-controllers`, brokers).
    NoInitialControllers,
    /// The log, with this node as the only voter (`--standalone`). Contains its controller listeners.
    Standalone(Vec<Endpoint>),
    /// The log, with the same voters on every node (`--initial-controllers`).
    /// Nodes that are not voters can have them too.
    Initial(Vec<InitialVoter>),
}

/// A voter of a new quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialVoter {
    /// The node id.
    pub id: i32,
    /// The id of its metadata log directory.
    pub directory_id: Uuid,
    /// Its controller listener.
    pub endpoint: Endpoint,
}

/// The address of a controller listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The name of the listener.
    pub name: String,
    /// A host name or address.
    pub host: String,
    /// The port.
    pub port: u16,
}

/// The result of formatting.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FormatReport {
    /// The initial records of the cluster.
    pub records: Vec<MetadataRecord>,
    /// The newly formatted directories, in the order of the settings.
    pub formatted: Vec<FormattedDirectory>,
    /// Directories that were formatted before.
    pub already: Vec<PathBuf>,
    /// Unreadable directories, which were skipped.
    pub unreadable: Vec<PathBuf>,
}

/// A newly formatted directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormattedDirectory {
    /// The path.
    pub path: PathBuf,
    /// The purpose of the directory.
    pub kind: DirectoryKind,
    /// The new id.
    pub directory_id: Uuid,
}

/// The purpose of a log directory, displayed as in Apache Kafka's tool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirectoryKind {
    /// Partitions only.
    Data,
    /// The metadata log, with the voters in the settings or in the log of other controllers.
    Metadata,
    /// The metadata log, which contains the voters. This node is not a voter.
    DynamicMetadata,
    /// The metadata log, which contains the voters. This node is one of them.
    DynamicMetadataVoter,
}

impl std::fmt::Display for DirectoryKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            DirectoryKind::Data => "data directory",
            DirectoryKind::Metadata => "metadata directory",
            DirectoryKind::DynamicMetadata => "dynamic metadata directory",
            DirectoryKind::DynamicMetadataVoter => "dynamic metadata voter directory",
        })
    }
}

/// Log directories could not be formatted. The messages are those of Apache Kafka's tool.
#[derive(Debug, Error)]
pub enum FormatError {
    /// A directory is already formatted, and formatted directories are not ignored.
    #[error(
        "Log directory {} is already formatted. Use --ignore-formatted to ignore this directory and format the others.",
        .0.display()
    )]
    AlreadyFormatted(PathBuf),
    /// No directory is readable.
    #[error("No available log directories to format.")]
    NoneAvailable,
    /// The formatted directories belong to another node or cluster.
    #[error(transparent)]
    Verify(#[from] VerifyError),
    /// A requested feature level is invalid.
    #[error(transparent)]
    Feature(#[from] FeatureError),
    /// A record cannot be encoded.
    #[error("cannot encode the records of the new cluster: {0}")]
    Encode(#[from] EncodeError),
    /// An I/O error.
    #[error("Error while writing meta.properties file {}: {source}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// A file cannot be read or written.
    #[error(transparent)]
    File(#[from] FileError),
}

/// Formats all log directories that are not formatted yet, including the directory of the metadata log. With
/// `ignore_formatted`, formatted directories are skipped, but must belong to this node and cluster.
///
/// Everything is on disk when this function returns. After a power failure, each directory is either formatted or not,
/// because `meta.properties` is written last.
///
/// # Errors
/// After [`FormatError::Io`] or [`FormatError::File`], the earlier directories are formatted, and a call with
/// `ignore_formatted` formats the rest. [`FormatError::Feature`], [`FormatError::Verify`],
/// [`FormatError::AlreadyFormatted`] and [`FormatError::NoneAvailable`] occur before the first write.
pub fn format(host: &Host, formatting: &Formatting, ignore_formatted: bool) -> Result<FormatReport, FormatError> {
    let dynamic = formatting.voters != VoterSet::Static;
    let mut records = initial_features(formatting.metadata_version, &formatting.features, dynamic)?;
    records.extend(formatting.records.iter().cloned());

    let found = DirectoryScan::scan(&*host.disk, formatting);
    directories::check_migrated(&*host.disk, &found.formatted, &formatting.metadata_log_dir)?;
    directories::verify(&found.formatted, Some(&formatting.cluster_id), formatting.node_id)?;

    let already: Vec<PathBuf> = found.formatted.into_iter().map(|(path, _)| path).collect();
    if !ignore_formatted && let Some(first) = already.first() {
        return Err(FormatError::AlreadyFormatted(first.clone()));
    }
    if found.empty.is_empty() && already.is_empty() {
        return Err(FormatError::NoneAvailable);
    }

    let formatter = Formatter { host, formatting, bootstrap: bootstrap_checkpoint(host, &records)? };
    let formatted = found.empty.iter().map(|path| formatter.format(path)).collect::<Result<_, _>>()?;
    Ok(FormatReport { records, formatted, already, unreadable: found.unreadable })
}

/// The state of the directories before formatting.
#[derive(Default)]
struct DirectoryScan {
    formatted: Vec<(PathBuf, MetaProperties)>,
    empty: Vec<PathBuf>,
    unreadable: Vec<PathBuf>,
}

impl DirectoryScan {
    fn scan(disk: &dyn Disk, formatting: &Formatting) -> DirectoryScan {
        let mut found = DirectoryScan::default();
        for path in directories::all_directories(&formatting.log_dirs, &formatting.metadata_log_dir) {
            match meta_properties::load(disk, &path.join(meta_properties::NAME)) {
                Ok(Some(properties)) => found.formatted.push((path, properties)),
                Ok(None) => found.empty.push(path),
                Err(error) => {
                    tracing::warn!(%error, "I/O error trying to read log directory {}. Ignoring...", path.display());
                    found.unreadable.push(path);
                }
            }
        }
        found
    }
}

struct Formatter<'a> {
    host: &'a Host,
    formatting: &'a Formatting,
    bootstrap: Bytes,
}

impl Formatter<'_> {
    fn format(&self, path: &Path) -> Result<FormattedDirectory, FormatError> {
        let kind = self.kind(path);
        let directory_id = self.directory_id(kind);
        let disk = &*self.host.disk;

        make_durable_dir(disk, path).map_err(|source| FormatError::Io { path: path.to_owned(), source })?;
        snapshot::store(disk, &path.join(snapshot::BOOTSTRAP), &self.bootstrap)?;
        if kind != DirectoryKind::Data
            && let Some(voters) = self.voters(directory_id)
        {
            self.store_voters(path, voters)?;
        }

        // `meta.properties` comes last, because it marks the directory as formatted.
        let Formatting { cluster_id, node_id, .. } = self.formatting;
        let properties = MetaProperties {
            cluster_id: cluster_id.clone(),
            node_id: *node_id,
            directory_id: Some(directory_id),
            is_from_zookeeper: false,
        };
        meta_properties::store(disk, &path.join(meta_properties::NAME), &properties, self.host.clock.now_ms())?;
        Ok(FormattedDirectory { path: path.to_owned(), kind, directory_id })
    }

    fn kind(&self, path: &Path) -> DirectoryKind {
        if path != self.formatting.metadata_log_dir {
            return DirectoryKind::Data;
        }

        match self.formatting.voters {
            VoterSet::Static | VoterSet::NoInitialControllers => DirectoryKind::Metadata,
            VoterSet::Initial(_) if self.own_voter().is_none() => DirectoryKind::DynamicMetadata,
            VoterSet::Standalone(_) | VoterSet::Initial(_) => DirectoryKind::DynamicMetadataVoter,
        }
    }

    /// This node's entry in the initial voters.
    fn own_voter(&self) -> Option<&InitialVoter> {
        match &self.formatting.voters {
            VoterSet::Initial(voters) => voters.iter().find(|voter| voter.id == self.formatting.node_id),
            _ => None,
        }
    }

    fn directory_id(&self, kind: DirectoryKind) -> Uuid {
        match self.own_voter() {
            Some(voter) if kind == DirectoryKind::DynamicMetadataVoter => voter.directory_id,
            _ => new_directory_id(self.host),
        }
    }

    /// The record with the voters, if this node writes it to its log.
    /// `directory_id` is the id of its metadata log directory.
    fn voters(&self, directory_id: Uuid) -> Option<VotersRecord> {
        let voters = match &self.formatting.voters {
            VoterSet::Static | VoterSet::NoInitialControllers => return None,
            VoterSet::Standalone(endpoints) => vec![voter_record(self.formatting.node_id, directory_id, endpoints)],
            VoterSet::Initial(voters) => {
                let of = |it: &InitialVoter| voter_record(it.id, it.directory_id, std::slice::from_ref(&it.endpoint));
                voters.iter().map(of).collect()
            }
        };
        Some(VotersRecord { version: 0, voters })
    }

    /// Writes the first snapshot of the metadata log, which contains only the voters (KIP-853).
    fn store_voters(&self, path: &Path, voters: VotersRecord) -> Result<(), FormatError> {
        let dir = path.join(names::METADATA_DIR);
        make_durable_dir(&*self.host.disk, &dir).map_err(|source| FormatError::Io { path: dir.clone(), source })?;
        let now_ms = self.host.clock.now_ms();
        let content = SnapshotWriter::new(0, now_ms, now_ms, Some(voters))?.finish();
        Ok(snapshot::store(&*self.host.disk, &dir.join(names::of_snapshot(0, 0)), &content)?)
    }
}

/// Describes a voter for the log. `endpoints` are its controller listeners.
pub(crate) fn voter_record(voter_id: i32, voter_directory_id: Uuid, endpoints: &[Endpoint]) -> voters_record::Voter {
    let supported = readable_features().find(|(name, ..)| *name == KRAFT_VERSION);
    let (_, min_supported_version, max_supported_version) = supported.unwrap_or((KRAFT_VERSION, 0, 1));
    let endpoint = |endpoint: &Endpoint| voters_record::Endpoint {
        name: endpoint.name.clone(),
        host: endpoint.host.clone(),
        port: endpoint.port,
    };
    voters_record::Voter {
        voter_id,
        voter_directory_id,
        endpoints: endpoints.iter().map(endpoint).collect(),
        k_raft_version_feature: voters_record::KRaftVersionFeature { min_supported_version, max_supported_version },
    }
}

/// Returns the content of `bootstrap.checkpoint`.
fn bootstrap_checkpoint(host: &Host, records: &[MetadataRecord]) -> Result<Bytes, EncodeError> {
    let now_ms = host.clock.now_ms();
    let mut writer = SnapshotWriter::new(0, now_ms, now_ms, None)?;
    for record in records {
        // The first release with KRaft supports version 0 of all these records.
        writer.push(&metadata_record::encode(record, 0)?);
    }
    Ok(writer.finish())
}
