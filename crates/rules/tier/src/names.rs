//! The keys in the store. They are relative to `rsm.config.url`.

use std::fmt;

use protocol::Uuid;
use protocol::messages::TierObject;

/// The folder of a partition: `<cluster id>/<topic id>[.<generation>]/<partition>`. Clones share the text.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Folder(std::sync::Arc<str>);

impl Folder {
    /// The `generation` is 0 for a topic that was created with a tier.
    /// A restore and each later switch choose another one.
    pub fn new(cluster_id: &str, topic_id: Uuid, generation: i64, partition: i32) -> Folder {
        Folder(format!("{}/{partition}", Folder::of_topic(cluster_id, topic_id, generation)).into())
    }

    /// Returns the folder of a cluster's [backups](crate::backup).
    pub fn of_backups(cluster_id: &str, tier_id: Uuid) -> Folder {
        Folder(crate::backup::prefix(cluster_id, tier_id).into())
    }

    /// Returns the folder of the groups' offsets in a deleted topic. It ends with the folders of the partitions.
    /// Each file is a [sealed](crate::seal) `TierGroups`, named by its partition of `__consumer_offsets`.
    pub fn of_kept_offsets(cluster_id: &str, topic_id: Uuid, generation: i64) -> Folder {
        Folder(format!("{}/groups", Folder::of_topic(cluster_id, topic_id, generation)).into())
    }

    /// Like [`of_kept_offsets`](Folder::of_kept_offsets), for the start offsets of share groups. The file `0` is from a
    /// point. Each file `state-N` is from a partition of `__share_group_state`, and is newer.
    pub fn of_kept_start_offsets(cluster_id: &str, topic_id: Uuid, generation: i64) -> Folder {
        Folder(format!("{}/share-groups", Folder::of_topic(cluster_id, topic_id, generation)).into())
    }

    /// Returns the parent of the partitions' folders, without a trailing slash.
    pub fn of_topic(cluster_id: &str, topic_id: Uuid, generation: i64) -> String {
        match generation {
            0 => format!("{cluster_id}/{topic_id}"),
            _ => format!("{cluster_id}/{topic_id}.{generation}"),
        }
    }

    /// Returns the prefix for a listing, without a trailing slash.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns `<folder>/<file>`.
    pub fn key(&self, file: impl fmt::Display) -> String {
        format!("{}/{file}", self.0)
    }

    /// The inverse of [`key`](Folder::key). Returns `None` for a key of another folder.
    pub fn file<'a>(&self, key: &'a str) -> Option<&'a str> {
        key.strip_prefix(&*self.0)?.strip_prefix('/')
    }

    /// Returns the key of an object's batches.
    pub fn log_key(&self, object: &TierObject) -> String {
        self.key(format_args!("{}.log", object.name))
    }

    /// Returns the key of an object's [sealed](crate::seal) `TierIndex`.
    pub fn index_key(&self, object: &TierObject) -> String {
        self.key(format_args!("{}.index", object.name))
    }
}

/// `<number>.<leader epoch>.<random>.manifest`. The order is that of the fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ManifestName {
    /// Starts at 1, and rises with each commit.
    pub number: u64,
    /// The epoch of the leader that wrote the manifest.
    pub leader_epoch: i32,
    /// Differs in each attempt, so that a late write replaces nothing.
    pub random: u64,
}

impl ManifestName {
    /// Returns the successor of a pointer's manifest. `previous` is empty before the first one.
    pub fn after(previous: &str, leader_epoch: i32, random: u64) -> ManifestName {
        let number = ManifestName::parse(previous).map_or(1, |previous| previous.number.saturating_add(1));
        ManifestName { number, leader_epoch, random }
    }

    /// Returns `None` for any other file, also for an unfinished manifest.
    pub fn parse(file: &str) -> Option<ManifestName> {
        let [number, leader_epoch, random, "manifest"] = parts(file)? else { return None };
        let random = u64::from_str_radix(random, 16).ok()?;
        Some(ManifestName { number: number.parse().ok()?, leader_epoch: leader_epoch.parse().ok()?, random })
    }

    /// Returns the name of an object that this manifest introduces.
    pub fn object(self, base_offset: i64) -> ObjectName {
        ObjectName { base_offset, manifest: self }
    }
}

impl fmt::Display for ManifestName {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "{:010}.{}.{:016x}.manifest", self.number, self.leader_epoch, self.random)
    }
}

/// `<base offset>.<number of its first manifest>.<random>`, without `.log` or `.index`.
#[derive(Clone, Copy, Debug)]
pub struct ObjectName {
    pub(crate) base_offset: i64,
    manifest: ManifestName,
}

impl fmt::Display for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "{:020}.{}.{:016x}", self.base_offset, self.manifest.number, self.manifest.random)
    }
}

/// Returns the manifest number in the name of a manifest, an object or an index.
/// An unfinished file (`NAME#…`) has one too.
pub fn number_of(file: &str) -> Option<u64> {
    match parts(file.split('#').next()?)? {
        [number, _, _, "manifest"] | [_, number, _, "log" | "index"] => number.parse().ok(),
        _ => None,
    }
}

fn parts(file: &str) -> Option<[&str; 4]> {
    file.splitn(4, '.').collect::<Vec<_>>().try_into().ok()
}
