//! Describes the calls in `OpenAPI` 3.1.

use crate::Callers;
use crate::connect::{CODES, REASON_HEADER, TIMEOUT_HEADER};
use crate::schema::{Call, Enum, Field, Kind, Message, SCHEMA, Schema};
use serde_json::{Map, Value, json};
use std::sync::LazyLock;

const ABOUT: &str = "The calls of conclave.v1 that have no stream, as JSON by the Connect protocol, at a node's web port. \
    An answer leaves out each field that is 0, false or empty, and later releases add fields and values of enums. \
    The descriptions spell fields as the .proto files do: request_id is requestId here. A request may use either spelling.";

/// The description of this release's API.
pub fn openapi() -> &'static str {
    static TEXT: LazyLock<String> = LazyLock::new(|| format!("{:#}\n", describe(&SCHEMA)));
    &TEXT
}

pub(crate) fn describe(schema: &Schema) -> Value {
    let paths = schema.calls.iter();
    let paths =
        paths.map(|(path, call)| (path.clone(), json!({"post": operation(schema, path, call)})));
    let tags = schema.services.iter();
    let tags = tags.map(|(name, comment)| described(json!({"name": name}), comment));
    let mut schemas = Map::from_iter([("Error".to_owned(), error())]);
    for (index, declared) in schema.messages.iter().enumerate() {
        if !declared.is_map_entry {
            let is_closed = index >= schema.first_only_in_requests;
            schemas.insert(short(&declared.name), message(schema, declared, is_closed));
        }
    }
    for declared in &schema.enums {
        schemas.insert(short(&declared.name), enumeration(declared));
    }
    json!({
        "openapi": "3.1.0",
        "info": {"title": "Conclave", "version": "v1", "description": ABOUT},
        "tags": tags.collect::<Value>(),
        "paths": paths.collect::<Map<_, _>>(),
        "components": {
            "schemas": schemas,
            "parameters": {"Timeout": {
                "name": TIMEOUT_HEADER,
                "in": "header",
                "description": "How long the client waits. The default is 10 seconds, and a node allows at most 60.",
                "schema": {"type": "integer", "minimum": 1, "maximum": 9_999_999_999_u64},
            }},
            "responses": {"Error": {
                "description": "The call was refused, or has failed.",
                "headers": {REASON_HEADER: {"description": "The same as `reason`.", "schema": {"type": "string"}}},
                "content": content("Error"),
            }},
            "securitySchemes": {
                "apiKey": {"type": "http", "scheme": "bearer", "description": "An API key, or a token of Vault's API."},
                "login": {"type": "mutualTLS", "description": "The certificate that Login returns."},
            },
        },
    })
}

fn operation(schema: &Schema, path: &str, call: &Call) -> Value {
    let security = match Callers::of(path) {
        Callers::Anybody => json!([]),
        Callers::BearersAndLogins => json!([{"apiKey": []}, {"login": []}]),
        Callers::Logins => json!([{"login": []}]),
    };
    let [request, answer] =
        [call.request, call.answer].map(|index| content(&schema.messages[index].name));
    let error = json!({"$ref": "#/components/responses/Error"});
    let operation = json!({
        "operationId": format!("{}_{}", call.service, call.name),
        "summary": call.name,
        "tags": [call.service],
        "security": security,
        "parameters": [{"$ref": "#/components/parameters/Timeout"}],
        "requestBody": {"required": true, "content": request},
        "responses": {"200": {"description": "The answer.", "content": answer}, "4XX": error, "5XX": error},
    });
    described(operation, &call.comment)
}

/// A request has only known fields, but an answer may gain some.
fn message(schema: &Schema, message: &Message, is_closed: bool) -> Value {
    let properties = message.fields.iter().map(|field| {
        let is_rival = |other: &&Field| field.oneof.is_some() && other.oneof == field.oneof;
        let rivals = message.fields.iter().filter(is_rival);
        let rivals: Vec<_> = rivals.map(|rival| &*rival.json_name).collect();
        let comment = match rivals.len() {
            0 | 1 => field.comment.clone(),
            _ => format!(
                "{} At most one of {} is set.",
                field.comment,
                rivals.join(", ")
            ),
        };
        (
            field.json_name.clone(),
            described(property(schema, field), &comment),
        )
    });
    let mut object = json!({"type": "object", "properties": properties.collect::<Map<_, _>>()});
    if is_closed {
        object["additionalProperties"] = false.into();
    }
    described(object, &message.comment)
}

fn property(schema: &Schema, field: &Field) -> Value {
    if let Some((_, value)) = schema.map_of(field) {
        return json!({"type": "object", "additionalProperties": property(schema, value)});
    }
    let single = match field.kind {
        Kind::Bool => json!({"type": "boolean"}),
        Kind::Int32 => json!({"type": "integer", "format": "int32"}),
        Kind::Uint32 => json!({"type": "integer", "minimum": 0, "maximum": u32::MAX}),
        Kind::Int64 => json!({"type": "string", "pattern": "^-?[0-9]{1,19}$"}),
        Kind::Uint64 | Kind::Fixed64 => json!({"type": "string", "pattern": "^[0-9]{1,20}$"}),
        Kind::String => json!({"type": "string"}),
        Kind::Bytes => json!({"type": "string", "format": "byte", "contentEncoding": "base64"}),
        Kind::Timestamp => json!({"type": "string", "format": "date-time"}),
        Kind::Duration => json!({"type": "string", "pattern": "^-?[0-9]+(\\.[0-9]{1,9})?s$"}),
        Kind::Enum(index) => reference(&schema.enums[index].name),
        Kind::Message(index) => reference(&schema.messages[index].name),
    };
    if field.is_repeated {
        json!({"type": "array", "items": single})
    } else {
        single
    }
}

fn enumeration(declared: &Enum) -> Value {
    let names: Value = declared.values.iter().map(|value| &*value.name).collect();
    let explained = declared
        .values
        .iter()
        .filter(|value| !value.comment.is_empty());
    let lines = explained.map(|value| format!("- `{}`: {}", value.name, value.comment));
    let comment = format!(
        "{}\n\n{}",
        declared.comment,
        lines.collect::<Vec<_>>().join("\n")
    );
    described(json!({"type": "string", "enum": names}), &comment)
}

fn error() -> Value {
    let text = |comment| described(json!({"type": "string"}), comment);
    json!({
        "type": "object",
        "required": ["code", "message", "reason", "remedy"],
        "properties": {
            "code": {"type": "string", "enum": CODES.map(|(_, name, _)| name)},
            "message": text("What was wrong, for people."),
            "reason": text("Stable, for programs. docs/reference/reasons.md lists all reasons."),
            "remedy": text("What to do, for people."),
            "details": {"type": "array", "items": {"type": "object", "properties": {
                "type": text("google.rpc.ErrorInfo"),
                "value": text("That message as protobuf, in base64 without padding."),
                "debug": {"type": "object", "additionalProperties": true, "description": "The same as JSON."},
            }}},
        },
    })
}

fn described(mut object: Value, comment: &str) -> Value {
    if !comment.trim().is_empty() {
        object["description"] = comment.trim().into();
    }
    object
}

fn content(name: &str) -> Value {
    json!({"application/json": {"schema": reference(name)}})
}

fn reference(name: &str) -> Value {
    json!({"$ref": format!("#/components/schemas/{}", short(name))})
}

/// Generators make their names of types from this.
fn short(name: &str) -> String {
    name.trim_start_matches("conclave.v1.").to_owned()
}
