//! The HTTP endpoints of a broker.

mod client_state;
mod fetch_work;

use std::net::SocketAddr;
use std::time::Duration;

use client::http::{Endpoint, Url};
use server::Server;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::support::{Client, batch, fetch, produce, start_with_http};

async fn text(server: &Server, path: &str) -> std::io::Result<String> {
    let address = address(server);
    let body = Endpoint::new(Url::plain(&address.ip().to_string(), address.port(), path)?).get().await?.success()?;
    Ok(String::from_utf8(body.to_vec()).expect("it is text"))
}

fn address(server: &Server) -> SocketAddr {
    server.http_address().expect("HTTP is enabled")
}

/// Returns the value of the only line with this metric name and these labels.
fn value(metrics: &str, series: &str) -> f64 {
    let mut found = metrics.lines().filter_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    let value = found.next().unwrap_or_else(|| panic!("{series} is in {metrics}"));
    assert!(found.next().is_none(), "{series} occurs twice");
    value.parse().expect("a value is a number")
}

/// Returns the metrics once they contain a series.
/// The broker updates some counters after the client has received its response.
async fn metrics_with(server: &Server, series: &str) -> String {
    let found = async {
        loop {
            let metrics = text(server, "/metrics").await.expect("the broker responds");
            if metrics.contains(series) {
                return metrics;
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(30), found).await.expect("the series appears")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metrics_count_the_requests_of_clients() {
    let data = tempfile::tempdir().unwrap();
    let server = start_with_http(data.path(), &[]).await;
    let mut client = Client::connect(&server).await;
    assert_eq!(client.create_topic("t", 2).await, 0);
    for _ in 0..3 {
        client.request(&produce("t", 1, batch("v", None)), 9).await;
    }
    client.request(&produce("t", 7, batch("v", None)), 9).await;
    client.request(&fetch("t", 1, 0, 0), 12).await;
    let metrics = metrics_with(&server, "kafka_network_requestmetrics_totaltimems_count{request=\"Fetch\"}").await;
    let size = batch("v", None).len() as f64;
    for (series, expected) in [
        ("kafka_server_brokertopicmetrics_messagesin_total{topic=\"t\"}", 3.0),
        ("kafka_server_brokertopicmetrics_bytesin_total{topic=\"t\"}", 3.0 * size),
        ("kafka_server_brokertopicmetrics_bytesout_total{topic=\"t\"}", 3.0 * size),
        ("kafka_server_brokertopicmetrics_messagesin_total", 3.0),
        ("kafka_server_brokertopicmetrics_failedproducerequests_total", 0.0),
        ("kafka_network_requestmetrics_requests_total{request=\"Produce\",version=\"9\"}", 4.0),
        ("kafka_network_requestmetrics_errors_total{request=\"Produce\",error=\"NONE\"}", 3.0),
        ("kafka_network_requestmetrics_errors_total{request=\"Produce\",error=\"UNKNOWN_TOPIC_OR_PARTITION\"}", 1.0),
        ("kafka_network_requestmetrics_totaltimems_count{request=\"Fetch\"}", 1.0),
        ("kafka_log_log_logendoffset{topic=\"t\",partition=\"1\"}", 3.0),
        ("kafka_log_log_logendoffset{topic=\"t\",partition=\"0\"}", 0.0),
        ("kafka_server_replicamanager_leadercount", 2.0),
        ("kafka_controller_kafkacontroller_globaltopiccount", 1.0),
        ("kafka_server_socket_server_metrics_connection_count{listener=\"PLAINTEXT\"}", 1.0),
        ("kafka_server_kafkaserver_brokerstate", 3.0),
        ("yeoul_read_bytes_total{topic=\"t\",source=\"tail\"}", 3.0 * size),
    ] {
        let found = value(&metrics, series);
        assert!((found - expected).abs() < f64::EPSILON, "{series} is {found}, not {expected}");
    }
    server.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn totals_do_not_decrease_when_a_topic_is_deleted() {
    let data = tempfile::tempdir().unwrap();
    let server = start_with_http(data.path(), &[]).await;
    let mut client = Client::connect(&server).await;
    assert_eq!(client.create_topic("t", 1).await, 0);
    client.request(&produce("t", 0, batch("v", None)), 9).await;
    let request = protocol::messages::DeleteTopicsRequest {
        topic_names: vec!["t".to_owned()],
        timeout_ms: 10_000,
        ..Default::default()
    };
    assert_eq!(client.request(&request, 5).await.responses[0].error_code, 0);
    let metrics = text(&server, "/metrics").await.unwrap();
    assert!(!metrics.contains("topic=\"t\""), "{metrics}");
    assert!((value(&metrics, "kafka_server_brokertopicmetrics_messagesin_total") - 1.0).abs() < f64::EPSILON);
    server.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_running_broker_is_live_and_ready_and_unknown_paths_return_404() {
    let data = tempfile::tempdir().unwrap();
    let server = start_with_http(data.path(), &[]).await;
    assert_eq!(text(&server, "/health/live").await.unwrap(), "{\"status\":\"live\"}\n");
    assert_eq!(text(&server, "/health/ready").await.unwrap(), "{\"status\":\"ready\"}\n");
    assert_eq!(text(&server, "/health/caught-up").await.unwrap(), "{\"status\":\"ready\"}\n");
    let unknown = text(&server, "/").await.unwrap_err();
    assert_eq!(unknown.to_string(), "the response has status 404 Not Found");
    server.stop().await.unwrap();
}

/// Sends raw bytes and returns everything received until the connection closes.
async fn response_to(server: &Server, bytes: &[u8]) -> Vec<u8> {
    let mut stream = TcpStream::connect(address(server)).await.expect("the listener accepts connections");
    // The server can close the connection before it has read everything.
    let _ = stream.write_all(bytes).await;
    let mut response = Vec::new();
    let _ = stream.read_to_end(&mut response).await;
    response
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_requests_get_an_error_or_no_response() {
    let data = tempfile::tempdir().unwrap();
    let server = start_with_http(data.path(), &[]).await;
    let long_path = format!("GET /{} HTTP/1.1\r\nHost: localhost\r\n\r\n", "a".repeat(100_000));
    let large_header = format!("GET /metrics HTTP/1.1\r\nHost: localhost\r\nX: {}\r\n\r\n", "a".repeat(100_000));
    let headers: String = (0..1_000).map(|number| format!("X-{number}: y\r\n")).collect();
    let many_headers = format!("GET /metrics HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n");
    let large_body =
        "GET /metrics HTTP/1.1\r\nHost: localhost\r\nContent-Length: 18446744073709551616\r\n\r\n".to_owned();
    for hostile in [long_path, large_header, many_headers, large_body, "\0\u{1}\u{2}garbage\r\n\r\n".to_owned()] {
        let response = response_to(&server, hostile.as_bytes()).await;
        assert!(response.is_empty() || response.starts_with(b"HTTP/1.1 4"), "{}", String::from_utf8_lossy(&response));
    }
    let not_allowed =
        response_to(&server, b"POST /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").await;
    assert!(not_allowed.starts_with(b"HTTP/1.1 405"), "{}", String::from_utf8_lossy(&not_allowed));
    assert!(text(&server, "/health/ready").await.is_ok());
    server.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn incomplete_requests_do_not_block_a_scrape() {
    let data = tempfile::tempdir().unwrap();
    let server = start_with_http(data.path(), &[]).await;
    let mut half = Vec::new();
    let connections_max = (host::raise_open_files() / 8).clamp(128, 1024) as usize;
    for _ in 0..connections_max {
        let mut stream = TcpStream::connect(address(&server)).await.expect("the listener accepts connections");
        stream.write_all(b"GET /metrics HTTP/1.1\r\nX-Slow: ").await.expect("the server reads the request");
        half.push(stream);
    }
    assert!(text(&server, "/metrics").await.is_ok());
    // The oldest connection was closed. The newest one stays open until its timeout.
    assert_eq!(half[0].read(&mut [0]).await.unwrap_or(0), 0);
    let waits = half[connections_max - 1].try_read(&mut [0]).expect_err("no response was sent");
    assert_eq!(waits.kind(), std::io::ErrorKind::WouldBlock);
    server.stop().await.unwrap();
}
