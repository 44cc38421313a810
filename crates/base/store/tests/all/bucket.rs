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
            let (mut stream, mut request) = (BufReader::new(stream), String::new());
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
    let (mut stream, mut request) = (BufReader::new(listener.accept().await.unwrap().0), String::new());
    while stream.read_line(&mut request).await.unwrap() > 2 {}
    assert!(request.contains("x-amz-content-sha256: ba7816bf8f01cfea"), "{request}");
}
