//! Waits for the first acknowledged record of a broker that is about to start.

use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use crate::Failure;
use crate::arguments::Arguments;
use crate::wire::{Fields, METADATA, ask, batch_of, connect, produce, produce_error, request};

const PAUSE: Duration = Duration::from_millis(1);
const TIMEOUT: Duration = Duration::from_secs(120);

/// Retries until a record is acknowledged. Prints `ready` first, so that the caller can start the broker and measure
/// the time.
pub fn first(arguments: &Arguments) -> Result<String, Failure> {
    let bootstrap = arguments.text("bootstrap")?;
    let topic = arguments.text("topic")?;
    println!("ready");
    let begin = Instant::now();
    while !acknowledged(bootstrap, topic).unwrap_or(false) {
        if begin.elapsed() > TIMEOUT {
            return Err("the broker did not start in time".into());
        }
        sleep(PAUSE);
    }
    Ok(r#"{"acknowledged": true}"#.to_owned())
}

/// Makes one attempt on a new connection: requests the metadata of the topic, which creates it, then writes a record.
fn acknowledged(bootstrap: &str, topic: &str) -> Result<bool, Failure> {
    let mut stream = connect(bootstrap)?;
    let wanted = Fields::default().i32(1).string(topic).i8(1).done();
    let record = produce(topic, 0, 1, &batch_of(&[b"first"], now_ms()));
    for _ in 0..200 {
        ask(&mut stream, &request(METADATA, 4, &wanted))?;
        if produce_error(&ask(&mut stream, &record)?)? == 0 {
            return Ok(true);
        }
        sleep(PAUSE);
    }
    Ok(false)
}

/// Returns the time in milliseconds since 1970.
pub fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64)
}
