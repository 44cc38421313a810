//! The machines and the monthly bill of each way to run a cluster.

use crate::size::{CLOUD_MACHINES, DISK_FILL, MSK_DISK_FILL, Machine, SERVER, USABLE};
use crate::{MIB, MONTH_HOURS, Market, Price, Size, Witness, Workload, gib};

const AWS: &str = "aws";
const MSK: &str = "aws-msk";
const OWN: &str = "on-premises";
/// Beyond this number, fewer brokers matter more than a lower price. It is the default quota of Amazon MSK.
const BROKERS_PREFERRED_MAX: u64 = 60;
/// A broker also needs space for its journal and for the metadata.
const DISK_GIB_MIN: f64 = 10.0;
/// The MiB/s that the price of a gp3 volume includes.
const GP3_INCLUDED: f64 = 125.0;

// Assumptions about an own site.
/// A purchase lasts 60 months, and needs 10 % more for spares.
const MONTHLY_PART: f64 = 1.1 / 60.0;
const SERVER_KW: f64 = 0.3;
const SERVERS_PER_SWITCH: f64 = 48.0;
const STAFF_HOURS: f64 = 16.0;
const UPLINK: f64 = 1e9 / 8.0 / MIB;

type Build<'a> = fn(Choice, Workload, &Machine, Market<'a>) -> Estimate<'a>;

/// A way to run a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Choice {
    /// Yeoul on AWS, in the zones of the workload.
    Cloud,
    /// The same with a tier, for a workload that names none.
    CloudTiered,
    /// Yeoul on AWS, in a single zone.
    CloudOneZone,
    /// Amazon MSK with Standard brokers: three replicas in three zones.
    MskStandard,
    /// Amazon MSK with Express brokers: three replicas in three zones.
    MskExpress,
    /// Yeoul on bought servers at one site, without a tier.
    OwnServers,
    /// Yeoul on AWS with a tier: a replica in each of two zones, and witnesses in a third.
    CloudWitnesses,
}

/// A group of charges.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// Machines and switches.
    Machines,
    /// Disks and object storage.
    Storage,
    /// Traffic and uplinks.
    Traffic,
    /// Space, power and work on hardware.
    Site,
}

/// A line of a bill.
#[derive(Clone, Debug)]
pub struct Charge<'a> {
    /// Its group.
    pub part: Part,
    /// The item in the table of prices.
    pub item: String,
    /// The units of the price in a month. A purchase counts with its monthly part.
    pub quantity: f64,
    /// `None` if the table has no such price.
    pub price: Option<&'a Price>,
}

impl Charge<'_> {
    /// Returns the dollars a month, or `None` without a price.
    pub fn dollars(&self) -> Option<f64> {
        Some(self.quantity * self.price?.dollars)
    }
}

/// A cluster with its bill.
#[derive(Clone, Debug)]
pub struct Estimate<'a> {
    /// The way to run it.
    pub choice: Choice,
    /// The workload with the zones, replicas and tier of this choice.
    pub workload: Workload,
    /// Its brokers.
    pub size: Size,
    /// The disks of all brokers. MSK Express has none.
    pub disk_gib: f64,
    /// Its witnesses, unless it needs none or no machines are large enough.
    pub witness: Option<Witness>,
    /// Its bill.
    pub charges: Vec<Charge<'a>>,
    market: Market<'a>,
}

impl Choice {
    /// Returns the identifier in JSON.
    pub fn id(self) -> &'static str {
        match self {
            Choice::Cloud => "cloud",
            Choice::CloudTiered => "cloud-tiered",
            Choice::CloudWitnesses => "cloud-witnesses",
            Choice::CloudOneZone => "cloud-one-zone",
            Choice::MskStandard => "msk-standard",
            Choice::MskExpress => "msk-express",
            Choice::OwnServers => "own-servers",
        }
    }

    /// Whether a provider operates the brokers.
    pub fn is_managed(self) -> bool {
        matches!(self, Choice::MskStandard | Choice::MskExpress)
    }

    /// Returns the estimate with the cheapest machine. A machine without a price is the last resort.
    pub fn estimate<'a>(self, workload: &Workload, market: Market<'a>) -> Estimate<'a> {
        let (build, workload): (Build<'a>, _) = match self {
            Choice::Cloud => (cloud, *workload),
            Choice::CloudTiered => (cloud, workload.tiered()),
            Choice::CloudWitnesses => (cloud, Workload { zones: 3, replicas: 2, ..workload.tiered() }),
            Choice::CloudOneZone => (cloud, Workload { zones: 1, ..*workload }),
            Choice::MskStandard => (msk_standard, Workload { zones: 3, replicas: 3, ..*workload }),
            Choice::MskExpress => {
                (msk_express, Workload { zones: 3, replicas: 3, local_retention_hours: None, ..*workload })
            }
            Choice::OwnServers => return own_servers(workload, market),
        };

        let rank = |estimate: &Estimate| {
            let cents = estimate.total().map(|dollars| (dollars * 100.0).round() as u64);
            (cents.is_none(), estimate.size.brokers.max(BROKERS_PREFERRED_MAX), cents)
        };
        let estimates = CLOUD_MACHINES.iter().map(|machine| build(self, workload, machine, market));
        estimates.min_by_key(rank).expect("the list of machines is not empty")
    }
}

impl<'a> Estimate<'a> {
    /// Returns the dollars a month, or `None` if a price is missing.
    pub fn total(&self) -> Option<f64> {
        self.charges.iter().map(Charge::dollars).sum()
    }

    /// Returns the dollars a month of a group of charges, or `None` if one of its prices is missing.
    pub fn subtotal(&self, part: Part) -> Option<f64> {
        let mut charges = self.charges.iter().filter(|charge| charge.part == part);
        charges.try_fold(0.0, |sum, charge| Some(sum + charge.dollars()?))
    }

    /// Returns the items without a price.
    pub fn missing(&self) -> Vec<&str> {
        self.charges.iter().filter(|charge| charge.price.is_none()).map(|charge| charge.item.as_str()).collect()
    }

    /// Whether the cluster keeps its records and accepts writes after the loss of a zone.
    pub fn survives_a_zone(&self) -> bool {
        self.workload.zones >= 3 && (self.workload.replicas >= 3 || self.witness.is_some())
    }

    fn new(choice: Choice, workload: Workload, size: Size, disk_gib: f64, market: Market<'a>) -> Estimate<'a> {
        Estimate { choice, workload, size, disk_gib, witness: None, charges: Vec::new(), market }
    }

    /// An item that the cluster does not use needs no price.
    fn charge(mut self, part: Part, provider: &str, item: &str, quantity: f64) -> Estimate<'a> {
        if let Some(known) = self.charges.iter_mut().find(|charge| charge.item == item) {
            known.quantity += quantity.max(0.0);
        } else if quantity > 0.0 {
            let price = self.market.price(provider, item);
            self.charges.push(Charge { part, item: item.to_owned(), quantity, price });
        }
        self
    }

    fn rent(self, provider: &str, family: &str) -> Estimate<'a> {
        let Size { machine, brokers, .. } = self.size;
        self.charge(Part::Machines, provider, &format!("{family}.{machine}"), brokers as f64 * MONTH_HOURS)
    }

    fn rent_witness(self) -> Estimate<'a> {
        let Some(witness) = witness(&self.workload, self.size, &CLOUD_MACHINES) else { return self };
        let count = witness.count as f64;
        Estimate { witness: Some(witness), ..self }
            .charge(Part::Machines, AWS, &format!("vm.{}", witness.machine), count * MONTH_HOURS)
            .charge(Part::Storage, AWS, "disk.gp3", count * witness.disk_gib)
            .charge(Part::Storage, AWS, "disk.gp3.throughput-above-125", count * (witness.disk_writes - GP3_INCLUDED))
    }

    fn cloud_traffic(self, between_zones: f64) -> Estimate<'a> {
        let to_internet = if self.workload.has_remote_clients { self.workload.read } else { 0.0 };
        let estimate = self.charge(Part::Traffic, AWS, "network.between-zones", gib(between_zones, MONTH_HOURS));
        estimate.charge(Part::Traffic, AWS, "network.to-internet.first-10-TB", gib(to_internet, MONTH_HOURS))
    }
}

fn witness(workload: &Workload, size: Size, machines: &[Machine]) -> Option<Witness> {
    Witness::of(workload, size.brokers, machines).map(|it| Witness { disk_gib: it.disk_gib.max(DISK_GIB_MIN), ..it })
}

fn disk_gib(workload: &Workload, size: Size, fill: f64) -> f64 {
    (workload.demand().stored_gib / fill).max(DISK_GIB_MIN * size.brokers as f64)
}

fn cloud<'a>(choice: Choice, workload: Workload, machine: &Machine, market: Market<'a>) -> Estimate<'a> {
    let size = machine.for_yeoul(&workload);
    let demand = workload.demand();
    let disk_gib = disk_gib(&workload, size, DISK_FILL);
    let extra_throughput = demand.disk_writes / USABLE - GP3_INCLUDED * size.brokers as f64;
    let tiered_gib = workload.local_retention_hours.map_or(0.0, |_| gib(workload.write, workload.retention_hours));

    Estimate::new(choice, workload, size, disk_gib, market)
        .rent(AWS, "vm")
        .rent_witness()
        .charge(Part::Storage, AWS, "disk.gp3", disk_gib)
        .charge(Part::Storage, AWS, "disk.gp3.throughput-above-125", extra_throughput)
        .charge(Part::Storage, AWS, "object.storage.first-50-TB", tiered_gib)
        .charge(Part::Storage, AWS, "object.put", workload.tier_puts() * MONTH_HOURS * 3600.0 / 1000.0)
        .cloud_traffic(workload.zone_traffic())
}

/// Amazon MSK does not charge for replication.
fn msk_standard<'a>(choice: Choice, workload: Workload, machine: &Machine, market: Market<'a>) -> Estimate<'a> {
    let size = machine.for_msk_standard(&workload);
    let disk_gib = disk_gib(&workload, size, MSK_DISK_FILL);
    Estimate::new(choice, workload, size, disk_gib, market)
        .rent(MSK, "managed.kafka")
        .charge(Part::Storage, MSK, "managed.storage", disk_gib)
        .charge(
            Part::Storage,
            MSK,
            "managed.storage.tiered",
            gib(workload.write, workload.retention_hours - workload.disk_hours()),
        )
        .cloud_traffic(workload.client_zone_traffic())
}

/// Express charges for a single copy of the stored records, and for each written byte.
fn msk_express<'a>(choice: Choice, workload: Workload, machine: &Machine, market: Market<'a>) -> Estimate<'a> {
    Estimate::new(choice, workload, machine.for_msk_express(&workload), 0.0, market)
        .rent(MSK, "managed.express")
        .charge(Part::Storage, MSK, "managed.storage", gib(workload.write, workload.retention_hours))
        .charge(Part::Traffic, MSK, "managed.express.data-in", gib(workload.write, MONTH_HOURS))
        .cloud_traffic(workload.client_zone_traffic())
}

fn own_servers<'a>(workload: &Workload, market: Market<'a>) -> Estimate<'a> {
    let workload = Workload { zones: 1, local_retention_hours: None, ..*workload };
    let size = SERVER.for_yeoul(&workload);
    let witness = witness(&workload, size, &[SERVER]);
    let disk_gib = disk_gib(&workload, size, DISK_FILL);
    let servers = (size.brokers + witness.map_or(0, |it| it.count)) as f64;
    let bought_gib = disk_gib + witness.map_or(0.0, |it| it.count as f64 * it.disk_gib);
    let remote = if workload.has_remote_clients { workload.write.max(workload.read) * workload.peak } else { 0.0 };

    Estimate { witness, ..Estimate::new(Choice::OwnServers, workload, size, disk_gib, market) }
        .charge(Part::Machines, OWN, "server", servers * MONTHLY_PART)
        .charge(Part::Machines, OWN, "switches", (servers / SERVERS_PER_SWITCH).ceil() * MONTHLY_PART)
        .charge(Part::Storage, OWN, "disk.nvme", bought_gib * 1024.0 * MIB / 1e12 * MONTHLY_PART)
        .charge(Part::Traffic, OWN, "uplink", (remote / USABLE / UPLINK).ceil().max(1.0))
        .charge(Part::Site, OWN, "colocation", servers * SERVER_KW)
        .charge(Part::Site, OWN, "staff", STAFF_HOURS)
}
