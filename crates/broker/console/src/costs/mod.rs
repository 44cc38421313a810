//! The page Plan: the monthly cost of a workload on premises and in a cloud, against the write rate.
//! The crate `plan` has the model.

use std::collections::BTreeMap;
use std::str::FromStr;

use plan::{BreakEven, Choice, DEFAULT_REGION, Estimate, MIB, OutOfRange, Plan, Prices, Resource, Workload};

use crate::prelude::*;
use crate::ui::Curve;

const DEFAULT_EVENT_BYTES: u64 = 1024;
const POINTS_PER_DECADE: i32 = 24;
/// The powers of ten of the write rate that the chart spans.
const DECADES: i32 = 4;

pub(crate) fn routes(routes: &mut Routes) {
    routes.page("/plan", show);
}

/// The typed texts. The fields have the names of the flags of `yeoul plan`. Rates are MiB/s, and the retention is in
/// hours.
type Fields = BTreeMap<String, String>;

/// The numbers of the form.
struct Input {
    workload: Workload,
    /// The events of a day, if they determine the write rate.
    events: Option<u64>,
    event_bytes: u64,
}

impl Input {
    fn read(cx: &Context, fields: &Fields) -> Result<Input> {
        let write = number(cx, fields, "write")?;
        let default = Workload::new(write.unwrap_or(10.0));
        let mut workload = Workload {
            local_retention_hours: number(cx, fields, "local-retention")?,
            read: number(cx, fields, "read")?.unwrap_or(default.read),
            retention_hours: number(cx, fields, "retention")?.unwrap_or(default.retention_hours),
            replicas: number(cx, fields, "replicas")?.unwrap_or(default.replicas),
            zones: number(cx, fields, "zones")?.unwrap_or(default.zones),
            outage_hours: number(cx, fields, "outage")?.unwrap_or(default.outage_hours),
            ..default
        };

        // The previous answer has computed this rate from the events. Another rate is the user's, and replaces them.
        let computed: Option<f64> = number(cx, fields, "computed-write")?;
        let is_replaced = computed.is_some() && write.is_some() && computed != write;
        let events = if is_replaced { None } else { number::<u64>(cx, fields, "events-per-day")? };
        let event_bytes = number(cx, fields, "event-size")?.unwrap_or(DEFAULT_EVENT_BYTES);
        if let Some(events) = events {
            workload = workload.at(plan::rate_of_events(events as f64, event_bytes as f64));
        }
        Ok(Input { workload, events, event_bytes })
    }

    fn fields(&self) -> Fields {
        let Input { workload, events, event_bytes } = self;
        let numbers = [
            ("write", Some(workload.write)),
            ("computed-write", events.and(Some(workload.write))),
            ("events-per-day", events.map(|events| events as f64)),
            ("event-size", Some(*event_bytes as f64)),
            ("read", Some(workload.read)),
            ("retention", Some(workload.retention_hours)),
            ("local-retention", workload.local_retention_hours),
            ("replicas", Some(workload.replicas.into())),
            ("zones", Some(workload.zones.into())),
            ("outage", Some(workload.outage_hours)),
        ];
        numbers.into_iter().filter_map(|(key, number)| Some((key.to_owned(), number?.to_string()))).collect()
    }
}

fn number<T: FromStr>(cx: &Context, fields: &Fields, key: &'static str) -> Result<Option<T>> {
    let invalid = || Error::invalid(t!(cx, "The marked field needs a number, such as 3 or 1,440.")).field(key);
    fields.get(key).map(|text| parse_number(text).ok_or_else(invalid)).transpose()
}

async fn show(cx: Context, typed: Fields) -> Result<Response> {
    let prices = Prices::built_in();
    let input = Input::read(&cx, &typed);
    let market = prices.market(typed.get("region").map_or(DEFAULT_REGION, String::as_str));
    let plan = match (&input, market) {
        (Err(error), _) => Err(error.clone()),
        (Ok(input), Some(market)) => Plan::new(input.workload, market).map_err(|range| out_of_range(&cx, range)),
        (_, None) => Err(Error::invalid(t!(cx, "There are no prices for this region. Select another region."))),
    };
    let fields = input.as_ref().map_or(typed, Input::fields);

    let title = t!(cx, "On premises or in a cloud?");
    let error = plan.as_ref().err();
    let traffic = cx.sample().await.ok().and_then(|sample| sample.totals.traffic);
    let body = html! {
        h1 { (title) }
        section {
            (form(&cx, &fields, &prices, market.map_or(DEFAULT_REGION, |market| market.region), error))
            (ui::form_error(error))
            @if let Ok(Input { events: Some(events), workload, .. }) = input {
                p { (t!(cx, "{count} events a day are a write rate of {rate}.", count = cx.count(events), rate = cx.byte_rate(workload.write * MIB))) }
            }
            @if let Some(traffic) = traffic.filter(|traffic| traffic.produced_bytes_per_second >= 2.0) {
                @let [write, read] = [traffic.produced_bytes_per_second, traffic.consumed_bytes_per_second].map(|rate| format!("{:.6}", rate / MIB));
                p { a href=(cx.here().without("events-per-day").with("write", write).with("read", read)) { (t!(cx, "Use the current traffic of this cluster")) } }
            }
        }
        @if let Ok(plan) = &plan { (estimates(&cx, plan)) (chart(&cx, plan)) (sources(&cx, plan)) }
    };
    Ok(Page::new(Section::Costs, title, body).status(error.map_or(StatusCode::OK, |error| error.status)).respond(&cx))
}

fn out_of_range(cx: &Context, OutOfRange { input, min, max, .. }: OutOfRange) -> Error {
    let text = t!(cx, "Enter a number from {min} to {max} in the marked field.", min = min, max = cx.count(max as u64));
    Error::invalid(text).field(input)
}

fn form(cx: &Context, fields: &Fields, prices: &Prices, region: &str, error: Option<&Error>) -> Html {
    let number = |label, key| ui::input(label, key, fields.get(key).map_or("", String::as_str), error).numeric();
    let seoul = prices.market("seoul").map(|market| market.region);
    let label = |region: &str| html! { (region) @if seoul == Some(region) { " (" (t!(cx, "Seoul")) ")" } };

    html! {
        form.fields.numbers action=(urls::plan()) {
            (number(t!(cx, "Write, MiB/s"), "write"))
            @if let Some(write) = fields.get("computed-write") { input type="hidden" name="computed-write" value=(write); }
            (number(t!(cx, "Or events a day"), "events-per-day"))
            (number(t!(cx, "Bytes per event"), "event-size"))
            (number(t!(cx, "Read, MiB/s"), "read"))
            (number(t!(cx, "Retention, hours"), "retention"))
            (number(t!(cx, "Local retention, hours"), "local-retention"))
            (number(t!(cx, "Replicas"), "replicas"))
            (number(t!(cx, "Zones"), "zones"))
            (number(t!(cx, "Outage, hours"), "outage"))
            (ui::select(t!(cx, "Region"), "region", region, prices.regions().into_iter().map(|region| (region, label(region)))))
            button.main { (t!(cx, "Compare costs")) }
        }
    }
}

fn dollars(cx: &Context, amount: f64) -> String {
    format!("${}", cx.count(amount.round() as i128))
}

fn title(cx: &Context, estimate: &Estimate) -> Html {
    let title = match estimate.choice {
        Choice::Cloud | Choice::CloudTiered | Choice::CloudWitnesses | Choice::CloudOneZone => {
            let zones = estimate.workload.broker_zones();
            if estimate.workload.has_witness_zone() {
                t!(cx, "Yeoul on AWS in {n} zones + witness", n = cx.count(zones))
            } else {
                tn!(cx, zones, "Yeoul on AWS in {n} zone", "Yeoul on AWS in {n} zones")
            }
        }
        Choice::MskStandard => html! { "Amazon MSK Standard" },
        Choice::MskExpress => html! { "Amazon MSK Express" },
        Choice::OwnServers => t!(cx, "Yeoul on own servers"),
    };
    if estimate.workload.local_retention_hours.is_some() { t!(cx, "{choice} (tiered)", choice = title) } else { title }
}

fn resource(cx: &Context, resource: Resource) -> Html {
    match resource {
        Resource::DiskWrites => t!(cx, "disk writes"),
        Resource::DiskSpace => t!(cx, "disk space"),
        Resource::NetworkIn => t!(cx, "network in"),
        Resource::NetworkOut => t!(cx, "network out"),
        Resource::Cpu => html! { "CPU" },
        Resource::Memory => t!(cx, "memory"),
        Resource::Partitions => t!(cx, "partitions"),
    }
}

fn estimates(cx: &Context, plan: &Plan) -> Html {
    let disk = |gib: f64| cx.bytes((gib * 1024.0 * MIB) as i128);
    let columns = [
        Column::text(t!(cx, "Choice")),
        Column::text(t!(cx, "Brokers")),
        Column::number(t!(cx, "Disks")).wide_only(),
        Column::text(t!(cx, "First limit")).wide_only(),
        Column::number(t!(cx, "Monthly cost")),
    ];

    let rows = html! {
        @for estimate in &plan.estimates {
            tr {
                th scope="row" { (title(cx, estimate)) }
                td { (cx.count(estimate.size.brokers)) " × " (estimate.size.machine) @if let Some(it) = estimate.witness { " + " (tn!(cx, it.count, "{n} witness on {machine}", "{n} witnesses on {machine}", machine = it.machine)) } }
                td.n.lo {
                    @if estimate.disk_gib > 0.0 { (disk(estimate.disk_gib)) } @else { "–" }
                    @if let Some(it) = estimate.witness { " + " (disk(it.count as f64 * it.disk_gib)) }
                }
                td.lo { (resource(cx, estimate.size.limit)) ", " (cx.percent(estimate.size.load)) }
                td.n { (cx.known(estimate.total().map(|total| dollars(cx, total)))) }
            }
        }
    };

    html! {
        section {
            @if let Some(estimate) = plan.cheapest() { h2 { (t!(cx, "Lowest known total: {choice}", choice = title(cx, estimate))) } }
            (ui::table("choices", &columns, None, rows))
            ul.effects {
                @if let Some(estimate) = plan.cheapest_safer() {
                    li { (t!(cx, "Lowest known total that survives the loss of a zone: {choice}", choice = title(cx, estimate))) }
                }
                @for text in plan.break_evens().iter().filter_map(|it| break_even(cx, it)) { li { (text) } }
                @for estimate in plan.estimates.iter().filter(|estimate| estimate.total().is_none()) {
                    li { (t!(cx, "{choice} has no total, because these prices are missing: {items}.", choice = title(cx, estimate), items = estimate.missing().join(", "))) }
                }
                @if plan.estimates.iter().any(|estimate| estimate.witness.is_some()) {
                    li { (t!(cx, "A choice with witnesses has two copies of each record. While a zone or a broker is away, the new records keep two copies, but the older records have only one, unless they are in the tier.")) }
                    li { (t!(cx, "The totals include witnesses for the peak, with disks for an outage of {hours} hours. From 3 zones on, they have their own zone without clients.", hours = plan.workload.outage_hours)) }
                }
                @if plan.workload.local_retention_hours.is_none() {
                    li { (t!(cx, "The tiered rows keep up to {hours} hours on the brokers' disks. A local retention sets that time, and gives one zone and MSK Standard a tier too.", hours = plan::DEFAULT_LOCAL_HOURS)) }
                }
                @if plan.lacks_redundancy() { li { (t!(cx, "With fewer than 3 replicas and no witness, a failed broker stops writes or puts records at risk. A witness needs 2 replicas, and a disk for the whole outage.")) } }
                @if plan.workload.zones == 2 { li { (t!(cx, "The controllers need a third zone to survive the loss of any zone. No total includes it. A plan for 3 zones also prices 2 zones with a witness.")) } }
                li { (t!(cx, "Neither one zone nor own servers at one site survive the loss of a building. Amazon MSK always has 3 replicas in 3 zones here.")) }
            }
        }
    }
}

fn break_even(cx: &Context, it: &BreakEven) -> Option<Html> {
    let choice = title(cx, it.estimate);
    let against = title(cx, it.against);
    let rate = it.write?;
    Some(html! {
        @if it.estimate.choice.is_managed() && it.saving > 0.0 {
            b { (t!(cx, "A managed service is cheaper, by {amount} a month.", amount = dollars(cx, it.saving))) } " "
        }
        (t!(cx, "{choice} costs less than {against} from a write rate of {rate} MiB/s.", choice = choice, against = against, rate = cx.rate(rate)))
    })
}

fn chart(cx: &Context, plan: &Plan) -> Html {
    let write = plan.workload.write;
    // The usual range is 0.1 to 1,000 MiB/s. It moves to include a higher rate.
    let first = (write.log10().ceil() as i32 - DECADES).max(-1);
    let rate = |step: i32| 10_f64.powf(f64::from(first) + f64::from(step) / f64::from(POINTS_PER_DECADE));
    let mark = Some(write).filter(|write| *write >= rate(0));

    let curve = |estimate: &Estimate| {
        let points =
            (0..=DECADES * POINTS_PER_DECADE).map(rate).map(|rate| Some((rate, plan.total_at(estimate.choice, rate)?)));
        Some(Curve {
            label: title(cx, estimate),
            style: estimate.choice as usize,
            points: points.collect::<Option<_>>()?,
        })
    };
    let curves = Vec::from_iter(plan.estimates.iter().filter_map(curve));

    let label = t!(cx, "Monthly cost by write rate, in MiB/s");
    let tick = |rate: f64| if rate < 1.0 { format!("{rate:.1}") } else { cx.rate(rate) };
    html! {
        section {
            h2 { (label) }
            (ui::curves(&curves, mark, &label, [&tick, &|amount| dollars(cx, amount)]))
            p.more {
                (t!(cx, "Both axes are logarithmic. Reads grow with the writes."))
                @if mark.is_some() { " " (t!(cx, "The strong vertical line is your write rate.")) }
            }
        }
    }
}

fn sources(cx: &Context, plan: &Plan) -> Html {
    let Workload { write, read, retention_hours, replicas, zones, outage_hours, .. } = plan.workload;
    let tier =
        plan.workload.local_retention_hours.map(|hours| format!(" --local-retention {hours}h")).unwrap_or_default();
    let command = format!(
        "yeoul plan --write {write}MiB/s --read {}MiB/s --retention {retention_hours}h{tier} --replicas {replicas} --zones {zones} --outage {outage_hours}h --region {}",
        read.abs(),
        plan.market.region
    );

    let columns = [
        Column::text(t!(cx, "Price")),
        Column::number("USD"),
        Column::text(t!(cx, "Date")),
        Column::text(t!(cx, "Source")).wide_only(),
    ];
    let today = cx.iso(cx.now_ms);
    let rows = html! {
        @for price in plan.prices() {
            tr {
                th scope="row" { (price.item) " " small lang="en" { (price.unit) } }
                td.n { (price.dollars) }
                td {
                    (price.date)
                    @if price.is_assumption() { " " b { (t!(cx, "assumption")) } }
                    @if price.is_old(today.get(..10).unwrap_or_default()) { " " b { (t!(cx, "older than a year")) } }
                }
                td.lo.wrap lang="en" { (price.source) }
            }
        }
    };

    html! {
        section {
            h2 { (t!(cx, "Prices and assumptions")) }
            p { (t!(cx, "The plan assumes rates after compression, peaks of twice the average, large batches, reads in the consumer's zone, and no discounts. It has no price for the location of clients, regulations, the staff who operate Yeoul, and growth.")) }
            p { (t!(cx, "This command lists all assumptions and the inputs that matter most. With `--prices`, it uses your own quotes.")) }
            (ui::code(cx, command))
            (ui::table("prices", &columns, None, rows))
        }
    }
}
