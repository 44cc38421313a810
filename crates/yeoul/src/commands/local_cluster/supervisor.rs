//! `yeoul local-cluster start`: starts the nodes, prints their changes, executes requests, and stops the nodes.

use std::convert::Infallible;

use tokio::net::UnixListener;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::output::{Print, stdout};

use super::control::{self, Operation, Request, Status};
use super::directory::{PROPERTIES, Root};
use super::node::{Node, NodeStatus, State, brokers};
use super::view::{self, ClusterView, Observer};
use super::{POLL_INTERVAL, StartArgs, WAIT_MAX, changes};
use crate::commands::server::program;
use crate::stop_signals::StopSignals;

/// Runs the cluster until a stop signal arrives. Fails if a node fails before the cluster is ready, or does not stop
/// cleanly.
pub async fn run(root: &Root, args: &StartArgs) -> Result<(), Failure> {
    let _lock = root.lock()?;
    let mut signals = StopSignals::listen()?;
    let configs = root.prepare(args)?;
    let listener = control::listen(root)?;

    let nodes = configs.iter().map(|(id, config)| Node::new(root, &args.overrides, *id, config));
    let nodes = nodes.collect::<Result<_, _>>()?;
    let mut supervisor = Supervisor { root, overrides: &args.overrides, nodes, statuses: watch::Sender::default() };
    for node in &mut supervisor.nodes {
        node.apply(Operation::Start)?;
    }
    supervisor.refresh();

    let statuses = supervisor.statuses.subscribe();
    let result = tokio::select! {
        never = supervisor.serve(listener) => match never {},
        Err(failure) = report(root, statuses) => Err(failure),
        _ = signals.next() => Ok(()),
    };

    print_event("stopping the cluster. Press Ctrl-C to kill the nodes instead");
    let stopped = tokio::select! {
        stopped = supervisor.stop() => stopped,
        _ = signals.next() => Err(Failure::failed("killed the nodes. They recover their data at the next start")),
    };
    result.and(stopped)?;
    print_event(&format!("the cluster has stopped. Its data stays in {}", root.path.display()));
    Ok(())
}

struct Supervisor<'a> {
    root: &'a Root,
    overrides: &'a [String],
    nodes: Vec<Node<'a>>,
    statuses: watch::Sender<Vec<NodeStatus>>,
}

impl<'a> Supervisor<'a> {
    async fn serve(&mut self, listener: UnixListener) -> Infallible {
        loop {
            tokio::select! {
                // The sender reports a failed exchange.
                Ok((stream, _)) = listener.accept() => drop(control::serve(stream, |request| self.execute(request)).await),
                () = sleep(POLL_INTERVAL) => self.refresh(),
            }
        }
    }

    fn execute(&mut self, request: Request) -> Result<Status, Failure> {
        match request {
            Request::Status => {}
            Request::Change(id, operation) => self.node(id)?.apply(operation)?,
            Request::Add => {
                let (id, config) = self.root.add_broker(self.overrides)?;
                self.nodes.push(Node::new(self.root, self.overrides, id, &config)?);
                self.node(id)?.apply(Operation::Start)?;
            }
            Request::Remove(id) => {
                self.nodes.retain(|node| node.status.id != id);
                std::fs::remove_dir_all(self.root.node(id))?;
                print_event(&format!("node {id} is removed"));
            }
        }

        self.refresh();
        Ok(Status { supervisor: std::process::id().cast_signed(), nodes: self.statuses.borrow().clone() })
    }

    fn node(&mut self, id: i32) -> Result<&mut Node<'a>, Failure> {
        let unknown = || control::unknown_node(id, &self.statuses.borrow());
        self.nodes.iter_mut().find(|node| node.status.id == id).ok_or_else(unknown)
    }

    /// Reads the state of all processes, and prints the changes.
    fn refresh(&mut self) {
        for node in &mut self.nodes {
            node.refresh();
        }

        let old = self.statuses.send_replace(self.nodes.iter().map(|node| node.status.clone()).collect());
        for line in changes::of_nodes(&old, &self.statuses.borrow()).iter() {
            print_event(line);
        }
    }

    /// Stops the controllers last, because the controlled shutdown of a broker needs them.
    async fn stop(&mut self) -> Result<(), Failure> {
        for node in self.nodes.iter_mut().filter(|node| node.status.state == State::Paused) {
            node.apply(Operation::Resume)?;
        }

        let alive = self.nodes.iter_mut().filter(|node| node.status.process.is_some());
        let (brokers, controllers) = alive.partition(|node| node.status.controller_address.is_none());
        stop_together(brokers).await.and(stop_together(controllers).await)
    }
}

async fn stop_together(mut nodes: Vec<&mut Node<'_>>) -> Result<(), Failure> {
    for node in nodes.iter_mut() {
        node.apply(Operation::Stop)?;
    }

    let ended = async {
        while nodes.iter().any(|node| node.status.process.is_some()) {
            sleep(POLL_INTERVAL).await;
            for node in nodes.iter_mut() {
                node.refresh();
            }
        }
    };
    let late = format!("killed the nodes that did not stop within {} s", WAIT_MAX.as_secs());
    timeout(WAIT_MAX, ended).await.map_err(|_| Failure::Failed(late))?;

    if let Some(unclean) = nodes.iter().find(|node| node.status.state != State::Stopped) {
        return Err(Failure::failed(&unclean.status));
    }
    Ok(())
}

/// Prints the greeting when the cluster is ready, and then each change of the metadata.
async fn report(root: &Root, statuses: watch::Receiver<Vec<NodeStatus>>) -> Result<Infallible, Failure> {
    let current = || statuses.borrow().clone();
    while !is_ready(&current()).await? {
        sleep(POLL_INTERVAL).await;
    }

    let mut observer = Observer::default();
    let mut known = ClusterView { controller_epoch: 0, ..observer.observe(&current()).await.unwrap_or_default() };
    print(&greeting(root, &current()));

    loop {
        if let Some(view) = observer.observe(&current()).await {
            for line in changes::of_metadata(&known, &view).iter() {
                print_event(line);
            }
            known = view;
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn is_ready(nodes: &[NodeStatus]) -> Result<bool, Failure> {
    if let Some(node) = nodes.iter().find(|node| matches!(node.state, State::Failed(_))) {
        return Err(Failure::failed(format_args!("the cluster did not start, because node {} has failed", node.id)));
    }
    for node in nodes {
        if !view::is_serving(node).await {
            return Ok(false);
        }
    }
    Ok(true)
}

fn greeting(root: &Root, nodes: &[NodeStatus]) -> String {
    let version = env!("CARGO_PKG_VERSION");
    let program = program();
    let path = root.path.display();
    let addresses: Vec<&str> = brokers(nodes).map(|node| node.address.as_str()).collect();
    let count = addresses.len();
    let addresses = addresses.join(",");
    let consoles: Vec<&str> = brokers(nodes).filter_map(|node| node.console.as_deref()).collect();
    let console = if consoles.is_empty() { String::new() } else { format!("Console: {}\n", consoles.join(" or ")) };
    let (kind, witness) = match nodes.iter().find(|node| node.is_witness) {
        Some(node) => (
            "brokers and a witness",
            format!("Node {} is the witness. It votes, and stores new records only while a broker is away.\n", node.id),
        ),
        None => ("nodes", String::new()),
    };
    let [kill, status, restart] = ["kill 2", "status", "restart 2"].map(|action| root.command(action));

    format!(
        "\n\
         Yeoul {version} is ready with {count} {kind}: any Kafka client can connect to {addresses}\n\
         {witness}\
         {console}\
         Each node has its {PROPERTIES}, server.log and data in {path}/node-ID\n\
         \n\
         Try in another terminal:\n\
         \x20 export BROKERS={addresses}\n\
         \x20 {program} topics create orders --bootstrap-server $BROKERS --if-not-exists\n\
         \x20 echo hello | {program} produce orders --bootstrap-server $BROKERS\n\
         \x20 {kill}\n\
         \x20 {program} consume orders --bootstrap-server $BROKERS --from-beginning --max-messages 1\n\
         \x20 {status}\n\
         \x20 {restart}\n\
         \n\
         To omit the addresses from now on: {program} profile add local --bootstrap-server {addresses} --use\n\
         You can also pause, resume, stop and add a node. Changes in the cluster appear below. Stop with Ctrl-C.\n"
    )
}

fn print_event(line: &str) {
    print(&format!("{} {line}", chrono::Local::now().format("%H:%M:%S%.3f")));
}

/// Ignores errors, because the nodes must stop cleanly even if the terminal is closed.
fn print(text: &str) {
    let _ = stdout().write_lines(text.split('\n'));
}
