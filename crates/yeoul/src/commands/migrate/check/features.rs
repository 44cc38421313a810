//! Rules for ZooKeeper, the releases of the nodes, and the feature levels.

use metadata::{ApplyError, METADATA_VERSION, MetadataVersion, check_readable};

use super::facts::Facts;
use super::findings::{Area, Findings};
use text::shell_word;

/// 4.3-IV0. Yeoul is tested in mixed clusters with this release and newer releases.
const OLDEST_RELEASE: MetadataVersion = MetadataVersion(30);
const UPGRADE: &str = "upgrade all nodes to Apache Kafka 4.3 or 4.4. The feature levels can stay. \
                       Or copy the records to a new cluster: see docs/how-to/operate/migration.md#copy-an-older-cluster";

pub fn judge(facts: &Facts, findings: &mut Findings) {
    if !facts.features.contains_key(METADATA_VERSION) {
        let problem =
            "the cluster has no `metadata.version`: it uses ZooKeeper, or it is not Apache Kafka 3.3 or newer";
        let remedy = "migrate the cluster to KRaft with Apache Kafka 3.9, then upgrade it to 4.3 or 4.4. \
                      Or copy the records to a new cluster: see docs/how-to/operate/migration.md#copy-an-older-cluster";
        findings.block(Area::Features, "the cluster", problem, remedy);
    }

    for (name, level) in &facts.features {
        if let Err(ApplyError::UnsupportedLevel { min, max, .. }) = check_readable(name, *level) {
            let (problem, remedy) = unsupported_level(facts, name, *level, (min, max));
            findings.block(Area::Features, "the cluster", &problem, &remedy);
        }
    }

    for (id, node) in &facts.nodes {
        let subject = format!("node {id}");
        if let Some(level) = node.metadata_version_max {
            judge_release(&subject, level, findings);
        }

        let migrates = facts.layers_of(*id).file.get("zookeeper.metadata.migration.enable").map(str::to_lowercase);
        if migrates.as_deref() == Some("true") {
            let remedy =
                "finish it: remove `zookeeper.metadata.migration.enable` and `zookeeper.connect`, and restart the node";
            findings.block(Area::Features, &subject, "the migration from ZooKeeper is not finished", remedy);
        }
    }
}

fn unsupported_level(facts: &Facts, name: &str, level: i16, (min, max): (i16, i16)) -> (String, String) {
    let flags = &facts.connection_flags;
    let feature = shell_word(name);
    let problem = match max {
        0 => format!("Yeoul does not know the feature `{name}`, which has level {level}"),
        _ => format!("`{name}` has level {level}, but Yeoul supports the levels {min} to {max}"),
    };

    let remedy = match name {
        _ if level < min => format!("run `yeoul features {flags} upgrade --feature {feature}={min}`"),
        METADATA_VERSION => {
            "use a newer release of Yeoul, because a downgrade of this feature loses metadata".to_owned()
        }
        _ => {
            format!("run `yeoul features {flags} downgrade --feature {feature}={max}`, or use a newer release of Yeoul")
        }
    };
    (problem, remedy)
}

fn judge_release(subject: &str, level: i16, findings: &mut Findings) {
    if level < OLDEST_RELEASE.0 {
        let release = release(level).unwrap_or("3.2 or older");
        let problem = format!("Yeoul does not support mixed clusters with Apache Kafka {release}");
        findings.block(Area::Features, subject, &problem, UPGRADE);
    } else if level > MetadataVersion::LATEST.0 {
        let problem =
            format!("the node supports `{METADATA_VERSION}` {level}, so it is newer than the tested releases");
        findings.warn(
            Area::Features,
            subject,
            &problem,
            "upgrade no feature, and try the move on a test cluster first",
        );
    }
}

/// Returns the release of Apache Kafka that introduced a level of `metadata.version`, such as `4.3`.
pub fn release(level: i16) -> Option<&'static str> {
    MetadataVersion(level).name()?.split('-').next()
}
