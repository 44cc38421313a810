//! The page Plan: the monthly cost of a workload on premises and in a cloud, against the write rate.
//! The crate `plan` has the model.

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

/// The fields have the names of the flags of `yeoul plan`. Rates are MiB/s, and the retention is in hours.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Form {
    events_per_day: Option<u64>,
    event_size: Option<u64>,
    local_retention: Option<f64>,
    write: Option<f64>,
    /// The write rate that the previous answer computed from the events.
    computed_write: Option<f64>,
    read: Option<f64>,
    retention: Option<f64>,
    replicas: Option<u32>,
    zones: Option<u32>,
    region: Option<String>,
}

impl Form {
    fn workload(&self) -> Workload {
        let default = Workload::new(self.write.unwrap_or(10.0));
        let typed = Workload {
            local_retention_hours: self.local_retention,
            read: self.read.unwrap_or(default.read),
            retention_hours: self.retention.unwrap_or(default.retention_hours),
            replicas: self.replicas.unwrap_or(default.replicas),
            zones: self.zones.unwrap_or(default.zones),
            ..default
        };
        match self.events() {
            Some(events) => typed.at(plan::rate_of_events(events as f64, self.event_bytes() as f64)),
            None => typed,
        }
    }

    /// Returns the events of a day, unless the user has replaced their write rate.
    fn events(&self) -> Option<u64> {
        let is_replaced = self.computed_write.is_some() && self.computed_write != self.write;
        if is_replaced { None } else { self.events_per_day }
    }

    fn event_bytes(&self) -> u64 {
        self.event_size.unwrap_or(DEFAULT_EVENT_BYTES)
    }
}

async fn show(cx: Context, input: Form) -> Result<Response> {
    let prices = Prices::built_in();
    let workload = input.workload();
    let market = prices.market(input.region.as_deref().unwrap_or(DEFAULT_REGION));
    let plan = match market {
        Some(market) => Plan::new(workload, market).map_err(|range| out_of_range(&cx, range)),
        None => Err(Error::invalid(t!(cx, "There are no prices for this region. Select another region."))),
    };

    let title = t!(cx, "On premises or in a cloud?");
    let error = plan.as_ref().err();
    let traffic = cx.sample().await.ok().and_then(|sample| sample.totals.traffic);
    let body = html! {
        h1 { (title) }
        section {
            (form(&cx, &input, &prices, market.map_or(DEFAULT_REGION, |market| market.region), error))
            (ui::form_error(error))
            @if let Some(events) = input.events() {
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

fn form(cx: &Context, input: &Form, prices: &Prices, region: &str, error: Option<&Error>) -> Markup {
    let workload = input.workload();
    let optional = |label: Markup, name: &str, value: Option<f64>| {
        ui::input(label, name, value.map(|it| it.to_string()).unwrap_or_default(), error)
            .kind("number")
            .attribute("min", 0)
    };
    let number = |label: Markup, name: &str, value: f64, step: &str| {
        ui::input(label, name, value, error).kind("number").attribute("min", 0).attribute("step", step)
    };
    let seoul = prices.market("seoul").map(|market| market.region);
    let label = |region: &str| html! { (region) @if seoul == Some(region) { " (" (t!(cx, "Seoul")) ")" } };

    html! {
        form.fields.numbers action=(urls::plan()) {
            (number(t!(cx, "Write, MiB/s"), "write", workload.write, "any"))
            @if input.events().is_some() { input type="hidden" name="computed-write" value=(workload.write.to_string()); }
            (optional(t!(cx, "Or events a day"), "events-per-day", input.events().map(|events| events as f64)))
            (number(t!(cx, "Bytes per event"), "event-size", input.event_bytes() as f64, "1"))
            (number(t!(cx, "Read, MiB/s"), "read", workload.read, "any"))
            (number(t!(cx, "Retention, hours"), "retention", workload.retention_hours, "any"))
            (optional(t!(cx, "Local retention, hours"), "local-retention", workload.local_retention_hours).attribute("step", "any"))
            (number(t!(cx, "Replicas"), "replicas", workload.replicas.into(), "1"))
            (number(t!(cx, "Zones"), "zones", workload.zones.into(), "1"))
            (ui::select(t!(cx, "Region"), "region", region, prices.regions().into_iter().map(|region| (region, label(region)))))
            button.main { (t!(cx, "Compare costs")) }
        }
    }
}

fn dollars(cx: &Context, amount: f64) -> String {
    format!("${}", cx.count(amount.round() as i128))
}

fn title(cx: &Context, estimate: &Estimate) -> Markup {
    let title = match estimate.choice {
        Choice::Cloud | Choice::CloudTiered | Choice::CloudOneZone => {
            tn!(cx, estimate.workload.zones, "Yeoul on AWS in {n} zone", "Yeoul on AWS in {n} zones")
        }
        Choice::MskStandard => html! { "Amazon MSK Standard" },
        Choice::MskExpress => html! { "Amazon MSK Express" },
        Choice::OwnServers => t!(cx, "Yeoul on own servers"),
    };
    if estimate.workload.local_retention_hours.is_some() { t!(cx, "{choice} (tiered)", choice = title) } else { title }
}

fn resource(cx: &Context, resource: Resource) -> Markup {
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

fn estimates(cx: &Context, plan: &Plan) -> Markup {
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
                td { (cx.count(estimate.size.brokers)) " × " (estimate.size.machine) @if let Some(it) = estimate.witness { " + " (t!(cx, "a witness on {machine}", machine = it.machine)) } }
                td.n.lo { @if estimate.disk_gib > 0.0 { (cx.bytes((estimate.disk_gib * 1024.0 * MIB) as i128)) } @else { "–" } }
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
                @if plan.estimates.iter().any(|estimate| estimate.witness.is_some()) { li { (t!(cx, "The totals include the witness, with a disk for a day without a broker. From 3 zones on, it has its own zone without clients.")) } }
                @if plan.workload.local_retention_hours.is_none() {
                    li { (t!(cx, "The tiered row keeps up to {hours} hours on the brokers' disks. A local retention sets that time, and gives one zone and MSK Standard a tier too.", hours = plan::DEFAULT_LOCAL_HOURS)) }
                }
                @if plan.lacks_redundancy() { li { (t!(cx, "With fewer than 3 replicas and no witness, a failed broker stops writes or puts records at risk. A witness needs 2 replicas, and one machine that can take all writes.")) } }
                @if plan.workload.zones == 2 { li { (t!(cx, "The controllers need a third zone to survive the loss of any zone. No total includes it.")) } }
                li { (t!(cx, "Neither one zone nor own servers at one site survive the loss of a building. Amazon MSK always has 3 replicas in 3 zones here.")) }
            }
        }
    }
}

fn break_even(cx: &Context, it: &BreakEven) -> Option<Markup> {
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

fn chart(cx: &Context, plan: &Plan) -> Markup {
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

fn sources(cx: &Context, plan: &Plan) -> Markup {
    let Workload { write, read, retention_hours, replicas, zones, .. } = plan.workload;
    let tier =
        plan.workload.local_retention_hours.map(|hours| format!(" --local-retention {hours}h")).unwrap_or_default();
    let command = format!(
        "yeoul plan --write {write}MiB/s --read {}MiB/s --retention {retention_hours}h{tier} --replicas {replicas} --zones {zones} --region {}",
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
