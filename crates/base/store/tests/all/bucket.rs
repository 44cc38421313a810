//! The errors of a bucket name their cause, and no credential.

use std::sync::Arc;

use store::{Store, StoreError, printable};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

const S3: &str = "s3://bucket/prefix";
const LOGIN: [(&str, &str); 3] = [("access.key.id", "SECRET1"), ("secret.access.key", "SECRET2"), ("token", "SECRET3")];

fn open(url: &str, options: &[(&str, &str)]) -> Result<Arc<dyn Store>, StoreError> {
    store::open(url, &Vec::from_iter(options.iter().map(|&(name, value)| (name.into(), value.into()))))
}

/// Returns a store whose server answers with an error that repeats the request.
async fn failing(url: &str, login: &[(&str, &str)], status: u16, code: &'static str) -> Arc<dyn Store> {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let endpoint = format!("http://{}", listener.local_addr().expect("an address"));
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let mut stream = BufReader::new(stream);
            let mut request = String::new();
            while stream.read_line(&mut request).await.is_ok_and(|bytes| bytes > 2) {}
            let response = format!("HTTP/1.0 {status} No\r\n\r\n<Error><Code>{code}</Code>{request}</Error>");
            let _ = stream.write_all(response.as_bytes()).await;
        }
    });
    open(url, &[login, &[("endpoint", &endpoint), ("allow.http", "true")]].concat()).expect("the options are valid")
}

#[tokio::test]
async fn a_denial_names_its_code_and_no_credential() {
    let azure = [("account.name", "account"), ("sas.token", "sv=1&sig=SECRET/4")];
    for (url, login) in [(S3, &LOGIN[..]), ("az://container/prefix", &azure)] {
        let store = failing(url, login, 403, "WrongSignature").await;
        let upload = store.upload("a").await.unwrap().finish().await;
        for error in [store.get("a").await.unwrap_err(), store.list("a").await.unwrap_err(), upload.unwrap_err()] {
            let StoreError::Denied(why) = error else { panic!("{error}") };
            assert!(why.contains("WrongSignature") && !why.contains("SECRET"), "{why}");
        }
    }
}

#[tokio::test]
async fn a_missing_bucket_is_no_missing_object() {
    assert_eq!(failing(S3, &LOGIN, 404, "NoSuchKey").await.get("a").await, Err(StoreError::NotFound("a".into())));
    assert!(matches!(failing(S3, &LOGIN, 404, "NoSuchBucket").await.get("a").await, Err(StoreError::Failed(_))));
}

#[test]
fn a_url_with_a_credential_is_neither_opened_nor_printed() {
    for url in ["s3://id:SECRET@b/p", "s3://id:a/SECRET@b", "gs://SECRET@b", "az://c?sig=SECRET", "az://c?a=:@SECRET"] {
        assert!(!format!("{} {}", open(url, &[]).unwrap_err(), printable(url)).contains("SECRET"), "{url}");
    }
    for url in ["abfss://container@account.dfs.core.windows.net/p", "s3://b/a@b", "file:///a:b@c?"] {
        assert_eq!(printable(url), url);
    }
}

#[test]
fn wrong_options_are_rejected_before_a_request_can_panic() {
    let endpoints = ["10.0.0.1:9000", "http://a b", "http://a:99999", "http://id:SECRET@a"].map(|it| ("endpoint", it));
    for option in endpoints.into_iter().chain([("region", "a b"), ("token", "SECRET\n"), ("secert", "SECRET")]) {
        let why = open(S3, &[option]).unwrap_err().to_string();
        assert!(why.contains(option.0) && !why.contains("SECRET"), "{why}");
    }
}

#[tokio::test]
async fn an_upload_without_tls_has_the_hash_of_its_content() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let store = open(S3, &[&LOGIN[..], &[("endpoint", &endpoint), ("allow.http", "true")]].concat()).unwrap();
    tokio::spawn(async move { store.put("a", "abc".into()).await });
    let mut stream = BufReader::new(listener.accept().await.unwrap().0);
    let mut request = String::new();
    while stream.read_line(&mut request).await.unwrap() > 2 {}
    assert!(request.contains("x-amz-content-sha256: ba7816bf8f01cfea"), "{request}");
}

#[test]
fn an_option_without_an_effect_is_refused() {
    for option in [
        ("allow.invalid.certificates", "true"),
        ("aws_http2_only", "true"),
        ("timeout", "5s"),
        ("allow.http", "perhaps"),
        ("bucket", "other"),
        ("proxy.ca.certificate", "SECRET"),
        ("proxy_url", "socks5://id:SECRET@proxy"),
        ("ssl.truststore.location", "/missing"),
        ("ssl.truststore.path", "/missing"),
    ] {
        let why = open(S3, &[option]).unwrap_err().to_string();
        assert!(why.contains(option.0) && !why.contains("SECRET"), "{why}");
    }
}

/// Returns the first line that a server gets, if `option` has its address.
async fn first_request(option: &str, others: &[(&str, &str)]) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = format!("http://{}", listener.local_addr().expect("an address"));
    let store = open(S3, &[others, &[(option, &address)]].concat()).expect("the options are valid");
    let read = async {
        let stream = listener.accept().await.expect("a connection").0;
        BufReader::new(stream).lines().next_line().await.expect("a request").unwrap_or_default()
    };
    tokio::select! {
        line = read => line,
        result = store.get("a") => format!("{result:?}"),
    }
}

#[tokio::test]
async fn requests_pass_the_proxy_unless_it_excludes_their_host() {
    let options = [&LOGIN[..], &[("endpoint", "https://bucket.invalid")]].concat();
    assert_eq!(first_request("proxy.url", &options).await, "CONNECT bucket.invalid:443 HTTP/1.1");
    let options =
        [LOGIN, [("proxy.url", "127.0.0.1:1"), ("proxy.excludes", "127.0.0.1"), ("allow.http", "yes")]].concat();
    assert_eq!(first_request("endpoint", &options).await, "GET /bucket/prefix/a HTTP/1.1");
}

#[tokio::test]
async fn instance_credentials_bypass_the_proxy() {
    let line = first_request("metadata.endpoint", &[("proxy.url", "127.0.0.1:1")]).await;
    assert_eq!(line, "PUT /latest/api/token HTTP/1.1");
}
