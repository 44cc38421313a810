//! Notices that the cluster has replaced a silent broker.
//! Such a broker closes no connection, so only the other brokers can tell.

use std::future::pending;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use protocol::ApiKey;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::current::{ask, metadata_request};
use super::known::Known;
use super::{ClientOptions, Cluster};
use crate::connection::{Connection, locked};
use crate::error::ClientError;

/// A response is overdue after this time, besides the time for which the broker may hold the request.
const OVERDUE_AFTER: Duration = Duration::from_millis(750);
/// The pause between two metadata requests to one broker.
const ASK_EVERY: Duration = Duration::from_millis(500);

/// Asks the other brokers about the broker of a connection, while a response is overdue.
#[derive(Debug)]
pub(crate) struct BrokerWatch {
    address: String,
    options: ClientOptions,
    known: Arc<Mutex<Known>>,
    overdue_after: Duration,
    /// One request asks for all requests of the connection.
    turn: tokio::sync::Mutex<()>,
}

impl Cluster {
    /// Prepares a connection to a broker that may hold requests for `wait_max`.
    pub(super) fn watch(&self, address: &str, wait_max: Duration) -> Arc<BrokerWatch> {
        Arc::new(BrokerWatch {
            address: address.to_owned(),
            options: self.options.clone(),
            known: self.known.clone(),
            overdue_after: wait_max + OVERDUE_AFTER,
            turn: tokio::sync::Mutex::default(),
        })
    }
}

impl BrokerWatch {
    /// Opens the connection. This attempt and each later request time out when the cluster has fenced the broker.
    pub(super) async fn open(self: Arc<Self>) -> Result<Connection, ClientError> {
        let begun = Instant::now();
        tokio::select! {
            biased;
            opened = Box::pin(Connection::open(&self.address, self.options.clone())) => Ok(opened?.watched_by(Some(self.clone()))),
            () = fenced(Some(&self)) => Err(ClientError::TimedOut { api: ApiKey::API_VERSIONS.name(), after: begun.elapsed() }),
        }
    }

    /// Returns when the broker at this address reports the fence.
    /// The box ends a cycle of types, because requests contain their watch.
    fn await_report(self: Arc<Self>, address: String) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(async move {
            while self.keep_asking(&address).await.is_err() {
                sleep(ASK_EVERY).await;
            }
            locked(&self.known).preferred = Some(address);
        })
    }

    async fn keep_asking(&self, address: &str) -> Result<(), ClientError> {
        let connection = Connection::open(address, self.options.clone()).await?;
        // The leader epochs of a topic expose outdated metadata.
        let request = metadata_request(Some(locked(&self.known).any_topic().as_slice()), false);
        loop {
            let answer = ask(&connection, &request, self.options.request_timeout).await?;
            if locked(&self.known).shows_fenced(&answer, &self.address) {
                return Ok(());
            }
            sleep(ASK_EVERY).await;
        }
    }
}

/// Waits until a response is overdue, and then until the cluster has fenced the broker.
/// For a broker that is only slow, it never returns.
pub(crate) async fn fenced(watch: Option<&Arc<BrokerWatch>>) {
    let Some(watch) = watch else { return pending().await };
    // Only another broker can report the fence.
    if locked(&watch.known).brokers.len() <= 1 {
        return pending().await;
    }

    sleep(watch.overdue_after).await;
    let _turn = watch.turn.lock().await;

    let others = locked(&watch.known).brokers.clone().into_values().filter(|address| *address != watch.address);
    let mut reports: JoinSet<()> = others.map(|address| watch.clone().await_report(address)).collect();
    if reports.join_next().await.is_none() {
        pending().await
    }
}
