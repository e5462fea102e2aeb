//! `GET /changes`: every change of the tenant's records, once and in order. By default it is a long poll that returns one JSON document;
//! `Accept` can select a stream instead.

mod encoding;
mod stream;

use std::time::Duration;

use axum::{
    http::{HeaderName, HeaderValue, Method, header},
    response::Response,
};
use kvfleet_api::{header as kv, tenant::bounds};
use tokio::time::Instant;

use super::scan::{MAX_PAGE_BYTES, MAX_PAGE_ITEMS, bounded};
use crate::{
    app::FeedStart,
    changefeed::{KeyFilter, ReadLimits},
    http::{
        request::{context::RequestContext, expiry, headers, key, query::Query, reject, timestamp},
        response::{body, change::FeedFormat},
    },
    protocol::{accept, problem::Failure},
};

const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");

pub(in crate::http) async fn changes(ctx: &mut RequestContext, tenant: String) -> Result<Response, Failure> {
    let principal = ctx.principal()?;
    let format = negotiate_format(ctx);
    let mut query = ctx.query()?;
    let since = parse_since(ctx, &mut query, format)?;
    let filter = parse_filter(&mut query)?;
    // A browser that reconnects already has the initial records.
    let initial = query.flag("initial")? && last_event_id(ctx, format)?.is_none();
    if initial && format == FeedFormat::Json {
        let detail = "requires a stream: send Accept: application/x-ndjson or text/event-stream";
        return Err(reject::parameter("initial", detail));
    }
    if initial && since != FeedStart::Now {
        return Err(reject::parameter(
            "initial",
            "starts with the current records: omit since and since_time",
        ));
    }
    let (limits, wait) = parse_limits(ctx, &mut query, format)?;
    query.finish()?;
    headers::check(ctx.headers(), &[], &[])?;
    let deadline = ctx.deadline()?;
    ctx.local_read = Some(None);
    let mut feed = ctx.port.app.open_feed(&principal, &tenant, filter, since, deadline).await?;
    let mut response = if format == FeedFormat::Json {
        let wait = if ctx.head.method == Method::HEAD { Duration::ZERO } else { wait };
        let mut until = Instant::now() + wait;
        if ctx.headers().contains_key(kv::TIMEOUT) {
            // The client may want the response sooner.
            until = until.min(deadline);
        }
        let batch = feed.next(limits, until, &format).await?;
        ctx.revision = Some(feed.through());
        let (json, share) = encoding::encode(&ctx.port.app, &feed, format, batch).await?;
        body::with_type("application/json", body::from_bytes(json, share))
    } else {
        // A failure that is known now gets a status: clients reconnect forever to a 200 that ends.
        feed.probe().await?;
        let phase = if initial {
            stream::Phase::initial(feed.filter())
        } else {
            stream::Phase::Bookmark
        };
        stream::respond(ctx, feed, format, phase)
    };
    let headers = response.headers_mut();
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}

fn negotiate_format(ctx: &RequestContext) -> FeedFormat {
    let offers = [
        ("application/json", FeedFormat::Json),
        (stream::NDJSON_TYPE, FeedFormat::Ndjson),
        ("application/ndjson", FeedFormat::Ndjson),
        ("application/jsonl", FeedFormat::Ndjson),
        (stream::SSE_TYPE, FeedFormat::Sse),
    ];
    accept::choose(ctx.headers(), &offers).unwrap_or(FeedFormat::Json)
}

/// The last event that a browser received before it reconnected.
fn last_event_id(ctx: &RequestContext, format: FeedFormat) -> Result<Option<&str>, Failure> {
    let last = headers::text(ctx.headers(), &LAST_EVENT_ID)?;
    Ok(last.filter(|last| format == FeedFormat::Sse && !last.is_empty()))
}

/// Parses the keys to follow.
fn parse_filter(query: &mut Query) -> Result<KeyFilter, Failure> {
    let (name, filter) = match (query.take("key")?, query.take("prefix")?) {
        (Some(_), Some(_)) => return Err(reject::parameter("prefix", "give key= or prefix=, not both")),
        (Some(text), None) => ("key", KeyFilter::Key(key::check(text.into())?.into())),
        (None, prefix) => ("prefix", KeyFilter::Prefix(prefix.unwrap_or_default().into())),
    };
    if filter.prefix().len() > bounds::LONG_KEY_LENGTH_MAX as usize {
        let detail = format!("must not exceed the maximum key length of {} bytes", bounds::LONG_KEY_LENGTH_MAX);
        return Err(reject::parameter(name, detail));
    }
    Ok(filter)
}

/// Parses the start position. A browser that reconnects repeats its original query, so `Last-Event-ID` takes precedence.
fn parse_since(ctx: &RequestContext, query: &mut Query, format: FeedFormat) -> Result<FeedStart, Failure> {
    let revision = query.number("since")?;
    let time = query.take("since_time")?;
    if revision.is_some() && time.is_some() {
        return Err(reject::parameter("since_time", "give since= or since_time=, not both"));
    }
    if let Some(last) = last_event_id(ctx, format)? {
        let last = last.parse();
        return last
            .map(FeedStart::Revision)
            .map_err(|_| reject::parameter("Last-Event-ID", "must be the id of an event, which is a revision"));
    }
    Ok(match (revision, time) {
        (Some(revision), _) => FeedStart::Revision(revision),
        (None, Some(text)) => FeedStart::Time(timestamp::parse(&text).map_err(|detail| reject::parameter("since_time", detail))?),
        (None, None) => FeedStart::Now,
    })
}

/// Parses the size limits of a response, and the time to wait for a change.
fn parse_limits(ctx: &RequestContext, query: &mut Query, format: FeedFormat) -> Result<(ReadLimits, Duration), Failure> {
    if format != FeedFormat::Json {
        for name in ["limit", "max_bytes", "timeout"] {
            if query.take(name)?.is_some() {
                return Err(reject::parameter(name, "does not apply to a stream: omit it, or request JSON"));
            }
        }
        return Ok((stream::CHUNK_LIMITS, Duration::ZERO));
    }
    let view = ctx.port.app.latest_view();
    let settings = view.settings();
    let changes = bounded(query, "limit", settings.scan_items.into(), MAX_PAGE_ITEMS)?;
    let bytes = bounded(query, "max_bytes", settings.scan_bytes, MAX_PAGE_BYTES)?;
    let limits = ReadLimits {
        changes: usize::try_from(changes).unwrap_or(1),
        bytes: bytes.saturating_sub(encoding::JSON_OVERHEAD as u64).max(1),
    };
    let max_wait = settings.long_poll_ms;
    let wait = match query.take("timeout")? {
        None => max_wait,
        Some(text) => expiry::duration_ms(&text).filter(|wait| *wait <= max_wait).ok_or_else(|| {
            let detail = format!("write a duration up to {} s, such as 500ms; 0s = do not wait", max_wait / 1_000);
            reject::parameter("timeout", detail)
        })?,
    };
    Ok((limits, Duration::from_millis(wait)))
}
