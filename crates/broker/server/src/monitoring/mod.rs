//! What operators see of a broker: metrics, health checks and the data of the console.
//!
//! | module | task |
//! |---|---|
//! | [`http`], `status` | the HTTP listener, and the stage of the broker that it shows |
//! | `metrics`, `caches` | collect the metrics for a request |
//! | [`inspection`] | the console's access to the broker |
//! | `sampling`, `changes` | the console's sample, and its list of recent changes |

pub(crate) mod caches;
pub(crate) mod changes;
pub mod http;
pub mod inspection;
pub(crate) mod metrics;
pub(crate) mod sampling;
pub(crate) mod status;
