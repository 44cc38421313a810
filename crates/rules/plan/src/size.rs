//! Machines, and how many of them a workload needs.

use crate::{Workload, gib};

/// With this part of each limit in use, two of three zones can carry the peak.
pub(crate) const USABLE: f64 = 0.6;
/// The part of Yeoul's disks that records fill.
pub(crate) const DISK_FILL: f64 = 0.7;
/// The same for MSK Standard. The rules for Amazon MSK are those of AWS's `msk_sizing.py`.
pub(crate) const MSK_DISK_FILL: f64 = 0.5;

/// The sustained limits of a machine. Rates are MiB/s.
#[derive(Clone, Copy)]
pub(crate) struct Machine {
    pub(crate) name: &'static str,
    cpus: f64,
    memory_gib: f64,
    disk: f64,
    network: f64,
    disk_gib_max: f64,
}

const fn m7g(name: &'static str, cpus: f64, disk: f64, network: f64) -> Machine {
    Machine { name, cpus, memory_gib: 4.0 * cpus, disk, network, disk_gib_max: 65_536.0 }
}

pub(crate) const CLOUD_MACHINES: [Machine; 4] = [
    m7g("m7g.large", 2.0, 79.0, 117.0),
    m7g("m7g.xlarge", 4.0, 156.0, 234.0),
    m7g("m7g.2xlarge", 8.0, 312.0, 469.0),
    m7g("m7g.4xlarge", 16.0, 625.0, 937.0),
];

/// An assumption: 25 Gbit/s, and up to 24 NVMe drives of 7.68 TB.
pub(crate) const SERVER: Machine =
    Machine { name: "server", cpus: 16.0, memory_gib: 64.0, disk: 2000.0, network: 2980.0, disk_gib_max: 171_661.0 };

/// A resource of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names describe them")]
pub enum Resource {
    DiskWrites,
    DiskSpace,
    NetworkIn,
    NetworkOut,
    Cpu,
    Memory,
    Partitions,
}

impl Resource {
    /// Returns the name in English.
    pub fn name(self) -> &'static str {
        match self {
            Resource::DiskWrites => "disk writes",
            Resource::DiskSpace => "disk space",
            Resource::NetworkIn => "network in",
            Resource::NetworkOut => "network out",
            Resource::Cpu => "CPU",
            Resource::Memory => "memory",
            Resource::Partitions => "partitions",
        }
    }
}

/// The brokers of a cluster.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Size {
    /// The type of their machines, such as `m7g.large`.
    pub machine: &'static str,
    /// Their number.
    pub brokers: u64,
    /// The resource that runs out first.
    pub limit: Resource,
    /// The used part of that resource at the peak, without the reserve. Above 1, the cluster would need more brokers.
    pub load: f64,
}

/// The witnesses of a cluster with two replicas.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Witness {
    /// The type of their machines.
    pub machine: &'static str,
    /// Their number.
    pub count: u64,
    /// The disk of each.
    pub disk_gib: f64,
    /// The MiB/s that the busiest one writes at the peak while a zone is away.
    pub disk_writes: f64,
}

impl Witness {
    /// Chooses the fewest witnesses that can store one copy of all new records, on the first sufficient machine.
    /// `None` if not even a witness for each broker can, or if the cluster needs no witness.
    pub(crate) fn of(workload: &Workload, brokers: u64, machines: &[Machine]) -> Option<Witness> {
        if !workload.has_witness() {
            return None;
        }

        let all_writes = Workload { replicas: 1, ..*workload }.demand().disk_writes;
        let all_gib = gib(workload.write, workload.outage_hours.min(workload.retention_hours)) / DISK_FILL;
        (1..=brokers).find_map(|count| {
            // A witness takes all partitions of a preferred leader.
            let share = brokers.div_ceil(count) as f64 / brokers as f64;
            let (disk_writes, disk_gib) = (all_writes * share, all_gib * share);
            let machine = machines.iter().find(|it| it.disk >= disk_writes && it.disk_gib_max >= disk_gib)?.name;
            Some(Witness { machine, count, disk_gib, disk_writes })
        })
    }
}

impl Machine {
    /// Sizes a cluster of Yeoul.
    pub(crate) fn for_yeoul(&self, workload: &Workload) -> Size {
        let demand = workload.demand();
        // With two replicas, half of the brokers must carry the peak.
        let usable = if workload.has_witness() { 0.5 } else { USABLE };
        let needs = [
            (Resource::DiskSpace, demand.stored_gib / DISK_FILL / self.disk_gib_max),
            (Resource::NetworkIn, demand.network_in / USABLE / self.network),
            (Resource::NetworkOut, demand.network_out / usable / self.network),
            (Resource::Cpu, demand.cpus / usable / self.cpus),
            (Resource::Memory, demand.memory_gib / USABLE / self.memory_gib),
            (Resource::DiskWrites, demand.disk_writes / USABLE / self.disk),
        ];
        self.size(workload, &needs)
    }

    /// Sizes MSK Standard. AWS's factors include replication, a lost zone and a rebalance, and it uses half of each
    /// limit.
    pub(crate) fn for_msk_standard(&self, workload: &Workload) -> Size {
        let write = workload.write * workload.peak;
        let read = workload.read * workload.peak;
        let tier = workload.local_retention_hours.map_or(0.0, |_| 1.5);
        let needs = [
            (Resource::DiskSpace, workload.demand().stored_gib / MSK_DISK_FILL / 16_384.0),
            (Resource::Partitions, workload.partition_replicas() / (250.0 * self.cpus).max(1000.0)),
            (Resource::NetworkOut, (write * (5.7 + tier) + read * 1.5) / 0.5 / self.network),
            // Unlike the script, this rule limits a volume to 250 MiB/s. A faster volume costs extra.
            (Resource::DiskWrites, write * (6.5 + tier) / 0.5 / self.disk.min(250.0)),
        ];
        self.size(workload, &needs)
    }

    /// Sizes MSK Express. AWS publishes the rates of its brokers, and uses three quarters of the rate for producers.
    pub(crate) fn for_msk_express(&self, workload: &Workload) -> Size {
        let network_in = 7.8125 * self.cpus;
        let replicas_max = match self.name {
            "m7g.2xlarge" => 2500.0,
            "m7g.4xlarge" => 6000.0,
            _ => 1000.0,
        };
        let needs = [
            (Resource::Partitions, workload.partition_replicas() / replicas_max),
            (Resource::NetworkOut, workload.read * workload.peak / (2.5 * network_in)),
            (Resource::NetworkIn, workload.write * workload.peak / (0.75 * network_in)),
        ];
        self.size(workload, &needs)
    }

    /// `needs` has the brokers that each resource needs. All zones get equally many.
    /// In a single zone, each replica has its own rack.
    fn size(&self, workload: &Workload, needs: &[(Resource, f64)]) -> Size {
        let (limit, needed) = needs.iter().copied().max_by(|a, b| a.1.total_cmp(&b.1)).unwrap_or((Resource::Cpu, 0.0));
        let step = f64::from(if workload.zones > 1 { workload.broker_zones() } else { workload.replicas });
        let brokers = (needed.max(workload.replicas.into()) / step).ceil() * step;
        Size { machine: self.name, brokers: brokers as u64, limit, load: needed / brokers }
    }
}
