//! Runs an operation of `admin` for the viewer.

use client::Cluster;
use tokio::runtime::Handle;

use crate::prelude::*;

/// Uses a thread for blocking work. So the operation may hash a password or scan records, and a closed browser cannot
/// stop it halfway.
pub(crate) async fn run<T: Send + 'static>(
    cx: &Context,
    operation: impl AsyncFnOnce(Cluster) -> T + Send + 'static,
) -> Result<T> {
    let cluster = cx.cluster();
    let task = tokio::task::spawn_blocking(move || Handle::current().block_on(operation(cluster)));
    task.await.map_err(|error| Error::unavailable(error.to_string()))
}
