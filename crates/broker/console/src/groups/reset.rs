//! Previews and executes a reset of a group's offsets.

use std::collections::BTreeSet;

use admin::groups::reset::{self, OffsetChange, Plan, Scenario};
use admin::groups::{Group, Offsets, hides_topics, with_metadata};
use client::Cluster;
use diagnostics::GroupType;
use protocol::TopicPartition;

use super::{cluster, errors, reset_form, reset_page};
use crate::prelude::*;

/// The kind of the new offsets.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "ResetTarget")]
pub(super) enum To {
    /// The oldest message.
    #[serde(alias = "earliest")]
    Oldest,
    /// The first message at or after `time`, or the end of a partition without such a message.
    Time,
    /// The offset `offset`.
    Offset,
    /// The committed offset plus `shift`.
    Shift,
    /// The end of the partition.
    #[serde(alias = "latest")]
    Newest,
}

/// The partitions and the new offsets of a reset. It contains texts, so that the form can show invalid input again.
#[derive(Clone, Default, Deserialize, JsonSchema)]
pub(super) struct ResetQuery {
    /// The topic. By default, the reset covers all partitions with a committed offset.
    pub(super) topic: Option<String>,
    /// Partitions of the topic, such as `0,2`; all by default.
    pub(super) partitions: Option<String>,
    /// Without it, the response has no plan.
    pub(super) to: Option<To>,
    /// A time in the format of RFC 3339.
    pub(super) time: Option<String>,
    /// An offset.
    pub(super) offset: Option<String>,
    /// A number of messages; negative to move back.
    pub(super) shift: Option<String>,
    /// The number of the first row on the page. JSON contains all rows.
    pub(super) from: Option<usize>,
}

/// The preview of a reset.
#[derive(Serialize, JsonSchema)]
pub(super) struct ResetPreview {
    /// The number of members. Only a group without members can be reset.
    pub(super) members: usize,
    /// The topics with committed offsets.
    pub(super) topics: BTreeSet<String>,
    pub(super) plan: Option<ResetPlan>,
    #[serde(skip)]
    pub(super) query: ResetQuery,
    #[serde(skip)]
    pub(super) error: Option<Error>,
}

/// The new offsets and their effects.
#[derive(Serialize, JsonSchema)]
pub(super) struct ResetPlan {
    /// The number of unread messages that the group skips.
    skipped: u64,
    /// The number of messages that the group reads again.
    repeated: u64,
    /// If it is false, these numbers are upper limits.
    is_exact: bool,
    /// The command that makes the same change.
    pub(super) command: String,
    /// Whether a commit loses the metadata that its consumer has stored.
    pub(super) discards_metadata: bool,
    /// Whether a reset of all topics can miss some, because the viewer may not describe them.
    pub(super) hides_topics: bool,
    /// The partitions are ordered by topic and number.
    #[serde(flatten)]
    pub(super) effects: Plan,
}

/// A reset. It needs either `to` or `offsets`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ResetRequest {
    /// The topic. By default, the reset covers all partitions with a committed offset.
    topic: Option<String>,
    /// Partitions of the topic; all by default.
    partitions: Option<Vec<i32>>,
    to: Option<To>,
    /// A time in the format of RFC 3339.
    time: Option<String>,
    offset: Option<i64>,
    /// A number of messages; negative to move back.
    shift: Option<i64>,
    /// The `partitions` of an earlier plan, to apply exactly these offsets. Fails if a committed offset has changed since.
    offsets: Option<Vec<OffsetChange>>,
    /// Whether the request only checks the reset and returns its plan.
    #[serde(default)]
    dry_run: bool,
}

/// The result of a reset.
#[derive(Serialize, JsonSchema)]
pub(super) struct ResetResult {
    /// Whether the offsets were committed; false for a dry run.
    applied: bool,
    /// Only for a request with `to`.
    plan: Option<ResetPlan>,
}

/// The form below a preview.
#[derive(Deserialize)]
pub(super) struct Confirmation {
    /// The previewed offsets, from [`reset_form::encode`].
    offsets: String,
}

pub(super) async fn preview(cx: Context, query: ResetQuery) -> Result<ResetPreview> {
    let (mut cluster, group) = describe(&cx).await?;
    let plan = match query.to {
        Some(to) => make_plan(&cx, &mut cluster, to, &query, &group).await.map(Some),
        None => Ok(None),
    };
    // The page shows an error beside its form. The API fails with it.
    let (plan, error) = match plan {
        Err(error) if !cx.is_api() => (None, Some(error)),
        plan => (plan?, None),
    };
    let topics = group.offsets.keys().map(|it| it.topic.to_string()).collect();
    Ok(ResetPreview { members: group.members, topics, plan, query, error })
}

/// The address has the fields of the preview's form, so that an error can show them again.
pub(super) async fn confirm(cx: Context, form: Confirmation) -> Result<Response> {
    let Some(changes) = reset_form::decode(&form.offsets) else {
        return Err(Error::invalid(t!(cx, "The form is damaged. Select Preview again.")));
    };

    let (mut cluster, group) = describe(&cx).await?;
    let Err(error) = apply(&cx, &mut cluster, &group, &changes, false).await else {
        return Ok(reset_page::done(&cx, changes.len()).respond(&cx));
    };
    let topics = group.offsets.keys().map(|it| it.topic.to_string()).collect();
    let view = ResetPreview { members: 0, topics, plan: None, query: cx.query()?, error: Some(error) };
    Ok(reset_page::render(&cx, &view).respond(&cx))
}

pub(super) async fn execute(cx: Context, request: ResetRequest) -> Result<ResetResult> {
    let (mut cluster, group) = describe(&cx).await?;

    let has_selection = request.topic.is_some() || request.partitions.is_some();
    let query = ResetQuery {
        topic: request.topic,
        partitions: request.partitions.map(|numbers| joined(&numbers)),
        time: request.time,
        offset: request.offset.map(|offset| offset.to_string()),
        shift: request.shift.map(|shift| shift.to_string()),
        ..ResetQuery::default()
    };
    let (changes, plan) = match (request.to, request.offsets) {
        (Some(to), None) => {
            let plan = make_plan(&cx, &mut cluster, to, &query, &group).await?;
            (plan.effects.changes(), Some(plan))
        }
        (None, Some(changes)) if !has_selection && !changes.is_empty() => (changes, None),
        _ => return Err(Error::invalid(t!(cx, "Send either `to`, or only `offsets`.")).field("to")),
    };

    apply(&cx, &mut cluster, &group, &changes, request.dry_run).await?;
    Ok(ResetResult { applied: !request.dry_run, plan })
}

/// Asks the coordinator, because the sample can be older than a commit.
async fn describe(cx: &Context) -> Result<(Cluster, Group)> {
    let mut cluster = cluster(cx)?;
    let group = Group::describe(&mut cluster, cx.name()).await.map_err(|error| errors::of_request(cx, &error))?;
    if group.group_type == GroupType::Share {
        let text = t!(cx, "The console does not reset share groups. Use `yeoul share-groups reset-offsets`.");
        return Err(Error::conflict(text));
    }
    Ok((cluster, group))
}

async fn apply(
    cx: &Context,
    cluster: &mut Cluster,
    group: &Group,
    changes: &[OffsetChange],
    dry_run: bool,
) -> Result<()> {
    cx.require(Operation::Read, ResourceType::Group, cx.name())?;
    for of_topic in changes.chunk_by(|a, b| a.topic == b.topic) {
        cx.require(Operation::Read, ResourceType::Topic, &of_topic[0].topic)?;
        let numbers = of_topic.iter().map(|change| change.partition).collect();
        partitions_of(cx, &of_topic[0].topic, Some(numbers))?;
    }
    if changes.iter().any(|change| change.new_offset < 0) {
        return Err(Error::invalid(t!(cx, "An offset cannot be negative.")).field("offsets"));
    }

    let outcome = if dry_run {
        reset::check(cluster, cx.name(), changes).await
    } else {
        reset::apply(cluster, cx.name(), group.group_type, changes).await
    };
    outcome.map_err(|failure| errors::of_change(cx, failure))
}

async fn make_plan(
    cx: &Context,
    cluster: &mut Cluster,
    to: To,
    query: &ResetQuery,
    group: &Group,
) -> Result<ResetPlan> {
    let target = parse_target(cx, to, query)?;
    let selected = select_partitions(cx, query, &group.offsets)?;
    let wanted = selected.iter().map(|partition| (partition.clone(), target)).collect();
    let effects = reset::plan(cluster, &group.offsets, wanted).await.map_err(|it| errors::of_change(cx, it))?;

    let command = command(cx, group.group_type, query, &selected, target).to_string();
    let with_metadata = with_metadata(cluster, cx.name(), selected).await.map_err(|error| cx.failed(&error))?;
    Ok(ResetPlan {
        skipped: effects.skipped().messages,
        repeated: effects.repeated().messages,
        is_exact: effects.skipped().is_exact && effects.repeated().is_exact,
        command,
        discards_metadata: with_metadata.is_some(),
        hides_topics: query.topic.is_none() && hides_topics(cluster, cx.name()).await,
        effects,
    })
}

fn parse_target(cx: &Context, to: To, query: &ResetQuery) -> Result<Scenario> {
    let number = |text: &Option<String>| parse_number::<i64>(text.as_ref()?);
    match to {
        To::Oldest => Ok(Scenario::ToEarliest),
        To::Newest => Ok(Scenario::ToLatest),
        To::Offset => match number(&query.offset) {
            Some(offset @ 0..) => Ok(Scenario::ToOffset(offset)),
            _ => Err(Error::invalid(t!(cx, "Enter an offset of 0 or more.")).field("offset")),
        },
        To::Shift => match number(&query.shift) {
            Some(count) => Ok(Scenario::ShiftBy(count)),
            None => {
                Err(Error::invalid(t!(cx, "Enter a number of messages. A negative number moves back.")).field("shift"))
            }
        },
        To::Time => match query.time.as_deref().and_then(|text| cx.parse_time(text)) {
            // ListOffsets gives negative timestamps other meanings.
            Some(ms @ 0..) => Ok(Scenario::ToTime(ms)),
            _ => Err(Error::invalid(t!(cx, "Enter a date and a time, from 1970 on.")).field("time")),
        },
    }
}

fn select_partitions(cx: &Context, query: &ResetQuery, committed: &Offsets) -> Result<Vec<TopicPartition>> {
    let invalid = |message, field| Err(Error::invalid(message).field(field));
    let numbers = match query.partitions.as_deref() {
        Some(text) => match reset_form::parse_partitions(text) {
            Some(numbers) => Some(numbers),
            None => {
                return invalid(
                    t!(cx, "Enter partition numbers with commas between them, such as 0, 2."),
                    "partitions",
                );
            }
        },
        None => None,
    };

    let selected = match (&query.topic, numbers) {
        (Some(topic), numbers) => partitions_of(cx, topic, numbers)?,
        (None, Some(_)) => return invalid(t!(cx, "Select the topic of these partitions."), "topic"),
        (None, None) => committed.keys().cloned().collect(),
    };

    match selected.len() {
        0 => invalid(t!(cx, "The group has no committed offsets. Enter a topic."), "topic"),
        1..=reset_form::PARTITIONS_MAX => Ok(selected),
        _ => invalid(t!(cx, "The reset has too many partitions. Select fewer."), "topic"),
    }
}

/// Returns the partitions with these numbers, or all partitions. Fails if the topic or a partition does not exist.
fn partitions_of(cx: &Context, topic: &str, numbers: Option<Vec<i32>>) -> Result<Vec<TopicPartition>> {
    cx.require(Operation::Describe, ResourceType::Topic, topic)?;
    let image = cx.inspector().image();
    let missing = || Error::not_found(t!(cx, "There is no topic named “{topic}”.", topic = name(topic))).field("topic");
    let found = image.topics.by_name(topic).ok_or_else(missing)?;

    let numbers = numbers.unwrap_or_else(|| found.partitions().map(|(number, _)| number).collect());
    if numbers.iter().any(|number| found.partition(*number).is_none()) {
        let last = found.partition_count().saturating_sub(1);
        let message =
            t!(cx, "Topic {topic} has partitions 0 to {last}. Enter some of these.", topic = name(topic), last = last);
        return Err(Error::invalid(message).field("partitions"));
    }

    Ok(numbers.into_iter().map(|number| TopicPartition::new(topic, number)).collect())
}

fn joined(numbers: &[i32]) -> String {
    numbers.iter().map(i32::to_string).collect::<Vec<_>>().join(",")
}

fn command(
    cx: &Context,
    group_type: GroupType,
    query: &ResetQuery,
    selected: &[TopicPartition],
    target: Scenario,
) -> Command {
    let command = match group_type {
        // The short form refuses such a group, and `streams-groups` has other flags.
        GroupType::Streams => Command::new(cx, "consumer-groups").flag("--reset-offsets").option("--group", cx.name()),
        _ => Command::on_group(cx, "groups reset-offsets"),
    };
    let command = match (&query.topic, &query.partitions) {
        (None, _) => command.flag("--all-topics"),
        (Some(topic), None) => command.option("--topic", topic),
        (Some(topic), Some(_)) => {
            let numbers: Vec<i32> = selected.iter().map(|it| it.partition).collect();
            command.option("--topic", format!("{topic}:{}", joined(&numbers)))
        }
    };

    let command = match target {
        Scenario::ToEarliest => command.flag("--to-earliest"),
        Scenario::ToLatest => command.flag("--to-latest"),
        Scenario::ToCurrent => command.flag("--to-current"),
        Scenario::ToOffset(offset) => command.option("--to-offset", offset),
        Scenario::ShiftBy(count) => command.option("--shift-by", count),
        Scenario::ToTime(ms) => command.option("--to-datetime", cx.iso(ms)),
        Scenario::BackToTime(ms) => command.option("--to-datetime", cx.iso(ms)).flag("--rewind-only"),
    };
    command.flag("--execute")
}
