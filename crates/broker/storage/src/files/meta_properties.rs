//! `meta.properties`: the cluster and node of a log directory, as Java properties.

use std::fmt::Write;
use std::path::Path;

use chrono::DateTime;
use config::Properties;
use host::Disk;
use protocol::Uuid;

use super::{FileError, Malformed, whole};

/// Name of the file.
pub const NAME: &str = "meta.properties";

/// The contents of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetaProperties {
    /// Cluster id. Can be any text, but is usually a UUID.
    pub cluster_id: String,
    /// Node id.
    pub node_id: i32,
    /// Directory id (KIP-858). Missing in directories of older Kafka releases.
    pub directory_id: Option<Uuid>,
    /// Whether the file has version 0, which only a broker with ZooKeeper creates. [`store`] always writes version 1.
    pub is_from_zookeeper: bool,
}

/// Encodes the file. `now_ms` is the current time in milliseconds since 1970.
pub(crate) fn encode(properties: &MetaProperties, now_ms: i64) -> String {
    let mut text = format!("#\n#{}\n", java_date(now_ms));
    // Writing to a string cannot fail. The order is that of Java's hash table.
    let _ = writeln!(text, "node.id={}", properties.node_id);
    if let Some(id) = properties.directory_id {
        let _ = writeln!(text, "directory.id={id}");
    }
    let _ = writeln!(text, "version=1\ncluster.id={}", escape(&properties.cluster_id));
    text
}

/// Decodes the file. A broker that has migrated from ZooKeeper keeps version 0, in which the node id has the key
/// `broker.id`.
pub(crate) fn decode(text: &str) -> Result<MetaProperties, Malformed> {
    let properties =
        Properties::parse(text).map_err(|_| Malformed::because("meta.properties has an invalid escape"))?;
    let [version, node_id, broker_id, directory_id] =
        ["version", "node.id", "broker.id", "directory.id"].map(|key| properties.get(key));
    // Blanks belong to a cluster id, and `get` would remove them.
    let cluster_id = properties.iter().find_map(|(key, value)| (key == "cluster.id").then_some(value));

    let (node_id, missing) = match version {
        Some("0") => (broker_id, "meta.properties lacks broker.id"),
        Some("1") => (node_id, "meta.properties lacks node.id"),
        _ => return Err(Malformed::because("the version of meta.properties is neither 0 nor 1")),
    };
    let node_id = node_id.and_then(|id| id.parse().ok());
    let directory_id = directory_id.map(|id| id.parse()).transpose();

    Ok(MetaProperties {
        cluster_id: cluster_id.ok_or(Malformed::because("meta.properties lacks cluster.id"))?.to_owned(),
        node_id: node_id.ok_or(Malformed::because(missing))?,
        directory_id: directory_id.map_err(|_| Malformed::because("directory.id in meta.properties is invalid"))?,
        is_from_zookeeper: version == Some("0"),
    })
}

/// Reads the file, if it exists.
///
/// # Errors
/// `Io` if the file is unreadable. `Malformed` if its version is neither 0 nor 1, it lacks the cluster id or the node
/// id, or its directory id is invalid.
pub fn load(disk: &dyn Disk, path: &Path) -> Result<Option<MetaProperties>, FileError> {
    whole::load_text(disk, path, decode)
}

/// Replaces the file. It is on disk when this returns.
///
/// # Errors
/// Those of [`store_whole`](super::store_whole).
pub fn store(disk: &dyn Disk, path: &Path, properties: &MetaProperties, now_ms: i64) -> Result<(), FileError> {
    whole::store_whole(disk, path, encode(properties, now_ms).as_bytes())
}

fn escape(value: &str) -> String {
    let mut escaped = String::with_capacity(value.len());
    for (at, c) in value.chars().enumerate() {
        if matches!(c, '=' | ':' | '#' | '!' | '\\') || (c == ' ' && at == 0) {
            escaped.push('\\');
        }
        escaped.push(c);
    }
    escaped
}

/// Formats a UTC time like Java's `Date`: `Tue Nov 24 11:48:54 UTC 2026`.
fn java_date(ms: i64) -> String {
    DateTime::from_timestamp_millis(ms).unwrap_or_default().format("%a %b %d %H:%M:%S UTC %Y").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_has_kafkas_format() {
        let text = include_str!("../../tests/fixtures/stopped/meta.properties");
        let properties = decode(text).unwrap();
        assert_eq!((&*properties.cluster_id, properties.node_id), ("MkU3OEVBNTcwNTJENDM2Qk", 1));
        assert_eq!(encode(&properties, 1_795_520_934_000), text);
    }

    #[test]
    fn version_0_of_a_broker_from_zookeeper_is_supported() {
        let expected =
            MetaProperties { cluster_id: "x".into(), node_id: 3, directory_id: None, is_from_zookeeper: true };
        assert_eq!(decode("version=0\nbroker.id=3\ncluster.id=x"), Ok(expected));
        assert!(decode("version=2\nbroker.id=3\nnode.id=3\ncluster.id=x").is_err());
    }

    #[test]
    fn dates_are_correct() {
        for (ms, expected) in [
            (0, "Thu Jan 01 00:00:00 UTC 1970"),
            (951_782_400_000, "Tue Feb 29 00:00:00 UTC 2000"),
            (951_868_799_999, "Tue Feb 29 23:59:59 UTC 2000"),
            (951_868_800_000, "Wed Mar 01 00:00:00 UTC 2000"),
            (4_107_542_399_000, "Sun Feb 28 23:59:59 UTC 2100"),
            (4_107_542_400_000, "Mon Mar 01 00:00:00 UTC 2100"),
            (-1, "Wed Dec 31 23:59:59 UTC 1969"),
            (1_767_225_599_000, "Wed Dec 31 23:59:59 UTC 2025"),
        ] {
            assert_eq!(java_date(ms), expected);
        }
    }

    #[test]
    fn a_cluster_id_can_be_any_text() {
        for cluster_id in ["a b", " x", "k=v:w", "#!\\", "백"] {
            let properties = MetaProperties {
                cluster_id: cluster_id.into(),
                node_id: 7,
                directory_id: None,
                is_from_zookeeper: false,
            };
            assert_eq!(decode(&encode(&properties, 0)), Ok(properties));
        }
    }

    #[test]
    fn other_notations_of_java_properties_are_supported() {
        let text = "! comment\n  version : 1\r\nnode.id 3\ncluster.id:x\nunknown=1\n\n";
        let expected =
            MetaProperties { cluster_id: "x".into(), node_id: 3, directory_id: None, is_from_zookeeper: false };
        assert_eq!(decode(text), Ok(expected));
        for bad in ["", "version=0\nbroker.id=1", "version=1\nnode.id=x\ncluster.id=y", "version=1\nnode.id=1"] {
            assert!(decode(bad).is_err(), "{bad}");
        }
    }
}
