//! The errors of a bucket name their cause, and no credential.

use std::sync::Arc;

use store::{Store, StoreError, printable};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

const S3: &str = "s3://bucket/prefix";
const LOGIN: [(&str, &str); 3] = [("access.key.id", "SECRET1"), ("secret.access.key", "SECRET2"), ("token", "SECRET3")];

fn open(url: &str, options: &[(&str, &str)]) -> Result<Arc<dyn Store>, StoreError> {
    store::open(url, &Vec::from_iter(options.iter().map(|&(name, value)| (name.into(), value.into()))))
}

/// `respond` turns the head of each request into the end of a status line, headers and a body.
fn serve(listener: TcpListener, respond: impl Fn(&str) -> String + Send + 'static) {
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let mut stream = BufReader::new(stream);
            let mut request = String::new();
            while stream.read_line(&mut request).await.is_ok_and(|bytes| bytes > 2) {}
            let length = request.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            let _ = stream.read_exact(&mut vec![0; length.unwrap_or(0)]).await;
            let response = format!("HTTP/1.0 {}", respond(&request));
            let _ = stream.write_all(response.as_bytes()).await;
        }
    });
}

async fn served(
    url: &str,
    login: &[(&str, &str)],
    respond: impl Fn(&str) -> String + Send + 'static,
) -> Arc<dyn Store> {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let endpoint = format!("http://{}", listener.local_addr().expect("an address"));
    serve(listener, respond);
    open(url, &[login, &[("endpoint", &endpoint), ("allow.http", "true")]].concat()).expect("the options are valid")
}

/// Returns a store whose server answers with an error that repeats the request.
async fn failing(url: &str, login: &[(&str, &str)], status: u16, code: &'static str) -> Arc<dyn Store> {
    served(url, login, move |it| format!("{status} No\r\n\r\n<Error><Code>{code}</Code>{it}</Error>")).await
}

/// Accepts each request of S3, and adds these headers.
fn accept(request: &str, headers: &str) -> String {
    let body = match request.split(' ').take(2).collect::<Vec<_>>()[..] {
        ["POST", path] if path.contains("?delete") => {
            "<Result><Deleted><Key>prefix/versions.probe</Key></Deleted></Result>"
        }
        ["POST", _] => "<Result><UploadId>1</UploadId><ETag>1</ETag></Result>",
        _ => "",
    };
    let date = "Thu, 01 Jan 2026 00:00:00 GMT";
    format!("200 OK\r\netag: 1\r\nlast-modified: {date}\r\ncontent-length: {}\r\n{headers}\r\n{body}", body.len())
}

#[tokio::test]
async fn a_bucket_with_object_lock_accepts_the_first_put_and_the_first_upload_in_parts() {
    let locked = |request: &str| {
        if request.starts_with("PUT") && !request.contains("x-amz-checksum-sha256") {
            return "400 No\r\n\r\n<Message>Content-MD5 OR x-amz-checksum- HTTP header is required</Message>"
                .to_owned();
        }
        accept(request, "")
    };
    served(S3, &LOGIN, locked).await.put("a", "abc".into()).await.unwrap();

    let mut upload = served(S3, &LOGIN, locked).await.upload("a").await.unwrap();
    upload.write(vec![0; 8 << 20].into()).await.unwrap();
    upload.finish().await.unwrap();
}

#[tokio::test]
async fn a_bucket_with_suspended_versioning_keeps_versions_but_does_not_grow() {
    for (of_put, of_read, expected) in [("", "", [false; 2]), ("", "null", [true, false]), ("v1", "v1", [true; 2])] {
        let store = served(S3, &LOGIN, move |request| {
            assert!(!request.starts_with("PUT") || !request.contains("x-amz-checksum"));
            match if request.starts_with("PUT") { of_put } else { of_read } {
                "" => accept(request, ""),
                version => accept(request, &format!("x-amz-version-id: {version}\r\n")),
            }
        });
        let store = store.await;
        store.put("a", "abc".into()).await.unwrap();
        assert_eq!([store.keeps_versions().await.unwrap(), store.is_versioned()], expected);
    }
}

#[tokio::test]
async fn gcs_can_keep_a_deleted_object_that_no_request_finds() {
    for is_versioned in [false, true] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let base = listener.local_addr().unwrap();
        serve(listener, move |request| {
            if request.starts_with("GET") && !is_versioned {
                return "404 No\r\n\r\n".to_owned();
            }
            accept(request, "x-goog-generation: 1\r\n")
        });
        let login = r#""private_key":"","private_key_id":"","client_email":"","disable_oauth":true"#;
        let account = format!(r#"{{"gcs_base_url":"http://{base}",{login}}}"#);
        let store = open("gs://bucket/prefix", &[("service.account.key", &account)]).unwrap();
        store.put("a", "abc".into()).await.unwrap();
        assert_eq!([store.is_versioned(), store.keeps_versions().await.unwrap()], [is_versioned, true]);
    }
}

#[tokio::test]
async fn a_refusal_has_the_explanation_of_the_provider_without_credentials() {
    let token = "SECRET".repeat(50);
    let message = format!("The region is wrong for SECRET1 sig=SECRET {token}\nRequestId:1");
    let response = format!("400 No\r\n\r\n<Error><Code>Malformed</Code><Message>{message}</Message></Error>");
    let why = served(S3, &LOGIN, move |_| response.clone()).await.put("a", "".into()).await.unwrap_err().to_string();
    assert!(why.ends_with("The region is wrong for [hidden] [hidden] [hidden] (Malformed)"), "{why}");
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
