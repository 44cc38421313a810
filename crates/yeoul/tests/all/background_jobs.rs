//! Checks that the scheduler starts all background jobs of the server.

use std::fs;
use std::path::Path;

use crate::repository::rust_files;

/// The modules that start their own tasks.
const OWNERS: &[&str] = &[
    "node/scheduler.rs",
    // Listeners and connections.
    "network/listener.rs",
    "monitoring/http/serve.rs",
    "monitoring/inspection/sockets.rs",
    // The work for a request, which outlasts a closed connection.
    "api/topics/automatic_topics.rs",
    "coordinators/groups/resolver.rs",
    "coordinators/groups/share_state.rs",
    "coordinators/share/state_channel.rs",
    "coordinators/topic_creation.rs",
    "monitoring/changes/mod.rs",
    "monitoring/inspection/login.rs",
    "schemas/mod.rs",
    // A partition or a log directory answers its waiting requests, also during the shutdown.
    "coordinators/share/deliveries.rs",
    "coordinators/shell/leadership.rs",
    "log_dirs/acknowledgements.rs",
    "log_dirs/writes_in_place.rs",
    // Requests to other nodes, for which the caller waits.
    "monitoring/metrics/lag/mod.rs",
    "monitoring/sampling/round.rs",
    "partitions/moves.rs",
];

#[test]
fn only_requests_have_tasks_outside_the_scheduler() {
    for path in rust_files(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../broker/server/src")) {
        let text = fs::read_to_string(&path).expect("a source file is text");
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        let spawns = ["tokio::spawn(", "task::spawn(", "runtime.spawn(", "JoinSet"].iter().any(|it| code.contains(it));
        let is_allowed = path.ends_with("tests.rs") || OWNERS.iter().any(|owner| path.ends_with(owner));
        assert!(!spawns || is_allowed, "{} must start its jobs with the scheduler", path.display());
    }
}
