//! Metrics of the background jobs.

use metadata::Image;

use super::family::{Family, Value};
use crate::node::Scheduler;

/// Returns the last success of each periodic job.
pub(super) fn of_scheduler(scheduler: &Scheduler) -> Family {
    let mut family = Family::gauge(
        "yeoul_job_last_success_timestamp_seconds",
        "Time of the last success of a periodic job, in seconds since 1970. 0 before the first one",
    );
    for (name, time_ms) in scheduler.last_successes() {
        // Prometheus sets the label `job` itself.
        family.add(vec![("job_name", name)], Value::whole(time_ms / 1_000));
    }
    family
}

/// Returns the pending erasures of the whole cluster.
pub(super) fn of_erasures(image: &Image, now_ms: i64) -> [Family; 2] {
    let pending = || image.erasures.iter().filter(|erasure| erasure.completed_ms.is_none());
    let since_ms = pending().map(|erasure| erasure.request.time_ms).fold(now_ms, i64::min);
    let count = Family::gauge("yeoul_erasures_pending", "Erasures that a node or a table has not confirmed");
    let age = Family::gauge("yeoul_erasure_oldest_pending_seconds", "Age of the oldest pending erasure, or 0");
    [
        count.with(Vec::new(), Value::whole(pending().count())),
        age.with(Vec::new(), Value::whole(now_ms.saturating_sub(since_ms) / 1_000)),
    ]
}
