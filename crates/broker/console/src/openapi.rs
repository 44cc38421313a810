//! The description of the API in OpenAPI 3.1, derived from the table of routes.

use std::collections::BTreeMap;

use axum::http::{Method, StatusCode};
use axum::response::Response;
use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::context::Context;
use crate::error::{ErrorBody, Result};
use crate::responses::EVENT_STREAM;
use crate::routes::{Access, NoInput, Route, Routes, has_body, parameter_key};
use crate::urls::API;

const SCHEMAS: &str = "/components/schemas";
const NAME_RULE: &str = "Percent-encoded. Write the empty name as `,` and the names `.` and `..` as `,.` and `,..`.";

/// The `operationId` and the summary of an operation.
#[derive(Clone, Copy)]
pub(crate) struct Doc(pub(crate) &'static str, pub(crate) &'static str);

type Derive = fn(&mut SchemaGenerator) -> Schema;

/// The body of a successful response.
pub(crate) enum Content {
    Json(Derive),
    /// A media type without a schema.
    Other(&'static str),
}

impl Content {
    pub(crate) fn json<T: JsonSchema>() -> Content {
        Content::Json(SchemaGenerator::subschema_for::<T>)
    }
}

/// The facts about an operation that its method and path do not contain.
pub(crate) struct Description {
    doc: Doc,
    status: StatusCode,
    input: Derive,
    output: Content,
    /// The data of each event, if the operation can also send server-sent events.
    events: Option<Derive>,
    /// The statuses of errors that a client must tell apart, with their meanings.
    failures: &'static [(u16, &'static str)],
}

impl Description {
    pub(crate) fn new<I: JsonSchema>(doc: Doc, status: StatusCode, output: Content) -> Description {
        Description { doc, status, input: I::json_schema, output, events: None, failures: &[] }
    }

    pub(crate) fn with_events<E: JsonSchema>(self) -> Description {
        Description { events: Some(SchemaGenerator::subschema_for::<E>), ..self }
    }

    pub(crate) fn with_failures(self, failures: &'static [(u16, &'static str)]) -> Description {
        Description { failures, ..self }
    }
}

pub(crate) fn routes(routes: &mut Routes) {
    routes.json(Method::GET, "", Doc("listOperations", "Lists the operations of this API."), index);
    routes
        .download("/openapi.json", Doc("getOpenApi", "Returns this description."), "application/json", describe)
        .access = Access::Public;
}

/// The operations of the API.
#[derive(Serialize, JsonSchema)]
struct ApiIndex {
    /// The version of Yeoul.
    version: &'static str,
    /// The path of the OpenAPI description.
    openapi: String,
    /// The summary of each operation, by path and method.
    operations: BTreeMap<String, BTreeMap<String, &'static str>>,
}

async fn index(cx: Context, _: NoInput) -> Result<ApiIndex> {
    let mut operations = BTreeMap::<_, BTreeMap<_, _>>::new();
    for (route, description) in described(&cx.console().routes) {
        operations.entry(route.path.clone()).or_default().insert(route.method.to_string(), description.doc.1);
    }
    Ok(ApiIndex { version: crate::VERSION, openapi: format!("{API}/openapi.json"), operations })
}

async fn describe(cx: Context, _: NoInput) -> Result<Response> {
    Ok(crate::responses::json(StatusCode::OK, &document(&cx.console().routes)))
}

fn described(routes: &Routes) -> impl Iterator<Item = (&Route, &Description)> {
    routes.0.iter().filter_map(|route| Some((route, route.description.as_ref()?)))
}

fn document(routes: &Routes) -> Value {
    let settings = SchemaSettings::draft2020_12().with(|settings| settings.definitions_path = SCHEMAS.into());
    // Inputs are inlined, because a type can have different schemas as an input and as an output.
    let mut inputs = settings.clone().with(|settings| settings.inline_subschemas = true).into_generator();
    let mut outputs = settings.for_serialize().into_generator();

    let mut paths = BTreeMap::<&str, Map<_, _>>::new();
    for (route, description) in described(routes) {
        let operation = operation(route, description, (description.input)(&mut inputs), &mut outputs);
        paths.entry(&route.path).or_default().insert(route.method.as_str().to_lowercase(), operation);
    }

    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Yeoul",
            "version": crate::VERSION,
            "description": "The data and the actions of the console. Times are milliseconds since 1970. An unknown figure is null.",
            "license": { "name": "Apache-2.0", "identifier": "Apache-2.0" },
        },
        "servers": [{ "url": "/" }],
        "security": [{ "basic": [] }, { "bearer": [] }, {}],
        "paths": paths,
        "components": {
            "schemas": outputs.take_definitions(true),
            "securitySchemes": {
                "basic": { "type": "http", "scheme": "basic", "description": "A Kafka user, if the console has a login." },
                "bearer": { "type": "http", "scheme": "bearer", "description": "An OAuth token, if a listener accepts it." },
            },
        },
    })
}

fn operation(route: &Route, description: &Description, input: Schema, outputs: &mut SchemaGenerator) -> Value {
    let as_json = |schema: Schema| json!({ "application/json": { "schema": schema } });
    let mut output = match description.output {
        Content::Json(derive) => as_json(derive(outputs)),
        Content::Other(media_type) => json!({ media_type: {} }),
    };
    if let Some(derive) = description.events {
        output[EVENT_STREAM] = json!({ "schema": derive(outputs) });
    }

    let in_path = |key| json!({ "name": key, "in": "path", "required": true, "description": NAME_RULE, "schema": { "type": "string" } });
    let mut parameters: Vec<_> = route.path.split('/').filter_map(parameter_key).map(in_path).collect();

    let mut operation = json!({
        "operationId": description.doc.0,
        "summary": description.doc.1,
        "responses": {
            description.status.as_str(): { "description": "The request succeeded.", "content": output },
            "default": { "description": "The request failed.", "content": as_json(outputs.subschema_for::<ErrorBody>()) },
        },
    });

    for (status, meaning) in description.failures {
        let content = as_json(outputs.subschema_for::<ErrorBody>());
        operation["responses"][status.to_string()] = json!({ "description": meaning, "content": content });
    }

    if has_body(&route.method) {
        operation["requestBody"] = json!({ "required": true, "content": as_json(input) });
    } else {
        parameters.extend(query_parameters(input.as_value()));
    }
    operation["parameters"] = parameters.into();
    operation
}

fn query_parameters(input: &Value) -> impl Iterator<Item = Value> {
    input["properties"].as_object().into_iter().flatten().map(|(name, schema)| {
        let is_required = input["required"].as_array().is_some_and(|names| names.contains(&json!(name)));
        let description = schema["description"].as_str().unwrap_or_default();
        json!({ "name": name, "in": "query", "required": is_required, "description": description, "schema": schema })
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_route_and_each_operation_id_is_declared_once() {
        let routes = crate::routes();
        let mut targets = BTreeSet::new();
        let mut ids = BTreeSet::new();
        assert!(routes.0.iter().all(|route| targets.insert((route.method.as_str(), &route.path))));
        assert!(described(&routes).all(|(_, description)| ids.insert(description.doc.0)));
    }

    #[test]
    fn each_reference_names_a_schema() {
        let document = document(&crate::routes());
        let text = document.to_string();
        let references: Vec<_> = text.split("\"$ref\":\"#").skip(1).filter_map(|rest| rest.split('"').next()).collect();
        assert!(!references.is_empty());
        for reference in references {
            assert!(document.pointer(reference).is_some(), "{reference}");
        }
    }
}
