//! The table of routes. One declaration gives a route its handler, its checks and its entry in the OpenAPI description.

use std::sync::Arc;

use axum::http::{Method, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use futures::future::BoxFuture;
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use server::monitoring::http::BODY_BYTES_MAX;

use crate::context::Context;
use crate::error::{Error, Result};
use crate::openapi::{Content, Description, Doc};
use crate::page::Page;
use crate::responses::json;
use crate::texts::t;
use crate::ui::{TOKEN_FIELD, TYPED_FIELD};
use crate::urls::API;

/// The input of a handler that has none.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct NoInput {}

/// An `async fn(Context, I) -> Result<O>`.
pub(crate) trait Handler<I, O>: Copy + Send + Sync + 'static {
    fn call(self, cx: Context, input: I) -> BoxFuture<'static, Result<O>>;
}

impl<I, O, F, R> Handler<I, O> for F
where
    F: Fn(Context, I) -> R + Copy + Send + Sync + 'static,
    R: Future<Output = Result<O>> + Send + 'static,
{
    fn call(self, cx: Context, input: I) -> BoxFuture<'static, Result<O>> {
        Box::pin(self(cx, input))
    }
}

pub(crate) type Call = Arc<dyn Fn(Context, Bytes) -> BoxFuture<'static, Result<Response>> + Send + Sync>;

/// The conditions under which a route answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// The route needs no login.
    Public,
    /// The route needs a login, and leaves the cluster as it is.
    Read,
    /// The route needs a login and changes the cluster. A read-only console rejects it.
    Change,
}

/// A method and a path with their handler.
pub(crate) struct Route {
    pub(crate) method: Method,
    /// A segment in braces matches each name.
    pub(crate) path: String,
    /// The number of slashes in the path, and its part after the last parameter. They rule out most routes quickly.
    depth: usize,
    fixed_end: String,
    pub(crate) access: Access,
    /// The limit for the body, unless the route is public.
    pub(crate) body_bytes_max: usize,
    pub(crate) description: Option<Description>,
    pub(crate) call: Call,
}

impl Route {
    /// Returns the keys and the encoded values of the parameters, if the path matches.
    pub(crate) fn parameters<'a>(&'a self, path: &'a str) -> Option<Vec<(&'a str, &'a str)>> {
        let mut segments = path.split('/');
        let mut parameters = Vec::new();
        for expected in self.path.split('/') {
            match (parameter_key(expected), segments.next()?) {
                (Some(key), segment) if !segment.is_empty() => parameters.push((key, segment)),
                (None, segment) if segment == expected => {}
                _ => return None,
            }
        }
        segments.next().is_none().then_some(parameters)
    }
}

fn depth_of(path: &str) -> usize {
    path.bytes().filter(|byte| *byte == b'/').count()
}

/// Returns `name` for the segment `{name}`.
pub(crate) fn parameter_key(segment: &str) -> Option<&str> {
    segment.strip_prefix('{')?.strip_suffix('}')
}

/// All routes of the console.
#[derive(Default)]
pub(crate) struct Routes(pub(crate) Vec<Route>);

impl Routes {
    /// Returns the routes for a path, with any method. A fixed segment takes precedence over a parameter.
    pub(crate) fn matching(&self, path: &str) -> Vec<&Route> {
        let depth = depth_of(path);
        let candidates = self.0.iter().filter(|route| route.depth == depth && path.ends_with(&route.fixed_end));
        let found: Vec<_> = candidates.filter_map(|route| Some((route.parameters(path)?.len(), route))).collect();
        let fewest = found.iter().map(|(count, _)| *count).min();
        found.into_iter().filter(|(count, _)| Some(*count) == fewest).map(|(_, route)| route).collect()
    }

    /// Adds a page, and its view as JSON at the same path of the API.
    pub(crate) fn view<Q, V>(
        &mut self,
        path: &str,
        doc: Doc,
        gather: impl Handler<Q, V>,
        render: fn(&Context, &V) -> Page,
    ) where
        Q: DeserializeOwned + JsonSchema + 'static,
        V: Serialize + JsonSchema + 'static,
    {
        self.json(Method::GET, path, doc, gather);
        self.push(
            Method::GET,
            path,
            Access::Read,
            call(from_query, gather, move |cx, view| render(cx, &view).respond(cx)),
        );
    }

    /// Adds a page that is not part of the API.
    pub(crate) fn page<Q: DeserializeOwned + 'static>(
        &mut self,
        path: &str,
        handler: impl Handler<Q, Response>,
    ) -> &mut Route {
        self.push(Method::GET, path, Access::Read, call(from_query, handler, unchanged))
    }

    /// Adds the target of a form that changes the cluster.
    pub(crate) fn form<F: DeserializeOwned + 'static>(
        &mut self,
        path: &str,
        handler: impl Handler<F, Response>,
    ) -> &mut Route {
        self.push(Method::POST, path, Access::Change, call(from_form, handler, unchanged))
    }

    /// Adds an operation of the API. GET and DELETE read their input from the query.
    /// All methods except GET are changes.
    pub(crate) fn json<I, O>(&mut self, method: Method, path: &str, doc: Doc, handler: impl Handler<I, O>) -> &mut Route
    where
        I: DeserializeOwned + JsonSchema + 'static,
        O: Serialize + JsonSchema + 'static,
    {
        self.operation(method, path, doc, StatusCode::OK, handler)
    }

    /// Adds a POST operation of the API that answers with status 201.
    pub(crate) fn create<I, O>(&mut self, path: &str, doc: Doc, handler: impl Handler<I, O>)
    where
        I: DeserializeOwned + JsonSchema + 'static,
        O: Serialize + JsonSchema + 'static,
    {
        self.operation(Method::POST, path, doc, StatusCode::CREATED, handler);
    }

    /// Adds a GET operation of the API whose handler builds the response.
    pub(crate) fn download<Q>(
        &mut self,
        path: &str,
        doc: Doc,
        media_type: &'static str,
        handler: impl Handler<Q, Response>,
    ) -> &mut Route
    where
        Q: DeserializeOwned + JsonSchema + 'static,
    {
        let route = self.push(Method::GET, &format!("{API}{path}"), Access::Read, call(from_query, handler, unchanged));
        route.description = Some(Description::new::<Q>(doc, StatusCode::OK, Content::Other(media_type)));
        route
    }

    /// Adds a POST operation of the API whose handler parses the body and builds the response.
    pub(crate) fn upload(
        &mut self,
        path: &str,
        bytes_max: usize,
        handler: impl Handler<Bytes, Response>,
    ) -> &mut Route {
        let route =
            self.push(Method::POST, &format!("{API}{path}"), Access::Change, call(from_body, handler, unchanged));
        route.body_bytes_max = bytes_max;
        route
    }

    fn operation<I, O>(
        &mut self,
        method: Method,
        path: &str,
        doc: Doc,
        status: StatusCode,
        handler: impl Handler<I, O>,
    ) -> &mut Route
    where
        I: DeserializeOwned + JsonSchema + 'static,
        O: Serialize + JsonSchema + 'static,
    {
        let access = if method == Method::GET { Access::Read } else { Access::Change };
        let read = if has_body(&method) { from_json } else { from_query };
        let call = call(read, handler, move |_, output| json(status, &output));
        let route = self.push(method, format!("{API}{path}").trim_end_matches('/'), access, call);
        route.description = Some(Description::new::<I>(doc, status, Content::json::<O>()));
        route
    }

    fn push(&mut self, method: Method, path: &str, access: Access, call: Call) -> &mut Route {
        self.0.push_mut(Route {
            method,
            path: path.to_owned(),
            depth: depth_of(path),
            fixed_end: path.rsplit('}').next().unwrap_or(path).to_owned(),
            access,
            body_bytes_max: BODY_BYTES_MAX,
            description: None,
            call,
        })
    }
}

/// Whether requests with this method carry their input in the body.
pub(crate) fn has_body(method: &Method) -> bool {
    [Method::POST, Method::PUT, Method::PATCH].contains(method)
}

fn call<I: 'static, O: 'static>(
    read: fn(&Context, &[u8]) -> Result<I>,
    handler: impl Handler<I, O>,
    respond: impl Fn(&Context, O) -> Response + Copy + Send + Sync + 'static,
) -> Call {
    Arc::new(move |cx, body| {
        let output = read(&cx, &body).map(|input| handler.call(cx.clone(), input));
        Box::pin(async move {
            let output = output?.await?;
            Ok(respond(&cx, output))
        })
    })
}

fn unchanged(_: &Context, response: Response) -> Response {
    response
}

fn from_query<Q: DeserializeOwned>(cx: &Context, _: &[u8]) -> Result<Q> {
    cx.query()
}

fn from_body(_: &Context, body: &[u8]) -> Result<Bytes> {
    Ok(Bytes::copy_from_slice(body))
}

/// Omits the fields that each form has, so that a handler can reject unknown fields.
fn from_form<F: DeserializeOwned>(cx: &Context, body: &[u8]) -> Result<F> {
    let shared = [TOKEN_FIELD, TYPED_FIELD].map(|key| format!("{key}="));
    let mut own = Vec::with_capacity(body.len());
    for field in body.split_inclusive(|byte| *byte == b'&') {
        if !shared.iter().any(|start| field.starts_with(start.as_bytes())) {
            own.extend_from_slice(field);
        }
    }
    serde_urlencoded::from_bytes(&own).map_err(|error| malformed(cx, &error))
}

fn from_json<I: DeserializeOwned>(cx: &Context, body: &[u8]) -> Result<I> {
    serde_json::from_slice(if body.is_empty() { b"{}" } else { body }).map_err(|error| malformed(cx, &error))
}

/// Returns the error for input that does not have the expected fields and types.
pub(crate) fn malformed(cx: &Context, error: &dyn std::error::Error) -> Error {
    Error::invalid(t!(cx, "The request is invalid: {reason}.", reason = crate::names::name(&error.to_string())))
}
