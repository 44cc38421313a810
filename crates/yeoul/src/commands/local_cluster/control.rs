//! Requests to the supervisor: one JSON value in each direction on a Unix socket in the cluster's directory.

use std::io::{self, ErrorKind};
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::timeout;
use yeoul_tools::reassignment::plan::joined;
use yeoul_tools::terminal::failure::Failure;

use super::directory::Root;
use super::node::{NodeStatus, State};

/// The path of a socket has at most 107 bytes. Both sides therefore change to the cluster's directory and use this
/// relative path.
const SOCKET: &str = "control.socket";
const MESSAGE_BYTES_MAX: u64 = 1 << 20;
/// The time limit for a request or a response to arrive.
const RECEIVE_MAX: Duration = Duration::from_secs(10);

/// A request to the supervisor.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub enum Request {
    /// Changes nothing.
    Status,
    /// Applies an operation to the node with this ID.
    Change(i32, Operation),
    /// Creates and starts a broker, which is the last node of the response.
    Add,
    /// Deletes the node with this ID and its folder.
    Remove(i32),
}

/// An operation on the process of a node.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub enum Operation {
    Start,
    Stop,
    Kill,
    Pause,
    Resume,
}

impl Operation {
    /// Returns whether a node in this state has reacted to the operation, or can no longer react.
    pub fn is_complete(self, state: &State) -> bool {
        match self {
            Operation::Start | Operation::Resume => *state != State::Paused,
            Operation::Pause => *state != State::Running,
            Operation::Stop | Operation::Kill => !matches!(state, State::Running | State::Paused),
        }
    }
}

/// The response to each successful request.
#[derive(Debug, Deserialize, Serialize)]
pub struct Status {
    /// The process ID of the supervisor.
    pub supervisor: i32,
    pub nodes: Vec<NodeStatus>,
}

impl Status {
    /// Returns the node with this ID.
    pub fn node(&self, id: i32) -> Result<&NodeStatus, Failure> {
        self.nodes.iter().find(|node| node.id == id).ok_or_else(|| unknown_node(id, &self.nodes))
    }
}

/// The error for an ID that none of these nodes has.
pub fn unknown_node(id: i32, nodes: &[NodeStatus]) -> Failure {
    let ids = joined(nodes.iter().map(|node| node.id), ", ");
    Failure::failed(format_args!("there is no node {id}: the cluster has the nodes {ids}"))
}

/// Creates the socket. The caller must hold the lock of the directory.
pub fn listen(root: &Root) -> io::Result<UnixListener> {
    std::env::set_current_dir(&root.path)?;
    // An earlier supervisor has left its socket.
    let _ = std::fs::remove_file(SOCKET);
    UnixListener::bind(SOCKET)
}

/// Reads a request and sends the result of `execute`.
pub async fn serve(mut stream: UnixStream, execute: impl FnOnce(Request) -> Result<Status, Failure>) -> io::Result<()> {
    let response = execute(read(&mut stream).await?).map_err(Failure::into_reason);
    write(&mut stream, &response).await
}

/// Sends a request to the supervisor.
pub async fn send(root: &Root, request: Request) -> Result<Status, Failure> {
    let path = root.path.display();
    let response = exchange(root, request).await.unwrap_or_else(|error| match error.kind() {
        ErrorKind::NotFound | ErrorKind::ConnectionRefused => Err(format!(
            "no cluster runs in {path}. Start it with `{}`, or select another directory with --data",
            root.command("start")
        )),
        _ => Err(format!("the cluster in {path} does not respond: {error}")),
    });
    response.map_err(Failure::Failed)
}

async fn exchange(root: &Root, request: Request) -> io::Result<Result<Status, String>> {
    std::env::set_current_dir(&root.path)?;
    let mut stream = UnixStream::connect(SOCKET).await?;
    write(&mut stream, &request).await?;
    read(&mut stream).await
}

async fn write(stream: &mut UnixStream, message: &impl Serialize) -> io::Result<()> {
    stream.write_all(&serde_json::to_vec(message)?).await?;
    stream.shutdown().await
}

async fn read<T: DeserializeOwned>(stream: &mut UnixStream) -> io::Result<T> {
    let mut bytes = Vec::new();
    timeout(RECEIVE_MAX, stream.take(MESSAGE_BYTES_MAX).read_to_end(&mut bytes)).await??;
    Ok(serde_json::from_slice(&bytes)?)
}
