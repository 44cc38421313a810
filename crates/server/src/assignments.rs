//! Reports this broker's log directories to the controller: replica assignments, offline directories, cordoned directories.

use std::sync::Arc;
use std::time::Duration;

use controller::{Assignment, Context, Decision};
use quorum::watch;
use tokio::sync::mpsc;

use crate::Broker;

/// The delay before a failed report is retried.
const RETRY: Duration = Duration::from_secs(1);

/// A change of the log directories.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    /// A replica was assigned to a log directory.
    Assigned(Assignment),
    /// A log directory went offline.
    Offline,
    /// The set of cordoned directories may have changed.
    Cordoned,
}

/// The changes to report to the controller.
#[derive(Debug, Default)]
struct Changes {
    assignments: Vec<Assignment>,
    offline: bool,
    cordoned: bool,
}

impl Changes {
    fn add(&mut self, event: Event) {
        match event {
            Event::Assigned(assignment) => self.assignments.push(assignment),
            Event::Offline => self.offline = true,
            Event::Cordoned => self.cordoned = true,
        }
    }
}

/// Reports changes until the broker stops. Sends the reason to `fatal` if a failure requires the broker to stop.
pub(crate) async fn run(
    broker: Arc<Broker>,
    mut events: mpsc::UnboundedReceiver<Event>,
    fatal: watch::Sender<Option<String>>,
) {
    let mut stopping = broker.stopping.clone();
    loop {
        let mut changes = Changes::default();
        tokio::select! {
            biased;
            event = events.recv() => match event {
                Some(event) => changes.add(event),
                None => return,
            },
            _ = stopping.wait_for(|stopping| *stopping) => return,
        }
        while let Ok(event) = events.try_recv() {
            changes.add(event);
        }
        if let Some(error) = broker.directories.fatal_failure().filter(|_| changes.offline) {
            fatal.send_replace(Some(format!(
                "{error}; the broker cannot run without this log directory: repair or replace the disk and start the broker again"
            )));
            return;
        }
        tokio::select! {
            biased;
            () = report(&broker, changes) => {}
            _ = stopping.wait_for(|stopping| *stopping) => return,
        }
    }
}

async fn report(broker: &Broker, changes: Changes) {
    while let Err(error) = try_report(broker, &changes).await {
        // The controller cannot commit a change without the metadata log directory.
        if broker.directories.fatal_failure().is_some() {
            return;
        }
        tracing::warn!(error, "cannot report the log directories to the controller; retrying");
        tokio::time::sleep(RETRY).await;
    }
}

async fn try_report(broker: &Broker, changes: &Changes) -> Result<(), String> {
    let (id, epoch) = (broker.node_id, broker.epoch());
    if changes.offline {
        let online = broker.directories.online_ids();
        let decide = |context: &Context<'_>| controller::set_online_directories(context, id, epoch, &online);
        let count = change(broker, decide).await?;
        tracing::warn!(partitions = count, "partitions in offline log directories have no leader");
    }
    if !changes.assignments.is_empty() {
        change(broker, |context| controller::assign_directories(context, id, epoch, &changes.assignments)).await?;
    }
    if changes.cordoned {
        let cordoned = broker.directories.ids_of(&broker.config().logs.cordoned_dirs);
        change(broker, |context| controller::cordon_directories(context.image, id, epoch, &cordoned)).await?;
    }
    Ok(())
}

/// Lets the controller decide a change. A rejected change is logged and not retried.
async fn change<R: Send + Default>(
    broker: &Broker,
    decide: impl FnOnce(&Context<'_>) -> Decision<Result<R, controller::Refusal>> + Send,
) -> Result<R, String> {
    match broker.change(|context, _| decide(context)).await {
        Ok(Ok(reply)) => Ok(reply),
        Ok(Err(refusal)) => {
            tracing::error!(reason = refusal.message, "the controller rejected the report about the log directories");
            Ok(R::default())
        }
        Err(error) => Err(error.to_string()),
    }
}
