//! The schemas and examples of permissions, tokens, users, sessions and the audit trail.

use serde_json::{Value, json};

use crate::access::bounds;

pub(super) fn schemas() -> Value {
    let text = || json!({"type": "string"});
    let described = |description: &str| json!({"type": "string", "description": description});
    let time = || json!({"type": "string", "format": "date-time"});
    let number = || json!({"type": "integer", "format": "int64", "minimum": 0});
    let name = || json!({"type": "string", "pattern": "^[a-z0-9][a-z0-9._@-]{0,62}$"});
    let password = || json!({"type": "string", "format": "password", "minLength": bounds::PASSWORD_MIN, "maxLength": bounds::PASSWORD_MAX});

    let object = |required: &[&str], properties: Value| json!({"type": "object", "required": required, "properties": properties});
    let strict = |required: &[&str], properties: Value| json!({"type": "object", "required": required, "properties": properties, "additionalProperties": false});
    let list = |schema: &str| json!({"type": "array", "items": {"$ref": format!("#/components/schemas/{schema}")}});
    let page = |schema: &str| {
        object(
            &["items"],
            json!({"items": list(schema), "cursor": described("Absent on the last page.")}),
        )
    };
    let with_permissions = |mut properties: Value| {
        properties["admin"] = json!({"type": "boolean", "description": "Allows everything in the tenant. Excludes rules."});
        properties["rules"] = list("Rule");
        properties["rules"]["description"] = "The rules of a credential that is not an admin. A request gives 1 to 16.".into();
        properties
    };

    let token = object(
        &["id", "name", "created_at", "created_by", "expires_at"],
        with_permissions(json!({
            "id": text(), "name": text(), "created_at": time(), "created_by": described("The subject of its creator."), "expires_at": time(),
        })),
    );
    let mut created_token = token.clone();
    created_token["required"] = json!(["id", "name", "created_at", "created_by", "expires_at", "token"]);
    created_token["properties"]["token"] = described("The secret, to send as the bearer token.");

    json!({
        "Rule": object(&["scopes"], json!({
            "scopes": {"type": "array", "minItems": 1, "maxItems": 2, "items": {"type": "string", "enum": ["read", "write"]}},
            "prefix": described("The rule applies to keys with this prefix, of up to 256 bytes. Empty or absent means all keys."),
        })),

        "Whoami": object(&["cluster", "tenant", "scope"], with_permissions(json!({
            "cluster": text(), "tenant": text(), "expires_at": text(),
            "scope": {"type": "array", "items": text(), "description": "The scopes that apply to all keys."},
            "subject": described("tenant, grant:NAME, token:ID or user:NAME. Several matching grants are separated by commas."),
        }))),

        "NewToken": strict(&["name"], with_permissions(json!({
            "name": name(), "ttl": {"type": ["string", "integer"], "description": "Seconds, or a duration from 1s to 8760h. Defaults to 720h."},
        }))),
        "Token": token,
        "CreatedToken": created_token,
        "TokenPage": page("Token"),

        "NewUser": strict(&["username", "password"], with_permissions(json!({"username": name(), "password": password()}))),
        "UserUpdate": strict(&[], with_permissions(json!({
            "password": password(),
            "current_password": {"type": "string", "format": "password", "description": "Required unless the caller is an admin."},
        }))),
        "User": object(&["id", "username", "created_at"], with_permissions(json!({"id": text(), "username": text(), "created_at": time()}))),
        "UserPage": page("User"),

        "Login": strict(&["tenant", "username", "password"], json!({
            "tenant": text(), "username": text(), "password": {"type": "string", "format": "password"},
        })),
        "SessionTokens": object(&["access_token", "token_type", "expires_in", "refresh_token"], json!({
            "access_token": described("The bearer token for requests."), "token_type": described("Always Bearer."),
            "expires_in": {"type": "integer", "minimum": 0, "description": "Seconds until the access token expires."},
            "refresh_token": described("The bearer token for the next refresh."),
        })),

        "AuditEntry": object(&["revision", "time", "actor", "action", "target"], json!({
            "revision": number(), "time": time(), "actor": described("The subject of the credential, or operator."),
            "action": text(), "target": text(), "trace_id": text(),
        })),
        "AuditPage": page("AuditEntry"),
    })
}

/// Returns an example value for the schema. The requests work against `kvnode --dev`, in the order of the document.
pub(super) fn example(schema: &str) -> Value {
    const ID: &str = "5f0c7c0e-3b1a-4c56-9d52-8a1f4e6b2c90";
    const TIME: &str = "2026-11-21T12:00:00Z";
    const PASSWORD: &str = "correct horse battery";
    const JWT: &str = "eyJhbGciOi…";
    let rules = json!([{"scopes": ["read", "write"], "prefix": "orders/"}]);
    let user = json!({"id": ID, "username": "ada", "rules": rules, "created_at": TIME});
    let mut token = json!({
        "id": ID, "name": "checkout", "rules": rules, "created_at": TIME, "created_by": "grant:admin", "expires_at": "2026-11-22T12:00:00Z",
    });
    match schema {
        "Whoami" => json!({
            "cluster": "7b0c5a1e-0b7d-4f5c-9d3b-2f6f6c0f7a11", "tenant": "acme", "scope": ["read", "write"], "subject": "tenant",
            "admin": false, "rules": [{"scopes": ["read", "write"], "prefix": ""}],
        }),
        "NewToken" => json!({"name": "checkout", "rules": rules, "ttl": "24h"}),
        "CreatedToken" => {
            token["token"] = JWT.into();
            token
        }
        "TokenPage" => json!({"items": [token]}),
        "NewUser" => json!({"username": "ada", "password": PASSWORD, "rules": rules}),
        "UserUpdate" => json!({"rules": [{"scopes": ["read"]}]}),
        "User" => user,
        "UserPage" => json!({"items": [user]}),
        "Login" => json!({"tenant": "demo", "username": "ada", "password": PASSWORD}),
        "SessionTokens" => {
            json!({"access_token": JWT, "token_type": "Bearer", "expires_in": bounds::ACCESS_TOKEN_TTL, "refresh_token": JWT})
        }
        "AuditPage" => json!({"items": [{
            "revision": 61, "time": TIME, "actor": "grant:admin", "action": "token.create", "target": format!("token:{ID}"),
            "trace_id": "0af7651916cd43dd8448eb211c80319c",
        }]}),
        _ => Value::Null,
    }
}
