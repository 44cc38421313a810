//! Metrics of the background jobs.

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
