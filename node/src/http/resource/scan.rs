//! `GET /keys`: a page of records in bytewise order of their keys, or how many there are.

use axum::response::Response;
use kvfleet_api::tenant::bounds;
use serde::Serialize;

use crate::{
    app::{PageLimits, PageResult},
    http::{
        request::{context::RequestContext, cursor, headers, query::Query, reject},
        response::{
            body,
            item::Detail,
            page::{Continuation, PAGE_OVERHEAD, PageOptions, PageWriter, SizeMeasure},
        },
    },
    protocol::problem::Failure,
    state::{PageSink, Record, ScanPosition, ScanRange},
};

/// The most records of a page (docs/api.md, limits).
pub(super) const MAX_PAGE_ITEMS: u64 = 1_000;

/// The most bytes of a page.
pub(super) const MAX_PAGE_BYTES: u64 = 8 << 20;

/// What a scan answers with.
#[derive(Clone, Copy, Debug)]
enum ScanMode {
    /// Records, so many at most.
    Items(usize, PageOptions),
    /// How many there are.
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
    // A count has no records, so what says how they come is refused with it, as any parameter that is not taken.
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

    let owner = cursor::owner(principal.claimed_name(), ctx.port.relay.shard());
    let mut page_range = range.clone();
    if let Some(text) = cursor_text {
        page_range = page_range.after(cursor::decode(&owner, &range, &text)?);
    }
    let has_delimiter = range.delimiter.is_some();
    let encode_cursor = |next: Option<ScanPosition>| next.map(|position| cursor::encode(&owner, &range, &position));
    let target = (tenant.as_str(), page_range);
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
            let listing = ctx.port.app.scan(&principal, target, limits, options, deadline, new_page).await?;
            let PageResult { page, next, info } = listing;
            ctx.record_read(&info);
            Ok(page.into_response(&encode_cursor(next).map_or(Continuation::None, Continuation::Cursor), info.revision))
        }
        ScanMode::Count => {
            // Only the rows that one page looks at bound it.
            let limits = PageLimits {
                items: usize::MAX,
                memory: PAGE_OVERHEAD,
            };
            let new_page = |_, _| CountSink(0);
            let listing = ctx.port.app.scan(&principal, target, limits, options, deadline, new_page).await?;
            let PageResult { page, next, info } = listing;
            ctx.record_read(&info);
            body::json(&CountResponse {
                count: page.0,
                cursor: encode_cursor(next),
                revision: info.revision,
            })
        }
    }
}

/// Counts records, and keeps none.
pub(super) struct CountSink(pub(super) u64);

impl PageSink for CountSink {
    fn needs_values(&self) -> bool {
        false
    }

    fn add(&mut self, _: &str, _: &Record) -> bool {
        self.0 += 1;
        true
    }
}

/// The answer of a count: with a cursor, it is a part of the whole.
#[derive(Serialize)]
pub(super) struct CountResponse {
    pub(super) count: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) cursor: Option<String>,
    pub(super) revision: u64,
}

/// The most records, the most bytes of them, and how much of each. The cluster's page unless the caller asks for another size.
fn parse_page(ctx: &RequestContext, query: &mut Query) -> Result<ScanMode, Failure> {
    let items = bounded(
        query,
        "limit",
        ctx.port.app.latest_view().settings().scan_items.into(),
        MAX_PAGE_ITEMS,
    )?;
    let page_options = PageOptions {
        max_bytes: parse_max_bytes(ctx, query)?,
        measure: SizeMeasure::Content,
        overhead: PAGE_OVERHEAD,
        detail: if query.flag("keys_only")? { Detail::KeyOnly } else { Detail::Full },
    };
    Ok(ScanMode::Items(usize::try_from(items).unwrap_or(1), page_options))
}

/// `max_bytes=`
pub(super) fn parse_max_bytes(ctx: &RequestContext, query: &mut Query) -> Result<u64, Failure> {
    bounded(query, "max_bytes", ctx.port.app.latest_view().settings().scan_bytes, MAX_PAGE_BYTES)
}

/// A limit of the caller's own; above the ceiling it is refused, not cut down.
pub(super) fn bounded(query: &mut Query, name: &str, default: u64, ceiling: u64) -> Result<u64, Failure> {
    match query.number(name)? {
        None => Ok(default.clamp(1, ceiling)),
        Some(value) if (1..=ceiling).contains(&value) => Ok(value),
        Some(_) => Err(reject::out_of_range(name, ceiling)),
    }
}

/// No key is longer, so a longer bound is a mistake.
pub(super) fn check_range(range: &ScanRange) -> Result<(), Failure> {
    for (name, bound) in [
        ("prefix", &range.prefix),
        ("start", &range.start),
        ("end", &range.end),
        ("start_after", &range.start_after),
        ("delimiter", &range.delimiter),
    ] {
        if bound.as_ref().is_some_and(|bound| bound.len() > bounds::KEY_LENGTH_MAX as usize) {
            let detail = format!("it is longer than any key: {} bytes", bounds::KEY_LENGTH_MAX);
            return Err(reject::parameter(name, detail));
        }
    }
    if range.delimiter.as_deref() == Some("") {
        return Err(reject::parameter("delimiter", "it has at least one character"));
    }
    Ok(())
}
