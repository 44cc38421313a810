//! Chooses the log directory of a container, so that the records are on the volume of the user.
//!
//! Existing data comes first, then an empty volume at a usual path, then the directory of `--data`. The rules never guess between equals.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use config::keys::broker::{LOG_DIR, LOG_DIRS, PROCESS_ROLES};
use config::{BrokerConfig, Properties};
use storage::files::meta_properties;

use crate::commands::server::listed;

/// The mount points of other images, each with the log directory on an empty volume. `packaging/image/volumes` creates them.
const USUAL: [(&str, &str); 13] = [
    ("/var/lib/kafka/data", "/var/lib/kafka/data"),
    ("/var/lib/kafka", "/var/lib/kafka/data"),
    ("/bitnami/kafka/data", "/bitnami/kafka/data"),
    ("/bitnami/kafka", "/bitnami/kafka/data"),
    ("/bitnami", "/bitnami/kafka/data"),
    ("/kafka/data", "/kafka/data"),
    ("/kafka", "/kafka/data"),
    ("/opt/kafka/data", "/opt/kafka/data"),
    ("/tmp/kafka-logs", "/tmp/kafka-logs"),
    ("/tmp/kraft-combined-logs", "/tmp/kraft-combined-logs"),
    ("/tmp/kraft-broker-logs", "/tmp/kraft-broker-logs"),
    ("/tmp/kraft-controller-logs", "/tmp/kraft-controller-logs"),
    ("/var/lib/yeoul", "/var/lib/yeoul"),
];
/// How many folders deep a volume can have its log directory, as `kafka/data` in `/bitnami`.
const DEPTH_MAX: usize = 2;

/// The mount points of this process, each with whether the user has chosen its storage. A later one hides an earlier one.
struct Mounts(Vec<(PathBuf, bool)>);

impl Mounts {
    fn read() -> Result<Mounts, String> {
        let text =
            fs::read("/proc/self/mountinfo").map_err(|error| format!("cannot list the volumes in /proc: {error}"))?;
        Ok(Mounts::parse(&String::from_utf8_lossy(&text)))
    }

    /// Parses `/proc/self/mountinfo`.
    fn parse(text: &str) -> Mounts {
        let mount = |line: &str| {
            let mut fields = line.split(' ').skip(3);
            let (source, point) = (fields.next()?, fields.next()?);
            let is_scratch = point == "/" || (point == "/tmp" && line.contains(" - tmpfs "));
            Some((PathBuf::from(point.replace("\\040", " ")), !is_scratch && !is_anonymous(source)))
        };
        Mounts(text.lines().filter_map(mount).collect())
    }

    /// Whether a directory is on a volume of the user.
    fn keeps(&self, dir: &Path) -> bool {
        let above = self.0.iter().filter(|(point, _)| dir.starts_with(point));
        above.max_by_key(|(point, _)| point.as_os_str().len()).is_some_and(|(_, is_chosen)| *is_chosen)
    }

    /// Returns the usual paths that are mount points, each with its log directory.
    fn usual(&self) -> impl Iterator<Item = (&'static Path, &'static Path)> {
        let all = USUAL.into_iter().map(|(point, dir)| (Path::new(point), Path::new(dir)));
        all.filter(|(usual, _)| self.0.iter().any(|(point, _)| point == usual))
    }

    /// Returns a place for a new log directory on each usual volume of the user. An anonymous volume can hide the usual place.
    fn new_dirs(&self) -> BTreeSet<PathBuf> {
        let volumes = self.usual().filter(|(point, _)| self.keeps(point));
        volumes.map(|(point, dir)| if self.keeps(dir) { dir.to_owned() } else { point.join("kafka-logs") }).collect()
    }
}

/// Docker and Podman name an anonymous volume with 64 hexadecimal digits.
fn is_anonymous(source: &str) -> bool {
    let name = source.strip_suffix("/_data").and_then(|path| path.rsplit('/').next());
    name.is_some_and(|name| name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

/// Sets `log.dirs`.
///
/// # Errors
/// If several directories are possible, or the existing data belongs to another user or needs ZooKeeper.
pub fn select(properties: &mut Properties, data: &Path) -> Result<(), String> {
    let mounts = Mounts::read()?;
    let configured = paths(properties.text(LOG_DIRS).or(properties.text(LOG_DIR)));
    let places = mounts.usual().map(|(point, _)| point).chain([data]).chain(configured.iter().map(PathBuf::as_path));
    let existing = places.flat_map(|place| log_dirs_in(place, DEPTH_MAX)).collect();
    // Compose files of other images mount scripts and samples at /data.
    let is_for_records = configured.is_empty() || entries(data).all(|entry| entry.ends_with("lost+found"));
    let dirs = choose(&mounts, &configured, existing, is_for_records.then_some(data))?;
    // A broker that has migrated from ZooKeeper keeps its old file, and gets its topics from the controllers.
    if properties.text(PROCESS_ROLES).map(str::trim) != Some("broker") {
        dirs.iter().try_for_each(|dir| refuse_zookeeper_data(dir))?;
    }
    dirs.iter().try_for_each(|dir| check_owner(dir))?;
    if !configured.is_empty() && dirs != configured {
        let (hint, unused) = ("remove KAFKA_LOG_DIRS, or mount the volume there", listed(&configured));
        tracing::warn!(
            hint,
            "the node stores its data in {}, because `log.dirs={unused}` is on no volume",
            listed(&dirs)
        );
    }
    if dirs != configured {
        properties.set(LOG_DIRS.name, listed(&dirs));
    }
    Ok(())
}

/// Warns about each log directory that would be lost with the container.
pub fn warn_of_loss(config: &BrokerConfig) {
    let Ok(mounts) = Mounts::read() else { return };
    let dirs = config.node.log_dirs.iter().chain([&config.node.metadata_log_dir]);
    let dirs: BTreeSet<PathBuf> = dirs.flat_map(std::path::absolute).collect();
    for dir in dirs.iter().filter(|dir| !mounts.keeps(dir)) {
        let hint = format!("to keep future records, start the container with `-v NAME:{}`", dir.display());
        tracing::warn!(hint, "{} is on no named volume, so its records are lost with the container", dir.display());
    }
}

/// Returns the log directories. `existing` are those with data, and `data` is the last choice.
fn choose(
    mounts: &Mounts,
    configured: &[PathBuf],
    mut existing: BTreeSet<PathBuf>,
    data: Option<&Path>,
) -> Result<Vec<PathBuf>, String> {
    if configured.iter().any(|dir| mounts.keeps(dir) || existing.contains(dir)) {
        return Ok(configured.to_vec());
    }
    // Only a volume of the user is a reason to depart from a setting.
    let is_eligible = |dir: &PathBuf| configured.is_empty() || mounts.keeps(dir);
    existing.retain(is_eligible);
    let state = if existing.is_empty() { "are on volumes" } else { "have data" };
    let choices = [existing, mounts.new_dirs(), data.map(Path::to_owned).into_iter().filter(is_eligible).collect()];
    let dirs: Vec<PathBuf> = choices.into_iter().find(|dirs| !dirs.is_empty()).into_iter().flatten().collect();
    match &dirs[..] {
        [] => Ok(configured.to_vec()),
        [_] if configured.len() <= 1 => Ok(dirs),
        [dir] => Err(format!(
            "no directory of `log.dirs` is on a volume, and the volume of {0} is unused. Set KAFKA_LOG_DIRS={0}",
            dir.display()
        )),
        [first, ..] => Err(format!(
            "cannot choose the log directory, because several {state}: {}. Name the right one, for example with KAFKA_LOG_DIRS={}",
            listed(&dirs),
            first.display()
        )),
    }
}

fn paths(list: Option<&str>) -> Vec<PathBuf> {
    list.unwrap_or_default().split(',').filter_map(|dir| std::path::absolute(dir.trim()).ok()).collect()
}

fn entries(dir: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// A directory that has lost its `meta.properties` counts too, so that the start reports the damage.
fn log_dirs_in(dir: &Path, depth: usize) -> Vec<PathBuf> {
    if [meta_properties::NAME, "__cluster_metadata-0"].iter().any(|name| dir.join(name).exists()) {
        return vec![dir.to_owned()];
    }
    let Some(depth) = depth.checked_sub(1) else { return Vec::new() };
    entries(dir).filter(|entry| !entry.ends_with("lost+found")).flat_map(|entry| log_dirs_in(&entry, depth)).collect()
}

/// ZooKeeper has the topics of such a directory. A new controller would know none of them, and the node would set all partitions aside.
fn refuse_zookeeper_data(dir: &Path) -> Result<(), String> {
    let file = dir.join(meta_properties::NAME);
    if !fs::read_to_string(&file).is_ok_and(|text| text.lines().any(|line| line.trim() == "version=0")) {
        return Ok(());
    }
    Err(format!(
        "{} belongs to a broker that keeps its topics in ZooKeeper, which Yeoul cannot read. Nothing was changed. \
         Mount a new volume, or first migrate the cluster to KRaft with Apache Kafka",
        file.display()
    ))
}

/// Bitnami's image has another user, and some Compose files run Kafka as root.
fn check_owner(dir: &Path) -> Result<(), String> {
    let file = dir.join(meta_properties::NAME);
    let is_denied = rustix::fs::access(&file, rustix::fs::Access::WRITE_OK) == Err(rustix::io::Errno::ACCESS);
    match fs::metadata(&file).map(|file| file.uid()) {
        Ok(owner) if is_denied && owner != rustix::process::getuid().as_raw() => Err(format!(
            "the data in {} belongs to user {owner}. Run the container as this user: `user: \"{owner}\"` in Compose, or `--user {owner}`",
            dir.display()
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The arguments are lists. A volume with `?` is anonymous.
    fn chosen(volumes: &str, configured: &str, existing: &str) -> String {
        let line = |point: &str| {
            let name = if point.ends_with('?') { "0f".repeat(32) } else { "kafka".to_owned() };
            format!(
                "9 8 8:1 /var/lib/docker/volumes/{name}/_data {} rw - ext4 /dev/sda1 rw\n",
                point.trim_end_matches('?')
            )
        };
        let mounts = Mounts::parse(&volumes.split(',').map(line).collect::<String>());
        let existing = paths(Some(existing)).into_iter().collect();
        let dirs = choose(&mounts, &paths(Some(configured)), existing, Some(Path::new("/data")));
        dirs.map_or_else(|reason| reason, |dirs| listed(&dirs))
    }

    #[test]
    fn new_data_goes_to_the_volume_of_the_user() {
        assert_eq!(chosen("/", "", ""), "/data");
        assert_eq!(chosen("/data,/bitnami,/bitnami/kafka", "", ""), "/bitnami/kafka/data");
        assert_eq!(chosen("/data,/var/lib/kafka/data?", "", ""), "/data");
        assert_eq!(chosen("/var/lib/kafka,/var/lib/kafka/data?", "", ""), "/var/lib/kafka/kafka-logs");
    }

    #[test]
    fn existing_data_comes_before_an_empty_volume() {
        assert_eq!(chosen("/data,/kafka", "", "/data"), "/data");
        assert_eq!(chosen("/data,/kafka?", "", "/kafka/logs"), "/kafka/logs");
        assert_eq!(chosen("/kafka", "/logs", "/logs"), "/logs");
    }

    #[test]
    fn a_setting_applies_unless_it_misses_the_volume() {
        assert_eq!(chosen("/logs,/kafka", "/logs/1", "/kafka/data"), "/logs/1");
        assert_eq!(chosen("/,/kafka?", "/logs", "/kafka/data"), "/logs");
        assert_eq!(chosen("/,/kafka", "/logs", ""), "/kafka/data");
    }

    #[test]
    fn a_choice_between_equals_is_an_error_with_the_remedy() {
        let reasons = [
            chosen("/kafka,/bitnami", "", ""),
            chosen("/kafka", "", "/kafka/1,/kafka/2"),
            chosen("/kafka", "/a,/b", ""),
        ];
        assert!(reasons.iter().all(|reason| reason.contains("KAFKA_LOG_DIRS=/")), "{reasons:?}");
    }

    #[test]
    fn the_image_has_each_usual_path() {
        let script = include_str!("../../../../../../packaging/image/volumes");
        assert!(USUAL.iter().all(|(point, _)| script.split_whitespace().any(|word| word == *point)));
    }
}
