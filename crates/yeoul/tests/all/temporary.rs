//! `yeoul server --temporary`, `--port 0` and `--parent`, with real processes.

use std::io::{self, BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::Value;
use tempfile::{TempDir, tempdir};

fn yeoul(home: &TempDir, line: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_yeoul"));
    command.args(line.split(' ')).env("TMPDIR", home.path()).env("HOME", home.path()).current_dir(home);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Returns the process, and its line with the addresses.
fn start(command: &mut Command) -> (Child, Value) {
    let mut broker = command.spawn().expect("the program exists");
    let mut line = String::new();
    BufReader::new(broker.stdout.as_mut().expect("it is a pipe")).read_line(&mut line).expect("it is text");
    match serde_json::from_str(&line) {
        Ok(ready) => (broker, ready),
        Err(_) => panic!("{line}{:?}", broker.wait_with_output()),
    }
}

fn wait_until(mut condition: impl FnMut() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < Duration::from_secs(60), "the condition never holds");
        thread::sleep(Duration::from_millis(1));
    }
}

fn is_empty(home: &TempDir) -> bool {
    home.path().read_dir().expect("it exists").next().is_none()
}

fn stop_by_port(home: &TempDir, address: &Value) {
    let (_, port) = address.as_str().and_then(|text| text.rsplit_once(':')).expect("an address has a port");
    let stopped = yeoul(home, &format!("stop --port {port}")).output().expect("the program exists");
    assert!(stopped.status.success(), "{stopped:?}");
}

#[test]
fn two_brokers_run_side_by_side_until_a_stop_or_the_end_of_their_input() {
    let home = tempdir().unwrap();
    let abandoned = home.path().join("yeoul-temporary-0123456789abcdef");
    std::fs::create_dir(&abandoned).unwrap();
    let mut command = yeoul(&home, "server --temporary");
    command.env("YEOUL_CONTAINER", "true").env("KAFKA_LOG_DIRS", "lasting");
    let [(mut first, ready), (mut second, other)] = [start(&mut command), start(&mut command)];
    assert_eq!(ready["pid"], first.id());
    for field in ["address", "console", "registry", "data"] {
        assert_ne!(ready[field].as_str().unwrap(), other[field].as_str().unwrap());
    }
    assert!(Path::new(ready["data"].as_str().unwrap()).exists() && !abandoned.exists());
    stop_by_port(&home, &ready["address"]);
    assert!(first.try_wait().unwrap().unwrap().success());
    assert!(second.try_wait().unwrap().is_none());
    let ended = second.wait_with_output().unwrap();
    assert!(ended.status.success() && ended.stdout.is_empty() && is_empty(&home), "{ended:?}");
}

#[test]
fn nothing_outlives_a_test_that_is_killed_during_the_start() {
    let home = tempdir().unwrap();
    let mut broker = yeoul(&home, "server --temporary").spawn().unwrap();
    drop((broker.stdin.take(), broker.stdout.take(), broker.stderr.take()));
    broker.wait().unwrap();
    assert!(is_empty(&home));
}

#[test]
fn no_directory_outlives_a_killed_process_group() {
    let home = tempdir().unwrap();
    let (mut broker, _) = start(yeoul(&home, "server --temporary").process_group(0));
    kill_process_group(Pid::from_child(&broker), Signal::KILL).unwrap();
    broker.wait().unwrap();
    wait_until(|| is_empty(&home));
}

#[test]
fn a_wrong_setting_or_a_way_to_lasting_data_fails_the_start() {
    let home = tempdir().unwrap();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let mut command = yeoul(&home, "server --temporary --override");
    command.arg(format!("yeoul.http.listener={}", taken.local_addr().unwrap()));
    let mut broker = command.spawn().unwrap();
    wait_until(|| broker.try_wait().unwrap().is_some());
    assert!(io::read_to_string(broker.stderr.unwrap()).unwrap().contains("address in `yeoul.http.listener`"));
    for (words, reason) in [
        ("--override num.partition=3", "did you mean `num.partitions`?"),
        ("--override segment.bytes=1048576", "did you mean `log.segment.bytes`?"),
        ("--override auto.create.topics=false", "did you mean `auto.create.topics.enable`?"),
        ("--override listener.name.plaintxt.max.connections=1", "names an unknown listener or setting"),
        ("--override max.decompressed.message.bytes=1000", "does not reject records"),
        ("--override group.share.assignors=my.Assignor", "only the assignor `simple`"),
        ("--override num.partitions=many", "num.partitions"),
        ("--override log.dir=lasting", "`log.dir` with --temporary"),
        ("--override log.dirs=lasting", "`log.dirs` with --temporary"),
        ("--override metadata.log.dir=lasting", "`metadata.log.dir` with --temporary"),
        ("--override rsm.config.url=lasting", "`rsm.config.url` with --temporary"),
        ("--override controller.quorum.bootstrap.servers=localhost:1", "servers` with --temporary"),
        ("--override advertised.listeners=PLAINTEXT://localhost:9092", "sends clients to port 9092"),
        ("--override default.replication.factor=3", "Set it to 1"),
        ("--override offsets.topic.replication.factor=3", "Set it to 1"),
        ("--port 9092 --override listeners=PLAINTEXT://localhost:0", "both --port and `listeners`"),
        ("--data lasting", "cannot be used with"),
        ("--environment", "cannot be used with"),
        ("server.properties", "cannot be used with"),
    ] {
        let ended = yeoul(&home, &format!("server --temporary {words}")).output().unwrap();
        assert!(String::from_utf8_lossy(&ended.stderr).contains(reason), "{ended:?}");
        assert!(!ended.status.success() && ended.stdout.is_empty() && is_empty(&home), "{ended:?}");
    }
}

#[test]
fn the_tuning_of_an_embedded_kafka_is_accepted() {
    let home = tempdir().unwrap();
    let mut command = yeoul(&home, "server --temporary");
    for pair in [
        "num.io.threads=2",
        "num.network.threads=2",
        "background.threads=2",
        "listener.name.plaintext.num.network.threads=1",
        "controller.socket.timeout.ms=1000",
        "replica.high.watermark.checkpoint.interval.ms=9223372036854775807",
        "log.flush.interval.messages=1",
        "log.cleaner.dedupe.buffer.size=2097152",
        "server.max.startup.time.ms=600000",
        "unstable.feature.versions.enable=true",
        "zookeeper.session.timeout.ms=10000",
        "confluent.support.metrics.enable=false",
    ] {
        command.args(["--override", pair]);
    }

    let (broker, _) = start(command.env("KAFKA_LOG_RETENTION_HOURS", "1"));
    assert!(broker.wait_with_output().unwrap().status.success());
}

#[test]
fn a_broker_on_free_ports_outlives_the_thread_of_its_parent() {
    let home = tempdir().unwrap();
    let line = format!("server --log-format json --port 0 --data lasting --parent {}", std::process::id());
    let mut command = yeoul(&home, &line);
    let starting = thread::spawn(move || {
        let mut broker = command.spawn().unwrap();
        let mut log = BufReader::new(broker.stdout.as_mut().unwrap()).lines().map(io::Result::unwrap);
        let ready: Value = serde_json::from_str(&log.find(|line| line.contains("ready: ")).unwrap()).unwrap();
        (broker, ready)
    });
    let (mut broker, ready) = starting.join().unwrap();
    stop_by_port(&home, &ready["address"]);
    assert!(broker.wait().unwrap().success());
}
