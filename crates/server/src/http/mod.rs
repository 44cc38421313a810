//! The HTTP endpoints for operators: metrics, health and cache contents. There is no authentication.
//!
//! | path | response |
//! |---|---|
//! | `/metrics` | all metrics as OpenMetrics text |
//! | `/health/live` | 200 while the process responds |
//! | `/health/ready` | 200 while the broker serves clients, otherwise 503 with the reasons |
//! | `/cache` | JSON: the location of each partition's bytes, and the sources of each reader |

mod routes;
mod serve;

pub(crate) use routes::router;
pub(crate) use serve::HttpListener;
