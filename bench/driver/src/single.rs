//! Sends one record per request: many connections on one thread, each with one outstanding request.

use std::io::{ErrorKind, Read, Write};
use std::time::{Duration, Instant};

use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};

use crate::Failure;
use crate::arguments::Arguments;
use crate::first::now_ms;
use crate::latency::Latencies;
use crate::values::noise;
use crate::wire::{batch_of, connect, produce, produce_error};

const TIMEOUT: Duration = Duration::from_secs(60);

/// A connection, its repeated request, and the received part of the response.
struct Connection {
    stream: TcpStream,
    request: Vec<u8>,
    answer: Vec<u8>,
    sent: Instant,
}

/// Repeats the request on every connection for this many seconds.
pub fn single(arguments: &Arguments) -> Result<String, Failure> {
    let seconds = Duration::from_secs_f64(arguments.number("seconds")?);
    let mut poll = Poll::new()?;
    let mut connections = connect_all(arguments, &poll)?;
    let begin = Instant::now();
    connections.iter_mut().try_for_each(Connection::send)?;
    let mut latencies = Latencies::with_capacity(4_000_000);
    let mut requests = 0_u64;
    let mut events = Events::with_capacity(connections.len());
    while begin.elapsed() < seconds {
        poll.poll(&mut events, Some(TIMEOUT))?;
        if events.is_empty() {
            return Err("the broker did not respond in time".into());
        }
        for event in &events {
            requests += u64::from(connections[event.token().0].answered(&mut latencies)?);
        }
    }
    let time = begin.elapsed().as_secs_f64();
    Ok(format!(r#"{{"records": {requests}, "seconds": {time:.4}, {}}}"#, latencies.fields()))
}

fn connect_all(arguments: &Arguments, poll: &Poll) -> Result<Vec<Connection>, Failure> {
    let topic: &str = arguments.text("topic")?;
    let partitions: usize = arguments.number("partitions")?;
    let batch = batch_of(&[&noise(arguments.number("bytes")?)], now_ms());
    let acks = arguments.number("acks")?;
    let mut connections = Vec::new();
    for index in 0..arguments.number("connections")? {
        let stream = connect(arguments.text("bootstrap")?)?;
        stream.set_nonblocking(true)?;
        let mut stream = TcpStream::from_std(stream);
        poll.registry().register(&mut stream, Token(index), Interest::READABLE)?;
        let request = produce(topic, (index % partitions) as i32, acks, &batch);
        connections.push(Connection { stream, request, answer: Vec::new(), sent: Instant::now() });
    }
    Ok(connections)
}

impl Connection {
    /// Sends the request. It is much smaller than the empty socket buffer, so a single write is enough.
    fn send(&mut self) -> Result<(), Failure> {
        self.sent = Instant::now();
        self.stream.write_all(&self.request)?;
        Ok(())
    }

    /// Returns whether the response is complete. In that case, the next request has been sent.
    fn answered(&mut self, latencies: &mut Latencies) -> Result<bool, Failure> {
        if !self.receive()? {
            return Ok(false);
        }
        match produce_error(&self.answer[4..])? {
            0 => latencies.add(self.sent.elapsed()),
            error => return Err(format!("produce failed with error {error}").into()),
        }
        self.answer.clear();
        self.send()?;
        Ok(true)
    }

    /// Reads until the response is complete. Does not read again after that, because no more data follows.
    fn receive(&mut self) -> Result<bool, Failure> {
        let mut part = [0; 512];
        while !self.is_complete() {
            match self.stream.read(&mut part) {
                Ok(0) => return Err("the broker closed a connection".into()),
                Ok(count) => self.answer.extend(&part[..count]),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(true)
    }

    fn is_complete(&self) -> bool {
        let size = self.answer.first_chunk().map(|size| u32::from_be_bytes(*size) as usize);
        size.is_some_and(|size| self.answer.len() >= 4 + size)
    }
}
