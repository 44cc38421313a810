//! `yeoul-lake`: writes Kafka topics to Apache Iceberg tables, and serves the tables through a REST catalog.
//!
//! # A query of a table
//!
//! 1. An engine loads the table from the `catalog`, which wakes the topic's `worker`.
//! 2. The worker reads up to the last stable offsets. `rows` (pure) adds or widens columns, and encodes a Parquet file.
//! 3. `table` (pure) plans the snapshot, and `writer` commits it together with the offsets. Then the catalog responds.

mod accepting;
mod arguments;
mod catalog;
mod dropping;
mod erasures;
mod error;
mod flags;
mod group;
mod iceberg;
mod offsets;
mod priority;
mod reader;
mod registration;
mod rows;
mod settings;
mod store;
mod table;
mod topics;
mod upsert;
mod worker;
mod writer;

use std::error::Error;
use std::io::{self, Write};
use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use clap::error::ErrorKind;
use client::{ClientOptions, Cluster, REPORT_CLIENT_ID};
use rustix::fs::Mode;
use rustix::process::umask;
use tokio::signal::unix::{SignalKind, signal};
use tracing::{info, warn};

use arguments::Arguments;
use catalog::listener::{Service, bind, serve};
use erasures::Finisher;
use flags::{Action, Flags};
use group::Member;
use registration::Registrar;
use store::Store;
use topics::{Selection, Supervisor};
use worker::Shared;
use worker::tables::Kind;

const LAST_REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// A cluster with many topics needs seconds to list them with their settings.
const LISTING_TIMEOUT: Duration = Duration::from_secs(15);

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let refuse = |why| clap::Error::raw(ErrorKind::ValueValidation, format!("{why}\n")).exit();
    let selection = arguments.flags.selection().unwrap_or_else(refuse);
    arguments.start_logging();

    host::forbid_core_dumps();
    // With a limit of 1,024, idle connections to the two listeners could leave no descriptor for a commit.
    host::raise_open_files();
    // Other users get no access to new files. The umask still decides about the group, through which other readers get
    // access.
    umask(umask(Mode::RWXO) | Mode::RWXO);

    // The count includes the broker's core, so that a backfill on a small machine does not take the only conversion
    // permit.
    let cores = host::cores();
    if arguments.flags.action.is_none() {
        priority::yield_to_broker(&arguments.flags.bootstrap_server);
    }

    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    // The runtime is never dropped, because merges may still use it when the process ends.
    let result = runtime.map_err(Box::from).and_then(|runtime| {
        let runtime = Box::leak(Box::new(runtime));
        runtime.block_on(run(arguments.flags, selection, cores))
    });
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn run(flags: Flags, selection: Selection, cores: usize) -> Result<(), Box<dyn Error>> {
    if let Some(action) = &flags.action {
        let store = flags.store()?;
        let changed = change_table(store.clone(), action).await;
        store.release_lease().await;
        return changed;
    }

    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut stop_signal = async || tokio::select! { _ = terminate.recv() => (), _ = interrupt.recv() => () };

    let properties = flags.client_properties()?;
    let options = flags.client_options(&properties)?;
    let cluster = Cluster::of(&flags.bootstrap_server, options.clone()).await?;
    let lister = cluster.with_options(ClientOptions { retry_for: LISTING_TIMEOUT, ..options });
    let private =
        lister.with_options(ClientOptions { client_id: REPORT_CLIENT_ID.to_owned(), ..lister.options().clone() });
    let registry = flags.registry(&cluster, &properties)?;

    let service = flags.service(&properties)?;
    let listener = bind(flags.listen, "--listen").await?;
    // For 0.0.0.0, the socket reports `::`, which a machine without an IPv6 address cannot reach.
    let address = SocketAddr::new(flags.listen.ip(), listener.local_addr()?.port());
    let store = flags.store()?;

    let is_open = flags.listener_config.is_none();
    let url = format!("{}://{}", if is_open { "http" } else { "https" }, address);
    info!("tables are in {}; the catalog listens on {url}", store.location());
    if is_open {
        info!("in DuckDB, run: attach 'yeoul' as lake (type iceberg, endpoint '{url}', authorization_type 'none')");
    }
    if store.is_bucket() {
        tokio::spawn(check_access(store.clone()));
    }

    let registrar = Registrar::new(private.share_connections(), store.location());
    let mut offsets = offsets::OffsetReporter::new(lister.share_connections(), &flags.group, flags.topics.is_some());
    let (advertised_url, peer_client) = flags.contact(&url, &properties)?;
    let mut member = Member::new(&cluster, flags.sharing_group(&store), address, advertised_url);
    let mut shared = Shared::new(store, flags.commit_interval(), cores);
    shared.keys_max = flags.upsert_keys_max;
    shared.registry = Some(registry);
    let (supervisor, workers) =
        Supervisor::new(lister, cluster, registrar.share(), selection, shared, member.group.clone(), peer_client);

    if let Some(address) = flags.metrics_listen {
        tokio::spawn(serve(bind(address, "--metrics-listen").await?, Service::OnlyMonitoring, workers.clone()));
    }
    Finisher::spawn(private.share_connections(), workers.clone(), flags.erasure_grace_ms.into())?;

    let mut refusal = Box::pin(workers.shared.store.keep_lease());
    tokio::select! {
        error = &mut refusal => {
            member.leave().await;
            return Err(error.into());
        }
        () = supervisor.run(private) => {}
        () = registrar.run() => {}
        () = member.run() => {}
        () = catalog::owners::watch(&workers) => {}
        () = serve(listener, service, workers.clone()) => {}
        () = offsets.run(&workers) => {}
        () = stop_signal() => info!("committing the last records. A second signal stops at once, and loses nothing"),
    }

    let tables = workers.all();
    let stop = async {
        workers.stop().await;
        // Compaction needs the last offsets, but an absent broker must not delay the stop.
        let _ = tokio::time::timeout(LAST_REPORT_TIMEOUT, offsets.report(&tables)).await;
        member.leave().await;
    };
    tokio::select! {
        error = &mut refusal => return Err(error.into()),
        () = stop => {}
        () = stop_signal() => return Ok(()),
    }
    workers.shared.store.release_lease().await;
    Ok(())
}

/// Runs a subcommand, and prints its result.
async fn change_table(store: Store, action: &Action) -> Result<(), Box<dyn Error>> {
    let (Action::Drop(flags) | Action::Accept { table: flags, .. }) = action;
    let topic = &flags.topic;
    if !topics::is_topic_name(topic) {
        return Err(
            format!("`{topic}` is not the name of a topic. A name has only letters, digits, `.`, `_` and `-`").into()
        );
    }

    let text = match action {
        Action::Drop(_) => dropping::run(&store, flags).await?,
        Action::Accept { cluster_id, .. } => accepting::run(&store, flags, cluster_id.as_deref()).await?,
    };
    match writeln!(io::stdout(), "{text}") {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(()),
    }
}

/// Warns of missing credentials. The lake continues, because the failure of a bucket can be temporary.
async fn check_access(store: Store) {
    if let Err(error) = store.folders(&Kind::Records.folder(&store)).await {
        warn!(
            "cannot list {}. Check AWS_REGION, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, GOOGLE_APPLICATION_CREDENTIALS, \
             or AZURE_STORAGE_ACCOUNT_KEY. The lake does not read ~/.aws. The error: {error}",
            store.location()
        );
    }
}
