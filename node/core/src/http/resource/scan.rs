//! `GET /keys`: returns a page of records in bytewise key order, or their count.

use axum::response::Response;
use kvfleet_api::tenant::bounds;
use serde::Serialize;

use crate::{
    app::{PageLimits, PageResult, ScanRequest, Verb},
    http::{
        request::{context::RequestContext, cursor, headers, query::Query, reject},
        response::{
            body,
            page::{Continuation, PAGE_OVERHEAD, PageOptions, PageWriter, SizeMeasure},
        },
    },
    protocol::{item::Detail, problem::Failure},
    state::{ScanPosition, ScanRange},
};

pub(super) const MAX_PAGE_ITEMS: u64 = 1_000;

pub(super) const MAX_PAGE_BYTES: u64 = 8 << 20;

#[derive(Clone, Copy, Debug)]
enum ScanMode {
    /// A page of at most this many records.
    Items(usize, PageOptions),
    Count,
}

pub(in crate::http) async fn scan(ctx: &mut RequestContext, tenant: String) -> Result<Response, Failure> {
    let principal = ctx.principal()?;
    let mut query = ctx.query()?;
    let mut range = ScanRange {
        prefix: query.take("prefix")?,
        start: query.take("start")?,
        end: query.take("end")?,
        start_after: query.take("start_after")?,
        reverse: query.flag("reverse")?,
        ..ScanRange::default()
    };
    // A count returns no records, so the page parameters are not taken, and are rejected like any unknown one.
    let mode = if query.flag("count")? {
        ScanMode::Count
    } else {
        range.delimiter = query.take("delimiter")?;
        parse_page(ctx, &mut query)?
    };
    let options = ctx.read_options(&mut query)?;
    let cursor_text = query.take("cursor")?;
    query.finish()?;
    headers::check(ctx.headers(), &[], &[])?;
    check_range(&range)?;
    let deadline = ctx.deadline()?;

    let owner = cursor::owner(
        principal.claimed_name(),
        principal.initial().origin_shard.unwrap_or(ctx.port.relay.shard()),
    );
    let mut page_range = range.clone();
    if let Some(text) = cursor_text {
        page_range = page_range.after(cursor::decode(&owner, &range, &text)?);
    }
    let has_delimiter = range.delimiter.is_some();
    let encode_cursor = |next: Option<ScanPosition>| next.map(|position| cursor::encode(&owner, &range, &position));
    match mode {
        ScanMode::Items(items, page_options) => {
            let limits = PageLimits {
                items,
                memory: page_options.max_bytes + page_options.overhead,
            };
            let new_page = move |now_ms, share| {
                let page = PageWriter::new(page_options, now_ms, share);
                if has_delimiter { page.with_prefixes() } else { page }
            };
            let request = ScanRequest::list(page_range, limits);
            let listing = ctx.port.app.scan(&principal, &tenant, request, options, deadline, new_page).await?;
            let PageResult { page, next, info } = listing;
            ctx.record_read(&info);
            Ok(page.into_response(&encode_cursor(next).map_or(Continuation::None, Continuation::Cursor), info.revision))
        }
        ScanMode::Count => {
            let (count, info) = ctx
                .port
                .app
                .count(&principal, &tenant, Verb::List, &page_range, options, deadline)
                .await?;
            ctx.record_read(&info);
            let revision = info.revision;
            body::json(&CountResponse { count, revision })
        }
    }
}

#[derive(Serialize)]
struct CountResponse {
    count: u64,
    revision: u64,
}

/// Parses `limit`, `max_bytes`, `keys_only` and `sizes`. The limits default to the cluster's settings.
fn parse_page(ctx: &RequestContext, query: &mut Query) -> Result<ScanMode, Failure> {
    let items = bounded(
        query,
        "limit",
        ctx.port.app.latest_view().settings().scan_items.into(),
        MAX_PAGE_ITEMS,
    )?;
    let page_options = PageOptions {
        max_bytes: parse_max_bytes(query)?.unwrap_or_else(|| default_max_bytes(ctx)),
        measure: SizeMeasure::Content,
        overhead: PAGE_OVERHEAD,
        detail: parse_detail(query)?,
    };
    Ok(ScanMode::Items(usize::try_from(items).unwrap_or(1), page_options))
}

fn parse_detail(query: &mut Query) -> Result<Detail, Failure> {
    let is_keys_only = query.flag("keys_only")?;
    if query.flag("sizes")? {
        return Ok(Detail::KeyAndSize);
    }
    Ok(if is_keys_only { Detail::KeyOnly } else { Detail::Full })
}

pub(super) fn parse_max_bytes(query: &mut Query) -> Result<Option<u64>, Failure> {
    parse_limit(query, "max_bytes", MAX_PAGE_BYTES)
}

pub(super) fn default_max_bytes(ctx: &RequestContext) -> u64 {
    ctx.port.app.latest_view().settings().scan_bytes.clamp(1, MAX_PAGE_BYTES)
}

pub(super) fn bounded(query: &mut Query, name: &str, default: u64, ceiling: u64) -> Result<u64, Failure> {
    Ok(parse_limit(query, name, ceiling)?.unwrap_or(default.clamp(1, ceiling)))
}

/// Parses a limit that the client may set. A value above the ceiling is rejected, not clamped.
fn parse_limit(query: &mut Query, name: &str, ceiling: u64) -> Result<Option<u64>, Failure> {
    match query.number(name)? {
        Some(value) if !(1..=ceiling).contains(&value) => Err(reject::out_of_range(name, ceiling)),
        value => Ok(value),
    }
}

/// Rejects an empty delimiter, and bounds that are longer than any key can be.
pub(super) fn check_range(range: &ScanRange) -> Result<(), Failure> {
    for (name, bound) in [
        ("prefix", &range.prefix),
        ("start", &range.start),
        ("end", &range.end),
        ("start_after", &range.start_after),
        ("delimiter", &range.delimiter),
    ] {
        if bound
            .as_ref()
            .is_some_and(|bound| bound.len() > bounds::LONG_KEY_LENGTH_MAX as usize)
        {
            let detail = format!("must not exceed the maximum key length of {} bytes", bounds::LONG_KEY_LENGTH_MAX);
            return Err(reject::parameter(name, detail));
        }
    }
    if range.delimiter.as_deref() == Some("") {
        return Err(reject::parameter("delimiter", "must not be empty"));
    }
    Ok(())
}
