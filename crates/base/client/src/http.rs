//! The HTTP client for OAuth providers, schema registries and a broker's HTTP listener.
//! It follows no redirects. It always uses the real network, also in a simulation.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use config::ConfigError;
use hyper::Uri;
use protocol::Secret;
use reqwest::header::{self, HeaderValue};
use reqwest::{Client, Method, RequestBuilder, StatusCode};
use tls::http::cause;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(30);
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// An `http://` or `https://` address.
#[derive(Clone, Debug)]
pub struct Url(Uri);

impl Url {
    /// `None` if the text has another scheme, no host, or a user name.
    pub fn parse(text: &str) -> Option<Url> {
        let uri: Uri = text.parse().ok()?;
        let has_host = !uri.host()?.is_empty() && !uri.authority()?.as_str().contains('@');
        if !has_host || !matches!(uri.scheme_str(), Some("http" | "https")) {
            return None;
        }
        Some(Url(uri))
    }

    /// Returns an `http://` address. `path` starts with a slash.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidInput`] if the host is empty, or a part contains characters that a URL cannot have.
    pub fn plain(host: &str, port: u16, path: &str) -> io::Result<Url> {
        let text = format!("http://{}{path}", config::HostPort(host, port));
        Url::parse(&text)
            .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, format!("`{text}` is not a valid URL")))
    }

    /// Whether requests use TLS.
    pub fn is_https(&self) -> bool {
        self.0.scheme_str() == Some("https")
    }
}

impl std::fmt::Display for Url {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(formatter)
    }
}

/// A response with any status.
pub struct Response {
    /// The status, such as 200.
    pub status: StatusCode,
    /// At most [`Endpoint::response_bytes_max`] bytes.
    pub body: Bytes,
}

impl Response {
    /// Returns the body.
    ///
    /// # Errors
    /// Unless the status is 2xx. The message has the status, but not the body.
    pub fn success(self) -> io::Result<Bytes> {
        if !self.status.is_success() {
            return Err(io::Error::other(format!("the response has status {}", self.status)));
        }
        Ok(self.body)
    }
}

fn sensitive(secret: &Secret) -> io::Result<HeaderValue> {
    let mut value = HeaderValue::from_bytes(secret.expose()).map_err(io::Error::other)?;
    value.set_sensitive(true);
    Ok(value)
}

/// A server and the client for it.
#[derive(Clone)]
pub struct Endpoint {
    /// The address of each request.
    pub url: Url,
    /// Has the trusted certificates and the proxy.
    pub client: Client,
    /// The time for the connection, the request and the response together.
    pub timeout: Duration,
    /// The largest accepted body, in bytes.
    pub response_bytes_max: usize,
}

/// Omits the client, whose proxy can have a password.
impl std::fmt::Debug for Endpoint {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Endpoint").field("url", &self.url).finish_non_exhaustive()
    }
}

impl Endpoint {
    /// Returns an endpoint without a proxy or trusted certificates, with a timeout of 30 s and bodies of at most 1 MiB.
    pub fn new(url: Url) -> Endpoint {
        Endpoint { url, client: tls::http::direct(None), timeout: TIMEOUT, response_bytes_max: RESPONSE_BYTES_MAX }
    }

    /// Like [`new`](Endpoint::new), with the proxy and the certificates of the settings or the environment.
    ///
    /// # Errors
    /// Those of [`tls::http::external`], which also describes `lookup`.
    pub fn external(url: Url, lookup: impl Fn(&str) -> Option<String>) -> Result<Endpoint, ConfigError> {
        let client = tls::http::external(url.is_https(), lookup)?.build();
        let client = client.map_err(|error| ConfigError::new(cause(error).to_string()))?;
        Ok(Endpoint { url, client, timeout: TIMEOUT, response_bytes_max: RESPONSE_BYTES_MAX })
    }

    /// Sends a GET request.
    ///
    /// # Errors
    /// [`io::ErrorKind::TimedOut`] after [`timeout`](Endpoint::timeout). Also if the connection or TLS fails, the
    /// response is not HTTP, or its body is too large. It never retries.
    /// A status such as 500 is no error: see [`Response::success`].
    pub async fn get(&self) -> io::Result<Response> {
        self.send(self.client.get(self.url.to_string())).await
    }

    /// Sends a GET request with the header `Authorization`.
    ///
    /// # Errors
    /// Those of [`get`](Endpoint::get), or before it connects if `authorization` has bytes that a header cannot have.
    pub async fn get_as(&self, authorization: &Secret) -> io::Result<Response> {
        let request = self.client.get(self.url.to_string()).header(header::AUTHORIZATION, sensitive(authorization)?);
        self.send(request).await
    }

    /// Sends a POST request with a form.
    ///
    /// # Errors
    /// Those of [`get_as`](Endpoint::get_as). The server may have processed the form.
    pub async fn post_form(&self, authorization: &Secret, form: String) -> io::Result<Response> {
        let request = self.client.post(self.url.to_string()).header(header::AUTHORIZATION, sensitive(authorization)?);
        let request = request.header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
        self.send(request.body(form)).await
    }

    /// Sends a request with a method such as `PUT`, maybe with the header `Authorization` and with JSON.
    ///
    /// # Errors
    /// Those of [`get_as`](Endpoint::get_as). The server may have processed the request.
    pub async fn call(&self, method: &str, authorization: Option<&Secret>, json: Option<&str>) -> io::Result<Response> {
        let method = Method::from_bytes(method.as_bytes()).map_err(io::Error::other)?;
        let mut request = self.client.request(method, self.url.to_string());
        if let Some(authorization) = authorization {
            request = request.header(header::AUTHORIZATION, sensitive(authorization)?);
        }
        if let Some(json) = json {
            request = request.header(header::CONTENT_TYPE, "application/json").body(json.to_owned());
        }
        self.send(request).await
    }

    async fn send(&self, request: RequestBuilder) -> io::Result<Response> {
        let late = |_| io::Error::new(io::ErrorKind::TimedOut, format!("no response within {:?}", self.timeout));
        timeout(self.timeout, self.exchange(request)).await.map_err(late)?
    }

    async fn exchange(&self, request: RequestBuilder) -> io::Result<Response> {
        let request = request.header(header::ACCEPT, "application/json").header(header::CONNECTION, "close");
        let mut response = request.send().await.map_err(cause)?;

        let mut body = Vec::<u8>::new();
        while let Some(chunk) = response.chunk().await.map_err(cause)? {
            if body.len() + chunk.len() > self.response_bytes_max {
                return Err(io::Error::other(format!(
                    "the response exceeds the limit of {} bytes",
                    self.response_bytes_max
                )));
            }
            body.extend_from_slice(&chunk);
        }
        Ok(Response { status: response.status(), body: body.into() })
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_request_passes_the_proxy_follows_no_redirect_and_limits_its_response() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = format!("http://me:SECRET@{}", listener.local_addr().unwrap());
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let mut stream = BufReader::new(stream);
                let mut request = String::new();
                while stream.read_line(&mut request).await.unwrap() > 2 {}
                stream
                    .write_all(format!("HTTP/1.0 302 Found\r\nLocation: /b\r\n\r\n{request}").as_bytes())
                    .await
                    .unwrap();
            }
        });
        let url = Url::parse("http://login.invalid/a").unwrap();
        let endpoint = Endpoint::external(url, |name| (name == "proxy.url").then(|| proxy.clone())).unwrap();
        let echo = String::from_utf8(endpoint.get().await.unwrap().body.to_vec()).unwrap();
        assert!(echo.starts_with("GET http://login.invalid/a ") && echo.contains("proxy-authorization"), "{echo}");
        let small = Endpoint { response_bytes_max: 9, ..endpoint };
        assert!(small.get().await.err().unwrap().to_string().contains("limit of 9 bytes"));
    }

    #[test]
    fn a_url_needs_http_and_a_host() {
        let address = |text| Url::parse(text).map(|url| url.to_string());
        assert_eq!(address("https://login.example/token?a=b").as_deref(), Some("https://login.example/token?a=b"));
        assert_eq!(address("http://[::1]:8080").as_deref(), Some("http://[::1]:8080/"));
        for wrong in ["ftp://h/", "h/token", "https://", "https://user:password@h/", "http://h/\r\nx"] {
            assert_eq!(address(wrong), None, "{wrong}");
        }
    }
}
