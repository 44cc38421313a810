//! Reads the inputs, and commits steps, for as long as what the start has found stays true.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::{Duration, Instant};

use client::now_ms;
use protocol::{TopicPartition, Uuid};
use sql::shape::Shape;
use tokio::task::JoinSet;

use super::current::Update;
use super::cursor::{Change, Cursor};
use super::engine::Engine;
use super::fetcher::{Exchange, Fetcher};
use super::input::{Fault, Input};
use super::live::{Live, Origin};
use super::stop::{Result, Stop};
use super::store::{Mark, Store, Writer};
use super::survey::{Survey, Surveyor};
use super::tally::{Counted, Loss, State, Tally};
use super::{CLOCK_SKEW_MS_MAX, Job, Memory, erasing, start};
use crate::definition::{Form, Totals, View};

/// The totals count the events at this size as JSON, also without a step.
const EVENT_BYTES_MAX: usize = 4 << 20;
/// The longest time without a commit.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
/// The offsets of a group expire.
const OFFSETS_INTERVAL: Duration = Duration::from_secs(600);
const CATCHING_UP: &str = "the runner is reading its inputs";

pub struct Session<'a> {
    job: &'a Job,
    memory: &'a mut Memory,
    store: &'a mut Store,
    engine: Engine,
    fetcher: Fetcher,
    /// In the order of the fetcher's topics.
    inputs: Vec<Input>,
    /// In the order of the store's outputs.
    views: Vec<Live<'a>>,
    /// The newest one.
    survey: Survey,
    /// Why there is no newer one.
    survey_failure: Option<String>,
    /// The erasures that the inputs and views in memory reflect.
    erasure_ids: BTreeSet<Uuid>,
    /// `now()`, which never decreases.
    now_ms: i64,
    /// Whether the next step refreshes `now()`, and commits even without a change.
    is_renewal_due: bool,
    has_committed: bool,
    committed_at: Instant,
    /// The group's last offsets, and their time.
    group_offsets: (Vec<(TopicPartition, i64)>, Instant),
}

impl<'a> Session<'a> {
    pub async fn run(
        job: &'a Job,
        memory: &'a mut Memory,
        store: &'a mut Store,
        writer: &mut Writer,
    ) -> Result<Infallible> {
        let mut surveyor = Surveyor::new(job);
        let survey = surveyor.survey(true).await?;
        let mut session = Session::start(job, memory, store, survey).await?;

        let mut tasks = JoinSet::new();
        let mut surveys = surveyor.repeat(&mut tasks);
        loop {
            if session.fetcher.cursors().all(Cursor::has_reached_goal) {
                session.step(writer).await?;
            }
            if session.committed_at.elapsed() >= HEARTBEAT_INTERVAL {
                session.hold(writer).await?;
            }

            tokio::select! {
                Some(survey) = surveys.recv() => match survey {
                    // The views only grow older. A new session would read all compacted inputs again.
                    Err(Stop::Temporary(cause)) => {
                        session.memory.say_once(job, format!("Trying again: {cause}."));
                        session.survey_failure = Some(cause);
                    }
                    survey => session.add_survey(survey?).await?,
                },
                exchange = session.fetcher.wait() => session.receive(exchange).await?,
            }
        }
    }

    /// Computes the first step without its commit. Returns whether no view waits for its input's first record.
    pub async fn check(job: &'a Job, memory: &'a mut Memory, store: &'a mut Store) -> Result<bool> {
        let survey = Surveyor::new(job).survey(true).await?;
        let mut session = Session::start(job, memory, store, survey).await?;
        while !session.fetcher.cursors().all(Cursor::has_reached_goal) {
            let exchange = session.fetcher.wait().await;
            session.receive(exchange).await?;
        }

        session.compute().await.map_err(|stop| session.explain(stop))?;
        Ok(session.views.iter().all(Live::is_bound))
    }

    async fn start(job: &'a Job, memory: &'a mut Memory, store: &'a mut Store, survey: Survey) -> Result<Session<'a>> {
        let mut inputs = start::inputs(job, memory, &survey, &store.outputs);
        let mut views = Vec::new();
        for (view, output) in job.views.iter().zip(&mut store.outputs) {
            let live = start::view(job, view, memory, &survey, &inputs, output).await;
            views.push(live.map_err(|stop| stop.about_view(&view.name))?);
        }

        let mut topics = Vec::new();
        for (index, (snapshot, _)) in survey.inputs.iter().enumerate() {
            let readers = views.iter().filter(|live| live.origins[0] == Origin::Input(index));
            let tallies = Vec::from_iter(readers.flat_map(|it| &it.tally));
            let followed = start::followed(job, snapshot, &mut inputs[index], &tallies).await;
            topics.push(followed.map_err(|stop| stop.about_input(&snapshot.topic))?);
        }

        let old_times = store.outputs.iter().filter_map(|output| Some(output.state()?.now_ms));
        let mut session = Session {
            engine: Engine::start(&job.duckdb).await?,
            fetcher: Fetcher::new(job.source(), topics),
            erasure_ids: erasing::outdating(job, &store.erasures),
            now_ms: old_times.filter(|ms| *ms <= survey.time_ms + CLOCK_SKEW_MS_MAX).fold(now_ms(), i64::max),
            job,
            memory,
            store,
            inputs,
            views,
            survey,
            survey_failure: None,
            is_renewal_due: true,
            has_committed: false,
            committed_at: Instant::now(),
            group_offsets: (Vec::new(), Instant::now()),
        };
        session.judge_losses().map_err(|stop| session.explain(stop))?;
        Ok(session)
    }

    async fn receive(&mut self, exchange: Exchange) -> Result<()> {
        for (index, change) in self.fetcher.receive(exchange).await? {
            self.add_change(index, &change).await?;
        }
        Ok(())
    }

    async fn add_change(&mut self, index: usize, change: &Change) -> Result<()> {
        // The same totals need all unstored events.
        let has_events = change.batch.is_visible() && tallies(&mut self.views, index).any(|it| it.needs(change));
        if has_events && tallies(&mut self.views, index).any(|it| it.needs_events != it.needs(change)) {
            if tallies(&mut self.views, index).any(|it| it.needs_events) {
                self.count(index).await?;
            }
            for tally in tallies(&mut self.views, index) {
                tally.needs_events = tally.needs(change);
            }
        }

        let input = &mut self.inputs[index];
        let events = input.add(change, has_events).await.map_err(|stop| stop.about_input(&input.topic))?;
        for tally in tallies(&mut self.views, index) {
            tally.pass(change, events);
        }

        if input.events.as_ref().is_some_and(|events| events.lines.unstored.len() >= EVENT_BYTES_MAX) {
            self.count(index).await?;
        }
        Ok(())
    }

    async fn add_survey(&mut self, survey: Survey) -> Result<()> {
        for (index, (snapshot, settings)) in survey.inputs.iter().enumerate() {
            let input = &mut self.inputs[index];
            self.fetcher.topics[index].check_unchanged(&snapshot.leaders)?;
            if !settings.gives_same_rows(&input.settings) {
                return Err(Stop::Changed(format!("the settings of the topic `{}` have changed", input.topic)));
            }
            input.add_survey(survey.time_ms, snapshot);
        }
        if self.survey.view_ids.iter().zip(&survey.view_ids).any(|(old, new)| !old.is_zero() && old != new) {
            return Err(Stop::Changed("the topic of a view was deleted".to_owned()));
        }
        let has_erased_rows = self.store.outputs.iter().any(|it| erasing::has_erased_rows(it, &survey.erasures));
        if has_erased_rows || !erasing::outdating(self.job, &survey.erasures).is_subset(&self.erasure_ids) {
            return Err(Stop::Changed("an erasure has removed records".to_owned()));
        }

        // Without the permission, the receipt waits, but the views are right.
        if let Err(error) = self.memory.cleanings.confirm(&mut self.store.cluster, &survey.erasures).await {
            let message = format!("Cannot confirm an erasure, which needs Alter on its topic: {error}");
            self.memory.say_once(self.job, message);
        }
        self.survey = survey;
        self.survey_failure = None;
        self.is_renewal_due = true;
        Ok(())
    }

    /// Adds the new events of an input to its totals.
    async fn count(&mut self, index: usize) -> Result<()> {
        let Input { topic, events: Some(events), .. } = &mut self.inputs[index] else { return Ok(()) };
        if events.lines.is_stored() {
            return Ok(());
        }

        let (lines, has_new_columns) = events.lines.store(&mut self.engine).await?;
        if has_new_columns {
            if !events.lines.keeps_types(&events.shape) || events.fault.is_some() {
                events.fault = Some(Fault::NewColumns);
            }
            events.shape = Shape::of(&events.lines.rows);
        }

        let rows = &events.lines.rows;
        for (live, output) in self.views.iter_mut().zip(&mut self.store.outputs) {
            let view = live.view;
            let Form::Totals(totals) = &view.form else { continue };
            if live.origins[0] != Origin::Input(index) || events.fault.is_some() {
                continue;
            }

            let counted = async {
                if has_new_columns || !live.is_bound() {
                    let names = Vec::from_iter(sql::view::columns(rows).into_iter().map(|(name, _)| name));
                    totals.check_columns(&names).map_err(Stop::failed)?;
                    // Totals with counted records must not wait, because they would lose their rows.
                    let has_counted = live.tally.as_ref().is_some_and(|tally| tally.counted.records > 0);
                    let empty_inputs = if has_counted { &[] } else { &[topic.as_str()][..] };
                    live.bind(&mut self.engine, output, live.find_fields(&[rows]), empty_inputs).await?;
                }
                if live.is_bound() && (lines.is_empty() || live.tally.as_ref().is_some_and(|it| it.needs_events)) {
                    live.count(totals, &lines, &mut self.engine, output, self.now_ms).await
                } else {
                    Ok(())
                }
            };
            match counted.await {
                Err(stop @ Stop::Failed { .. }) => events.fault = Some(Fault::Query(stop.about_view(&view.name))),
                counted => counted?,
            }
        }
        Ok(())
    }

    /// Brings all views to the cursors, and commits what has changed.
    async fn step(&mut self, writer: &mut Writer) -> Result<()> {
        let began = Instant::now();
        self.compute().await.map_err(|stop| self.explain(stop))?;

        if self.is_renewal_due || self.store.outputs.iter().any(|output| !output.changed.is_empty()) {
            self.commit(writer).await?;
            self.job.metrics.add_step(began.elapsed(), self.store.outputs.iter().map(|output| output.mark.as_of_ms));
        }
        Ok(())
    }

    async fn compute(&mut self) -> Result<()> {
        if self.now_ms > now_ms() + CLOCK_SKEW_MS_MAX {
            return Err(Stop::Changed("the clock was set back".to_owned()));
        }
        self.now_ms = self.now_ms.max(now_ms());

        let mut input_updates = Vec::new();
        for index in 0..self.inputs.len() {
            input_updates.push(self.update_input(index).await?);
        }
        for tally in self.views.iter_mut().flat_map(|live| &mut live.tally) {
            tally.finish();
        }
        self.judge_losses()?;

        let mut view_updates = Vec::new();
        for index in 0..self.views.len() {
            let update_of = |origin: &Origin| match *origin {
                Origin::Input(index) => input_updates[index],
                Origin::View(index) => view_updates[index],
            };
            let inputs_update = self.views[index].origins.iter().map(update_of).max().unwrap_or(Update::Nothing);
            let update = self.update_view(index, inputs_update).await;
            view_updates.push(update.map_err(|stop| stop.about_view(&self.job.views[index].name))?);
        }
        Ok(())
    }

    /// Adds the usual reason why a query that has worked fails, or must count again.
    fn explain(&self, mut stop: Stop) -> Stop {
        let events = self.inputs.iter().flat_map(|input| &input.events).map(|it| &it.lines);
        let mut lines = events.chain(self.inputs.iter().flat_map(|input| &input.current).map(|it| &it.lines));
        if let Stop::Failed { cause, .. } = &mut stop {
            cause.extend(lines.find_map(|lines| lines.mixed_field()).map(|reason| format!(". {reason}")));
        }
        stop
    }

    /// Counts the events of an input, and returns the update of its current values.
    async fn update_input(&mut self, index: usize) -> Result<Update> {
        self.count(index).await?;

        let input = &mut self.inputs[index];
        if let Some(events) = &mut input.events {
            match events.fault.take() {
                Some(Fault::Query(stop)) => return Err(stop),
                Some(Fault::NewColumns) => {
                    self.memory.shapes.insert(input.topic.clone(), Shape::of(&events.lines.rows));
                    return Err(Stop::Changed(format!("the topic `{}` has other columns", input.topic)));
                }
                None => {}
            }
        }
        if self.is_renewal_due {
            let starts = self.survey.inputs[index].0.extents.values().map(|extent| extent.start);
            input.expire(starts.collect(), self.survey.time_ms);
        }
        match &mut input.current {
            Some(current) => current.update(&mut self.engine).await,
            None => Ok(Update::Nothing),
        }
    }

    /// Repeats a query on current values, or drops old totals. Returns the update of the view's own table.
    async fn update_view(&mut self, index: usize, inputs_update: Update) -> Result<Update> {
        let mut empty_inputs = Vec::new();
        let mut waiting_input = None;
        let mut input_rows = Vec::new();
        let (earlier_views, [live, ..]) = self.views.split_at_mut(index) else { unreachable!("the view exists") };
        for origin in &live.origins {
            let table = match *origin {
                Origin::Input(at) => {
                    let Input { topic, current, .. } = &self.inputs[at];
                    if current.as_ref().is_some_and(|it| it.is_empty()) {
                        empty_inputs.push(topic.as_str());
                    }
                    current
                }
                Origin::View(at) => {
                    waiting_input = waiting_input.or(earlier_views[at].waits.clone());
                    &earlier_views[at].table
                }
            };
            input_rows.extend(table.as_ref().map(|it| &it.lines.rows));
        }

        let (output, engine) = (&mut self.store.outputs[index], &mut self.engine);
        let is_refresh_due = live.view.reads_now && self.is_renewal_due;
        let mut update = Update::Nothing;
        match (&live.view.form, waiting_input) {
            (Form::Totals(Totals { keep: Some(keep), .. }), _) if is_refresh_due => {
                update = live.drop_old(keep, engine, output, self.now_ms).await?;
            }
            (Form::Totals(_), _) => {}
            (Form::Current, Some(cause)) => live.wait(cause, output),
            (Form::Current, None) => {
                if inputs_update == Update::Columns || (inputs_update == Update::Rows && !live.is_bound()) {
                    live.bind(engine, output, live.find_fields(&input_rows), &empty_inputs).await?;
                }
                if live.is_bound() && (inputs_update != Update::Nothing || is_refresh_due) {
                    live.replace(engine, output, self.now_ms).await?;
                }
            }
        }

        live.copy_rows(output).await?;
        if live.has_readers()
            && let Some(table) = &mut live.table
        {
            update = update.max(table.update(engine).await?);
        }
        Ok(update)
    }

    /// Stops for a loss that the user has not accepted.
    fn judge_losses(&mut self) -> Result<()> {
        for live in &mut self.views {
            let Some(loss) = live.tally.as_mut().and_then(|tally| tally.loss.take()) else { continue };
            let (name, topic) = (&live.view.name, &live.view.inputs[0].topic);
            let lack = match loss {
                Loss::Counted if live.can_keep_totals => {
                    self.memory.cleanings.give_up(name, &live.erasure_ids);
                    return Err(Stop::Changed(format!(
                        "the view `{name}` keeps its totals after an erasure, because the topic `{topic}` lacks other records of them"
                    )));
                }
                Loss::Counted => {
                    format!("it must be computed again, but the topic `{topic}` lacks records of its old totals")
                }
                Loss::Unread { partition, offset } => format!(
                    "the topic `{topic}` has lost records that the view has not read, from offset {offset} of partition {partition}"
                ),
            };

            if !self.job.accepts_data_loss {
                let remedy = "To continue without these records, run it once with --accept-data-loss";
                return Err(Stop::failed(format!("{lack}. {remedy}")).about_view(name));
            }
            (self.job.say)(&format!("The view `{name}` accepts a loss: {lack}."));
        }
        Ok(())
    }

    async fn commit(&mut self, writer: &mut Writer) -> Result<()> {
        self.store.configure().await?;
        if !self.has_committed {
            self.register().await?;
        }

        self.write(writer).await?;
        if !std::mem::replace(&mut self.has_committed, true) {
            self.memory.shapes.clear();
            self.memory.last_message.clear();
            self.erase_old_rows(writer).await?;
        }

        if std::mem::take(&mut self.is_renewal_due) {
            self.commit_group_offsets().await?;
        }
        let has_caught_up = self.store.outputs.iter().all(|it| it.mark.as_of_ms.is_some() && it.mark.cause.is_none());
        if has_caught_up && !self.memory.has_caught_up {
            self.store.wait_for_markers().await?;
            self.memory.has_caught_up = true;
            (self.job.say)(&format!("The views of `{}` are current.", self.job.file));
        }
        Ok(())
    }

    /// Lets erasures wait for the views. It follows the first step, so that a refused query leaves no topic.
    async fn register(&mut self) -> Result<()> {
        let cluster = &mut self.store.cluster;
        for view in &self.job.views {
            for input in BTreeSet::from_iter(self.job.local_inputs(view)) {
                cluster
                    .register_copy(input, &view.name)
                    .await
                    .map_err(|error| Stop::from(error).about_view(&view.name))?;
            }
        }

        // The session can have read the records of an erasure that was pending or unknown at its start.
        for erasure in cluster.erasures(false).await? {
            let listed = Vec::from_iter(erasure.places.iter().flat_map(|place| &place.views).map(|it| &it.name));
            let passes = |view: &View| {
                self.job.local_inputs(view).any(|it| erasing::is_in(&erasure, it)) && !listed.contains(&&view.name)
            };
            if !self.erasure_ids.contains(&erasure.request.erasure_id) && self.job.views.iter().any(passes) {
                return Err(Stop::Temporary("an erasure does not wait for a new view yet".to_owned()));
            }
        }
        Ok(())
    }

    /// Writes all rows of the views that an erasure has reached, and removes their older records.
    /// The commit before it has the tombstones, whose keys must not stay either.
    async fn erase_old_rows(&mut self, writer: &mut Writer) -> Result<()> {
        let mut erased = Vec::new();
        for (index, output) in self.store.outputs.iter_mut().enumerate() {
            if let Some(cause) = output.erased.unfinished {
                output.changed = output.rows.keys().cloned().collect();
                erased.push((index, output.end, cause));
            }
        }
        if erased.is_empty() {
            return Ok(());
        }

        self.write(writer).await?;
        self.store.wait_for_markers().await?;

        for (index, start, cause) in erased {
            let Live { view, erasure_ids, .. } = &self.views[index];
            let own_id = erasing::erase_below(&mut self.store.cluster, &view.name, start, cause).await;
            let own_id = own_id.map_err(|stop| stop.about("cannot erase its old rows").about_view(&view.name))?;
            self.memory.cleanings.await_erasure(&view.name, erasure_ids, own_id);
            self.store.outputs[index].erased.unfinished = None;
        }

        // The views on these views soon end the session, and the next one must not erase again.
        self.write(writer).await
    }

    /// Commits the changed rows, and the progress of all views.
    async fn write(&mut self, writer: &mut Writer) -> Result<()> {
        let marks = self.marks();
        writer.commit(self.store, marks).await?;
        self.committed_at = Instant::now();
        Ok(())
    }

    fn marks(&mut self) -> Vec<Mark> {
        let input_ages = self.input_ages();
        let mut marks = Vec::<Mark>::new();
        for (live, output) in self.views.iter().zip(&self.store.outputs) {
            let mut ages = Vec::from_iter(live.waits.iter().map(|cause| (None, Some(cause.clone()))));
            let mut totals = None;
            for origin in &live.origins {
                ages.push(match *origin {
                    Origin::View(index) => (marks[index].as_of_ms, marks[index].cause.clone()),
                    Origin::Input(index) => {
                        totals = live.tally.as_ref().and_then(|tally| self.totals(index, tally));
                        input_ages[index].clone()
                    }
                });
            }

            let as_of_ms = ages.iter().map(|(as_of_ms, _)| *as_of_ms).min().flatten();
            let cause = ages.into_iter().find_map(|(_, cause)| cause).or_else(|| self.survey_failure.clone());
            let state = State {
                query: live.view.digest(),
                now_ms: self.now_ms,
                totals,
                checksum: Some(output.checksum),
                erased: output.erased,
                fields: live.fields.clone(),
            };
            marks.push(Mark {
                as_of_ms,
                cause,
                state: Some(serde_json::to_vec(&state).expect("a state is JSON").into()),
            });
        }
        marks
    }

    fn input_ages(&mut self) -> Vec<(Option<i64>, Option<String>)> {
        self.inputs.iter_mut().zip(&self.fetcher.topics).map(|(input, topic)| input.as_of(&topic.cursors)).collect()
    }

    fn totals(&self, index: usize, tally: &Tally) -> Option<(Counted, Shape)> {
        let ends = self.fetcher.topics[index].cursors.iter().map(|cursor| cursor.position).collect();
        Some((Counted { ends, ..tally.counted.clone() }, Shape::of(&self.inputs[index].events.as_ref()?.lines.rows)))
    }

    /// Tells the readers why no step ends.
    async fn hold(&mut self, writer: &mut Writer) -> Result<()> {
        let mut causes =
            self.input_ages().into_iter().filter_map(|(_, cause)| cause).chain(self.survey_failure.clone());
        let cause = if self.has_committed { causes.next() } else { Some(CATCHING_UP.to_owned()) };
        writer.hold(self.store, cause.as_deref()).await?;
        self.committed_at = Instant::now();
        Ok(())
    }

    /// Only `yeoul lag` and compaction use them, so they need no transaction.
    async fn commit_group_offsets(&mut self) -> Result<()> {
        let mut offsets = Vec::new();
        for topic in &self.fetcher.topics {
            let partitions = (0..).map(|partition| TopicPartition::new(topic.name.as_str(), partition));
            offsets.extend(partitions.zip(topic.cursors.iter().map(|cursor| cursor.position.rewound().offset)));
        }
        if offsets == self.group_offsets.0 && self.group_offsets.1.elapsed() < OFFSETS_INTERVAL {
            return Ok(());
        }

        let group = self.job.group();
        let committed = self.fetcher.cluster().alter_group_offsets(&group, &offsets).await;
        committed.map_err(|error| Stop::from(error).about(format_args!("cannot commit to the group `{group}`")))?;
        self.group_offsets = (offsets, Instant::now());
        Ok(())
    }
}

/// Returns the tallies of an input's totals.
fn tallies<'a>(views: &'a mut [Live], index: usize) -> impl Iterator<Item = &'a mut Tally> {
    views.iter_mut().filter(move |live| live.origins[0] == Origin::Input(index)).flat_map(|live| &mut live.tally)
}
