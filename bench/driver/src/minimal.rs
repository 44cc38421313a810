//! A server that does the least for a record. It shows what the machine allows with the same client.
//!
//! The thread of a connection forwards each Produce request to the followers, writes it to the journal, waits for the
//! followers, and responds. A follower is another such server. With segments, a connection has a thread for each
//! request in flight, so that the flushes overlap. Without a journal or segments, the server discards the records.
//! It never checks them.

use std::io::{self, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex};

use crate::Failure;
use crate::arguments::Arguments;
use crate::journal::Journal;
use crate::prepared::IN_FLIGHT_MAX;
use crate::segments::Segments;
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
    segments: Option<Arc<Segments>>,
}

/// The receiving side of a connection with several threads.
struct Requests<'a> {
    stream: &'a TcpStream,
    /// Closes when the latest request has its response.
    answered: Receiver<()>,
}

struct Replicas {
    journal: Option<Journal>,
    followers: Vec<BufReader<TcpStream>>,
}

/// Listens on the bootstrap address until the end of the input. Prints a line when clients can connect.
pub fn minimal(arguments: &Arguments) -> Result<String, Failure> {
    let listener = TcpListener::bind(arguments.text("bootstrap")?)?;
    let topic = arguments.text("topic")?.to_owned();
    let partitions = arguments.number("partitions")?;
    let replicas = Arc::new(Mutex::new(Replicas::open(arguments)?));
    let segments = arguments.text("segments").ok().map(|directory| Segments::create(directory, partitions));
    let segments = segments.transpose()?.map(Arc::new);
    let cluster = Cluster { address: listener.local_addr()?, topic, partitions, replicas, segments };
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
        if self.segments.is_some() {
            self.serve_concurrently(&stream);
            return Ok(());
        }
        let mut stream = BufReader::new(stream);
        let mut request = Vec::new();
        while receive(&mut stream, &mut request).is_ok() {
            send(stream.get_ref(), self.respond(&request)?)?;
        }
        Ok(())
    }

    fn serve_concurrently(&self, stream: &TcpStream) {
        let requests = Mutex::new(Requests { stream, answered: channel().1 });
        std::thread::scope(|scope| {
            for _ in 0..IN_FLIGHT_MAX {
                scope
                    .spawn(|| self.take_turns(&requests, stream).unwrap_or_else(|error| eprintln!("minimal: {error}")));
            }
        });
    }

    /// Receives and stores a request, and responds after the thread with the previous request.
    fn take_turns(&self, requests: &Mutex<Requests<'_>>, stream: &TcpStream) -> Result<(), Failure> {
        let mut request = Vec::new();
        loop {
            let mut turn = requests.lock().map_err(|_| "another thread panicked")?;
            if receive(&mut turn.stream, &mut request).is_err() {
                return Ok(());
            }
            let (_unanswered, answered) = channel();
            let previous = std::mem::replace(&mut turn.answered, answered);
            drop(turn);
            let response = self.respond(&request)?;
            let _closed = previous.recv();
            send(stream, response)?;
        }
    }

    fn respond(&self, request: &[u8]) -> Result<Fields, Failure> {
        let mut fields = Reading::of(request, 0);
        let api_key = fields.i16()?;
        let _version = fields.i16()?;
        let correlation_id = fields.i32()?;
        let _client_id = fields.string()?;
        let header = Fields::default().i32(correlation_id);
        match api_key {
            API_VERSIONS => Ok(api_versions(header)),
            METADATA => Ok(self.metadata(header)),
            INIT_PRODUCER_ID => Ok(header.i32(0).i16(0).i64(1).i16(0)),
            PRODUCE => {
                self.replicas.lock().map_err(|_| "another connection panicked")?.store(request)?;
                self.produce(fields, header)
            }
            _ => Err(format!("the client sent the unsupported API {api_key}").into()),
        }
    }

    /// Answers a Produce request of version 7 that contains a single partition.
    fn produce(&self, mut request: Reading<'_>, header: Fields) -> Result<Fields, Failure> {
        request.skip(2 + 2 + 4 + 4)?; // null transactional id, acks, timeout, number of topics
        let topic = request.string()?;
        let _partitions = request.i32()?;
        let index = request.i32()?;
        if let Some(segments) = &self.segments {
            segments.append(index, request.bytes()?)?;
        }
        Ok(header.i32(1).string(&topic).i32(1).i32(index).i16(0).i64(0).i64(-1).i64(0).i32(0))
    }

    fn metadata(&self, header: Fields) -> Fields {
        let host = self.address.ip().to_string();
        let port = self.address.port().into();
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

fn receive(stream: &mut impl Read, request: &mut Vec<u8>) -> io::Result<()> {
    let mut size = [0; 4];
    stream.read_exact(&mut size)?;
    request.resize(u32::from_be_bytes(size) as usize, 0);
    stream.read_exact(request)
}

fn send(mut stream: &TcpStream, response: Fields) -> io::Result<()> {
    stream.write_all(&Fields::default().bytes(&response.done()).done())
}
