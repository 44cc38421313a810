//! Previews and executes a reset of a group's offsets.

use std::collections::BTreeSet;

use admin::groups::reset::{PartitionOffsets, Scenario};
use diagnostics::GroupType;
use protocol::{ErrorCode, TopicPartition};

use super::plan::{self, OffsetChange, OffsetEffect};
use super::requests::{self, EARLIEST, LATEST, Offsets};
use super::reset_page;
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
    pub(super) skipped: u64,
    /// The number of messages that the group reads again.
    pub(super) repeated: u64,
    /// The command that makes the same change.
    pub(super) command: String,
    /// Whether a commit loses the metadata that its consumer has stored.
    pub(super) discards_metadata: bool,
    /// The partitions, ordered by topic and number.
    pub(super) partitions: Vec<OffsetEffect>,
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
    /// The previewed offsets, from [`plan::encode`].
    offsets: String,
}

pub(super) async fn preview(cx: Context, query: ResetQuery) -> Result<ResetPreview> {
    let (members, committed) = describe(&cx).await?;
    let plan = match query.to {
        Some(to) => make_plan(&cx, to, &query, &committed).await.map(Some),
        None => Ok(None),
    };
    // The page shows an error beside its form. The API fails with it.
    let (plan, error) = match plan {
        Err(error) if !cx.is_api() => (None, Some(error)),
        plan => (plan?, None),
    };
    Ok(ResetPreview {
        members,
        topics: committed.into_keys().map(|it| it.topic.to_string()).collect(),
        plan,
        query,
        error,
    })
}

pub(super) async fn confirm(cx: Context, form: Confirmation) -> Result<Response> {
    let Some(mut changes) = plan::decode(&form.offsets) else {
        return Err(Error::invalid(t!(cx, "The form is damaged. Select Preview again.")));
    };

    let (members, committed) = describe(&cx).await?;
    check_changes(&cx, members, &committed, &mut changes)?;
    requests::commit(&cx, &changes).await?;
    Ok(reset_page::done(&cx, changes.len()).respond(&cx))
}

pub(super) async fn execute(cx: Context, request: ResetRequest) -> Result<ResetResult> {
    let (members, committed) = describe(&cx).await?;

    let has_selection = request.topic.is_some() || request.partitions.is_some();
    let query = ResetQuery {
        topic: request.topic,
        partitions: request.partitions.map(|numbers| joined(&numbers)),
        time: request.time,
        offset: request.offset.map(|offset| offset.to_string()),
        shift: request.shift.map(|shift| shift.to_string()),
        ..ResetQuery::default()
    };
    let (mut changes, plan) = match (request.to, request.offsets) {
        (Some(to), None) => {
            let plan = make_plan(&cx, to, &query, &committed).await?;
            (plan.partitions.iter().map(|effect| effect.change.clone()).collect(), Some(plan))
        }
        (None, Some(changes)) if !has_selection && !changes.is_empty() => (changes, None),
        _ => return Err(Error::invalid(t!(cx, "Send either `to`, or only `offsets`.")).field("to")),
    };

    check_changes(&cx, members, &committed, &mut changes)?;
    if !request.dry_run {
        requests::commit(&cx, &changes).await?;
    }
    Ok(ResetResult { applied: !request.dry_run, plan })
}

/// Returns the number of members and the committed offsets, from the coordinator and not from the sample.
async fn describe(cx: &Context) -> Result<(usize, Offsets)> {
    cx.require(Operation::Describe, ResourceType::Group, cx.name())?;
    match requests::membership(cx).await? {
        (GroupType::Share, _) => Err(Error::conflict(t!(
            cx,
            "The console does not reset share groups. Use `yeoul share-groups reset-offsets`."
        ))),
        (_, members) => Ok((members, requests::committed(cx).await?)),
    }
}

/// Sorts the changes, and rejects them all if the coordinator would reject some.
/// OffsetCommit alone would apply the others.
fn check_changes(cx: &Context, members: usize, committed: &Offsets, changes: &mut [OffsetChange]) -> Result<()> {
    cx.require(Operation::Read, ResourceType::Group, cx.name())?;
    changes.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    for of_topic in changes.chunk_by(|a, b| a.topic == b.topic) {
        cx.require(Operation::Read, ResourceType::Topic, &of_topic[0].topic)?;
        let numbers = of_topic.iter().map(|change| change.partition).collect();
        partitions_of(cx, &of_topic[0].topic, Some(numbers))?;
    }

    if changes.iter().any(|change| change.new_offset < 0) {
        return Err(Error::invalid(t!(cx, "An offset cannot be negative.")).field("offsets"));
    }
    if members > 0 {
        return Err(requests::has_members(cx));
    }

    let is_current = |it: &OffsetChange| {
        committed.get(&TopicPartition::new(it.topic.as_str(), it.partition)) == it.current_offset.as_ref()
    };
    if !changes.iter().all(is_current) {
        let url = urls::group(cx.name()).join("reset");
        let message = t!(
            cx,
            "Nothing was changed, because the committed offsets differ from the preview. Stop all consumers of the group, then [start again](url).",
            url = url
        );
        return Err(Error::conflict(message));
    }
    Ok(())
}

async fn make_plan(cx: &Context, to: To, query: &ResetQuery, committed: &Offsets) -> Result<ResetPlan> {
    let target = parse_target(cx, to, query)?;
    let selected = select_partitions(cx, query, committed)?;

    // The end comes last, so that it is not before a message that arrives between the requests.
    let first = requests::offsets_at(cx, &selected, EARLIEST).await?;
    let at_time =
        if let Scenario::ToTime(ms) = target { requests::offsets_at(cx, &selected, ms).await? } else { Offsets::new() };
    let next = requests::offsets_at(cx, &selected, LATEST).await?;

    let effect = |key: &TopicPartition| {
        let [first, next, committed, at_time] = [&first, &next, committed, &at_time].map(|all| all.get(key).copied());
        let missing = || requests::unknown_offset(cx, &key.topic, key.partition, ErrorCode::OffsetNotAvailable);
        let (earliest, latest) = first.zip(next).ok_or_else(missing)?;
        let known = PartitionOffsets { earliest, latest, committed, at_time };
        plan::effect(key.topic.to_string(), key.partition, known, target).ok_or_else(|| {
            let message = t!(
                cx,
                "Partition {partition} has no committed offset to move from. Select other partitions.",
                partition = key.partition
            );
            Error::invalid(message).field("partitions")
        })
    };
    let partitions = selected.iter().map(effect).collect::<Result<Vec<_>>>()?;

    let sum = |of: fn(&OffsetEffect) -> u64| partitions.iter().map(of).fold(0, u64::saturating_add);
    let skipped = sum(|effect| effect.skipped);
    let repeated = sum(|effect| effect.repeated);
    let (group_type, _) = requests::membership(cx).await?;
    let command = command(cx, group_type, query, &selected, target).to_string();
    let discards_metadata = requests::has_metadata(cx, &selected).await?;
    Ok(ResetPlan { skipped, repeated, command, discards_metadata, partitions })
}

fn parse_target(cx: &Context, to: To, query: &ResetQuery) -> Result<Scenario> {
    let number = |text: &Option<String>| text.as_ref()?.trim().replace(',', "").parse::<i64>().ok();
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
        Some(text) => match plan::parse_partitions(text) {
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
        1..=plan::PARTITIONS_MAX => Ok(selected),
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
