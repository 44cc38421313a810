//! A server that acknowledges records without checking or storing them. No broker can be faster with the same client on the same machine.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};

use crate::Failure;
use crate::arguments::Arguments;
use crate::wire::{API_VERSIONS, FETCH, Fields, INIT_PRODUCER_ID, METADATA, PRODUCE, Reading};

/// API keys with their highest version. librdkafka uses the current record format only if the server also names Fetch.
const VERSIONS: [(i16, i16); 5] = [(PRODUCE, 3), (FETCH, 4), (METADATA, 1), (API_VERSIONS, 3), (INIT_PRODUCER_ID, 0)];
const NODE_ID: i32 = 1;

/// A cluster with a single node and a single topic.
#[derive(Clone)]
struct Cluster {
    address: SocketAddr,
    topic: String,
    partitions: i32,
}

/// Listens on the bootstrap address until the end of the input. Prints a line when clients can connect.
pub fn discard(arguments: &Arguments) -> Result<String, Failure> {
    let listener = TcpListener::bind(arguments.text("bootstrap")?)?;
    let (topic, partitions) = (arguments.text("topic")?.to_owned(), arguments.number("partitions")?);
    let cluster = Cluster { address: listener.local_addr()?, topic, partitions };
    std::thread::spawn(move || cluster.accept(&listener));
    println!("listening");
    io::copy(&mut io::stdin(), &mut io::sink())?;
    Ok("{}".to_owned())
}

impl Cluster {
    fn accept(&self, listener: &TcpListener) {
        for stream in listener.incoming().flatten() {
            let cluster = self.clone();
            std::thread::spawn(move || cluster.serve(stream).unwrap_or_else(|error| eprintln!("discard: {error}")));
        }
    }

    fn serve(&self, mut stream: TcpStream) -> Result<(), Failure> {
        stream.set_nodelay(true)?;
        let (mut size, mut request) = ([0; 4], Vec::new());
        while stream.read_exact(&mut size).is_ok() {
            request.resize(u32::from_be_bytes(size) as usize, 0);
            stream.read_exact(&mut request)?;
            stream.write_all(&Fields::default().bytes(&self.respond(&request)?.done()).done())?;
        }
        Ok(())
    }

    fn respond(&self, request: &[u8]) -> Result<Fields, Failure> {
        let mut fields = Reading::of(request, 0);
        let (api_key, _version, correlation_id) = (fields.i16()?, fields.i16()?, fields.i32()?);
        let _client_id = fields.string()?;
        let header = Fields::default().i32(correlation_id);
        match api_key {
            API_VERSIONS => Ok(api_versions(header)),
            METADATA => Ok(self.metadata(header)),
            INIT_PRODUCER_ID => Ok(header.i32(0).i16(0).i64(1).i16(0)),
            PRODUCE => acknowledge(fields, header),
            _ => Err(format!("the client sent the unsupported API {api_key}").into()),
        }
    }

    fn metadata(&self, header: Fields) -> Fields {
        let (host, port) = (self.address.ip().to_string(), self.address.port().into());
        let brokers = header.i32(1).i32(NODE_ID).string(&host).i32(port).i16(-1);
        let topic = brokers.i32(NODE_ID).i32(1).i16(0).string(&self.topic).i8(0).i32(self.partitions);
        let nodes = Fields::default().i32(1).i32(NODE_ID).done();
        (0..self.partitions).fold(topic, |fields, index| fields.i16(0).i32(index).i32(NODE_ID).raw(&nodes).raw(&nodes))
    }
}

fn api_versions(header: Fields) -> Fields {
    let count = header.i16(0).i8(VERSIONS.len() as i8 + 1);
    let apis = VERSIONS.into_iter().fold(count, |fields, (key, version)| fields.i16(key).i16(0).i16(version).i8(0));
    apis.i32(0).i8(0)
}

/// Answers a Produce request of librdkafka, which contains a single partition.
fn acknowledge(mut request: Reading<'_>, header: Fields) -> Result<Fields, Failure> {
    request.skip(2 + 2 + 4 + 4)?; // null transactional id, acks, timeout, number of topics
    let (topic, _partitions, index) = (request.string()?, request.i32()?, request.i32()?);
    Ok(header.i32(1).string(&topic).i32(1).i32(index).i16(0).i64(0).i64(-1).i32(0))
}
