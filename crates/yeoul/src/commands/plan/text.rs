//! A plan as tables and sentences. Pure.

use plan::{
    BreakEven, Choice, Estimate, MIB, Part, Plan, Price, SENSITIVITY_STEP, Sensitivity, WRITE_SEARCHED_MAX, Witness,
};
use yeoul_tools::terminal::columns::{MISSING, aligned};
use yeoul_tools::terminal::units::{counted, size, span};

/// The factors that the model cannot price.
pub const UNPRICED: [&str; 4] = [
    "The location of your clients: brokers belong beside them. --remote-clients adds the traffic over the internet.",
    "Regulations, which can demand a country, a second site or your own machines.",
    "The staff who operate Yeoul. A managed service does a part of that work.",
    "Growth: a cloud adds a machine in minutes, but a purchase takes weeks and lasts for years.",
];

/// Returns the whole report. `today` has the form `2026-12-26`.
pub fn report(plan: &Plan, today: &str) -> String {
    let step = format!("Dollars a month more if an input or a price grows by {:.0} %:", SENSITIVITY_STEP * 100.0);
    let sections = [
        inputs(plan),
        aligned(["CHOICE", "BROKERS", "DISKS", "BETWEEN-ZONES", "FIRST-LIMIT"], plan.estimates.iter().map(size_row)),
        costs(plan),
        verdicts(plan).into_iter().chain(warnings(plan)).map(|line| line + "\n").collect(),
        list(&step, plan.estimates.iter().filter_map(|estimate| sensitivities(plan, estimate))),
        aligned(
            ["PRICE", "DOLLARS", "FOR", "DATE", "SOURCE"],
            plan.prices().into_iter().map(|it| price_row(it, today)),
        ) + "An old price is older than a year, or has no date. To use your own quotes, see --print-prices and --prices.\n",
        list("Assumptions:", assumptions(plan).into_iter().map(str::to_owned)),
        list("Without a price:", UNPRICED.into_iter().map(str::to_owned)),
    ];
    Vec::from_iter(sections.into_iter().filter(|section| !section.is_empty())).join("\n")
}

fn list(title: &str, items: impl Iterator<Item = String>) -> String {
    let lines: String = items.map(|item| format!("- {item}\n")).collect();
    if lines.is_empty() { lines } else { format!("{title}\n{lines}") }
}

fn rate(mib: f64) -> String {
    size((mib * MIB).round() as u64) + "/s"
}

/// Formats whole dollars: `23,260`.
fn dollars(amount: f64) -> String {
    let mut digits = format!("{amount:.0}");
    for at in (1..digits.len()).rev().skip(2).step_by(3) {
        digits.insert(at, ',');
    }
    digits
}

fn name(estimate: &Estimate) -> String {
    let name = match estimate.choice {
        Choice::Cloud | Choice::CloudTiered | Choice::CloudWitnesses | Choice::CloudOneZone => {
            let zones = counted(estimate.workload.broker_zones() as usize, "zone");
            let witness = if estimate.workload.has_witness_zone() { " + witness" } else { "" };
            format!("Yeoul on AWS in {zones}{witness}")
        }
        Choice::MskStandard => "Amazon MSK Standard".to_owned(),
        Choice::MskExpress => "Amazon MSK Express".to_owned(),
        Choice::OwnServers => "Yeoul on own servers".to_owned(),
    };
    if estimate.workload.local_retention_hours.is_some() { name + " (tiered)" } else { name }
}

fn inputs(plan: &Plan) -> String {
    let it = &plan.workload;
    let demand = plan.workload.demand();
    format!(
        "Write {}, read {}, peak factor {}, retention {}, {}, {}, region {}.\n\
         At the peak, Yeoul writes {} to disks, receives {}, sends {} and uses {:.2} cores.\n",
        rate(it.write),
        rate(it.read),
        it.peak,
        span(it.retention_hours * 3600.0),
        counted(it.replicas as usize, "replica"),
        counted(it.partitions as usize, "partition"),
        plan.market.region,
        rate(demand.disk_writes),
        rate(demand.network_in),
        rate(demand.network_out),
        demand.cpus,
    )
}

fn size_row(estimate: &Estimate) -> Vec<String> {
    let brokers = estimate.size.brokers;
    let disk = size((estimate.disk_gib / brokers as f64 * 1024.0 * MIB) as u64);
    let of_witness = |it: Witness| {
        let count = if it.count > 1 { format!("{} x ", it.count) } else { String::new() };
        let disk = size((it.disk_gib * 1024.0 * MIB) as u64);
        (format!(" + {count}witness {}", it.machine), format!(" + {count}{disk}"))
    };
    let (witness, witness_disk) = estimate.witness.map(of_witness).unwrap_or_default();
    vec![
        name(estimate),
        format!("{brokers} x {}{witness}", estimate.size.machine),
        if estimate.disk_gib > 0.0 { format!("{brokers} x {disk}{witness_disk}") } else { MISSING.to_owned() },
        if estimate.workload.zones > 1 { rate(estimate.workload.zone_traffic()) } else { MISSING.to_owned() },
        format!("{}, {:.0} % used", estimate.size.limit.name(), estimate.size.load * 100.0),
    ]
}

fn costs(plan: &Plan) -> String {
    let right = |text: &str| format!("{text:>10}");
    let row = |estimate: &Estimate| {
        let parts = [Part::Machines, Part::Storage, Part::Traffic, Part::Site].map(|part| estimate.subtotal(part));
        let cell = |amount: Option<f64>| right(&amount.map_or_else(|| "no price".to_owned(), dollars));
        [name(estimate)].into_iter().chain(parts.into_iter().chain([estimate.total()]).map(cell)).collect()
    };
    let titles = ["MACHINES", "STORAGE", "TRAFFIC", "SITE", "TOTAL"].map(right);
    aligned(["DOLLARS A MONTH"].into_iter().chain(titles.iter().map(String::as_str)), plan.estimates.iter().map(row))
}

fn verdicts(plan: &Plan) -> Vec<String> {
    let total = if plan.estimates.iter().all(|estimate| estimate.total().is_some()) { "total" } else { "known total" };
    let cheapest = plan.cheapest().map(|estimate| format!("The lowest {total} is that of {}.", name(estimate)));
    let safer = plan
        .cheapest_safer()
        .map(|estimate| format!("The lowest {total} that survives the loss of a zone is that of {}.", name(estimate)));
    cheapest.into_iter().chain(safer).chain(plan.break_evens().iter().map(break_even)).collect()
}

fn break_even(it: &BreakEven) -> String {
    let choice = name(it.estimate);
    let against = name(it.against);
    let comparison = match it.write {
        Some(0.0) => format!("{choice} costs less than {against}, also at all lower write rates."),
        Some(write) => format!("{choice} costs less than {against} from a write rate of {}.", rate(write)),
        None => format!(
            "{choice} saves nothing against {against}, also at higher write rates up to {}.",
            rate(WRITE_SEARCHED_MAX.max(it.estimate.workload.write))
        ),
    };
    if it.estimate.choice.is_managed() && it.saving > 0.0 {
        return format!("A managed service is cheaper, by ${} a month: {comparison}", dollars(it.saving));
    }
    comparison
}

/// Returns the missing prices, and the reasons why the choices are not equal.
pub fn warnings(plan: &Plan) -> Vec<String> {
    let incomplete = Vec::from_iter(plan.estimates.iter().filter(|estimate| estimate.total().is_none()));
    let missing = incomplete.iter().map(|estimate| {
        let choice = name(estimate);
        let region = plan.market.region;
        let items = estimate.missing().join(", ");
        format!("{choice} has no total, because these prices are missing for {region}: {items}.")
    });

    let it = &plan.workload;
    let risks = [
        (
            !incomplete.is_empty(),
            "To add a price, save the output of --print-prices, copy the item's line with your region and price, and use --prices FILE.",
        ),
        (true, "The protection differs: neither one zone nor own servers at one site survive the loss of a building."),
        (
            plan.estimates.iter().any(|estimate| {
                estimate.size.brokers > u64::from(it.partitions) * u64::from(estimate.workload.replicas)
            }),
            "Some choices have more brokers than the partitions have replicas, so they cannot share the load. Raise --partitions.",
        ),
        (
            it.zones == 2,
            "The controllers need a third zone to survive the loss of any zone. No total includes it. A plan for 3 zones also prices 2 zones with a witness.",
        ),
        (
            plan.lacks_redundancy(),
            "With fewer than 3 replicas and no witness, a failed broker stops writes or puts records at risk. A witness needs 2 replicas, and a disk for the whole outage.",
        ),
        (
            plan.estimates.iter().any(|estimate| estimate.witness.is_some()),
            "A choice with witnesses has two copies of each record. While a zone or a broker is away, the new records keep two copies, but the older records have only one, unless they are in the tier.",
        ),
        ((it.zones, it.replicas) != (3, 3), "Amazon MSK always has 3 replicas in 3 zones in this plan."),
    ];
    let outage = plan.estimates.iter().any(|estimate| estimate.witness.is_some()).then(|| {
        format!(
            "The totals include witnesses for the peak, with disks for an outage of {} hours (--outage). From 3 zones on, \
             they have their own zone without clients.",
            it.outage_hours
        )
    });
    missing.chain(applying(&risks).map(str::to_owned)).chain(outage).collect()
}

fn applying<'a>(texts: &'a [(bool, &'static str)]) -> impl Iterator<Item = &'static str> + 'a {
    texts.iter().filter(|(applies, _)| *applies).map(|(_, text)| *text)
}

fn sensitivities(plan: &Plan, estimate: &Estimate) -> Option<String> {
    let effect = |it: &Sensitivity| {
        format!("{}{} +{}", if it.is_price { "price of " } else { "--" }, it.name, dollars(it.dollars))
    };
    let effects = Vec::from_iter(plan.sensitivities(estimate).iter().map(effect));
    (!effects.is_empty()).then(|| format!("{}: {}", name(estimate), effects.join(", ")))
}

fn price_row(price: &Price, today: &str) -> Vec<String> {
    let date = format!("{}{}", price.date, if price.is_old(today) { " (old)" } else { "" });
    let unit = price.measure().to_owned();
    vec![price.item.clone(), price.dollars.to_string(), unit, date, price.source.clone()]
}

/// Returns the assumptions of the model that apply to this plan.
pub fn assumptions(plan: &Plan) -> Vec<&'static str> {
    let it = &plan.workload;
    let always = [
        "Rates count bytes after compression. Peaks decide the machines, and averages the storage and the traffic.",
        "Machines come in steps, so close totals can change their order again above a break-even rate.",
        "A month has 730 hours. Prices have no discounts and no taxes. Brokers also run the controllers.",
        "Yeoul uses at most 60 % of a machine's sustained limits and 70 % of its disks. FIRST-LIMIT counts from these.",
        "Amazon MSK has the larger reserves of AWS's own sizing rules, and does not charge for replication.",
        "An own server has 16 cores, 64 GiB, 25 Gbit/s and up to 24 NVMe drives, and writes 2,000 MiB/s. It draws 0.3 kW.",
        "Purchases last 60 months, plus 10 % for spares. The hardware needs 16 hours of work a month.",
    ];

    let texts = [
        (
            !it.has_small_batches,
            "Batches are large. Clients with default settings need --small-batches: a disk with 125 MB/s then takes only 55 MB/s, because each batch reaches it twice. They also need several times the CPU time.",
        ),
        (
            it.has_small_batches,
            "Each batch reaches the disk twice, so a disk with 125 MB/s takes 55 MB/s. Many producers need more CPU time than this plan has.",
        ),
        (
            it.reads_from_followers && !it.has_remote_clients,
            "Consumers read in their own zone, which needs client.rack and the brokers' replica.selector.class. Otherwise add --leader-reads.",
        ),
        (
            it.writes_to_own_zone,
            "Producers write in their own zone, which needs records without keys and partitioner.rack.aware of the Java client.",
        ),
        (
            it.zones > 1 && it.replicas != it.broker_zones(),
            "The numbers of replicas and zones differ, so Yeoul's traffic between zones is an upper limit.",
        ),
        (
            it.has_remote_clients,
            "All traffic to the internet has the price of the first 10 TB. Larger volumes cost less.",
        ),
        (
            it.local_retention_hours.is_none(),
            "The tiered rows keep up to 6 hours on the brokers' disks. --local-retention sets that time, and gives one zone and MSK Standard a tier too.",
        ),
        (
            true,
            "The tier has the price of the first 50 TB. Yeoul uploads each record twice, and from each partition once a minute. Own servers have no tier.",
        ),
    ];
    always.into_iter().chain(applying(&texts)).collect()
}
