//! The start of a session: where each view continues, and what the session reads for that.

use client::reading::{Lack, LiveOffsets, Remote, Snapshot};
use protocol::messages::ErasureEntry;
use protocol::records::UNSEEN;
use sql::decoding::Decoders;
use sql::names::Scope;
use sql::rows::Rows;
use sql::shape::Shape;
use sql::tokens::identifier;

use super::current::Current;
use super::cursor::{Cursor, Position};
use super::erasing::{self, awaits};
use super::fetcher::Followed;
use super::input::{Events, Input};
use super::lines::Lines;
use super::live::{Live, Origin};
use super::stop::{Result, Stop};
use super::store::Output;
use super::survey::{Settings, Survey, is_truncated};
use super::tally::{Loss, State, Tally};
use super::{CLOCK_SKEW_MS_MAX, Job, Memory};
use crate::definition::{self, Form, Sight, View};

/// Returns the inputs of a survey, with the columns that their totals have met.
pub fn inputs(job: &Job, memory: &Memory, survey: &Survey, outputs: &[Output]) -> Vec<Input> {
    let mut inputs = Vec::new();
    for (snapshot, settings) in &survey.inputs {
        let topic = &snapshot.topic;
        let current =
            lines(job, topic, settings, Scope::Current).map(|lines| Current::new(lines, snapshot.extents.len()));
        let mut events = None;
        if let Some(mut lines) = lines(job, topic, settings, Scope::Records) {
            // The name of a field can be personal data, so totals forget their columns at an erasure.
            let unerased =
                outputs.iter().filter(|output| memory.cleanings.due(&output.name, &survey.erasures).is_empty());
            let stored = unerased.filter_map(|output| output.state()?.totals);
            let furthest =
                stored.filter(|(it, _)| it.topic_id == snapshot.leaders.topic_id).max_by_key(|(it, _)| it.records);
            if let Some(shape) = memory.shapes.get(topic).or(furthest.as_ref().map(|(_, shape)| shape)) {
                shape.restore(&mut lines.rows);
            }
            lines.rows.finish();
            events = Some(Events { shape: Shape::of(&lines.rows), lines, fault: None });
        }

        let mut input = Input::new(topic.clone(), settings.clone(), current, events);
        // An open transaction can delay the first survey's time. Until then, that of an unchanged reader is true.
        let readers = job.views.iter().zip(outputs).filter(|(view, output)| {
            view.inputs.iter().any(|it| it.topic == *topic)
                && output.state().is_some_and(|it| it.query == view.digest())
        });
        input.reached_ms = readers.filter_map(|(_, it)| it.mark.as_of_ms).filter(|ms| *ms <= survey.time_ms).max();
        input.add_survey(survey.time_ms, snapshot);
        inputs.push(input);
    }
    inputs
}

/// Returns `None` if no view reads the topic in this scope.
fn lines(job: &Job, topic: &str, settings: &Settings, scope: Scope) -> Option<Lines> {
    let reads = |view: &&View| {
        view.inputs.iter().any(|it| it.topic == topic && (it.scope == Scope::Records) == (scope == Scope::Records))
    };
    let sights = Vec::from_iter(job.views.iter().filter(reads).map(|view| &view.sight));
    if sights.is_empty() {
        return None;
    }
    let rows = Rows::new(&settings.all, None, scope);
    Some(Lines::new(scope, topic, rows, Decoders::new(&job.registry, topic), Sight::union(sights)))
}

/// Returns a view with its tables. Totals that must be computed again lose their rows in memory.
pub async fn view<'a>(
    job: &'a Job,
    view: &'a View,
    memory: &Memory,
    survey: &Survey,
    inputs: &[Input],
    output: &mut Output,
) -> Result<Live<'a>> {
    let mut origins = Vec::new();
    let mut tables = Vec::new();
    for input in &view.inputs {
        let origin = match job.views.iter().position(|view| input.is_view && view.name == input.topic) {
            Some(index) => Origin::View(index),
            None => {
                Origin::Input(inputs.iter().position(|it| it.topic == input.topic).expect("each input is surveyed"))
            }
        };
        if let Origin::Input(index) = origin {
            check_scope(job, view, input, &inputs[index].settings, output)?;
        }
        origins.push(origin);
        let columns = if input.scope == Scope::Current { "*" } else { "* EXCLUDE (_offset)" };
        tables.push(format!("SELECT {columns} FROM {}", identifier(&Current::table(&input.topic))));
    }

    let erasure_ids = memory.cleanings.due(&view.name, &survey.erasures);
    let mut tally = None;
    let mut can_keep_totals = false;
    if let (Form::Totals(_), Origin::Input(index)) = (&view.form, origins[0]) {
        let lines = &inputs[index].events.as_ref().expect("totals read events").lines;
        let mut own;
        (own, can_keep_totals) = totals(job, view, survey, index, &lines.rows, !erasure_ids.is_empty(), output).await?;
        erasing::drop_erased_totals(output, &survey.erasures, &memory.cleanings.given_up(&view.name))?;
        own.erased = erased(survey, &survey.inputs[index].0, None).map(|it| (it.partition, it.offset)).collect();
        tables[0] = format!("FROM {}", identifier(&lines.name));
        tally = Some(own);
    }

    output.erased.advance(&view.name, &survey.erasures, &erasure_ids);

    let mut live = Live::new(job, view, origins, tables, tally);
    live.fields = output.state().map(|state| state.fields).unwrap_or_default();
    live.erasure_ids = erasure_ids;
    live.can_keep_totals = can_keep_totals;
    Ok(live)
}

/// Fails if a new `cleanup.policy` has changed what a table means in `yeoul sql`.
fn check_scope(job: &Job, view: &View, table: &definition::Input, settings: &Settings, output: &Output) -> Result<()> {
    let topic = &table.topic;
    // After a restart, the file is defined with the new policy.
    let had_totals = output.state().is_some_and(|it| it.query == view.digest() && it.totals.is_some());
    let reads_records = table.scope == Scope::Records || (had_totals && !job.accepts_data_loss);
    match (reads_records, settings.is_compacted()) {
        (true, true) if table.table == *topic => Err(Stop::failed(format!(
            "the topic `{topic}` is now compacted, so its name means its current values. For totals of all records, \
             read history.{topic}. To drop the totals, run it once with --accept-data-loss"
        ))),
        (false, false) => Err(Stop::failed(format!(
            "the topic `{topic}` is no longer compacted, so it has no current values. Restore its cleanup.policy"
        ))),
        _ => Ok(()),
    }
}

/// Returns the erased records of an input: all of them, or those of the erasures that wait for a view.
fn erased<'a>(
    survey: &'a Survey,
    input: &'a Snapshot,
    view: Option<&'a str>,
) -> impl Iterator<Item = &'a ErasureEntry> {
    let erasures = survey.erasures.iter().filter(move |it| view.is_none_or(|view| awaits(it, view)));
    let requests = erasures.map(|it| &it.request).filter(|it| it.topic_id == input.leaders.topic_id);
    requests.flat_map(|it| &it.entries).filter(|entry| entry.timestamp != UNSEEN)
}

/// Returns where totals begin, and whether the old ones are right apart from an erasure.
async fn totals(
    job: &Job,
    view: &View,
    survey: &Survey,
    index: usize,
    rows: &Rows,
    is_erasing: bool,
    output: &mut Output,
) -> Result<(Tally, bool)> {
    let (input, settings) = &survey.inputs[index];
    let state = output.state();
    let Some(State { query, now_ms, totals: Some((old, shape)), checksum, .. }) = state else {
        let mut tally = Tally::new(input);
        if state.is_none() && !output.rows.is_empty() && tally.counted.starts.iter().any(|start| *start > 0) {
            tally.loss = Some(Loss::Counted);
        }
        output.clear();
        return Ok((tally, false));
    };

    let is_same_topic = old.topic_id == input.leaders.topic_id;
    let is_truncated = is_same_topic && is_truncated(job.source(), input, &old.ends).await?;
    let has_erased_rows = erasing::has_erased_rows(output, &survey.erasures);
    let change = if query != view.digest() {
        Some("its query has changed")
    } else if !is_same_topic {
        Some("its input was created again")
    } else if is_truncated {
        Some("its input was truncated")
    } else if checksum.is_some_and(|it| it != output.checksum) && !has_erased_rows {
        Some("its topic has other rows than the runner has written")
    } else if view.reads_now && now_ms > survey.time_ms + CLOCK_SKEW_MS_MAX {
        Some("a clock that was ahead has dropped its groups")
    } else if !is_erasing && !shape.keeps_types(rows, |path| view.sight.sees(path)) {
        Some("a column that it reads is new, or has another type")
    } else {
        None
    };
    let Some(why) = change.or(is_erasing.then_some("an erasure has removed records of its input")) else {
        return Ok((Tally::resume(old, input), true));
    };

    (job.say)(&format!("Computing the view `{}` again, because {why}.", view.name));
    output.clear();

    let unmet = if is_truncated {
        // The old offsets can have other records, so their number proves nothing.
        i64::MAX
    } else if settings.is_compacted() {
        // An erased record that the totals never had would excuse one that compaction has removed.
        old.records
    } else {
        // The other gaps can be those of erasures whose receipts are dropped.
        let is_old = |it: &&ErasureEntry| old.ends.get(it.partition as usize).is_some_and(|end| it.offset < end.offset);
        old.records - erased(survey, input, Some(&view.name)).filter(is_old).count() as i64
    };
    Ok((Tally::replace(old, unmet, input), change.is_none()))
}

/// Returns where the session begins to read an input, and what it must reach before its first step.
pub async fn followed(job: &Job, snapshot: &Snapshot, input: &mut Input, tallies: &[&Tally]) -> Result<Followed> {
    let mut cursors = Vec::new();
    for (partition, extent) in snapshot.extents.values().enumerate() {
        let ends = tallies.iter().map(|tally| tally.counted.ends[partition]);
        let first_event = ends.clone().map(Position::rewound).min_by_key(|it| it.offset);
        let goal = ends.map(|end| end.offset).fold(extent.stable_end, i64::max);

        let Some(current) = &mut input.current else {
            cursors.push(Cursor::new(first_event.expect("a view reads the input"), goal));
            continue;
        };
        let earlier_of = |position: Position| first_event.filter(|it| it.offset <= position.offset).unwrap_or(position);

        // A topic with puts has one partition, and a long history.
        if lookup::has_puts(&input.settings.all) {
            // The last record gives the cursor its epoch, with which it notices a truncation.
            let first = earlier_of(Position::at((extent.stable_end - 1).max(extent.start)));
            if let Some(end) = add_live_values(job, snapshot, current, first.offset).await? {
                cursors.push(Cursor::new(first, goal.max(end)));
                continue;
            }
        }
        cursors.push(Cursor::new(earlier_of(Position::at(extent.start)), goal));
    }
    Ok(Followed { name: snapshot.topic.clone(), leaders: snapshot.leaders.clone(), cursors })
}

/// Adds the current values below an offset, if the leader names them. Returns the end up to which the later records
/// must follow, because they replace the values that are missing.
async fn add_live_values(job: &Job, snapshot: &Snapshot, current: &mut Current, below: i64) -> Result<Option<i64>> {
    let source = &mut Remote::new(job.source());
    let Some(mut live) = LiveOffsets::ask(source, snapshot).await else { return Ok(None) };
    live.truncate(below);

    let mut reading = live.reading(snapshot);
    while let Some(batches) = reading.next(source).await? {
        for batch in &batches {
            if live.pass(batch) && batch.is_visible() {
                for record in batch.records()? {
                    let record = record?;
                    live.skip_to(record.offset);
                    if live.take(record.offset) {
                        current.add(batch.partition, record, false).await?;
                    }
                }
            }
            live.skip_to(batch.offsets.end);
        }
        live.steer(&mut reading);
    }

    let answer = reading.finish(source, ()).await?;
    answer.accept(|lack| *lack == Lack::FormerLeader).map_err(|lack| Stop::Temporary(lack.to_string()))?;
    let later = Snapshot::take(source, &snapshot.topic, None).await?;
    Ok(Some(later.extents[&0].stable_end))
}
