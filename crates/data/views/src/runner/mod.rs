//! Keeps the views of a file equal to their SELECTs. `docs/internals/decisions/views.md` has the reasons.
//!
//! The runner is a series of sessions. Each begins with nothing but the topics, so one path handles a restart, a dead
//! DuckDB, a new partition, a changed type, a truncation and an erasure.
//!
//! 1. `store` fences other runners, and reads the views' rows and states. `start` decides where each view continues.
//! 2. `fetcher` follows the inputs, and each `cursor` releases a transaction's batches at its marker.
//! 3. `input` passes the records as `lines` to the `engine`: events for totals, and `current` values for other views.
//! 4. In a step, each `live` view runs its query, and `schema` turns the result into rows, or merges it into them.
//! 5. `store` commits the changed rows and the progress of all views in one transaction.
//! 6. A `survey` each second dates the views, and ends the session if its inputs have changed. `erasing` uses it too.

mod current;
mod cursor;
mod engine;
mod erasing;
mod fetcher;
mod fields;
mod input;
mod lines;
mod live;
mod metrics;
mod schema;
mod session;
mod start;
mod stop;
mod store;
mod survey;
mod tally;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::pin::{Pin, pin};
use std::time::{Duration, Instant};

use client::Cluster;
use client::reading::{Remote, Snapshot};
use protocol::view::GROUP_PREFIX;
use sql::shape::Shape;
use tokio::time::{sleep, timeout};

use crate::definition::View;
use engine::Engine;
use erasing::Cleanings;
pub use metrics::Metrics;
use session::Session;
use stop::Stop;
use store::{Store, Writer};

const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The limit for the last commit of a session.
const LAST_COMMIT_TIMEOUT: Duration = Duration::from_secs(3);
/// A standby takes over after this time without a commit. It doubles for a runner that is soon fenced again.
const SILENCE_MIN: Duration = Duration::from_secs(5);
const STANDBY_INTERVAL: Duration = Duration::from_secs(1);
/// `now()` waits for a clock that is at most this far behind it.
const CLOCK_SKEW_MS_MAX: i64 = 10_000;

/// A file of views, and all that its runner needs.
pub struct Job {
    /// The name of the file, without its folder and its extension.
    pub file: String,
    /// Each after the views that it reads.
    pub views: Vec<View>,
    /// The views that belong to the file's name, but that it no longer defines.
    pub former_views: Vec<String>,
    /// The cluster of the views.
    pub cluster: Cluster,
    /// The cluster of the inputs, if it is another one.
    pub source: Option<Cluster>,
    /// The schemas of the inputs.
    pub registry: formats::remote::Client,
    /// DuckDB's program.
    pub duckdb: PathBuf,
    /// Whether totals continue without records that their input has lost.
    pub accepts_data_loss: bool,
    /// Receives the figures.
    pub metrics: Metrics,
    /// Prints a line for the operator.
    pub say: fn(&str),
}

/// What a session passes on to the next. A new process finds all of it again.
#[derive(Default)]
struct Memory {
    /// By topic, the columns that a session has found at the end of the events.
    shapes: BTreeMap<String, Shape>,
    cleanings: Cleanings,
    has_caught_up: bool,
    last_message: String,
}

impl Memory {
    fn say_once(&mut self, job: &Job, message: String) {
        if message != self.last_message {
            (job.say)(&message);
            self.last_message = message;
        }
    }
}

impl Job {
    /// Keeps the views current until `interrupt` is ready. It waits for absent brokers.
    ///
    /// # Errors
    /// A message about what only the user can repair. It can have values of records.
    pub async fn run(&self, interrupt: impl Future<Output = ()>) -> Result<(), String> {
        let mut interrupt = pin!(interrupt);
        let mut memory = Memory::default();
        let mut silence = SILENCE_MIN;
        let mut was_standby = false;
        loop {
            let began = Instant::now();
            let Some(stop) = self.session(&mut memory, was_standby, interrupt.as_mut()).await else { return Ok(()) };
            self.metrics.add_restart();

            let pause = async {
                match stop {
                    Stop::Failed { .. } => return Err(stop.to_string()),
                    Stop::Changed(cause) => (self.say)(&format!("Reading the inputs again: {cause}.")),
                    Stop::Temporary(cause) => {
                        memory.say_once(self, format!("Trying again: {}.", cause.trim_end_matches('.')));
                        sleep(RETRY_PAUSE).await;
                    }
                    Stop::Fenced => {
                        let is_contested = was_standby && began.elapsed() < 4 * silence;
                        silence = if is_contested { 2 * silence } else { SILENCE_MIN };
                        self.stand_by(silence).await;
                        was_standby = true;
                        memory.has_caught_up = false;
                    }
                }
                Ok(())
            };
            tokio::select! {
                paused = pause => paused?,
                () = &mut interrupt => return Ok(()),
            }
        }
    }

    /// Computes the views once, and writes nothing. Returns false if an input is empty, so that a query is untried.
    ///
    /// # Errors
    /// Why a runner would stop or wait now. It can have values of records.
    pub async fn check(&self) -> Result<bool, String> {
        let mut memory = Memory::default();
        loop {
            let checked = async {
                let mut store = Store::find(self, false).await?.load().await?;
                Session::check(self, &mut memory, &mut store).await
            };
            match checked.await {
                Err(Stop::Changed(_)) => {}
                checked => return checked.map_err(|stop| stop.to_string()),
            }
        }
    }

    /// Returns `None` after the interrupt.
    async fn session(
        &self,
        memory: &mut Memory,
        was_standby: bool,
        mut interrupt: Pin<&mut impl Future<Output = ()>>,
    ) -> Option<Stop> {
        let open = async {
            let store = Store::find(self, was_standby).await?;
            // No other runner commits after this.
            let writer = Writer::start(self).await?;
            Ok::<_, Stop>((store.load().await?, writer))
        };
        let (mut store, mut writer) = tokio::select! {
            opened = open => match opened {
                Ok(opened) => opened,
                Err(stop) => return Some(stop),
            },
            () = &mut interrupt => return None,
        };
        let stop = tokio::select! {
            Err(stop) = Session::run(self, memory, &mut store, &mut writer) => Some(stop),
            () = &mut interrupt => None,
        };

        let cause = match &stop {
            Some(Stop::Fenced) => return stop,
            Some(Stop::Failed { cause, .. } | Stop::Temporary(cause)) => Some(cause.as_str()),
            Some(Stop::Changed(_)) | None => None,
        };
        // This also notices a runner that has taken over meanwhile, so that the next session does not fence it.
        match (timeout(LAST_COMMIT_TIMEOUT, writer.hold(&mut store, cause)).await, stop) {
            (Ok(Err(Stop::Fenced)), Some(Stop::Changed(_) | Stop::Temporary(_))) => Some(Stop::Fenced),
            (_, stop) => stop,
        }
    }

    /// Waits until no runner has committed for this time.
    async fn stand_by(&self, silence: Duration) {
        (self.say)(&format!(
            "Another runner has taken over. This one stands by, and continues after {silence:?} of silence."
        ));
        self.metrics.set_standby(true);

        let mut remote = Remote::new(&self.cluster);
        let mut last = (None, Instant::now());
        while last.1.elapsed() < silence {
            sleep(STANDBY_INTERVAL).await;
            let extents = Snapshot::take(&mut remote, &self.views[0].name, None).await.ok().map(|it| it.extents);
            if extents != last.0 {
                last = (extents, Instant::now());
            }
        }
        self.metrics.set_standby(false);
    }

    fn source(&self) -> &Cluster {
        self.source.as_ref().unwrap_or(&self.cluster)
    }

    /// Returns the runner's group, which is also its transactional id.
    pub fn group(&self) -> String {
        format!("{GROUP_PREFIX}{}", self.file)
    }

    /// Returns the topics that a view reads in its own cluster.
    fn local_inputs<'a>(&self, view: &'a View) -> impl Iterator<Item = &'a str> + use<'a> {
        let has_source = self.source.is_some();
        view.inputs.iter().filter(move |input| input.is_view || !has_source).map(|input| input.topic.as_str())
    }
}

/// Returns the single text of a SELECT in a DuckDB without tables.
///
/// # Errors
/// A message if DuckDB does not start, or rejects the SELECT.
pub async fn ask(duckdb: &Path, select: &str) -> Result<String, String> {
    let answer = async { Engine::start(duckdb).await?.query(&format!("SELECT to_json([#1]) FROM ({select});")).await };
    let line = answer.await.map_err(|stop| stop.to_string())??;
    let [text]: [String; 1] = serde_json::from_str(&line).map_err(|error| error.to_string())?;
    Ok(text)
}
