//! `GET /keys`: a page of records in bytewise order of their keys, or how many there are.

use axum::response::Response;
use kvfleet_api::tenant::bounds;
use serde::Serialize;

use crate::{
    app::{Listing, PageLimits},
    http::{
        reply::{
            body,
            item::Part,
            page::{FRAME, Form, Measure, Page, Rest},
        },
        request::{call::Call, cursor, headers, query::Query, refuse},
    },
    protocol::problem::Failure,
    state::{Collect, Reached, Record, ScanRange},
};

/// The most records of a page (docs/api.md, limits).
pub(super) const MOST_ITEMS: u64 = 1_000;

/// The most bytes of a page.
pub(super) const MOST_BYTES: u64 = 8 << 20;

/// What a scan answers with.
#[derive(Clone, Copy, Debug)]
enum Wanted {
    /// Records, so many at most.
    Items(usize, Form),
    /// How many there are.
    Count,
}

pub(in crate::http) async fn scan(call: &mut Call, tenant: String) -> Result<Response, Failure> {
    let principal = call.principal()?;
    let mut query = call.query()?;
    let mut range = ScanRange {
        prefix: query.take("prefix")?,
        start: query.take("start")?,
        end: query.take("end")?,
        start_after: query.take("start_after")?,
        reverse: query.flag("reverse")?,
        ..ScanRange::default()
    };
    // A count has no records, so what says how they come is refused with it, as any parameter that is not taken.
    let wanted = if query.flag("count")? {
        Wanted::Count
    } else {
        range.delimiter = query.take("delimiter")?;
        page_of(call, &mut query)?
    };
    let reading = call.reading(&mut query)?;
    let resumed = query.take("cursor")?;
    query.finish()?;
    headers::check(call.headers(), &[], &[])?;
    check(&range)?;
    let deadline = call.deadline()?;

    let owner = cursor::owner(principal.claimed_name(), call.port.relay.shard());
    let mut page_range = range.clone();
    if let Some(text) = resumed {
        page_range = page_range.after(cursor::parse(&owner, &range, &text)?);
    }
    let folds = range.delimiter.is_some();
    let cursor_of = |next: Option<Reached>| next.map(|reached| cursor::after(&owner, &range, &reached));
    let place = (tenant.as_str(), page_range);
    match wanted {
        Wanted::Items(items, form) => {
            let limits = PageLimits {
                items,
                memory: form.bytes + form.beside,
            };
            let begin = move |now_ms, share| {
                let page = Page::new(form, now_ms, share);
                if folds { page.with_prefixes() } else { page }
            };
            let listing = call.port.app.scan(&principal, place, limits, reading, deadline, begin).await?;
            let Listing { page, next, seen } = listing;
            call.saw(&seen);
            Ok(page.response(&cursor_of(next).map_or(Rest::None, Rest::Cursor), seen.revision))
        }
        Wanted::Count => {
            // Only the rows that one page looks at bound it.
            let limits = PageLimits {
                items: usize::MAX,
                memory: FRAME,
            };
            let begin = |_, _| Count(0);
            let listing = call.port.app.scan(&principal, place, limits, reading, deadline, begin).await?;
            let Listing { page, next, seen } = listing;
            call.saw(&seen);
            body::json(&Counted {
                count: page.0,
                cursor: cursor_of(next),
                revision: seen.revision,
            })
        }
    }
}

/// Counts records, and keeps none.
pub(super) struct Count(pub(super) u64);

impl Collect for Count {
    fn takes_values(&self) -> bool {
        false
    }

    fn add(&mut self, _: &str, _: &Record) -> bool {
        self.0 += 1;
        true
    }
}

/// The answer of a count: with a cursor, it is a part of the whole.
#[derive(Serialize)]
pub(super) struct Counted {
    pub(super) count: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) cursor: Option<String>,
    pub(super) revision: u64,
}

/// The most records, the most bytes of them, and how much of each. The cluster's page unless the caller asks for another size.
fn page_of(call: &Call, query: &mut Query) -> Result<Wanted, Failure> {
    let items = bounded(query, "limit", call.port.app.latest().settings().scan_items.into(), MOST_ITEMS)?;
    let form = Form {
        bytes: most_bytes(call, query)?,
        measure: Measure::Content,
        beside: FRAME,
        part: if query.flag("keys_only")? { Part::Key } else { Part::Whole },
    };
    Ok(Wanted::Items(usize::try_from(items).unwrap_or(1), form))
}

/// `max_bytes=`
pub(super) fn most_bytes(call: &Call, query: &mut Query) -> Result<u64, Failure> {
    bounded(query, "max_bytes", call.port.app.latest().settings().scan_bytes, MOST_BYTES)
}

/// A limit of the caller's own; above the ceiling it is refused, not cut down.
pub(super) fn bounded(query: &mut Query, name: &str, default: u64, ceiling: u64) -> Result<u64, Failure> {
    match query.number(name)? {
        None => Ok(default.clamp(1, ceiling)),
        Some(wanted) if (1..=ceiling).contains(&wanted) => Ok(wanted),
        Some(_) => Err(refuse::above(name, ceiling)),
    }
}

/// No key is longer, so a longer bound is a mistake.
pub(super) fn check(range: &ScanRange) -> Result<(), Failure> {
    for (name, bound) in [
        ("prefix", &range.prefix),
        ("start", &range.start),
        ("end", &range.end),
        ("start_after", &range.start_after),
        ("delimiter", &range.delimiter),
    ] {
        if bound.as_ref().is_some_and(|bound| bound.len() > bounds::KEY_LENGTH_MAX as usize) {
            let detail = format!("it is longer than any key: {} bytes", bounds::KEY_LENGTH_MAX);
            return Err(refuse::parameter(name, detail));
        }
    }
    if range.delimiter.as_deref() == Some("") {
        return Err(refuse::parameter("delimiter", "it has at least one character"));
    }
    Ok(())
}
