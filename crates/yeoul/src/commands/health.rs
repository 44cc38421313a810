//! `yeoul health`: the health check of a container, and the socket on which its node answers.
//!
//! The answer is that of `/health/ready`. But the HTTP listener can be disabled, need a client certificate, or have an
//! address that only the node's own process knows. An abstract socket needs no setting, no login and no writable file.

use std::convert::Infallible;
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::time::Duration;

use server::Server;
use tokio::io::AsyncWriteExt;
use yeoul_tools::HELP;
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::output::stdout;

use super::server::container;

const EXAMPLES: &str = "yeoul health";

const READY: &str = "ready";
/// Less than the `--timeout` of the image's health check, so that Docker shows our reason.
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(8);
/// The pause after an error, such as a lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Checks that the node in this container is ready.
#[derive(Debug, clap::Args)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct HealthArgs {}

/// Prints `ready`, or fails with the reason.
pub fn run() -> Result<(), Failure> {
    let node = address().and_then(|address| UnixStream::connect_addr(&address)).map_err(|_| {
        Failure::failed("no node runs in this container. To check a cluster from elsewhere, run `yeoul status`")
    })?;
    node.set_read_timeout(Some(ANSWER_WAIT_MAX))?;
    match io::read_to_string(node).unwrap_or_default().as_str() {
        READY => Ok(writeln!(stdout(), "{READY}")?),
        "" => Err(Failure::failed("the node does not answer: it starts, waits for other nodes, or hangs. See its log")),
        reasons => Err(Failure::failed(reasons)),
    }
}

/// Containers on the host's network share all abstract sockets, but each has its own root directory.
fn address() -> io::Result<SocketAddr> {
    let root = std::fs::metadata("/")?;
    host::os::abstract_socket(format!("yeoul-health-{}-{}", root.dev(), root.ino()).as_bytes())
}

/// The node's end of the health check. It does nothing outside of a container.
pub struct HealthSocket(Option<tokio::net::UnixListener>);

impl HealthSocket {
    /// Opens the socket. A check that arrives during the start waits for [`Self::serve`].
    pub fn open() -> HealthSocket {
        if !container::is_inside() {
            return HealthSocket(None);
        }

        let bind = || {
            let listener = UnixListener::bind_addr(&address()?)?;
            listener.set_nonblocking(true)?;
            tokio::net::UnixListener::from_std(listener)
        };
        match bind() {
            Ok(listener) => HealthSocket(Some(listener)),
            Err(error) => {
                tracing::warn!(%error, "`yeoul health` cannot check this node");
                HealthSocket(None)
            }
        }
    }

    /// Answers each check. The answers stop when the threads that process requests hang, because these threads poll the
    /// socket.
    pub async fn serve(self, server: &Server) -> Infallible {
        let Some(listener) = self.0 else { std::future::pending().await };
        loop {
            let Ok((mut check, _)) = listener.accept().await else {
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            };
            let reasons = server.not_ready_reasons().join(", and ");
            let answer = if reasons.is_empty() { READY } else { &reasons };
            // The check may have given up.
            let _ = check.write_all(answer.as_bytes()).await;
        }
    }
}
