//! The page Overview. Its first line says whether the cluster is healthy.

use std::cmp::Reverse;
use std::sync::Arc;

use diagnostics::advice::Sentence;
use diagnostics::{Diagnosis, Disk, DiskState, Group, Point, Problem, Progress, Sample, Severity, Topic, Totals};

use crate::changes::{self, DescribedChange};
use crate::groups::{advice, progress};
use crate::locale::MINUTE_MS;
use crate::prelude::*;
use crate::problems::DescribedProblem;
use crate::{brokers, first_run};

const PROBLEMS_MAX: usize = 10;
const GROUPS_MAX: usize = 10;
const TOPICS_MAX: usize = 10;
const DISKS_MAX: usize = 3;
const CHANGES_MAX: usize = 5;
/// A single broker with fewer messages, and without groups, belongs to a new user. Rates would all be 0.
const TRIAL_MESSAGES_MAX: u64 = 100;

pub(crate) fn routes(routes: &mut Routes) {
    routes.page("/", async |cx: Context, input| Ok(render(&cx, &gather(cx.clone(), input).await?).respond(&cx)));
    routes.json(
        Method::GET,
        "/overview",
        Doc("getOverview", "Returns the health and the traffic of the cluster."),
        gather,
    );
    routes.json(Method::GET, "/problems", Doc("listProblems", "Lists the problems, worst first."), gather_problems);
    routes.page("/problems", async |cx: Context, range| {
        Ok(render_problems(&cx, &gather_problems(cx.clone(), range).await?).respond(&cx))
    });
}

/// The state of the cluster. All figures cover only the topics and groups that the viewer may describe.
#[derive(Serialize, JsonSchema)]
struct Overview {
    #[serde(flatten)]
    freshness: Freshness,
    cluster_name: String,
    cluster_id: Option<String>,
    /// Whether an active controller answered. `null` if this broker cannot know it, because its disk hangs.
    has_active_controller: Option<bool>,
    /// Whether producers and consumers can work, as in `yeoul status`. `null` if that is unknown.
    clients_work: Option<bool>,
    counts: Counts,
    /// The 10 worst problems.
    problems: Vec<DescribedProblem>,
    totals: Totals,
    /// Produced bytes a second, for up to 24 hours.
    produced_history: Vec<Point>,
    /// Consumed bytes a second, for up to 24 hours.
    consumed_history: Vec<Point>,
    /// The 10 groups with the largest lag above 1 minute.
    groups_behind: Vec<GroupBehind>,
    /// The 10 topics with the newest messages.
    recent_topics: Vec<RecentTopic>,
    /// The 3 disks that are full first.
    disks: Vec<Disk>,
    /// The 5 newest changes.
    changes: Vec<DescribedChange>,
}

/// The size of the cluster, and the number of its problems.
#[derive(Serialize, JsonSchema)]
struct Counts {
    brokers: usize,
    /// Without internal topics.
    topics: usize,
    groups: usize,
    /// The groups that are more than 1 minute behind.
    groups_behind: usize,
    critical_problems: usize,
    warnings: usize,
}

#[derive(Serialize, JsonSchema)]
struct GroupBehind {
    group: Arc<str>,
    progress: Progress,
    problem: Option<Problem>,
    /// The reason why the group is behind.
    diagnosis: Option<Diagnosis>,
    #[serde(skip)]
    cause: Option<Sentence>,
}

#[derive(Serialize, JsonSchema)]
struct RecentTopic {
    topic: Arc<str>,
    messages: Option<u64>,
    newest_message_ms: Option<i64>,
    groups: usize,
}

async fn gather(cx: Context, _: NoInput) -> Result<Overview> {
    let sample = cx.sample().await?;

    let behind: Vec<&Group> =
        sample.groups.iter().map(Arc::as_ref).filter(|group| group.progress.lag.is_behind()).collect();
    let topics: Vec<&Topic> = sample.topics.iter().map(Arc::as_ref).filter(|topic| !topic.is_internal).collect();
    let critical_problems = sample.problems.iter().filter(|problem| problem.severity() == Severity::Critical).count();

    Ok(Overview {
        freshness: Freshness::of(&sample),
        cluster_name: cx.cluster_name(),
        cluster_id: cx.inspector().cluster_id(),
        has_active_controller: sample.contact.quorum.is_active(),
        clients_work: sample.clients_work,
        counts: Counts {
            brokers: sample.brokers.len(),
            topics: topics.len(),
            groups: sample.groups.len(),
            groups_behind: behind.len(),
            critical_problems,
            warnings: sample.problems.len() - critical_problems,
        },
        problems: sample
            .problems
            .iter()
            .take(PROBLEMS_MAX)
            .map(|problem| DescribedProblem::new(&cx, problem))
            .collect(),
        totals: sample.totals,
        produced_history: sample.produced_history(),
        consumed_history: sample.consumed_history(),
        groups_behind: furthest_behind(&sample, behind),
        recent_topics: recent_topics(&sample, topics),
        disks: fullest_disks(&sample),
        changes: changes::newest(&cx, CHANGES_MAX).await,
    })
}

fn furthest_behind(sample: &Sample, groups: Vec<&Group>) -> Vec<GroupBehind> {
    let lag = |group: &Group| Reverse(group.progress.lag.ms());
    let (groups, _) = Paging::cut(groups, None, Some(GROUPS_MAX), |a, b| (lag(a), &a.id).cmp(&(lag(b), &b.id)));
    let problem = |id: &str| sample.problems.iter().find(|problem| problem.group() == Some(id)).cloned();
    let row = |group: &Group| GroupBehind {
        group: group.id.clone(),
        progress: group.progress,
        problem: problem(&group.id),
        diagnosis: sample.diagnosis(group),
        cause: sample.advice(group, &[]).cause,
    };
    groups.into_iter().map(row).collect()
}

fn recent_topics(sample: &Sample, topics: Vec<&Topic>) -> Vec<RecentTopic> {
    // Whole minutes keep the order of busy topics steady.
    let age = |topic: &Topic| Reverse(topic.last_append_ms.map(|ms| (ms - sample.at_ms) / MINUTE_MS));
    let (topics, _) = Paging::cut(topics, None, Some(TOPICS_MAX), |a, b| (age(a), &a.name).cmp(&(age(b), &b.name)));
    let row = |topic: &Topic| RecentTopic {
        topic: topic.name.clone(),
        messages: topic.messages,
        newest_message_ms: topic.last_append_ms,
        groups: sample.readers(&topic.name).count(),
    };
    topics.into_iter().map(row).collect()
}

fn fullest_disks(sample: &Sample) -> Vec<Disk> {
    let mut disks: Vec<&Disk> = sample.disks().collect();
    let used_percent = |disk: &Disk| disk.used_share().map(|share| (share * 100.0) as u8);
    disks.sort_by_key(|disk| {
        (disk.state == DiskState::Online, disk.full_in_ms.unwrap_or(i64::MAX), Reverse(used_percent(disk)))
    });
    disks.into_iter().take(DISKS_MAX).cloned().collect()
}

fn render(cx: &Context, view: &Overview) -> Page {
    let Counts { brokers, topics, groups, critical_problems, warnings, .. } = view.counts;
    let problem_count = critical_problems + warnings;
    if topics + groups + problem_count == 0 && cx.may_describe_cluster() {
        return first_run::welcome(cx, brokers);
    }

    let messages: u64 = view.recent_topics.iter().filter_map(|topic| topic.messages).sum();
    let is_trial = brokers == 1 && groups == 0 && topics <= TOPICS_MAX && messages <= TRIAL_MESSAGES_MAX;
    let title = health(cx, critical_problems, warnings, view.freshness.is_complete() && view.clients_work.is_some());

    let body = html! {
        div role="status" { h1 #health data-live { (title) } }
        (problems::list(cx, view.problems.iter().map(|problem| &problem.facts)))
        @if problem_count > PROBLEMS_MAX {
            p #more-problems data-live { a href="/problems" { (t!(cx, "Show all {count}", count = cx.count(problem_count))) } }
        }
        @if !is_trial { section { h2.sr { (t!(cx, "Cluster")) } (figures(cx, view)) } }
        div.beside {
            div {
                @if groups > 0 { (groups_section(cx, &view.groups_behind)) }
                @if brokers == 1 || groups == 0 { (topics_section(cx, &view.recent_topics)) }
                @if is_trial { @if let Some(first) = view.recent_topics.first() { (first_run::next_steps(cx, &first.topic)) } }
                (brokers::witness_section(cx))
                @if let Some(point) = cx.loaded_sample().and_then(|sample| sample.point()) {
                    section {
                        h2 { (t!(cx, "Backup")) }
                        @if let Some(backup) = cx.loaded_sample().and_then(|sample| sample.backup()) {
                            p #backup data-live { (advice::sentence(cx, "", &backup.summary())) }
                        }
                        p #restore-point data-live {
                            @for sentence in point.summary() { (advice::sentence(cx, "", &sentence)) " " }
                        }
                    }
                }
                @if !is_trial && !view.disks.is_empty() {
                    section {
                        (heading(t!(cx, "Disks"), urls::brokers().fragment("disks"), t!(cx, "All disks")))
                        (brokers::disk_table(cx, "disks", &view.disks.iter().collect::<Vec<_>>(), false))
                    }
                }
            }
            div {
                section {
                    (heading(t!(cx, "Recent changes"), urls::changes(), t!(cx, "All changes")))
                    @if view.changes.is_empty() { p { (t!(cx, "Nothing has changed yet.")) } } @else { (changes::log(cx, &view.changes)) }
                }
            }
        }
    };
    Page::new(Section::Overview, title, body).live()
}

/// Returns the first line. A broker that did not answer can hide problems.
fn health(cx: &Locale, critical: usize, warnings: usize, is_complete: bool) -> Html {
    let of_critical = tn!(cx, critical, "{n} critical problem", "{n} critical problems");
    let of_warnings = tn!(cx, warnings, "{n} warning", "{n} warnings");
    match (critical, warnings) {
        (0, 0) if is_complete => t!(cx, "No problems"),
        (0, 0) => t!(cx, "No known problems"),
        (_, 0) => of_critical,
        (0, _) => of_warnings,
        _ => html! { (of_critical) ", " (of_warnings) },
    }
}

fn heading(text: Html, url: Url, link: Html) -> Html {
    html! { h2 { (text) " " a.all href=(url) { (link) } } }
}

fn figures(cx: &Context, view: &Overview) -> Html {
    let Totals { traffic, health, connections, produce_latency_ms } = view.totals;

    let messages = match traffic {
        Some(traffic) => t!(cx, "{rate} messages/s", rate = cx.rate(traffic.messages_per_second)),
        None if health.stalled > 0 => html! {},
        None => t!(cx, "Rates need two samples."),
    };
    let connections = connections.map(|count| tn!(cx, count, "{n} connection", "{n} connections"));

    let (latency, requests) = match produce_latency_ms {
        Some(ms) if ms < 1000.0 => {
            (t!(cx, "under {time}", time = format!("{} ms", ms.ceil())), t!(cx, "99 % of requests"))
        }
        Some(ms) => (t!(cx, "under {time}", time = cx.duration(ms as i64 + 999)), t!(cx, "99 % of requests")),
        None => (cx.unknown(), t!(cx, "no recent requests")),
    };

    let all = cx.count(health.partitions);
    let available = match health.failing() {
        0 if view.clients_work == Some(true) => t!(cx, "All"),
        0 => cx.unknown(),
        failing => {
            let count = cx.count(health.partitions.saturating_sub(failing));
            html! { span.critical { (t!(cx, "{count} of {all}", count = count, all = all)) } }
        }
    };
    let replicas = match health.partitions.saturating_sub(health.in_sync) {
        0 => tn!(cx, health.partitions, "{n} partition", "{n} partitions"),
        count => html! {
            span.warning { (t!(cx, "{count} of {all} partitions with a missing replica", count = cx.count(count), all = all)) }
        },
    };

    let produced = cx.known(traffic.map(|traffic| cx.byte_rate(traffic.produced_bytes_per_second)));
    let consumed = cx.known(traffic.map(|traffic| cx.byte_rate(traffic.consumed_bytes_per_second)));
    html! {
        dl.figures #figures data-live {
            (ui::figure(t!(cx, "Produced"), produced, Some(messages), history(cx, &view.produced_history)))
            (ui::figure(t!(cx, "Consumed"), consumed, connections, history(cx, &view.consumed_history)))
            @if cx.may_describe_cluster() { (ui::figure(t!(cx, "Produce latency"), latency, Some(requests), None)) }
            (ui::figure(t!(cx, "Available partitions"), available, Some(replicas), None))
        }
    }
}

/// Draws a history as soon as it has two points.
fn history(cx: &Locale, points: &[Point]) -> Option<Html> {
    let [first, _, ..] = points else { return None };
    let values = || points.iter().map(|point| point.value);
    let label = t!(
        cx,
        "{low} to {high} since {time}",
        low = cx.byte_rate(values().fold(f64::MAX, f64::min)),
        high = cx.byte_rate(values().fold(0.0, f64::max)),
        time = cx.time_text(first.at_ms, Precision::Minute)
    );
    Some(ui::line(&ui::with_gaps(points), label))
}

fn groups_section(cx: &Context, groups: &[GroupBehind]) -> Html {
    let columns = [
        Column::text(t!(cx, "Group")),
        Column::number(t!(cx, "Lag")),
        Column::number(t!(cx, "Last hour")).wide_only(),
        Column::text(t!(cx, "Forecast")),
        Column::text(t!(cx, "Cause")).wide_only(),
    ];

    let rows = html! {
        @for GroupBehind { group, progress, problem, cause, .. } in groups {
            tr id=(ui::row_id("group", group)) {
                th scope="row" { (ui::group_link(group)) }
                (progress::cells(cx, progress, problem.as_ref()))
                @if let Some(cause) = cause { td.lo { (advice::sentence(cx, group, cause)) } } @else { td.lo.quiet { "–" } }
            }
        }
    };

    html! {
        section {
            (heading(t!(cx, "Groups more than 1 minute behind"), urls::groups(), t!(cx, "All groups")))
            @if groups.is_empty() { p { (t!(cx, "No group is known to be more than 1 minute behind.")) } } @else { (ui::table("behind", &columns, None, rows)) }
        }
    }
}

fn topics_section(cx: &Context, topics: &[RecentTopic]) -> Html {
    let columns = [
        Column::text(t!(cx, "Topic")),
        Column::number(t!(cx, "Messages")),
        Column::text(t!(cx, "Newest message")),
        Column::number(t!(cx, "Groups")).wide_only(),
    ];

    let rows = html! {
        @for row in topics {
            tr id=(ui::row_id("topic", &row.topic)) {
                th scope="row" { (ui::topic_link(&row.topic)) }
                td.n { (cx.known(row.messages.map(|count| cx.count(count)))) }
                @if row.messages == Some(0) {
                    td.quiet { "–" }
                } @else {
                    td { (cx.known(row.newest_message_ms.map(|ms| cx.time(ms, Precision::Second)))) }
                }
                td.n.lo.quiet[row.groups == 0] { (cx.count(row.groups)) }
            }
        }
    };

    let may_create = cx.allows(Operation::Create, ResourceType::Cluster, authorizer::CLUSTER_NAME) && !cx.is_readonly();
    let (url, link) = if may_create && topics.len() < TOPICS_MAX {
        (urls::new_topic(), t!(cx, "Create topic"))
    } else {
        (urls::topics(), t!(cx, "All topics"))
    };

    html! {
        section {
            (heading(t!(cx, "Topics"), url, link))
            @if topics.is_empty() { p { (t!(cx, "There is no topic that you may describe.")) } } @else { (ui::table("topics", &columns, None, rows)) }
        }
    }
}

#[derive(Deserialize, JsonSchema)]
struct Range {
    /// The number of the first row, from 1.
    from: Option<usize>,
    /// The number of rows: 50 by default, at most 1,000.
    limit: Option<usize>,
}

/// A page of the problems.
#[derive(Serialize, JsonSchema)]
struct ProblemList {
    #[serde(flatten)]
    freshness: Freshness,
    problems: Vec<DescribedProblem>,
    paging: Paging,
}

async fn gather_problems(cx: Context, range: Range) -> Result<ProblemList> {
    let sample = cx.sample().await?;
    let paging = Paging::new(sample.problems.len(), range.from, range.limit);
    let problems =
        sample.problems[paging.from - 1..paging.to].iter().map(|problem| DescribedProblem::new(&cx, problem)).collect();
    Ok(ProblemList { freshness: Freshness::of(&sample), problems, paging })
}

fn render_problems(cx: &Context, list: &ProblemList) -> Page {
    let title = tn!(cx, list.paging.total, "{n} problem", "{n} problems");
    let body = html! {
        h1 #health data-live { (title) }
        (problems::list(cx, list.problems.iter().map(|problem| &problem.facts)))
        (ui::pages(cx, &list.paging))
    };
    Page::new(Section::Overview, title, body).live()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_line_claims_health_only_if_all_brokers_answered() {
        let line = |(critical, warnings, is_complete)| {
            health(&Locale::default(), critical, warnings, is_complete).into_string()
        };
        let lines = [(0, 0, true), (0, 0, false), (0, 2, true), (1, 1, true)].map(line);
        assert_eq!(lines, ["No problems", "No known problems", "2 warnings", "1 critical problem, 1 warning"]);
    }
}
