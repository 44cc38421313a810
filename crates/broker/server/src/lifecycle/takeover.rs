//! `--take-over`: one of two voters continues alone.
//! `docs/internals/decisions/replication.md#the-takeover` has the reasons.
//!
//! 1. [`Takeover::run`] changes the metadata log before the node joins the quorum.
//! 2. The broker registers as usual. The controller elects it where it has all committed records, and [`report`] lists
//!    the rest.
//! 3. [`end_when_complete`] removes the mark after the other machine has returned.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use client::ClientOptions;
use futures::future::join_all;
use metadata::Index;
use quorum::{QuorumSettings, Survivor};
use storage::files::{names, set_marker};
use tokio::time::sleep;

use super::assembly::Assembly;
use crate::membership::{stored_epoch, voters};
use crate::node::outgoing::Route;
use crate::node::{Node, StartError};

/// Long enough for TCP to repeat a lost packet.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// The interval at which the controller checks whether the takeover can end.
const END_INTERVAL: Duration = Duration::from_millis(250);

/// The steps before a node joins the quorum. They block on the disk.
pub(super) struct Takeover<'a>(pub(super) &'a Assembly<'a>);

impl Takeover<'_> {
    /// Takes over if the flag is new. After a crash, the same flag continues the takeover.
    pub(super) async fn run(&self) -> Result<(), StartError> {
        match (self.0.options.takes_over, self.0.host.disk.exists(&self.flag_file())) {
            (true, false) => {
                // The file comes last. Otherwise, a crash in between would make the next start ignore the flag.
                self.take_over().await?;
                self.set_flag_used(true)?;
            }
            (true, true) => tracing::warn!(
                hint = "remove the flag. For another takeover, first start this node once without it",
                "ignoring --take-over, because this node has already taken over with this flag"
            ),
            (false, true) => self.set_flag_used(false)?,
            (false, false) => {}
        }
        Ok(())
    }

    async fn take_over(&self) -> Result<(), StartError> {
        let Assembly { host, config, directories, .. } = self.0;
        let metadata = directories.metadata();
        let survivor = Survivor::load(host.clone(), &metadata.dir, QuorumSettings::of(config, metadata.id))?;
        if survivor.voters == [config.node.id] && survivor.image().features.is_taken_over() {
            return Ok(());
        }

        let (other, addresses) = survivor.other_voter().map_err(refusal)?;
        let answers = join_all(addresses.iter().map(|address| voters::may_run(address, self.probe_options()))).await;
        if let Some((address, _)) = addresses.iter().zip(answers).find(|(_, answers)| *answers) {
            return Err(refusal(format!(
                "node {other} still answers at {address}. If it works, start this node without --take-over. Otherwise switch that \
                 machine off first"
            )));
        }

        survivor.take_over(&self.0.endpoints(), stored_epoch::previous(directories) >= 0)?;
        tracing::warn!("took over from node {other}: this node is now the only voter");
        Ok(())
    }

    fn probe_options(&self) -> ClientOptions {
        ClientOptions {
            sockets: Arc::clone(&self.0.sockets),
            security: self.0.outgoing.security(Route::Controller),
            connect_timeout: PROBE_TIMEOUT,
            request_timeout: PROBE_TIMEOUT,
            ..Default::default()
        }
    }

    fn flag_file(&self) -> PathBuf {
        self.0.config.node.metadata_log_dir.join(names::TAKEN_OVER)
    }

    fn set_flag_used(&self, is_used: bool) -> Result<(), StartError> {
        Ok(set_marker(&*self.0.host.disk, &self.flag_file(), is_used).map_err(storage::StorageError::from)?)
    }
}

fn refusal(reason: String) -> StartError {
    StartError::Join(format!("cannot take over: {reason}"))
}

/// Logs the consequences of a takeover at each start of the survivor. Its broker must be unfenced.
pub(super) fn report(node: &Node) {
    let image = &node.quorum.image().image;
    if !image.features.is_taken_over() || !node.quorum.is_only_voter() {
        return;
    }
    tracing::warn!(
        hint = "start the other machine with `yeoul server FILE --replace`, and never with --take-over",
        "after the takeover, min.insync.replicas counts as 1: new records can be on a single disk"
    );

    let mut offline = BTreeMap::<_, Vec<_>>::new();
    for (topic, number, _) in image.topics.indexed(Index::Leaderless) {
        offline.entry(&topic.name).or_default().push(format!("{}-{number}", topic.name));
    }
    for names in offline.values() {
        tracing::error!(
            hint = "they return with the other machine. If its disk is lost, see docs/how-to/operate/two-brokers.md#continue-on-one-of-two-machines",
            "these partitions stay offline, because this node may lack their records: {}",
            names.join(", ")
        );
    }
}

/// Removes the mark of a takeover as soon as the rules allow it. Only the active controller can commit the change.
pub(super) async fn end_when_complete(node: Arc<Node>) {
    let mut published = node.published.clone();
    while published.wait_for(|published| published.image.features.is_taken_over()).await.is_ok() {
        let is_only_voter = node.quorum.is_only_voter();
        let ended = node.commit(|context, _| controller::end_takeover(context.image, is_only_voter)).await;
        if ended.is_ok_and(|ended| ended.reply) {
            tracing::info!("the takeover has ended: the replicas are in sync, and min.insync.replicas applies again");
        }
        sleep(END_INTERVAL).await;
    }
}
