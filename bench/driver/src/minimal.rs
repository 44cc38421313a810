//! A server that does the least for a record. It shows what the machine allows with the same client.
//!
//! The thread of a connection forwards each Produce request to the followers, writes it to the journal, waits for the followers, and responds.
//! A follower is another such server. Without a journal, the server discards the records. It never checks them.

use std::io::{self, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use crate::Failure;
use crate::arguments::Arguments;
use crate::journal::Journal;
use crate::wire::{API_VERSIONS, FETCH, Fields, INIT_PRODUCER_ID, METADATA, PRODUCE, Reading};
use crate::wire::{await_acknowledgement, connect};

/// API keys with their highest version. librdkafka uses the current record format only if the server also names Fetch.
const VERSIONS: [(i16, i16); 5] = [(PRODUCE, 7), (FETCH, 4), (METADATA, 1), (API_VERSIONS, 3), (INIT_PRODUCER_ID, 0)];
const NODE_ID: i32 = 1;

/// A cluster with a single node and a single topic.
#[derive(Clone)]
struct Cluster {
    address: SocketAddr,
    topic: String,
    partitions: i32,
    replicas: Arc<Mutex<Replicas>>,
}

struct Replicas {
    journal: Option<Journal>,
    followers: Vec<BufReader<TcpStream>>,
}

/// Listens on the bootstrap address until the end of the input. Prints a line when clients can connect.
pub fn minimal(arguments: &Arguments) -> Result<String, Failure> {
    let listener = TcpListener::bind(arguments.text("bootstrap")?)?;
    let (topic, partitions) = (arguments.text("topic")?.to_owned(), arguments.number("partitions")?);
    let replicas = Arc::new(Mutex::new(Replicas::open(arguments)?));
    let cluster = Cluster { address: listener.local_addr()?, topic, partitions, replicas };
    std::thread::spawn(move || cluster.accept(&listener));
    println!("listening");
    io::copy(&mut io::stdin(), &mut io::sink())?;
    Ok("{}".to_owned())
}

impl Replicas {
    fn open(arguments: &Arguments) -> Result<Self, Failure> {
        let addresses = arguments.text("followers").unwrap_or_default().split_terminator(',');
        let followers = addresses.map(|address| connect(address).map(BufReader::new)).collect::<Result<_, _>>()?;
        Ok(Self { journal: arguments.text("journal").ok().map(Journal::create).transpose()?, followers })
    }

    fn store(&mut self, request: &[u8]) -> Result<(), Failure> {
        for follower in &mut self.followers {
            follower.get_mut().write_all(&Fields::default().bytes(request).done())?;
        }
        if let Some(journal) = &mut self.journal {
            journal.append(request)?;
        }
        self.followers.iter_mut().try_for_each(await_acknowledgement)
    }
}

impl Cluster {
    fn accept(&self, listener: &TcpListener) {
        for stream in listener.incoming().flatten() {
            let cluster = self.clone();
            std::thread::spawn(move || cluster.serve(stream).unwrap_or_else(|error| eprintln!("minimal: {error}")));
        }
    }

    fn serve(&self, stream: TcpStream) -> Result<(), Failure> {
        stream.set_nodelay(true)?;
        let mut stream = BufReader::new(stream);
        let (mut size, mut request) = ([0; 4], Vec::new());
        while stream.read_exact(&mut size).is_ok() {
            request.resize(u32::from_be_bytes(size) as usize, 0);
            stream.read_exact(&mut request)?;
            stream.get_mut().write_all(&Fields::default().bytes(&self.respond(&request)?.done()).done())?;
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
            PRODUCE => {
                self.replicas.lock().map_err(|_| "another connection panicked")?.store(request)?;
                acknowledge(fields, header)
            }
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

/// Answers a Produce request of version 7 that contains a single partition.
fn acknowledge(mut request: Reading<'_>, header: Fields) -> Result<Fields, Failure> {
    request.skip(2 + 2 + 4 + 4)?; // null transactional id, acks, timeout, number of topics
    let (topic, _partitions, index) = (request.string()?, request.i32()?, request.i32()?);
    Ok(header.i32(1).string(&topic).i32(1).i32(index).i16(0).i64(0).i64(-1).i64(0).i32(0))
}
