//! Requests a commit from the process that fills a table.
//!
//! Only the verdict passes between the processes. The caller's login stays here, and the table comes from the store.

use std::io;
use std::time::{Duration, Instant};

use client::http::{Endpoint, Url};
use futures::future::join_all;
use tokio::time::sleep;

use super::loading::{Freshness, wait_for_commit};
use crate::group::plan::Contact;
use crate::topics::{DISCOVERY_INTERVAL, Workers};
use crate::worker::WAIT_MAX;

/// Returns the owner's verdict after a commit, or at once if it only `peeks`. `None` if no other process has the topic.
pub async fn ask(topic: &str, peeks: bool, workers: &Workers) -> Option<Result<Freshness, String>> {
    let owner = workers.elsewhere.lock().get(topic)?.clone();
    let Some(owner) = owner else { return Some(Err("the lake processes are dividing the topics".to_owned())) };

    let failed =
        |why| format!("the process that fills the table does not answer at its --advertised-url {}: {why}", owner.url);
    let action = if peeks { "peek" } else { "commit" };
    Some(request(&owner, action, topic, workers).await.map_err(failed))
}

/// Checks the addresses of the other processes, so that the log warns before a query fails. Never returns.
pub async fn watch(workers: &Workers) {
    loop {
        sleep(DISCOVERY_INTERVAL).await;
        let peers = workers.group.plan.borrow().clone().unwrap_or_default().peers;
        let problems = join_all(peers.iter().map(|peer| problem_of(&peer.contact, workers))).await;
        *workers.peer_problems.lock() = problems.into_iter().flatten().collect();
    }
}

async fn problem_of(peer: &Contact, workers: &Workers) -> Option<String> {
    let why = request(peer, "ping", "", workers).await.err()?;
    Some(format!(
        "queries can fail, because the lake process at {} does not answer. If it runs, correct its \
         --advertised-url. The error: {why}",
        peer.url
    ))
}

async fn request(owner: &Contact, action: &str, topic: &str, workers: &Workers) -> io::Result<Freshness> {
    let url = Url::parse(&format!("{}/owner/{}/{action}/{topic}", owner.url, owner.id));
    let url = url.ok_or(io::ErrorKind::InvalidInput)?;
    let commit_wait = if action == "peek" { Duration::ZERO } else { WAIT_MAX };
    let timeout = Duration::from_secs(1) + commit_wait;
    let endpoint = Endpoint { url, timeout, ..workers.peer_client.clone() };
    let response = endpoint.get_as(&format!("Bearer {}", workers.group.secret).into()).await?;
    Ok(serde_json::from_slice(&response.success()?)?)
}

/// Answers [`ask`]. `None` for another path, a caller outside the group, or a table that this process does not fill.
pub async fn answer(path: &str, authorization: &str, workers: &Workers) -> Option<Freshness> {
    let asked = Instant::now();
    let ["", "owner", id, action, topic] = Vec::from_iter(path.split('/'))[..] else { return None };
    let is_peer = workers.group.plan.borrow().as_ref()?.has_peer(authorization.strip_prefix("Bearer ")?);
    // The owner's address can lead to another process.
    if !is_peer || id != workers.group.contact.id {
        return None;
    }

    match action {
        "ping" => Some(Freshness::default()),
        "peek" => workers.get(topic).map(|worker| Freshness::without_commit(&worker.status.borrow())),
        _ => wait_for_commit(topic, asked, workers).await.map(|status| Freshness::of(&status, asked)),
    }
}
