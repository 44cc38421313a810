//! The inputs of a plan, and the resources that a Yeoul cluster needs for them.

use crate::{MIB, gib};

/// The retention on the brokers' disks in the tiered choice of a workload without a tier.
pub const DEFAULT_LOCAL_HOURS: f64 = 6.0;

// These five figures come from `bench/README.md`. The unit of CPU time is seconds for each GB.
const DISK_BYTES_PER_BYTE: f64 = 1.02;
/// The journal and the segment each get the batch, and each flush rounds up to whole blocks.
const DISK_BYTES_PER_SMALL_BYTE: f64 = 2.2;
const WRITE_CPU: f64 = 2.1;
const READ_CPU: f64 = 0.7;
const TLS_WRITE_AND_READ_CPU: (f64, f64) = (0.8, 0.5);
/// From `bench/tiering.py`, for S3 without TLS.
const UPLOAD_CPU: f64 = 1.5;
/// A leader uploads each record in a tail backup for the restore, and again in its segment.
const UPLOADS_PER_BYTE: f64 = 2.0;
/// The size of a tail backup, and of a part of a segment's upload.
const PUT_MIB: f64 = 8.0;
/// The default of `yeoul.tier.backup.interval.ms`.
const TAIL_BACKUP_SECONDS: f64 = 50.0;
/// From `docs/how-to/operate/planning.md#many-partitions`.
const REPLICA_BYTES: f64 = 4000.0;
/// Consumers that are at most this far behind read from the page cache, so the plan needs no disk reads for them.
const CACHED_SECONDS: f64 = 30.0;

/// The traffic of clients, and the protection of their records.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Workload {
    /// The average MiB/s that producers write.
    pub write: f64,
    /// The average MiB/s that all consumers read.
    pub read: f64,
    /// The peak rates as a multiple of the averages.
    pub peak: f64,
    /// How long the cluster keeps a record.
    pub retention_hours: f64,
    /// With a tier in object storage: how long the brokers' disks keep a record.
    pub local_retention_hours: Option<f64>,
    /// The copies of each record.
    pub replicas: u32,
    /// The availability zones in the cloud.
    pub zones: u32,
    /// The absence of a zone or a broker, including its catch-up, that the disks of the witnesses cover.
    pub outage_hours: f64,
    /// The partitions of all topics, without their replicas.
    pub partitions: u32,
    /// Whether clients and brokers use TLS.
    pub has_tls: bool,
    /// Whether batches pass through the journal, and so reach the disk twice.
    pub has_small_batches: bool,
    /// Whether consumers read from a replica in their own zone (KIP-392).
    pub reads_from_followers: bool,
    /// Whether producers choose a leader in their own zone. That needs records without keys.
    pub writes_to_own_zone: bool,
    /// Whether the clients run outside the cloud's region or the own site.
    pub has_remote_clients: bool,
}

/// An input that the model does not accept.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct OutOfRange {
    /// The name of its flag, without the hyphens in front.
    pub input: &'static str,
    /// Its smallest value.
    pub min: f64,
    /// Its largest value.
    pub max: f64,
    /// The unit of both limits. Empty for a plain number.
    pub unit: &'static str,
}

/// The resources that all Yeoul brokers together need at the peak, without reserves.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Demand {
    /// MiB/s written to disks.
    pub disk_writes: f64,
    /// MiB/s received from producers and leaders.
    pub network_in: f64,
    /// MiB/s sent to consumers, followers and the tier.
    pub network_out: f64,
    /// Busy cores.
    pub cpus: f64,
    /// Memory for replicas, and for the newest records in the page cache.
    pub memory_gib: f64,
    /// The records on disks, with all replicas.
    pub stored_gib: f64,
}

/// Returns the cores that handle requests, and the MiB/s that fill up the last block of each journal write.
/// Fitted to `bench/planner.py`.
///
/// From 1 MiB/s, a producer of small batches sends a request every few milliseconds. At higher rates, requests share
/// their wake-ups and writes.
fn small_batch_costs(write: f64, replicas: f64) -> (f64, f64) {
    ((0.04 + 0.068 * replicas) * write.min(write.sqrt()), 1.5 * write.min(1.0) * replicas)
}

impl Workload {
    /// Returns the defaults for a write rate: two readers, Kafka's retention of 7 days, and three replicas in three
    /// zones.
    pub fn new(write: f64) -> Workload {
        Workload {
            write,
            read: 2.0 * write,
            peak: 2.0,
            retention_hours: 168.0,
            local_retention_hours: None,
            replicas: 3,
            zones: 3,
            outage_hours: 24.0,
            partitions: 100,
            has_tls: false,
            has_small_batches: false,
            reads_from_followers: true,
            writes_to_own_zone: false,
            has_remote_clients: false,
        }
    }

    /// Returns the same workload at another write rate. The read rate changes in proportion.
    pub fn at(&self, write: f64) -> Workload {
        Workload { write, read: self.read / self.write * write, ..*self }
    }

    /// Returns the same workload with a tier.
    pub(crate) fn tiered(&self) -> Workload {
        let hours = self.local_retention_hours.unwrap_or(DEFAULT_LOCAL_HOURS.min(self.retention_hours));
        Workload { local_retention_hours: Some(hours), ..*self }
    }

    /// Returns the first input that is out of its range, or is not a number.
    pub(crate) fn check(&self) -> Result<(), OutOfRange> {
        let ranges = [
            ("write", self.write, 0.000_001, 102_400.0, "MiB/s"),
            ("read", self.read, 0.0, 1_024_000.0, "MiB/s"),
            ("peak", self.peak, 1.0, 100.0, ""),
            ("retention", self.retention_hours, 0.01, 876_000.0, "h"),
            ("local-retention", self.disk_hours(), 0.01, self.retention_hours, "h"),
            ("replicas", self.replicas.into(), 1.0, 9.0, ""),
            ("zones", self.zones.into(), 1.0, 6.0, ""),
            ("outage", self.outage_hours, 0.01, 8760.0, "h"),
            ("partitions", self.partitions.into(), 1.0, 1_000_000.0, ""),
        ];
        let wrong = ranges.into_iter().find(|(_, value, min, max, _)| !(min..=max).contains(&value));
        match wrong {
            Some((input, _, min, max, unit)) => Err(OutOfRange { input, min, max, unit }),
            None => Ok(()),
        }
    }

    /// Whether the cluster has a witness. Two replicas need it to survive the loss of a broker.
    pub fn has_witness(&self) -> bool {
        self.replicas == 2
    }

    /// Whether one of the zones has only the witnesses.
    pub fn has_witness_zone(&self) -> bool {
        self.has_witness() && self.zones >= 3
    }

    /// Returns the zones with brokers and clients.
    pub fn broker_zones(&self) -> u32 {
        self.zones - u32::from(self.has_witness_zone())
    }

    pub(crate) fn partition_replicas(&self) -> f64 {
        f64::from(self.partitions) * f64::from(self.replicas)
    }

    pub(crate) fn disk_hours(&self) -> f64 {
        self.local_retention_hours.unwrap_or(self.retention_hours)
    }

    /// Returns the average MiB/s that leaders send to the tier.
    fn uploads(&self) -> f64 {
        self.local_retention_hours.map_or(0.0, |_| self.write * UPLOADS_PER_BYTE)
    }

    /// Returns the write requests to the tier in a second, if each partition gets records in each minute.
    pub(crate) fn tier_puts(&self) -> f64 {
        let tail_backups = self.local_retention_hours.map_or(0.0, |_| f64::from(self.partitions) / TAIL_BACKUP_SECONDS);
        tail_backups + self.uploads() / PUT_MIB
    }

    /// Returns the resources that Yeoul needs.
    pub fn demand(&self) -> Demand {
        let write = self.write * self.peak;
        let read = self.read * self.peak;
        let replicas = f64::from(self.replicas);
        let copies = write * replicas;

        let (tls_write, tls_read) = if self.has_tls { TLS_WRITE_AND_READ_CPU } else { (0.0, 0.0) };
        let disk_bytes = if self.has_small_batches { DISK_BYTES_PER_SMALL_BYTE } else { DISK_BYTES_PER_BYTE };
        let (request_cpus, padding) =
            if self.has_small_batches { small_batch_costs(write, replicas) } else { (0.0, 0.0) };
        let byte_cpus = (copies * (WRITE_CPU + tls_write) + read * (READ_CPU + tls_read)) * MIB / 1e9;

        let uploads = self.uploads() * self.peak;
        // Sending to a bucket always needs TLS.
        let upload_cpus = uploads * (UPLOAD_CPU + TLS_WRITE_AND_READ_CPU.1) * MIB / 1e9;

        Demand {
            disk_writes: copies * disk_bytes + padding,
            network_in: copies,
            network_out: copies - write + read + uploads,
            cpus: byte_cpus + request_cpus + upload_cpus,
            memory_gib: (self.partition_replicas() * REPLICA_BYTES / MIB + copies * CACHED_SECONDS) / 1024.0,
            stored_gib: gib(self.write, self.disk_hours()) * replicas,
        }
    }

    /// Returns the average MiB/s between zones, if clients and leaders are spread evenly.
    pub fn zone_traffic(&self) -> f64 {
        let replication = if self.zones > 1 { self.write * (f64::from(self.replicas) - 1.0) } else { 0.0 };
        self.client_zone_traffic() + replication
    }

    /// Returns the part of [`Workload::zone_traffic`] from producers and to consumers.
    pub(crate) fn client_zone_traffic(&self) -> f64 {
        let has_near_replica = self.reads_from_followers && self.replicas >= self.broker_zones();
        let writes = if self.writes_to_own_zone { 0.0 } else { self.write };
        let clients = writes + if has_near_replica { 0.0 } else { self.read };
        if self.has_remote_clients { 0.0 } else { clients * (1.0 - 1.0 / f64::from(self.broker_zones())) }
    }
}
