//! Maps a raw path to a tenant and a resource. Keys stay percent-encoded; methods and queries are handled later.

use std::borrow::Cow;

use kvfleet_api::{Code, path};

use super::request::key;
use crate::protocol::problem::Failure;

const MAX_TENANT_NAME_BYTES: usize = 63;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Resource<'a> {
    /// `/keys/{key}`, with the key as sent.
    Key(&'a str),
    /// `/keys`.
    Keys,
    /// `/counters/{key}`, or `/counters` with the key in the query.
    Counter(Option<&'a str>),
    /// `/lists/{key}`, or `/lists` with the key in the query.
    List(Option<&'a str>),
    /// `/export`.
    Export,
    /// `/import`.
    Import,
    /// `/batch`.
    Batch,
    /// `/batch/get`.
    BatchGet,
    /// `/txn`.
    Transaction,
    /// `/deletions/{revision}`, with the revision as sent.
    Deletion(&'a str),
    /// `/changes`.
    Changes,
    /// `/usage`.
    Usage,
    /// `/activity`.
    Activity,
    Account(AccountResource),
    /// `/api/v1/whoami`.
    Whoami,
    /// `/api/v1/openapi.json`.
    OpenApi,
    /// `/api/v1/docs/errors/{code}`.
    ErrorPage(&'a str),
    /// `/api/v1/docs/swagger/{file}` and the paths that redirect there. Holds the part after `/docs`.
    Docs(&'a str),
}

/// A resource for tokens, users, sessions or the audit trail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum AccountResource {
    Tokens,
    /// `/tokens/{id}`, with the id decoded, or empty if that fails.
    Token(String),
    Users,
    /// `/users/{name}`, with the name decoded, or empty if that fails.
    User(String),
    Audit,
    Register,
    Login,
    Refresh,
    Logout,
}

/// A resource and the tenant in its path, which is empty if the path has none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Route<'a> {
    pub(super) resource: Resource<'a>,
    pub(super) tenant: Cow<'a, str>,
}

impl<'a> Route<'a> {
    pub(super) fn parse(raw: &'a str) -> Result<Self, Failure> {
        let route = |resource| {
            let tenant = Cow::default();
            Ok(Route { resource, tenant })
        };
        let rest = raw.strip_prefix(path::ROOT).ok_or_else(not_found)?;
        if rest == "whoami" {
            return route(Resource::Whoami);
        }
        if rest == "openapi.json" {
            return route(Resource::OpenApi);
        }
        if let Some(name) = rest.strip_prefix("auth/") {
            return route(Resource::Account(match name {
                "register" => AccountResource::Register,
                "login" => AccountResource::Login,
                "refresh" => AccountResource::Refresh,
                "logout" => AccountResource::Logout,
                _ => return Err(not_found()),
            }));
        }
        if let Some(code) = rest.strip_prefix("docs/errors/") {
            return route(Resource::ErrorPage(code));
        }
        if let Some(path) = rest.strip_prefix("docs").filter(|path| path.is_empty() || path.starts_with('/')) {
            return route(Resource::Docs(path));
        }
        let (tenant, rest) = rest
            .strip_prefix("tenants/")
            .and_then(|rest| rest.split_once('/'))
            .ok_or_else(not_found)?;
        let resource = match rest {
            "keys" => Resource::Keys,
            "usage" => Resource::Usage,
            "activity" => Resource::Activity,
            "export" => Resource::Export,
            "import" => Resource::Import,
            "changes" => Resource::Changes,
            "batch" => Resource::Batch,
            "batch/get" => Resource::BatchGet,
            "txn" => Resource::Transaction,
            "counters" => Resource::Counter(None),
            "lists" => Resource::List(None),
            "tokens" => Resource::Account(AccountResource::Tokens),
            "users" => Resource::Account(AccountResource::Users),
            "audit" => Resource::Account(AccountResource::Audit),
            _ => match rest.split_once('/') {
                Some(("keys", key)) => Resource::Key(key),
                Some(("counters", key)) => Resource::Counter(Some(key)),
                Some(("lists", key)) => Resource::List(Some(key)),
                Some(("tokens", id)) => Resource::Account(AccountResource::Token(key::decode(id).unwrap_or_default().into_owned())),
                Some(("users", name)) => Resource::Account(AccountResource::User(key::decode(name).unwrap_or_default().into_owned())),
                Some(("deletions", revision)) => Resource::Deletion(revision),
                _ => return Err(not_found()),
            },
        };
        // A name that cannot be decoded, or is longer than a DNS label, belongs to no tenant. It is treated like any other foreign name,
        // and is kept out of the log.
        let tenant = key::decode(tenant)
            .ok()
            .filter(|name| name.len() <= MAX_TENANT_NAME_BYTES)
            .unwrap_or_default();
        Ok(Route { resource, tenant })
    }

    /// Whether the resource needs no token.
    pub(super) fn is_public(&self) -> bool {
        matches!(
            self.resource,
            Resource::OpenApi | Resource::ErrorPage(_) | Resource::Docs(_) | Resource::Account(AccountResource::Login)
        )
    }

    /// The path template, used as a metric label.
    pub(super) fn label(&self) -> &'static str {
        match &self.resource {
            Resource::Key(_) => path::KEY,
            Resource::Keys => path::KEYS,
            Resource::Counter(_) => path::COUNTER,
            Resource::List(_) => path::LIST,
            Resource::Export => path::EXPORT,
            Resource::Import => path::IMPORT,
            Resource::Batch => path::BATCH,
            Resource::BatchGet => path::BATCH_GET,
            Resource::Transaction => path::TRANSACTION,
            Resource::Deletion(_) => path::DELETION,
            Resource::OpenApi => path::OPENAPI,
            Resource::Usage => path::USAGE,
            Resource::Activity => path::ACTIVITY,
            Resource::Changes => path::CHANGES,
            Resource::Whoami => path::WHOAMI,
            Resource::Account(AccountResource::Tokens) => path::TOKENS,
            Resource::Account(AccountResource::Token(_)) => path::TOKEN,
            Resource::Account(AccountResource::Users) => path::USERS,
            Resource::Account(AccountResource::User(_)) => path::USER,
            Resource::Account(AccountResource::Audit) => path::AUDIT,
            Resource::Account(AccountResource::Register) => path::REGISTER,
            Resource::Account(AccountResource::Login) => path::LOGIN,
            Resource::Account(AccountResource::Refresh) => path::REFRESH,
            Resource::Account(AccountResource::Logout) => path::LOGOUT,
            Resource::ErrorPage(_) => path::ERROR,
            Resource::Docs(_) => path::SWAGGER,
        }
    }
}

fn not_found() -> Failure {
    let detail = "there is nothing at this path; records are at /api/v1/tenants/<tenant>/keys/<key>";
    Failure::new(Code::RouteNotFound, detail)
}
