//! Gives the console a client of the cluster whose connections end inside this broker.

use std::fmt;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use client::{ClientOptions, Cluster};
use config::HostPort;
use futures::future::BoxFuture;
use net::{Acceptor, SocketOptions, Sockets, Stream};
use protocol::ApiKey;
use protocol::messages::ApiVersionsRequest;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

use super::send::{TIMEOUT, exchange};
use super::{CLIENT_ID, Inspector, Viewer};

/// The address of the console's own broker. No broker advertises the port 0.
const THIS_BROKER: &str = "console:0";
/// How long a page waits for a new leader or coordinator.
const RETRY_FOR: Duration = Duration::from_secs(3);
const PIPE_BYTES: usize = 64 << 10;

impl Inspector {
    /// Returns a client whose requests run as the viewer, like those of [`send`](Inspector::send).
    pub fn cluster(&self, viewer: &Viewer) -> Cluster {
        let options = ClientOptions {
            client_id: CLIENT_ID.to_owned(),
            request_timeout: TIMEOUT,
            retry_for: RETRY_FOR,
            connect_for: RETRY_FOR,
            sockets: Arc::new(ViewerSockets { inspector: self.clone(), viewer: viewer.clone() }),
            ..ClientOptions::default()
        };
        Cluster::at(vec![THIS_BROKER.to_owned()], options)
    }
}

#[derive(Clone)]
struct ViewerSockets {
    inspector: Inspector,
    viewer: Viewer,
}

impl ViewerSockets {
    /// A viewer is a client of the inter-broker listener, so its metadata has the addresses of that listener.
    fn broker_at(&self, address: &str) -> Option<i32> {
        let node = &self.inspector.broker()?.node;
        if address == THIS_BROKER {
            return Some(node.id);
        }

        let config = node.config();
        let listener = &config.network.inter_broker_listener;
        let image = self.inspector.image();
        for broker in image.cluster.brokers().filter(|broker| !broker.fenced) {
            let endpoint = broker.end_points.iter().find(|endpoint| endpoint.name == *listener);
            if endpoint.is_some_and(|endpoint| HostPort(&endpoint.host, endpoint.port).to_string() == address) {
                return Some(broker.broker_id);
            }
        }
        None
    }

    /// Answers the requests of a connection in their order. A request without an answer ends the connection.
    async fn serve(self, node_id: i32, mut pipe: DuplexStream) -> io::Result<()> {
        loop {
            let mut frame = vec![0; pipe.read_u32().await? as usize];
            pipe.read_exact(&mut frame).await?;
            let frame = Bytes::from(frame);
            let key = ApiKey(frame.clone().try_get_i16()?);

            let broker = self.inspector.broker().ok_or(ErrorKind::NotConnected)?;
            let response = exchange(&broker, &self.viewer, node_id, frame, TIMEOUT).await;
            broker.monitoring.sampler.note_request(key);
            let response = response.inspect_err(|error| tracing::debug!("a request of the console failed: {error}"));
            let response = response.map_err(io::Error::other)?;

            pipe.write_u32(response.len().try_into().map_err(io::Error::other)?).await?;
            pipe.write_all(&response).await?;
        }
    }
}

impl Sockets for ViewerSockets {
    fn bind<'a>(&'a self, _: &'a str, _: u16, _: SocketOptions) -> BoxFuture<'a, io::Result<Acceptor>> {
        Box::pin(async { Err(ErrorKind::Unsupported.into()) })
    }

    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Stream>> {
        Box::pin(async move {
            let node_id = self.broker_at(address).ok_or(ErrorKind::ConnectionRefused)?;
            // A closed pipe cannot tell why a broker rejects all requests.
            let probe = ApiVersionsRequest::default();
            if let Err(error) = self.inspector.send_within(&self.viewer, node_id, &probe, RETRY_FOR).await {
                let kind = if error.code().is_some() { ErrorKind::Unsupported } else { ErrorKind::TimedOut };
                return Err(io::Error::new(kind, error));
            }

            let (client_end, broker_end) = tokio::io::duplex(PIPE_BYTES);
            tokio::spawn(self.clone().serve(node_id, broker_end));
            Ok(Stream::Simulated(Box::new(client_end)))
        })
    }

    fn resolve<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        Box::pin(async { Err(ErrorKind::Unsupported.into()) })
    }
}

impl fmt::Debug for ViewerSockets {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("ViewerSockets").field(&self.viewer).finish()
    }
}
