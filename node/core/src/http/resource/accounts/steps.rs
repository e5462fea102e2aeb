//! The steps that account handlers share: admitting a request, reading its body and paging a list.

use axum::{http::Method, response::Response};
use bytes::Bytes;
use kvfleet_api::{Code, header as kv, record::Ack};
use serde::Serialize;

use crate::{
    app::{AccountCall, AccountOptions, AccountVerb},
    http::{
        request::{context::RequestContext, headers, kind, query::Query, reject},
        resource::scan::bounded,
        response::body,
    },
    protocol::{json, problem::Failure},
};

const MAX_BODY_BYTES: u64 = 16 << 10;

/// Parses the parameters and headers that all account requests share. `query` holds the parameters that the handler has not taken.
pub(super) fn options(ctx: &RequestContext, mut query: Query) -> Result<AccountOptions, Failure> {
    let is_read = matches!(ctx.head.method, Method::GET | Method::HEAD);
    let ack = if is_read { Ack::Quorum } else { ctx.ack(&mut query)? };
    query.finish()?;
    if ctx.headers().contains_key(kv::IDEMPOTENCY_KEY) {
        let detail = "account requests do not support it, because a stored response could hold a token; omit the header";
        return Err(reject::parameter("Idempotency-Key", detail));
    }
    headers::check(ctx.headers(), &[], &[])?;
    Ok(AccountOptions {
        trace_id: ctx.trace.id().to_owned(),
        ack,
        deadline: ctx.deadline()?,
    })
}

/// Authenticates and admits the request. `parse` takes the handler's own parameters from the query.
pub(super) async fn admit<T>(
    ctx: &mut RequestContext,
    tenant: &str,
    verb: AccountVerb<'_>,
    parse: impl FnOnce(&mut Query) -> Result<T, Failure>,
) -> Result<(AccountCall, T), Failure> {
    let principal = ctx.principal()?;
    let mut query = ctx.query()?;
    let parameters = parse(&mut query)?;
    let options = options(ctx, query)?;
    Ok((ctx.port.accounts.admit(&principal, tenant, verb, options).await?, parameters))
}

/// Reads a JSON body as UTF-8, and restarts the deadline, which the upload does not count against.
pub(super) async fn read_body(ctx: &mut RequestContext, options: &mut AccountOptions) -> Result<Bytes, Failure> {
    kind::check_json(ctx.headers())?;
    let too_long = || json::invalid("", "may have at most 16 KiB").limit(MAX_BODY_BYTES);
    let body = ctx.body.read(MAX_BODY_BYTES, None, too_long).await?;
    options.deadline = ctx.deadline()?;
    json::to_utf8(body.value)
}

const DEFAULT_LIMIT: u64 = 100;
const MAX_LIMIT: u64 = 1_000;

/// A requested page of tokens, users or audit entries. A cursor is the sort key of the last entry of a page.
pub(super) struct Page<C> {
    pub(super) after: Option<C>,
    limit: usize,
}

#[derive(Serialize)]
struct Listing<J> {
    items: Vec<J>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cursor: Option<String>,
}

impl<C> Page<C> {
    /// Takes `cursor` and `limit` from the query.
    pub(super) fn parse(query: &mut Query, parse_cursor: impl FnOnce(&str) -> Option<C>) -> Result<Self, Failure> {
        let invalid = || reject::field(Code::InvalidCursor, "cursor", "send the `cursor` of the previous page unchanged");
        let after = query.take("cursor")?.map(|text| parse_cursor(&text).ok_or_else(invalid));
        Ok(Page {
            after: after.transpose()?,
            limit: usize::try_from(bounded(query, "limit", DEFAULT_LIMIT, MAX_LIMIT)?).unwrap_or(1),
        })
    }

    /// The number of entries to read: one more than the page holds, to know whether another page follows.
    pub(super) fn read_limit(&self) -> usize {
        self.limit + 1
    }

    pub(super) fn respond<T, J: Serialize>(
        &self,
        mut entries: Vec<T>,
        cursor: impl FnOnce(&T) -> String,
        describe: impl Fn(T) -> J,
    ) -> Result<Response, Failure> {
        let has_more = entries.len() > self.limit;
        entries.truncate(self.limit);
        body::json(&Listing {
            cursor: if has_more { entries.last().map(cursor) } else { None },
            items: entries.into_iter().map(describe).collect(),
        })
    }
}
