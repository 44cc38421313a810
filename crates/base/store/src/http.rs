//! Connects `object_store` to `reqwest`. Its own connector needs HTTP/2, which slows the build, and cannot read Kafka's
//! trust stores.

use std::io;
use std::time::Duration;

use async_trait::async_trait;
use hyper::header::CONTENT_LENGTH;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use reqwest::{Body, Request};
use tokio::time::timeout;

use crate::StoreError;
use crate::options::Options;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// A request may take this long, and a second more for each 256 KiB of its body.
/// Each part of a response may also take this long.
const TIMEOUT: Duration = Duration::from_secs(30);
/// S3 closes connections that are idle for about 20 s.
const IDLE_MAX: Duration = Duration::from_secs(15);
/// A larger response gets its memory only as its bytes arrive.
const RESERVED_BYTES_MAX: u64 = 8 << 20;

#[derive(Clone, Debug)]
pub(crate) struct Client {
    http: reqwest::Client,
    allows_http: bool,
    options: Options,
}

impl Client {
    pub(crate) fn new(options: Options) -> Result<Client, StoreError> {
        let invalid = |why: String| StoreError::Invalid(options.with_names(&why));
        let builder = tls::http::external(true, |name| options.get(name)).map_err(|why| invalid(why.to_string()))?;
        let mut builder =
            builder.connect_timeout(CONNECT_TIMEOUT).pool_idle_timeout(IDLE_MAX).pool_max_idle_per_host(usize::MAX);
        if let Some(agent) = options.get("user.agent") {
            builder = builder.user_agent(agent);
        }
        let http = builder.build().map_err(|why| invalid(tls::http::cause(why).to_string()))?;
        Ok(Client { http, allows_http: options.allows_http(), options })
    }

    /// The kind of the error decides whether `object_store` repeats the request.
    async fn within<T>(
        &self,
        limit: Duration,
        kind: HttpErrorKind,
        step: impl Future<Output = reqwest::Result<T>>,
    ) -> Result<T, HttpError> {
        let result = timeout(limit, step).await.map_err(|late| HttpError::new(HttpErrorKind::Timeout, late))?;
        result.map_err(|error| {
            let kind = if error.is_connect() { HttpErrorKind::Connect } else { kind };
            let cause = tls::http::cause(error);
            match tls::Failure::of(&cause) {
                Some(_) => permanent(self.options.with_names(&cause.to_string())),
                None => HttpError::new(kind, cause),
            }
        })
    }
}

impl HttpConnector for Client {
    /// The builders never get the user's `allow_http`.
    /// They set it for the services of this machine, such as instance credentials.
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        if options.get_config_value(&ClientConfigKey::AllowHttp).as_deref() != Some("true") {
            return Ok(HttpClient::new(self.clone()));
        }
        let local = Client::new(self.options.of_local_service());
        local.map(HttpClient::new).map_err(|why| object_store::Error::Generic { store: "HTTP", source: why.into() })
    }
}

#[async_trait]
impl HttpService for Client {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if request.uri().scheme_str() != Some("https") && !self.allows_http {
            let name = self.options.name_of("allow.http");
            return Err(permanent(format!("the endpoint does not use HTTPS. To allow that, set {name}=true")));
        }

        let length = request.body().content_length();
        if matches!(request.method().as_str(), "PUT" | "POST") {
            request.headers_mut().entry(CONTENT_LENGTH).or_insert(length.into());
        }
        let request = Request::try_from(request.map(Body::wrap)).map_err(|why| permanent(why.to_string()))?;

        let limit = TIMEOUT + Duration::from_secs((length >> 18) as u64);
        let mut response = self.within(limit, HttpErrorKind::Request, self.http.execute(request)).await?;

        let mut content =
            Vec::<u8>::with_capacity(response.content_length().unwrap_or(0).min(RESERVED_BYTES_MAX) as usize);
        while let Some(chunk) = self.within(TIMEOUT, HttpErrorKind::Interrupted, response.chunk()).await? {
            content.extend_from_slice(&chunk);
        }
        Ok(hyper::Response::<Body>::from(response).map(|_| content.into()))
    }
}

fn permanent(why: String) -> HttpError {
    HttpError::new(HttpErrorKind::Unknown, io::Error::other(why))
}
