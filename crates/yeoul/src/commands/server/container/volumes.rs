//! Chooses the log directory of a container, so that the records are on the volume of the user.
//!
//! Existing data comes first, then an empty volume at a usual path, then the directory of `--data`.
//! The rules never guess between equals.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use config::keys::broker::{AUTHORIZER_CLASS_NAME, LOG_DIR, LOG_DIRS, METADATA_LOG_DIR};
use config::{BrokerConfig, Properties};
use storage::files::{meta_properties, names};
use yeoul_tools::connection::read_properties;

use crate::commands::server::listed;

/// The mount points of other images, each with the log directory on an empty volume.
/// `packaging/image/volumes` creates them.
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
/// The log directory on a volume whose usual place is taken.
const OTHER_FOLDER: &str = "kafka-logs";

/// What is behind a mount point.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Storage {
    /// The container's own layer, its /tmp, or an anonymous volume.
    Scratch,
    /// A tmpfs of the user.
    Memory,
    /// A named volume, or a directory of the host.
    Durable,
}

/// The mount points of this process. A later one hides an earlier one.
struct Mounts(Vec<(PathBuf, Storage)>);

impl Mounts {
    fn read() -> Result<Mounts, String> {
        let text = host::os::proc_path("self/mountinfo")
            .and_then(fs::read)
            .map_err(|error| format!("cannot list the volumes in /proc: {error}"))?;
        Ok(Mounts::parse(&String::from_utf8_lossy(&text)))
    }

    /// Parses `/proc/self/mountinfo`.
    fn parse(text: &str) -> Mounts {
        let mount = |line: &str| {
            let mut fields = line.split(' ').skip(3);
            let source = fields.next()?;
            let point = fields.next()?;
            let storage = match (point, source == "/" && line.contains(" - tmpfs ")) {
                ("/", _) | ("/tmp", true) => Storage::Scratch,
                (_, true) => Storage::Memory,
                _ if is_anonymous(source) => Storage::Scratch,
                _ => Storage::Durable,
            };
            Some((PathBuf::from(point.replace("\\040", " ")), storage))
        };
        Mounts(text.lines().filter_map(mount).collect())
    }

    fn storage(&self, dir: &Path) -> Storage {
        let above = self.0.iter().filter(|(point, _)| dir.starts_with(point));
        above.max_by_key(|(point, _)| point.as_os_str().len()).map_or(Storage::Scratch, |(_, storage)| *storage)
    }

    /// Whether the user has chosen the storage of a directory.
    fn is_chosen(&self, dir: &Path) -> bool {
        self.storage(dir) != Storage::Scratch
    }

    /// Returns the usual paths that are mount points, each with its log directory.
    fn usual(&self) -> impl Iterator<Item = (&'static Path, &'static Path)> {
        let all = USUAL.into_iter().map(|(point, dir)| (Path::new(point), Path::new(dir)));
        all.filter(|(usual, _)| self.0.iter().any(|(point, _)| point == usual))
    }

    /// Returns a place for a new log directory on each usual volume of the user.
    /// An anonymous volume can hide the usual place.
    fn new_dirs(&self) -> BTreeSet<PathBuf> {
        let volumes = self.usual().filter(|(point, _)| self.is_chosen(point));
        volumes
            .map(|(point, dir)| if self.is_chosen(dir) { dir.to_owned() } else { point.join(OTHER_FOLDER) })
            .collect()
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
/// If several directories are possible, a new one overlaps existing data, or the data belongs to another user.
pub fn select(properties: &mut Properties, data: &Path) -> Result<(), String> {
    let mounts = Mounts::read()?;
    let configured = paths(properties.text(LOG_DIRS).or(properties.text(LOG_DIR)));
    let metadata = paths(properties.text(METADATA_LOG_DIR));
    let places = mounts.usual().map(|(point, _)| point).chain([data]).chain(configured.iter().map(PathBuf::as_path));
    let mut existing: BTreeSet<PathBuf> = places.flat_map(|place| log_dirs_in(place, DEPTH_MAX)).collect();
    if existing.len() > 1 {
        existing.retain(|dir| configured.contains(dir) || !metadata.contains(dir));
    }

    let dirs = choose(&mounts, &configured, existing.clone(), last_choice(data, &configured).as_deref())?;
    check_unused(&dirs, &existing)?;
    for dir in dirs.iter() {
        check_owner(dir)?;
    }
    if dirs == configured {
        return Ok(());
    }

    if properties.text(AUTHORIZER_CLASS_NAME).is_none() {
        for dir in dirs.iter() {
            refuse_secured(dir)?;
        }
    }

    let used = listed(&dirs);
    if !configured.is_empty() {
        let hint = "remove KAFKA_LOG_DIRS, or mount the volume there";
        let unused = listed(&configured);
        tracing::warn!(hint, "the node stores its data in {used}, because `log.dirs={unused}` is on no volume");
        if metadata == configured {
            properties.set(METADATA_LOG_DIR.name, used.clone());
        }
    }
    properties.set(LOG_DIRS.name, used);
    Ok(())
}

/// `yeoul security init` puts its settings beside the log directory.
/// Without them, the node would serve the records to everyone.
fn refuse_secured(dir: &Path) -> Result<(), String> {
    let file = dir.with_file_name("server.properties");
    if !read_properties(&file).is_ok_and(|settings| settings.text(AUTHORIZER_CLASS_NAME).is_some()) {
        return Ok(());
    }

    let dir = dir.display();
    let file = file.display();
    Err(format!(
        "{dir} belongs to a secured node. Start the container with the command `server {file}`. To serve its records without these \
         logins and ACLs, set KAFKA_LOG_DIRS={dir} and an empty KAFKA_AUTHORIZER_CLASS_NAME"
    ))
}

/// Compose files of other images mount scripts and samples at /data.
/// The node would rename a folder such as `sample-1` as a stray partition.
fn last_choice(data: &Path, configured: &[PathBuf]) -> Option<PathBuf> {
    match entries(data).next() {
        None => Some(data.to_owned()),
        Some(_) => configured.is_empty().then(|| data.join(OTHER_FOLDER)),
    }
}

/// Warns if the node starts empty beside existing data, which can be that of another node.
/// Fails if one directory is in the other.
fn check_unused(dirs: &[PathBuf], existing: &BTreeSet<PathBuf>) -> Result<(), String> {
    if dirs.iter().any(|dir| existing.contains(dir)) {
        return Ok(());
    }

    for unused in existing {
        let new = listed(dirs);
        let old = unused.display();
        let hint = format!("to use that data, set KAFKA_LOG_DIRS={old}");
        if dirs.iter().any(|dir| dir.starts_with(unused) || unused.starts_with(dir)) {
            return Err(format!("the new log directory {new} overlaps the data in {old}\nhint: {hint}"));
        }
        tracing::warn!(hint, "the node starts empty in {new}, although {old} has data");
    }
    Ok(())
}

/// Warns about each log directory that would be lost with the container.
pub fn warn_of_loss(config: &BrokerConfig) {
    let Ok(mounts) = Mounts::read() else { return };
    let dirs = config.node.log_dirs.iter().chain([&config.node.metadata_log_dir]);
    let dirs: BTreeSet<PathBuf> = dirs.flat_map(std::path::absolute).collect();
    for dir in dirs.iter().filter(|dir| mounts.storage(dir) != Storage::Durable) {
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
    if configured.iter().any(|dir| mounts.is_chosen(dir) || existing.contains(dir)) {
        return Ok(configured.to_vec());
    }

    // Only a volume of the user is a reason to depart from a setting.
    let is_eligible = |dir: &PathBuf| configured.is_empty() || mounts.is_chosen(dir);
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

/// Omits what an empty volume can have: `lost+found`, and hidden files.
fn entries(dir: &Path) -> impl Iterator<Item = PathBuf> {
    let listing = fs::read_dir(dir);
    if listing.as_ref().is_err_and(|error| error.kind() == ErrorKind::PermissionDenied) {
        let hint = "if it has Kafka's data, run the container as its owner";
        tracing::warn!(hint, "the node may not read {}, so it finds no data there", dir.display());
    }

    let counts = |name: &str| name != "lost+found" && !name.starts_with('.');
    let all = listing.into_iter().flatten().flatten();
    all.filter(move |entry| counts(&entry.file_name().to_string_lossy())).map(|entry| entry.path())
}

/// A directory that has lost its `meta.properties` counts too, so that the start reports the damage.
fn log_dirs_in(dir: &Path, depth: usize) -> Vec<PathBuf> {
    if [meta_properties::NAME, names::METADATA_DIR].iter().any(|name| dir.join(name).exists()) {
        return vec![dir.to_owned()];
    }
    let Some(depth) = depth.checked_sub(1) else { return Vec::new() };
    entries(dir).flat_map(|entry| log_dirs_in(&entry, depth)).collect()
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
    fn a_tmpfs_is_used_but_is_not_durable() {
        let mounts = Mounts::parse("9 8 0:5 / /kafka rw - tmpfs tmpfs rw");
        assert!(mounts.new_dirs().iter().map(|dir| mounts.storage(dir)).eq([Storage::Memory]));
    }

    #[test]
    fn the_image_has_each_usual_path() {
        let script = include_str!("../../../../../../packaging/image/volumes");
        assert!(USUAL.iter().all(|(point, _)| script.split_whitespace().any(|word| word == *point)));
    }
}
