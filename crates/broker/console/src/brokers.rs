//! The page Brokers: the state of each broker, of the witness, of the controllers and of the disks.

use authorizer::CLUSTER_NAME;
use diagnostics::{Broker, BrokerState, Controller, Disk, DiskState, Problem, Subject, TrafficLines, Witness};

use crate::groups::advice::sentence;
use crate::locale::DAY_MS;
use crate::prelude::*;
use crate::problems::DescribedProblem;

pub(crate) fn routes(routes: &mut Routes) {
    routes.view(
        "/brokers",
        Doc("listBrokers", "Lists the brokers with their disks, and the controllers."),
        gather,
        render,
    );
}

/// The nodes of the cluster. Processes, disks and controllers need `Describe` on the cluster.
#[derive(Serialize, JsonSchema)]
struct BrokerList {
    #[serde(flatten)]
    freshness: Freshness,
    brokers: Vec<BrokerRow>,
    /// The witness in the worst state. `null` if the cluster has no witness.
    witness: Option<Witness>,
    /// `null` without the permission, or if no active controller answered.
    controllers: Option<Vec<Controller>>,
    problems: Vec<DescribedProblem>,
}

#[derive(Serialize, JsonSchema)]
struct BrokerRow {
    #[serde(flatten)]
    broker: Broker,
    /// The address for clients.
    address: Option<String>,
    /// It is null unless the viewer may describe all topics.
    history: Option<TrafficLines>,
}

async fn gather(cx: Context, _: NoInput) -> Result<BrokerList> {
    let sample = cx.sample().await?;

    let row = |broker: &Broker| BrokerRow {
        address: cx.address_of(broker.id),
        history: sample.broker_lines(broker),
        broker: broker.clone(),
    };
    let problems = sample.problems.iter().filter(|problem| problem.subject() == Subject::Brokers);
    let controllers = sample.contact.quorum.controllers();

    Ok(BrokerList {
        freshness: Freshness::of(&sample),
        brokers: sample.brokers.iter().map(row).collect(),
        witness: sample.worst_witness().cloned(),
        problems: problems.map(|problem| DescribedProblem::new(&cx, problem)).collect(),
        controllers: if controllers.is_empty() { None } else { Some(controllers.to_vec()) },
    })
}

fn render(cx: &Context, list: &BrokerList) -> Page {
    let title = headline(cx, list);
    let disks: Vec<_> = list.brokers.iter().flat_map(|row| &row.broker.disks).collect();
    let body = html! {
        h1 #state data-live { (title) }
        @for (index, problem) in list.problems.iter().enumerate() { (problem_note(cx, index, &problem.facts)) }
        section {
            h2.sr { (t!(cx, "Brokers")) }
            (broker_table(cx, list))
            p.more #quorum data-live { (redundancy(cx, list)) }
        }
        section #traffic data-live { (charts(cx, list)) }
        (witness_section(cx))
        section #disks {
            h2 { (t!(cx, "Disks")) }
            @match cx.require(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME) {
                Ok(()) => (disk_table(cx, "disk-table", &disks, true)),
                Err(error) => (ui::error_text(cx, &error)),
            }
            @if disks.iter().any(|disk| disk.state == DiskState::Online && disk.growth_bytes_per_day.is_none()) {
                p.more { (t!(cx, "The growth of a disk is known one hour after its broker started.")) }
            }
        }
    };
    Page::new(Section::Brokers, title, body).live()
}

fn charts(cx: &Context, list: &BrokerList) -> Html {
    let at_ms = cx.loaded_sample().map_or(cx.now_ms, |sample| sample.at_ms);
    html! {
        @for row in &list.brokers {
            @if let Some(lines) = row.history.as_ref().filter(|lines| !lines.produced.is_empty()) {
                h2 { (t!(cx, "Traffic of broker {id}", id = row.broker.id)) }
                (ui::traffic(cx, lines, at_ms))
            }
        }
        @if list.brokers.iter().any(|row| row.history.is_none()) {
            p.more { (t!(cx, "The charts of the brokers need the permission `Describe` on all topics.")) }
        }
    }
}

/// Returns nothing if the cluster has no witness.
pub(crate) fn witness_section(cx: &Context) -> Html {
    let summary = cx.loaded_sample().map(|sample| sample.witness_summary()).unwrap_or_default();
    html! {
        @if !summary.is_empty() {
            section {
                h2 { (t!(cx, "Witness")) }
                p #witness data-live { @for text in &summary { (sentence(cx, "", text)) " " } }
            }
        }
    }
}

fn headline(cx: &Locale, list: &BrokerList) -> Html {
    let running = list.brokers.iter().filter(|row| row.broker.state == BrokerState::Running).count();
    if running == list.brokers.len() {
        return tn!(cx, running, "{n} broker, running", "{n} brokers, all running");
    }
    tn!(cx, list.brokers.len(), "{n} broker, {running} running", "{n} brokers, {running} running", running = running)
}

fn problem_note(cx: &Context, index: usize, problem: &Problem) -> Html {
    let id = if index == 0 { "problem".to_owned() } else { format!("problem-{index}") };
    html! {
        section class=(Tone::from(problem.severity()).and("note")) id=(id) data-live {
            h2 { (problems::title(cx, problem)) }
            p { (problems::detail(cx, problem)) }
            @if let Problem::DiskFills { growing_topic, spare_disk, .. } = problem {
                h3 { (t!(cx, "What to do")) }
                p { (disk_advice(cx, growing_topic.as_ref().map(|growing| &*growing.topic), spare_disk.as_ref().map(|(path, _)| &**path))) }
            }
        }
    }
}

fn disk_advice(cx: &Locale, topic: Option<&str>, spare_disk: Option<&str>) -> Html {
    let Some(topic) = topic else { return t!(cx, "Add space, or shorten the retention of large topics.") };
    let url = urls::topic(topic).join("settings");
    match spare_disk {
        Some(path) => t!(
            cx,
            "[Set `retention.ms` of {topic}](url), or move some of its partitions to {path} with `yeoul reassign-partitions`.",
            topic = name(topic),
            url = url,
            path = path
        ),
        None => t!(cx, "[Set `retention.ms` of {topic}](url), or add space.", topic = name(topic), url = url),
    }
}

fn broker_table(cx: &Context, list: &BrokerList) -> Html {
    let is_detailed = cx.may_describe_cluster();
    let is_broker = |controller: &Controller| list.brokers.iter().any(|row| row.broker.id == controller.id);
    let controllers = list.controllers.as_deref().filter(|all| all.len() > 1 && all.iter().any(is_broker));

    let columns = [
        Some(Column::text(t!(cx, "Broker"))),
        Some(Column::text(t!(cx, "State"))),
        is_detailed.then(|| Column::text(t!(cx, "Started"))),
        is_detailed.then(|| Column::text(t!(cx, "Version")).wide_only()),
        controllers.map(|_| Column::text(t!(cx, "Controller")).wide_only()),
        Some(Column::number(t!(cx, "Leads partitions")).wide_only()),
        Some(Column::number(t!(cx, "Produced")).wide_only()),
        Some(Column::number(t!(cx, "Consumed")).wide_only()),
        is_detailed.then(|| Column::number(t!(cx, "Connections")).wide_only()),
    ];

    let rows = html! {
        @for BrokerRow { broker, address, .. } in &list.brokers {
            @let process = broker.process.as_ref();
            tr id={ "broker-" (broker.id) } {
                th scope="row" { (broker.id) " " small { (name(address.as_deref().unwrap_or("–"))) } }
                (state_cell(cx, broker.state))
                @if is_detailed {
                    td { (cx.known(process.map(|process| cx.time(process.started_ms, Precision::Minute)))) }
                    td.lo { (cx.known(process.map(|process| name(&process.version)))) }
                }
                @if let Some(controllers) = controllers { (role_cell(cx, controllers.iter().find(|voter| voter.id == broker.id))) }
                td.n.lo { (cx.count(broker.leader_partitions)) }
                td.n.lo { (cx.known(broker.traffic.map(|traffic| cx.byte_rate(traffic.produced_bytes_per_second)))) }
                td.n.lo { (cx.known(broker.traffic.map(|traffic| cx.byte_rate(traffic.consumed_bytes_per_second)))) }
                @if is_detailed { td.n.lo { (cx.known(process.map(|process| cx.count(process.connections)))) } }
            }
        }
    };
    ui::table("brokers", &columns.into_iter().flatten().collect::<Vec<_>>(), None, rows)
}

fn state_cell(cx: &Locale, state: BrokerState) -> Html {
    match state {
        BrokerState::Running => html! { td { (t!(cx, "running")) } },
        BrokerState::Silent => html! { td.warning { (t!(cx, "does not answer")) } },
        BrokerState::Down { .. } => html! { td.warning { (t!(cx, "down")) } },
    }
}

fn role_cell(cx: &Locale, controller: Option<&Controller>) -> Html {
    match controller {
        Some(Controller { is_leader: true, .. }) => html! { td.lo { (t!(cx, "leader")) } },
        Some(Controller { is_up_to_date: true, .. }) => html! { td.lo { (t!(cx, "follower")) } },
        Some(_) => html! { td.lo.warning { (t!(cx, "not up to date")) } },
        None => html! { td.lo.quiet { "–" } },
    }
}

fn redundancy(cx: &Context, list: &BrokerList) -> Html {
    match list.controllers.as_deref() {
        None | Some([_]) if list.brokers.len() == 1 => t!(cx, "With one broker, each message has one copy."),
        None => html! {},
        Some([only]) => {
            t!(cx, "Node {id} is the only controller. Topics and leaders can change only while it runs.", id = only.id)
        }
        Some(all) => t!(
            cx,
            "{some} of {all} controllers are up to date. The cluster works as long as {majority} are.",
            some = all.iter().filter(|controller| controller.is_up_to_date).count(),
            all = all.len(),
            majority = all.len() / 2 + 1
        ),
    }
}

/// Returns a table of disks. The short form has no sizes.
pub(crate) fn disk_table(cx: &Locale, id: &str, disks: &[&Disk], has_sizes: bool) -> Html {
    let columns = [
        Some(Column::text(t!(cx, "Broker and disk"))),
        Some(Column::number(t!(cx, "Used"))),
        has_sizes.then(|| Column::number(t!(cx, "Free"))),
        has_sizes.then(|| Column::number(t!(cx, "Grows a day")).wide_only()),
        Some(Column::number(t!(cx, "Full"))),
    ];

    let rows = html! {
        @for disk in disks {
            @let (tone, outlook) = outlook(cx, disk);
            tr id=(ui::row_id(&format!("disk-{}", disk.broker), disk.path.trim_start_matches('/'))) {
                th scope="row" { (disk.broker) "\u{a0}" (name(&disk.path)) }
                td.n { (cx.known(disk.used_share().map(|share| html! { (cx.percent(share)) " " (ui::bar(share, tone)) }))) }
                @if has_sizes {
                    td.n { (cx.known(disk.free_bytes.map(|bytes| cx.bytes(bytes)))) }
                    td.n.lo { (cx.known(disk.growth_bytes_per_day.map(|bytes| cx.bytes(bytes)))) }
                }
                td class=(tone.and("n")) { (outlook) }
            }
        }
    };
    ui::table(id, &columns.into_iter().flatten().collect::<Vec<_>>(), None, rows)
}

fn outlook(cx: &Locale, disk: &Disk) -> (Tone, Html) {
    let full_in = |ms| t!(cx, "in {time}", time = cx.duration(ms));
    match (&disk.state, disk.full_in_ms) {
        (DiskState::Failed { .. }, _) => (Tone::Critical, t!(cx, "failed")),
        (DiskState::Full, _) => (Tone::Critical, t!(cx, "now")),
        (_, Some(ms)) if ms <= DAY_MS => (Tone::Critical, full_in(ms)),
        (_, Some(ms)) if ms <= 14 * DAY_MS => (Tone::Warning, full_in(ms)),
        (_, Some(ms)) if ms <= 365 * DAY_MS => (Tone::Plain, full_in(ms)),
        _ if disk.growth_bytes_per_day.is_some() => (Tone::Quiet, t!(cx, "> 1 year")),
        _ => (Tone::Quiet, cx.unknown()),
    }
}
