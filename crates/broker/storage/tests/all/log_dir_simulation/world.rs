//! The life of a log directory: starts, changes, faults and crashes.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use host::sim::{SeededRandom, SimDisk};
use host::threads::{JoinHandle, Receiver, Sender, channel, sleep, spawn};
use host::{Disk, Host, Random};
use storage::files::{names, offset_checkpoint};
use storage::{Cleaner, Log, LogDir, LogDirOptions, StorageError};

use crate::log_dir_simulation::damage::{Damage, content_of, segment_bases};
use crate::log_dir_simulation::faults::{Fault, heal, pause};
use crate::log_dir_simulation::model::{Batch, Model};
use crate::log_dir_simulation::partition::{Partition, now_ms};
use crate::log_dir_simulation::settings::{self, Choose};
use crate::support::{DIR, content, scheduled_host, wait_until};

/// The number of times that a run starts and ends the process.
const ROUNDS: usize = 4;

pub struct World {
    disk: SimDisk,
    random: SeededRandom,
    options: LogDirOptions,
    writes_in_place: bool,
    faults: Vec<Fault>,
    damages: Vec<Damage>,
    partitions: Vec<Partition>,
    /// The journal and the files with topic ids, if they have a flipped bit.
    damaged_files: Vec<PathBuf>,
}

/// An open log directory.
struct Process {
    host: Host,
    dir: Arc<LogDir>,
    logs: Vec<Arc<Log>>,
}

/// A thread that runs until its sender is dropped.
type Background = (Sender<()>, JoinHandle<()>);

impl World {
    pub fn new(seed: u64) -> World {
        let disk = SimDisk::new();
        let random = SeededRandom::new(seed);
        disk.set_speed(settings::disk_speed(&random));
        if !seed.is_multiple_of(3) {
            disk.overlap_flushes();
        }
        if random.one_in(8) {
            disk.refuse_direct();
        }
        let faults = Fault::choose(&random);
        let damages = Damage::choose(&random);
        let options = settings::log_dir_options(&random);
        tracing::info!(?faults, ?damages, ?options, "a log directory");
        let partitions = (0..=random.below(3) as i32).map(|number| Partition::new(number, &random)).collect();
        World {
            disk,
            random,
            options,
            writes_in_place: seed % 4 == 3,
            faults,
            damages,
            partitions,
            damaged_files: Vec::new(),
        }
    }

    /// Returns the trace of the disk.
    pub fn run(mut self) -> u64 {
        for _ in 0..ROUNDS {
            let Some(mut process) = self.start() else { return self.disk.trace() };
            self.serve(&mut process);
            self.stop(process);
            self.damage_files();
            for _ in 0..self.random.below(3) {
                self.interrupt_start();
            }
        }
        drop(self.start());
        self.disk.trace()
    }

    fn open(&self) -> Result<Process, StorageError> {
        let host = scheduled_host(&self.disk, self.random.next_u64());
        let (dir, report) = LogDir::open(host.clone(), DIR.as_ref(), self.options.clone())?;
        tracing::info!(%report, "the directory is open");
        if self.writes_in_place {
            dir.journal().offer_writes(Box::new(|| ()));
        }
        let logs = self.partitions.iter().map(|partition| dir.create_log(&partition.id, partition.config.clone()));
        Ok(Process { logs: logs.collect::<Result<_, _>>()?, host, dir })
    }

    /// Opens the directory on a working disk, and checks its logs. Returns `None` if it reports damage instead.
    fn start(&mut self) -> Option<Process> {
        let opened = self.open().inspect_err(|error| tracing::info!(%error, "the run ends"));
        let process = opened.inspect_err(|error| assert!(self.explains(error), "the start fails: {error}")).ok()?;
        let strays: Vec<_> = self.disk.files("-stray").iter().map(|path| content_of(&self.disk, path)).collect();
        let is_saved = |batch: &Batch| {
            let wanted = content(&batch.bytes);
            strays.iter().any(|stray| stray.windows(wanted.len()).any(|bytes| bytes == wanted))
        };
        for (partition, log) in self.partitions.iter_mut().zip(&process.logs) {
            partition.check_start(log, is_saved);
            partition.lead(log);
            let segment_bases = segment_bases(&self.disk, partition);
            if self.faults.iter().any(|fault| fault.fills_disk()) {
                partition.repair_start(log, &segment_bases);
            }
            partition.check_content(log, &segment_bases);
        }
        Some(process)
    }

    /// Returns whether a start has failed because of a file or a log that is damaged.
    fn explains(&self, error: &StorageError) -> bool {
        let is_damaged = |part: &str| self.damaged_files.iter().any(|path| path.to_string_lossy().contains(part));
        let text = error.to_string();
        let mut named = self.partitions.iter().filter(|partition| text.contains(&partition.id.dir_name()));
        match error {
            StorageError::LostRecords { .. } if is_damaged(names::JOURNAL_DIR) => true,
            StorageError::OtherTopic(_) => named.any(|partition| is_damaged(&partition.id.dir_name())),
            _ => named.any(|partition| !partition.model.damaged.is_empty()),
        }
    }

    /// Changes and reads the logs during faults. Afterwards, a directory that is still online must accept appends
    /// again.
    fn serve(&mut self, process: &mut Process) {
        if self.random.one_in(3) {
            self.cut_power_within(600);
        }
        let mut threads = vec![self.maintain(process)];
        for fault in self.faults.iter().copied().filter(|_| !self.random.one_in(3)) {
            let disk = self.disk.clone();
            threads.push(self.in_background("faults", move |random, stop| fault.repeat(&disk, random, stop)));
        }
        let dir = process.dir.clone();
        let mut has_all_logs = true;
        let is_online = |disk: &SimDisk| !disk.is_off() && dir.failure().is_none();
        for _ in 0..self.random.one_of(&[10, 60, 120]) {
            if has_all_logs && is_online(&self.disk) {
                self.step(process);
                has_all_logs = !self.random.one_in(150) || self.replace_log(process);
            }
        }
        let is_sudden = !has_all_logs || self.random.one_in(2);
        if is_sudden && self.random.one_in(2) {
            self.disk.cut_power_after(0, 0);
        }
        let (senders, threads): (Vec<_>, Vec<_>) = threads.into_iter().unzip();
        drop(senders);
        for thread in threads {
            thread.join().expect("no thread panics");
        }
        for (partition, log) in self.partitions.iter_mut().zip(&process.logs).filter(|_| !is_sudden) {
            wait_until("an append succeeds", || {
                self.disk.set_now_ms(now_ms());
                !is_online(&self.disk) || try_append(partition, log, &self.random)
            });
            if is_online(&self.disk) {
                partition.check_outcomes();
            }
        }
    }

    fn step(&mut self, process: &Process) {
        let random = &self.random;
        let number = self.random.below(self.partitions.len() as u64) as usize;
        let partition = &mut self.partitions[number];
        let log = &process.logs[number];
        // Retention uses the modification time of a segment with a damaged batch.
        self.disk.set_now_ms(now_ms());
        match random.below(10) {
            0 => _ = partition.consume(log, random.below(partition.model.end() as u64) as i64),
            1..4 => sleep(Duration::from_micros(random.below(random.one_of(&[1_000, 20_000, 200_000])))),
            _ => partition.change(&process.dir, log, random),
        }
        if self.writes_in_place && !random.one_in(4) {
            process.dir.write_in_place();
        }
    }

    /// Deletes a log, as if its replica had left the broker.
    /// Returns whether the replica has returned with an empty log.
    fn replace_log(&mut self, process: &mut Process) -> bool {
        let number = self.random.below(self.partitions.len() as u64) as usize;
        let partition = &mut self.partitions[number];
        let deleted = process.dir.delete_log(&partition.id.topic_partition());
        tracing::debug!(log = %partition.id, ?deleted, "delete the log");
        if deleted.is_err() {
            partition.model.truncating_to = Some(0);
            return false;
        }
        partition.model = Model::default();
        sleep(Duration::from_millis(self.random.one_of(&[0, 10, 1_000])));
        let created = process.dir.create_log(&partition.id, partition.config.clone());
        created.inspect(|log| partition.lead(log)).map(|log| process.logs[number] = log).is_ok()
    }

    /// Starts a thread for checkpoints, wipes, retention and compaction. Their errors show in later checks.
    fn maintain(&self, process: &Process) -> Background {
        let dir = process.dir.clone();
        let settings = settings::cleaner(&self.random);
        let cleaner = Cleaner::new(process.host.clone(), vec![dir.clone()], move || settings.clone());
        let pause_ms_max = self.random.one_of(&[20, 200, 5_000]);
        self.in_background("maintenance", move |random, stop| {
            while pause(random, &[pause_ms_max], stop) {
                match random.below(4) {
                    0 if random.one_in(2) => drop(dir.wipe_journal()),
                    0 => drop(dir.checkpoint()),
                    1 => drop(dir.apply_retention()),
                    2 => drop(dir.store_high_watermarks()),
                    _ => drop(cleaner.clean_filthiest()),
                }
            }
        })
    }

    fn in_background(
        &self,
        name: &str,
        work: impl FnOnce(&SeededRandom, &Receiver<()>) + Send + 'static,
    ) -> Background {
        let (sender, stop) = channel();
        let random = SeededRandom::new(self.random.next_u64());
        (sender, spawn(name, move || work(&random, &stop)).expect("a thread"))
    }

    /// Ends the process with a clean shutdown or a crash.
    fn stop(&mut self, process: Process) {
        if self.random.one_in(3) && process.dir.close().is_ok() {
            tracing::info!("the directory is closed");
            self.damaged_files.retain(|path| self.disk.exists(path));
            for it in &mut self.partitions {
                it.model.flushed_end = it.model.acknowledged_end();
            }
        }
        self.crash();
    }

    /// Lets a start meet a fault or a crash. It can also succeed, and end soon afterwards.
    fn interrupt_start(&mut self) {
        self.cut_power_within(60);
        let faults = self.faults.iter().filter(|fault| !fault.stalls() && self.random.one_in(3));
        for fault in faults {
            drop(fault.start(&self.disk, &self.random));
        }
        match self.open() {
            Ok(process) => {
                sleep(Duration::from_millis(self.random.below(30)));
                if self.random.one_in(2) {
                    drop(process.dir.close());
                }
                self.crash();
            }
            Err(error) => {
                tracing::info!(%error, "the start fails");
                self.crash();
            }
        }
    }

    /// Stops the disk at a random one of the next changes.
    /// [`crash`](World::crash) decides whether that was `kill -9` or a power failure.
    fn cut_power_within(&self, changes: u64) {
        self.disk.cut_power_after(self.random.below(changes), self.random.below(9_000) as usize);
    }

    fn crash(&self) {
        if self.random.one_in(2) {
            tracing::info!("kill -9");
            self.disk.kill();
        } else {
            tracing::info!("the power fails");
            self.disk.lose_power(&self.random);
        }
        heal(&self.disk);
    }

    fn damage_files(&mut self) {
        for damage in self.damages.iter().filter(|_| self.random.one_in(2)) {
            let number = self.random.below(self.partitions.len() as u64) as usize;
            self.damaged_files.extend(damage.apply(&self.disk, &mut self.partitions[number], &self.random));
        }
        // The broker corrects only one flipped bit.
        // `docs/how-to/operate/repair.md#damaged-files` says that deleted records then return.
        if offset_checkpoint::load(&self.disk, &Path::new(DIR).join(offset_checkpoint::LOG_START)).is_err() {
            for partition in &mut self.partitions {
                partition.model.start_min = 0;
            }
        }
    }
}

/// Appends a batch, and returns whether it is acknowledged.
fn try_append(partition: &mut Partition, log: &Arc<Log>, random: &SeededRandom) -> bool {
    if let Some(offset) = partition.model.truncating_to {
        partition.truncate(log, offset);
        return false;
    }
    let is_accepted = partition.append(log, random);
    partition.wait_for_outcomes();
    is_accepted && partition.model.acknowledged_end() == partition.model.end()
}
