//! `yeoul storage download`: copies the tiered records into the log directories of a stopped broker, for the way back
//! to Apache Kafka.

mod check;

use std::cell::Cell;
use std::io::Write;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{ArgGroup, Args};
use config::keys::broker::REMOTE_LOG_STORAGE_SYSTEM_ENABLE;
use config::keys::topic::REMOTE_LOG_COPY_DISABLE;
use config::{BrokerConfig, Properties, Tier};
use futures::TryStreamExt;
use host::Host;
use metadata::Image;
use protocol::messages::{TierIndex, TierManifest, TierPointer};
use protocol::records::Batches;
use quorum::{QuorumSettings, Survivor};
use serde_json::json;
use storage::{History, LogDir, LogDirOptions, TopicIdPartition};
use store::Store;
use tier::Folder;

use admin::restore::objects::{erased_records, load, read_chunks};
use yeoul_tools::HELP;
use yeoul_tools::connection::{Brokers, block_on, read_properties};
use yeoul_tools::storage::config_of;
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::output::Print;
use yeoul_tools::terminal::progress::Work;
use yeoul_tools::terminal::table::{Form, Table};
use yeoul_tools::terminal::units::size;

const EXAMPLES: &str = "\
  yeoul storage download --config server.properties
  yeoul storage download --check --bootstrap-server 127.0.0.1:9092";

const STEPS: &str = "\
The way back to Apache Kafka:
  1. Set remote.log.copy.disable=true, local.retention.ms=-2 and local.retention.bytes=-2 on each tiered topic.
  2. For one broker after the other: stop it, run this command, and start it.
  3. Run this command with --check. Continue only if it succeeds, because the next step deletes the tier.
  4. Set remote.storage.enable=false and remote.log.delete.on.disable=true on each tiered topic.
  5. Run `yeoul features --bootstrap-server BROKER disable --feature yeoul.tier.version`.";

/// The arguments of `storage download`.
#[derive(Args, Debug)]
#[command(help_template = HELP, before_help = EXAMPLES, after_help = STEPS, group = ArgGroup::new("node").required(true))]
pub struct DownloadArgs {
    /// The `server.properties` of the stopped broker
    #[arg(long, short, value_name = "FILE", group = "node")]
    config: Option<PathBuf>,
    /// The data directory of a stopped broker without a properties file
    #[arg(long, value_name = "DIR", group = "node")]
    data: Option<PathBuf>,
    /// A setting that the broker gets in addition, such as rsm.config.url; can be repeated
    #[arg(long = "override", value_name = "KEY=VALUE", conflicts_with = "check")]
    overrides: Vec<String>,
    /// Download nothing. Ask the running cluster whether each replica has all its tiered records
    #[arg(long, group = "node")]
    check: bool,
    #[command(flatten)]
    form: Form,
    #[command(flatten)]
    brokers: Brokers,
}

/// The log of a tiered partition.
struct Replica {
    id: TopicIdPartition,
    folder: Folder,
    pointer: TierPointer,
    offsets: Range<i64>,
    /// The leader epoch that the log has at the tier's last record.
    epoch: Option<i32>,
}

struct Download<'a> {
    host: &'a Host,
    store: Arc<dyn Store>,
    cluster_id: String,
    image: Image,
    /// The progress of the current replica.
    bytes: Cell<u64>,
}

/// Downloads one partition after the other. A repetition skips the finished ones.
pub fn run(host: &Host, args: &DownloadArgs, out: &mut impl Write) -> Result<(), Failure> {
    let properties = match (&args.config, &args.data) {
        (Some(file), _) => read_properties(file)?,
        (None, Some(data)) => BrokerConfig::standalone(&std::path::absolute(data)?),
        (None, None) => return block_on(check::run(&args.brokers, args.form, out)),
    };
    let config = with_overrides(properties, &args.overrides)?;

    let mut table = Table::new(&["Topic", "Partition", "StartOffset", "DownloadedBytes"]);
    block_on(async {
        let download = Download::open(host, &config)?;
        for path in &config.node.log_dirs {
            download.fill(path, &mut table).await?;
        }
        Ok(())
    })?;

    out.write_text(table.show(args.form.output))?;
    Ok(args.form.remark("Start this broker. After the last broker, run `yeoul storage download --check`.")?)
}

fn with_overrides(mut properties: Properties, pairs: &[String]) -> Result<BrokerConfig, Failure> {
    for pair in pairs {
        properties.set_pair(pair).map_err(Failure::failed)?;
    }
    let log_dirs = config_of(&properties)?.node.log_dirs;

    // As in `yeoul server`, a single node needs no setting for its default store, and only the URL for another one.
    let default = log_dirs.iter().map(|dir| dir.join(Tier::DEFAULT_FOLDER)).find(|folder| folder.exists());
    let url = properties.get(Tier::URL).map(str::to_owned).or(default.map(|it| it.display().to_string()));
    if let Some(url) = url {
        properties.set(REMOTE_LOG_STORAGE_SYSTEM_ENABLE.name, "true");
        properties.set(Tier::URL, url);
    }
    config_of(&properties)
}

/// Recovers a log directory if necessary, and leaves it closed cleanly.
fn inspect<T>(host: &Host, path: &Path, read: impl FnOnce(&LogDir) -> T) -> Result<T, Failure> {
    let (log_dir, _) = LogDir::open(host.clone(), path, LogDirOptions::default()).map_err(Failure::failed)?;
    let found = read(&log_dir);
    log_dir.close().map_err(Failure::failed)?;
    Ok(found)
}

impl<'a> Download<'a> {
    fn open(host: &'a Host, config: &BrokerConfig) -> Result<Download<'a>, Failure> {
        let node = &config.node;
        let loaded = quorum::load_directories(host, &node.log_dirs, &node.metadata_log_dir, node.id);
        let found =
            loaded.map_err(Failure::failed)?.directories.into_iter().find(|it| it.path == node.metadata_log_dir);
        let directory = found.ok_or_else(|| Failure::failed("the directory of the metadata log is unreadable"))?;

        let settings = QuorumSettings::of(config, directory.directory_id);
        let read = |log_dir: &LogDir| Survivor::load(host.clone(), log_dir, settings).map(|it| it.image().clone());
        let image = inspect(host, &directory.path, read)?.map_err(Failure::failed)?;

        let no_url = || Failure::failed("this node has no tier. Add --override rsm.config.url=URL");
        let store = store::open_read_only(config.tier.url.as_deref().ok_or_else(no_url)?, &config.tier.options)
            .map_err(Failure::failed)?;
        Ok(Download { host, store, cluster_id: directory.cluster_id, image, bytes: Cell::new(0) })
    }

    async fn fill(&self, path: &Path, table: &mut Table) -> Result<(), Failure> {
        let replicas = inspect(self.host, path, |log_dir| self.replicas(log_dir))?;
        let _lock = storage::lock(self.host, path).map_err(Failure::failed)?;
        // Check all replicas before any is changed.
        for replica in &replicas {
            self.check(replica)?;
        }

        for replica in &replicas {
            let TopicIdPartition { topic, partition, .. } = &replica.id;
            if replica.offsets.start > replica.pointer.start && replica.pointer.start < replica.pointer.end {
                let describe = || format!("downloading {topic}-{partition}: {}", size(self.bytes.get()));
                Work::new(describe()).follow(self.prepend(path, replica), describe).await?;
            }
            table.add([json!(**topic), json!(partition), json!(replica.pointer.start), json!(self.bytes.take())]);
        }
        Ok(())
    }

    fn replicas(&self, log_dir: &LogDir) -> Vec<Replica> {
        let logs = log_dir.logs();
        if log_dir.is_of_witness() {
            return Vec::new();
        }

        let replicas = logs.into_iter().filter_map(|log| {
            let id = log.id().clone();
            let tiers = &self.image.tiers;
            let folder = Folder::new(&self.cluster_id, id.topic_id, tiers.generation(id.topic_id)?, id.partition);
            let pointer = tiers.tiered_pointer(id.topic_id, id.partition)?.clone();
            let epoch = log.epochs().iter().rfind(|it| it.start_offset < pointer.end).map(|it| it.epoch);
            Some(Replica { id, folder, pointer, offsets: log.local_log_start_offset()..log.log_end_offset(), epoch })
        });

        let mut replicas: Vec<_> = replicas.collect();
        replicas.sort_by_key(|it| (it.id.topic.clone(), it.id.partition));
        replicas
    }

    fn check(&self, Replica { id, pointer, offsets, epoch, .. }: &Replica) -> Result<(), Failure> {
        let TopicIdPartition { topic, partition, .. } = id;
        if self.image.configs.of_topic(topic).get(REMOTE_LOG_COPY_DISABLE) != Some(true) {
            return Err(Failure::Failed(format!(
                "topic `{topic}` still uploads, so the broker would delete the downloaded records again. Start the broker. \
                 `yeoul storage download --check` then prints the commands that stop the uploads"
            )));
        }

        let meets_tier = (offsets.start..=offsets.end).contains(&pointer.end);
        let has_same_epoch = epoch.is_none_or(|epoch| epoch == pointer.last_epoch);
        if pointer.start < pointer.end && !(meets_tier && has_same_epoch) {
            return Err(Failure::Failed(format!(
                "the log of {topic}-{partition} does not continue its tier. Start the broker, wait until it is in sync, and try again"
            )));
        }
        Ok(())
    }

    async fn prepend(
        &self,
        path: &Path,
        Replica { id, folder, pointer, offsets, .. }: &Replica,
    ) -> Result<(), Failure> {
        let manifest: TierManifest =
            load(&*self.store, &folder.key(&pointer.manifest)).await.map_err(Failure::failed)?;
        let erased = erased_records(&self.image, id.topic_id, id.partition);
        let begun = History::begin(Arc::clone(&self.host.disk), path, id, offsets.clone());
        let (mut history, end) = begun.map_err(Failure::failed)?;

        for object in tier::objects_from(&manifest, pointer.start).iter().filter(|it| it.base_offset < end) {
            let index: TierIndex = load(&*self.store, &folder.index_key(object)).await.map_err(Failure::failed)?;
            history.roll(object.base_offset).map_err(Failure::failed)?;
            let key = folder.log_key(object);
            let mut chunks = read_chunks(&self.store, &key, &index.chunks, &erased);
            while let Some(chunk) = chunks.try_next().await.map_err(Failure::failed)? {
                for (header, batch) in Batches::new(&chunk).flatten().filter(|it| it.0.last_offset() < end) {
                    history.append(&header, batch).map_err(Failure::failed)?;
                    self.bytes.update(|bytes| bytes + batch.len() as u64);
                }
            }
        }

        history.finish(pointer.start).map_err(Failure::failed)
    }
}
