//! Generates the OpenAPI 3.1 document of the data port from the endpoint table, with an example for every endpoint and error.

#![allow(clippy::indexing_slicing, reason = "indexing the JSON objects built here by key does not panic")]

mod accounts;
mod activity;

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use crate::{
    call::{Body, CALLS, COMMON_ERRORS, Call, Parameter, ParameterType, Response, ResponseBody},
    error::{Code, Outcome, Problem},
    path,
    tenant::bounds::BATCH_OPERATIONS,
};

/// The trace id of the example problems.
const TRACE_ID: &str = "0af7651916cd43dd8448eb211c80319c";

/// Returns the OpenAPI document.
pub fn document(version: &str) -> Value {
    let mut paths: BTreeMap<&str, Map<String, Value>> = BTreeMap::new();
    for call in CALLS {
        let methods = paths.entry(call.path).or_default();
        methods.insert(call.method.to_lowercase(), operation(call));
        // HEAD has the parameters and statuses of GET, without the response bodies.
        if call.method == "GET" {
            let mut head = operation(call);
            head["operationId"] = format!("head{}", capitalize(call.id)).into();
            head["summary"] = "Like GET, but without the response body.".into();
            for response in head["responses"].as_object_mut().into_iter().flat_map(Map::values_mut) {
                *response = json!({"description": response["description"]});
            }
            methods.insert("head".to_owned(), head);
        }
    }

    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "kvfleet",
            "version": version,
            "description": "A multi-tenant key-value store on Kubernetes. Keys are paths, values are bodies, and conditions are headers.",
            "license": {"name": "Apache-2.0", "identifier": "Apache-2.0"},
        },
        "servers": [{"url": "/", "description": "Any member of the cluster."}],
        "security": [{"token": []}],
        "tags": [
            {"name": "records", "description": "Single records and pages of records."},
            {"name": "many at once", "description": "Batches, transactions, export and import."},
            {"name": "access", "description": "Tokens, users, sessions and the audit trail."},
            {"name": "about", "description": "The token, the tenant's limits, and the API documentation."},
        ],
        "paths": paths,
        "components": {
            "securitySchemes": {
                "token": bearer("A token of the tenant or of a grant, a created token, a session's access token, or a ServiceAccount or OIDC token."),
                "refreshToken": bearer("A session's refresh token. Only for refresh and logout."),
            },
            "schemas": schemas(),
            "examples": error_examples(),
        },
    })
}

fn bearer(description: &str) -> Value {
    json!({"type": "http", "scheme": "bearer", "bearerFormat": "JWT", "description": description})
}

fn capitalize(name: &str) -> String {
    let mut chars = name.chars();
    chars
        .next()
        .map_or_else(String::new, |first| first.to_uppercase().chain(chars).collect())
}

fn operation(call: &Call) -> Value {
    let in_path = call.path.split('{').skip(1).filter_map(|rest| rest.split('}').next());
    let parameters = in_path
        .map(|name| {
            let description = match name {
                "tenant" => "The tenant's name, or `@me` for the token's own tenant. ServiceAccount and OIDC tokens need the name.",
                "id" => "The token's id.",
                "name" => "The user's name.",
                "key" => "The key. It may contain slashes, and is percent-decoded once.",
                "revision" => "The revision of the range delete.",
                "file" => "The file name. Start at `index.html`.",
                _ => "An error code: the last part of a problem's `type`.",
            };
            json!({"name": name, "in": "path", "required": true, "description": description, "schema": {"type": "string", "minLength": 1}, "example": path_example(name)})
        })
        .chain(call.query.iter().map(|spec| parameter(spec, "query")))
        .chain(call.headers.iter().map(|spec| parameter(spec, "header")));
    let mut responses: BTreeMap<String, Value> = call.answers.iter().map(|spec| (spec.status.to_string(), response(spec))).collect();
    let mut errors_by_status: BTreeMap<u16, Vec<&str>> = BTreeMap::new();
    let is_public = matches!(call.id, "getErrorPage" | "getOpenApi" | "getSwagger");
    let common: &[Code] = if is_public {
        &[Code::InvalidParameter, Code::TlsRequired, Code::RequestTooLarge]
    } else {
        COMMON_ERRORS
    };
    let needs_token = |code: &Code| matches!(code.status(), 401 | 403) && !matches!(code, Code::TenantSuspended | Code::TlsRequired);
    let common = common.iter().filter(|code| call.path != path::LOGIN || !needs_token(code));
    for code in common.chain(call.errors) {
        errors_by_status.entry(code.status()).or_default().push(code.as_str());
    }
    // One code has two statuses, because HTTP distinguishes a long URI (414) from long headers (431).
    errors_by_status.insert(431, vec![Code::RequestTooLarge.as_str()]);
    for (status, mut codes) in errors_by_status {
        codes.sort_unstable();
        codes.dedup();
        responses.insert(
            status.to_string(),
            json!({
                "description": codes.iter().map(|code| format!("`{code}`")).collect::<Vec<_>>().join(", "),
                "content": {"application/problem+json": {"schema": {"$ref": "#/components/schemas/Problem"}, "examples": example_refs(&codes)}},
            }),
        );
    }
    let mut operation = json!({
        "operationId": call.id,
        "summary": call.summary,
        "tags": [tag(call)],
        "parameters": parameters.collect::<Vec<_>>(),
        "responses": responses,
    });
    if let Some(body) = body(call.body) {
        operation["requestBody"] = body;
    }
    match call.path {
        path::REFRESH => operation["security"] = json!([{"refreshToken": []}]),
        path::LOGOUT => operation["security"] = json!([{"token": []}, {"refreshToken": []}]),
        other if is_public || other == path::LOGIN => operation["security"] = json!([]),
        _ => {}
    }
    operation
}

fn tag(call: &Call) -> &'static str {
    match call.id {
        "batch" | "batchGet" | "transaction" | "exportRecords" | "importRecords" => "many at once",
        "getUsage" | "getActivity" | "whoami" | "getOpenApi" | "getErrorPage" | "getSwagger" => "about",
        "createToken" | "listTokens" | "revokeToken" | "revokeAllTokens" | "listAuditEntries" => "access",
        "registerUser" | "listUsers" | "updateUser" | "deleteUser" | "login" | "refreshSession" | "logout" => "access",
        _ => "records",
    }
}

fn path_example(name: &str) -> &'static str {
    match name {
        "tenant" => "@me",
        "key" => "orders/17",
        "revision" => "1043",
        "id" => "5f0c7c0e-3b1a-4c56-9d52-8a1f4e6b2c90",
        "name" => "ada",
        "file" => "index.html",
        _ => "key-not-found",
    }
}

fn parameter(spec: &Parameter, location: &str) -> Value {
    let schema = match spec.form {
        ParameterType::Text => json!({"type": "string"}),
        ParameterType::Texts => json!({"type": "array", "items": {"type": "string"}}),
        ParameterType::Number => json!({"type": "integer", "format": "int64", "minimum": 0}),
        ParameterType::Flag => json!({"type": "boolean"}),
        ParameterType::OneOf(names) => json!({"type": "string", "enum": names}),
    };
    json!({"name": spec.name, "in": location, "description": spec.about, "schema": schema})
}

fn reference(schema: &str) -> Value {
    json!({"$ref": format!("#/components/schemas/{schema}")})
}

fn body(body: Body) -> Option<Value> {
    let content = match body {
        Body::None => return None,
        Body::Value => value_content(),
        Body::Json(schema) => json!({"application/json": {"schema": reference(schema), "example": example(schema)}}),
        Body::Lines => ndjson_content(),
        Body::Patch => json!({
            "application/merge-patch+json": {"schema": reference("MergePatch"), "example": {"state": "paid", "note": null}},
            // No schema: see `value_content`.
            "application/json-patch+json": {"example": [{"op": "replace", "path": "/state", "value": "paid"}]},
            "application/octet-stream": {"schema": binary("The new value. Set KV-Kind to the record's kind unless that is bytes."), "example": "hello"},
            "text/plain": {"schema": {"type": "string", "description": "The new value, of any media type."}, "example": "hello"},
        }),
    };
    Some(json!({"required": matches!(body, Body::Json(_)), "content": content}))
}

fn response(spec: &Response) -> Value {
    let content = match spec.body {
        ResponseBody::Nothing => return json!({"description": spec.about}),
        ResponseBody::Value => json!({
            "*/*": {"schema": {"description": "The value, with the media type that it was written with."}, "example": "hello"},
            // Generators use the first media type that they support, and must not parse a value as an envelope.
            "application/octet-stream": {"schema": binary("The value, whatever its media type."), "example": "hello"},
            "application/vnd.kv.item+json": {"schema": reference("Item"), "example": example("Item")},
        }),
        ResponseBody::Json(schema) => json!({"application/json": {"schema": reference(schema), "example": example(schema)}}),
        ResponseBody::Page => json!({"text/markdown": {"schema": {"type": "string"}, "example": "# key-not-found\n\nStatus 404. …"}}),
        ResponseBody::Lines => ndjson_content(),
        ResponseBody::Html => json!({"text/html": {"schema": {"type": "string"}, "example": "<!DOCTYPE html>…"}}),
    };
    json!({"description": spec.about, "content": content})
}

fn ndjson_content() -> Value {
    let line = format!("{}\n", example("Item"));
    let description = "One Item per line. A collection above 8 MiB has lines with part_of and part, and then an Item with parts.";
    json!({
        "application/x-ndjson": {"schema": {"type": "string", "description": description}, "example": line},
        "application/octet-stream": {"schema": binary("The same lines, for generators without NDJSON support."), "example": line},
    })
}

fn binary(description: &str) -> Value {
    json!({"type": "string", "format": "binary", "description": description})
}

fn example_refs(codes: &[&str]) -> Value {
    let to_entry = |code: &&str| ((*code).to_owned(), json!({"$ref": format!("#/components/examples/{code}")}));
    Value::Object(codes.iter().map(to_entry).collect())
}

/// Returns an example of every error that an endpoint lists. The examples are shared, because most endpoints have the same errors.
fn error_examples() -> Value {
    let is_used = |code: &&Code| COMMON_ERRORS.contains(code) || CALLS.iter().any(|call| call.errors.contains(code));
    let problems = Code::ALL.iter().filter(is_used).map(|code| problem(*code));
    let to_entry = |problem: Problem| (problem.code_text().to_owned(), json!({"summary": problem.title, "value": problem}));
    Value::Object(problems.map(to_entry).collect())
}

/// Returns an example problem with the optional fields that are typical for `code`.
fn problem(code: Code) -> Problem {
    let mut problem = Problem::new(code, code.title(), TRACE_ID);
    match code {
        Code::PreconditionFailed | Code::KeyExists => problem.current_revision = Some(57),
        Code::StaleTimestamp => problem.current_timestamp = Some(1_795_262_400_250),
        Code::TimestampInFuture => problem.pointer = Some("timestamp".to_owned()),
        Code::ValueTooLarge => problem.limit = Some(crate::tenant::TenantLimits::default().max_value_size),
        Code::BatchTooLarge => problem.limit = Some(BATCH_OPERATIONS as u64),
        Code::InvalidBody => problem.pointer = Some("/ops/3/key".to_owned()),
        Code::InvalidParameter => problem.pointer = Some("limit".to_owned()),
        Code::NoLeader => problem.outcome = Some(Outcome::NotApplied),
        Code::DeadlineExceeded => problem.outcome = Some(Outcome::Unknown),
        _ => {}
    }
    problem
}

/// Returns the media types of a value in a request body. Swagger UI sends the first one by default, so `*/*` is not listed: it would be
/// stored with the record.
///
/// JSON has no schema, which allows any document. openapi-python-client chooses among several bodies with `isinstance`, and the whole call
/// raises if one of the schemas is untyped or an array.
fn value_content() -> Value {
    let description = "Any other media type is accepted too, and is returned as it was sent.";
    json!({
        "application/json": {"example": {"total": "9.90", "state": "new"}},
        "text/plain": {"schema": {"type": "string", "description": description}, "example": "hello"},
        "application/octet-stream": {"schema": binary(description), "example": "hello"},
    })
}

/// Returns an example value for the schema.
fn example(schema: &str) -> Value {
    let item = json!({
        "key": "orders/17", "kind": "string", "value": "paid", "revision": 42, "create_revision": 40,
        "created_at": "2026-11-21T12:00:00Z", "updated_at": "2026-11-21T12:00:01Z", "ttl_seconds": null, "expires_at": null, "meta": {},
    });

    match schema {
        // Reads.
        "Item" => item,
        "Page" | "Listing" => json!({"items": [item], "revision": 42}),
        "Changes" => json!({
            "changes": [{"type": "put", "key": "orders/17", "revision": 42, "time": "2026-11-21T12:00:01Z", "item": item}], "revision": 42,
        }),
        "Keys" => json!({"keys": ["orders/17", "orders/18"]}),

        // Writes of one record.
        "Operation" => json!({"key": "orders/18", "value": {"state": "new"}, "ttl": "1h"}),
        "Add" => json!({"add": 1, "max": 100}),
        "ListChange" => json!({"op": "push", "values": ["job 18"]}),
        "ChangedList" => json!({
            "key": "jobs", "kind": "list", "count": 3, "values": [], "revision": 44, "create_revision": 41,
            "created_at": "2026-11-21T12:00:00Z", "updated_at": "2026-11-21T12:00:01Z", "ttl_seconds": null, "expires_at": null, "meta": {},
        }),
        "Done" => json!({"key": "visits", "status": 204, "revision": 43, "value": "8"}),

        // Writes of many records.
        "Batch" => json!({"ops": [{"op": "put", "key": "a", "value": "1"}, {"op": "delete", "key": "b", "if": {"revision": 41}}]}),
        "BatchAnswer" => json!({
            "revision": 44, "updated": ["a", "b"],
            "results": [{"key": "a", "status": 201, "revision": 43}, {"key": "b", "status": 204, "revision": 44}],
        }),
        "Transaction" => json!({
            "if": [{"key": "lock", "exists": false}],
            "then": [{"op": "put", "key": "lock", "value": "me", "ttl": "30s"}],
            "else": [],
        }),
        "TransactionAnswer" => json!({"succeeded": true, "revision": 45, "results": [{"key": "lock", "status": 201, "revision": 45}]}),
        "RangeDeleted" => json!({"deleted": 12, "revision": 57}),
        "RangeLeft" => json!({"left": 4000}),
        "Imported" => json!({"imported": 998, "skipped": 2, "revision": 1041, "end_seen": true}),

        // The API, the tenant and its accounts.
        "Document" => json!({"openapi": "3.1.0"}),
        "Usage" => json!({
            "storage": {"used": 1_048_576, "provisioned": 1_073_741_824}, "keys": {"used": 12, "provisioned": 1_000_000},
            "history": {"used": 2_097_152}, "tombstones": {"used": 0}, "limits": crate::tenant::TenantLimits::default(),
            "consistency": "linearizable",
        }),
        "Activity" => activity::example(),
        _ => accounts::example(schema),
    }
}

fn schemas() -> Value {
    let groups = [record_schemas(), accounts::schemas(), activity::schemas()];
    Value::Object(groups.iter().filter_map(Value::as_object).flat_map(Map::clone).collect())
}

/// Marks a property that only the other alternative of a union has. TypeScript can read a property of a union only if every alternative
/// declares it. A member must not send it, because generated clients choose the alternative by the properties of the response.
fn absent(mut schema: Value) -> Value {
    schema["description"] = "Always absent. Only the other form of a Listing has it.".into();
    schema
}

fn record_schemas() -> Value {
    let codes: Vec<_> = Code::ALL.iter().map(|code| code.as_str()).collect();
    let text = || json!({"type": "string"});
    let number = || json!({"type": "integer", "format": "int64", "minimum": 0});
    let nullable = |schema: &str| json!({"type": [schema, "null"]});
    let object = |required: &[&str], properties: Value| json!({"type": "object", "required": required, "properties": properties});
    let strict = |required: &[&str], properties: Value| json!({"type": "object", "required": required, "properties": properties, "additionalProperties": false});
    let list = |schema: &str| json!({"type": "array", "items": reference(schema)});
    let condition = json!({"revision": number(), "create_revision": number(), "exists": {"type": "boolean"}});
    let strings = || json!({"type": "array", "items": text(), "description": "The elements to push, in order."});
    // No schema has a `default`: generated clients would send it with every request, even where the field is not allowed.
    let pop_count = || json!({"type": "integer", "minimum": 1, "maximum": 1_000, "description": "Maximum number to pop. Defaults to 1."});
    let end = || json!({"type": "string", "enum": ["tail", "head"], "description": "The end to push to or pop from. Defaults to tail."});
    let revision = || json!({"type": ["integer", "null"], "format": "int64", "minimum": 0, "description": "Null if nothing was changed."});
    let int64 = || json!({"type": ["integer", "string"], "description": "A 64-bit integer, as a number or a string."});
    let gauge = object(&["used", "provisioned"], json!({"used": number(), "provisioned": number()}));
    let prefix = object(&["prefix"], json!({"prefix": text()}));
    json!({
        "Problem": object(
            &["type", "title", "status", "code", "detail", "retryable", "trace_id"],
            json!({
                "type": {"type": "string", "format": "uri-reference", "description": "A page that explains the error and its remedy."},
                "title": text(), "status": {"type": "integer"},
                "code": {"type": "string", "enum": codes},
                "detail": text(), "retryable": {"type": "boolean"}, "trace_id": text(),
                "current_revision": number(), "current_timestamp": number(), "oldest_revision": number(), "limit": number(), "pointer": text(),
                "outcome": {"type": "string", "enum": ["not-applied", "unknown"]},
            }),
        ),
        "Item": object(
            &["key", "kind", "revision", "create_revision", "created_at", "updated_at", "ttl_seconds", "expires_at"],
            json!({
                "key": text(), "kind": {"type": "string", "enum": ["string", "json", "bytes", "counter", "list"]},
                "value": {"description": "The value as it was written: JSON as JSON, other kinds as a string."},
                "value_base64": {"type": "string", "contentEncoding": "base64", "description": "Replaces value if that is not text."},
                "count": {"type": "integer", "minimum": 0, "description": "The number of elements, if a collection's value is left out."},
                "size": {"type": "integer", "minimum": 0, "description": "The bytes of a collection above 8 MiB, whose value is left out."},
                "quota_bytes": {
                    "type": "integer", "format": "int64", "minimum": 0,
                    "description": "With sizes: the bytes that the record counts against the storage quota.",
                },
                "parts": {"type": "integer", "minimum": 1, "description": "In an export: the number of preceding lines that hold the value."},
                "content_type": text(),
                "revision": number(), "create_revision": number(),
                "created_at": {"type": "string", "format": "date-time"}, "updated_at": {"type": "string", "format": "date-time"},
                "timestamp": {"type": "string", "format": "date-time", "description": "The client's timestamp, if the record has one."},
                "ttl_seconds": nullable("integer"), "expires_at": nullable("string"),
                "meta": {"type": "object", "additionalProperties": {"type": "string"}},
            }),
        ),
        "Page": object(&["items", "revision"], json!({
            "items": list("Item"),
            "prefixes": {
                "type": "array", "items": prefix,
                "description": "With a delimiter: the common prefixes of the keys that are not in items.",
            },
            "cursor": text(),
            "left": {"type": "array", "items": text(), "description": "In a read of several keys with max_bytes: those that did not fit."},
            "count": absent(number()),
            "revision": number(),
        })),
        "Change": object(&["type", "revision", "time"], json!({
            "type": {"type": "string", "enum": ["put", "delete", "expire", "evict", "bookmark", "end"]},
            "key": text(), "revision": number(), "time": {"type": "string", "format": "date-time"}, "item": reference("Item"),
            "problem": reference("Problem"),
            "initial": {
                "type": "boolean",
                "description": "Streams only: a current record instead of a change, so do not resume here. An end with this flag has no revision.",
            },
            "value_omitted": {"type": "boolean", "description": "The item of this put lacks its value."},
            "whole": {"type": "boolean", "description": "The events before this bookmark give exactly the records at its revision."},
        })),
        "Changes": object(&["changes", "revision"], json!({"changes": list("Change"), "revision": number()})),
        "Count": object(&["count", "revision"], json!({
            "count": number(), "cursor": absent(text()), "revision": number(),
            "items": absent(list("Item")), "prefixes": absent(json!({"type": "array", "items": prefix})),
            "left": absent(json!({"type": "array", "items": text()})),
        })),
        // Not `oneOf`: a linter takes alternatives with the same properties as overlapping.
        "Listing": {"anyOf": [reference("Page"), reference("Count")]},
        "Imported": object(&["imported", "skipped", "end_seen"], json!({
            "imported": number(), "skipped": number(), "revision": number(),
            "end_seen": {"type": "boolean", "description": "Whether the last line was the end line of an export, with a matching count."},
        })),
        "Keys": strict(&["keys"], json!({
            "keys": {"type": "array", "maxItems": BATCH_OPERATIONS, "items": {"type": "string", "minLength": 1}},
        })),
        "Condition": strict(&[], condition.clone()),
        "Operation": strict(&["key"], json!({
            "op": {"type": "string", "enum": ["put", "create", "update", "delete", "add", "push", "pop"]},
            "key": {"type": "string", "minLength": 1}, "value": {}, "value_base64": text(),
            "kind": {"type": "string", "enum": ["string", "json", "bytes", "counter", "list"]}, "content_type": text(),
            "meta": {"type": "object", "additionalProperties": {"type": "string"}},
            "ttl": {"type": ["string", "integer", "null"]}, "expires_at": {"type": ["string", "integer", "null"]},
            "if": reference("Condition"), "add": int64(), "min": int64(), "max": int64(),
            "values": strings(), "count": pop_count(), "end": end(), "timestamp": {"type": ["string", "integer"]},
        })),
        "ListChange": strict(&["op"], json!({
            "op": {"type": "string", "enum": ["push", "pop"]}, "values": strings(), "count": pop_count(), "end": end(),
            "ttl": {"type": ["string", "integer", "null"]}, "expires_at": {"type": ["string", "integer", "null"]},
        })),
        "ChangedList": object(
            &["key", "kind", "count", "values", "revision", "create_revision", "created_at", "updated_at", "ttl_seconds", "expires_at", "meta"],
            json!({
                "key": text(), "kind": {"type": "string", "enum": ["list"]},
                "count": {"type": "integer", "minimum": 0, "description": "The length of the list."},
                "values": {"type": "array", "items": text(), "description": "The popped elements, in order of removal. Empty after a push."},
                "revision": number(), "create_revision": number(),
                "created_at": {"type": "string", "format": "date-time"}, "updated_at": {"type": "string", "format": "date-time"},
                "timestamp": {"type": "string", "format": "date-time"},
                "ttl_seconds": nullable("integer"), "expires_at": nullable("string"),
                "meta": {"type": "object", "additionalProperties": {"type": "string"}},
            }),
        ),
        "Add": strict(&["add"], json!({"add": int64(), "min": int64(), "max": int64(), "ttl": {"type": ["string", "integer", "null"]}, "expires_at": {"type": ["string", "integer", "null"]}})),
        "Done": object(&["key", "status"], json!({
            "key": text(), "status": {"type": "integer"}, "revision": revision(), "code": text(), "detail": text(), "value": text(),
            "count": number(), "values": {"type": "array", "items": text()},
        })),
        "Batch": strict(&["ops"], json!({
            "atomic": {"type": "boolean", "description": "Defaults to true."}, "if": list("Check"), "ops": list("Operation"),
        })),
        "BatchAnswer": object(&["revision", "results", "updated"], json!({
            "revision": nullable("integer"), "results": list("Done"), "updated": {"type": "array", "items": text()},
        })),
        "Document": {"type": "object", "additionalProperties": true},
        "MergePatch": {"type": "object", "additionalProperties": true, "description": "RFC 7396"},
        "RangeDeleted": object(&[], json!({
            "deleted": number(), "revision": revision(),
            "would_delete": {"type": "integer", "format": "int64", "minimum": 0, "description": "Replaces deleted with dry_run."},
            "progress": {"type": "string", "format": "uri-reference", "description": "Replaces deleted with 202. GET it to see what is left."},
        })),
        "RangeLeft": object(&["left"], json!({
            "left": number(), "more": {"type": "boolean", "description": "Whether more records are left than were counted."},
        })),
        "Check": strict(&["key"], json!({
            "key": {"type": "string", "minLength": 1}, "revision": condition["revision"], "create_revision": condition["create_revision"],
            "exists": condition["exists"],
        })),
        "Transaction": strict(&[], json!({"if": list("Check"), "then": list("Operation"), "else": list("Operation")})),
        "TransactionAnswer": object(&["succeeded", "revision", "results"], json!({
            "succeeded": {"type": "boolean"}, "revision": nullable("integer"), "results": list("Done"),
        })),
        "Usage": object(&["storage", "keys", "history", "tombstones", "limits"], json!({
            "storage": gauge.clone(), "keys": gauge, "limits": {"type": "object", "additionalProperties": true},
            "history": object(&["used"], json!({"used": number()})), "tombstones": object(&["used"], json!({"used": number()})),
            "consistency": {"type": "string", "description": "The level of a read that names none: linearizable or leader."},
        })),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_resolve_and_every_body_has_an_example() {
        let document = document("1");
        let text = document.to_string();
        for rest in text.split("\"$ref\":\"#").skip(1) {
            let pointer = rest.split('"').next().unwrap_or_default();
            assert!(document.pointer(pointer).is_some(), "{pointer}");
        }
        let mut bodies = 0;
        for (path, methods) in document["paths"].as_object().unwrap() {
            for (method, call) in methods.as_object().unwrap() {
                let responses = call["responses"].as_object().unwrap().values();
                let contents = responses
                    .chain(call.get("requestBody"))
                    .filter_map(|body| body["content"].as_object());
                for (media, body) in contents.flatten() {
                    let has_example = body.get("example").is_some_and(|example| !example.is_null());
                    let has_examples = body["examples"].as_object().is_some_and(|examples| !examples.is_empty());
                    assert!(has_example || has_examples, "no example: {method} {path} {media}");
                    bodies += 1;
                }
            }
        }
        assert!(bodies > 100, "{bodies}");
        let paths: std::collections::BTreeSet<_> = CALLS.iter().map(|call| call.path).collect();
        assert_eq!(document["paths"].as_object().map(Map::len), Some(paths.len()));
    }

    #[test]
    fn session_calls_name_their_own_security() {
        let document = document("1");
        let post = |path: &str| &document["paths"][path]["post"];
        assert_eq!(post(path::LOGIN)["security"], json!([]));
        assert_eq!(post(path::LOGIN)["responses"]["401"]["description"], "`login-failed`");
        assert_eq!(post(path::REFRESH)["security"], json!([{"refreshToken": []}]));
        assert_eq!(post(path::REGISTER).get("security"), None);
    }

    #[test]
    fn account_examples_match_the_wire_types() {
        use crate::account::{AuditEntry, CreatedToken, Listing, Login, SessionTokens, TokenInfo, UserInfo, Whoami};

        fn check<T: serde::Serialize + serde::de::DeserializeOwned>(schema: &str) {
            let parsed: T = serde_json::from_value(example(schema)).unwrap();
            assert_eq!(json!(parsed), example(schema), "{schema}");
        }
        check::<Whoami>("Whoami");
        check::<CreatedToken>("CreatedToken");
        check::<Listing<TokenInfo>>("TokenPage");
        check::<Listing<UserInfo>>("UserPage");
        check::<Login>("Login");
        check::<SessionTokens>("SessionTokens");
        check::<Listing<AuditEntry>>("AuditPage");
    }
}
