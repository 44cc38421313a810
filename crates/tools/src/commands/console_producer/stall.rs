//! Tells the user when the cluster acknowledges nothing, and then lets the first signal end the command.

use std::cell::Cell;
use std::time::Duration;

use tokio::time::sleep;

use crate::terminal::failure::{Failure, say};
use crate::terminal::interrupt::Interrupt;
use crate::terminal::units::counted;

/// The time without a result after which the cluster counts as stalled, in addition to `linger.ms`.
const PATIENCE: Duration = Duration::from_secs(2);
const CHECK_EVERY: Duration = Duration::from_millis(250);

/// The counts of a run.
#[derive(Default)]
pub struct Counts {
    /// The lines that the command has started to send.
    pub lines: Cell<u64>,
    /// The lines whose record is acknowledged or has failed.
    pub results: Cell<u64>,
}

/// Returns only if a signal has arrived while records wait for a stalled cluster.
/// `describe` is the command that shows the topic.
pub async fn watch(counts: &Counts, linger: Duration, describe: &str, mut interrupt: Interrupt) -> Failure {
    let mut results = 0;
    let mut waited = Duration::ZERO;
    let mut exit_code = None;
    let mut has_warned = false;
    loop {
        tokio::select! {
            code = interrupt.exit_code() => exit_code = Some(code),
            () = sleep(CHECK_EVERY) => waited += CHECK_EVERY,
        }

        let waiting = (counts.lines.get() - counts.results.get()) as usize;
        if waiting == 0 || counts.results.get() != results {
            results = counts.results.get();
            waited = Duration::ZERO;
            has_warned = false;
        }
        if waited < linger + PATIENCE {
            continue;
        }

        let records = counted(waiting, "record");
        if let Some(code) = exit_code {
            say(format_args!("Stopped with {records} not acknowledged. The topic may or may not have them."));
            return Failure::Interrupted(code);
        }
        if !has_warned {
            has_warned = true;
            say(format_args!(
                "Waiting for the cluster to acknowledge {records}. Ctrl-C gives up. \
                 To see the leaders and the replicas in sync: {describe}"
            ));
        }
    }
}
