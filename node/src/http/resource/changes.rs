//! `GET /changes`: every change of the tenant's records, once and in order. As one JSON document, as soon as there is a change or the caller has
//! waited enough; or, by `Accept`, as a stream that stays open.

mod stream;

use std::time::Duration;

use axum::{
    http::{HeaderName, HeaderValue, Method, header},
    response::Response,
};
use kvfleet_api::{header as kv, tenant::bounds};
use tokio::time::Instant;

use super::scan::{MOST_BYTES, MOST_ITEMS, bounded};
use crate::{
    app::{App, Feed, Handed, Since},
    changefeed::Limits,
    http::{
        reply::{
            body,
            change::{self, Form},
        },
        request::{call::Call, expiry, headers, query::Query, refuse, timestamp},
    },
    limits::fair_share::Share,
    protocol::{accept, problem::Failure},
};

const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");

/// What a JSON document has beside its changes.
const FRAME: usize = 64;
/// How long the writing of many changes may take.
const PATIENCE: Duration = Duration::from_secs(30);

pub(in crate::http) async fn changes(call: &mut Call, tenant: String) -> Result<Response, Failure> {
    let principal = call.principal()?;
    let form = form_of(call);
    let mut query = call.query()?;
    let since = since(call, &mut query, form)?;
    let prefix = query.take("prefix")?.unwrap_or_default();
    if prefix.len() > bounds::KEY_LENGTH_MAX as usize {
        let detail = format!("it is longer than any key: {} bytes", bounds::KEY_LENGTH_MAX);
        return Err(refuse::parameter("prefix", detail));
    }
    // A browser that connects again has the records already.
    let initial = query.flag("initial")? && last_event(call, form)?.is_none();
    if initial && form == Form::Json {
        let detail = "it goes with a stream: send Accept: application/x-ndjson or text/event-stream";
        return Err(refuse::parameter("initial", detail));
    }
    if initial && since != Since::Now {
        return Err(refuse::parameter(
            "initial",
            "it begins with the records as they are: leave since and since_time out",
        ));
    }
    let (limits, wait) = size(call, &mut query, form)?;
    query.finish()?;
    headers::check(call.headers(), &[], &[])?;
    let deadline = call.deadline()?;
    call.local = Some(None);
    let mut feed = call.port.app.follow(&principal, &tenant, &prefix, since, deadline).await?;
    let mut response = if form == Form::Json {
        let wait = if call.head.method == Method::HEAD { Duration::ZERO } else { wait };
        let mut until = Instant::now() + wait;
        if call.headers().contains_key(kv::TIMEOUT) {
            // The caller may want its answer sooner.
            until = until.min(deadline);
        }
        let handed = feed.next(limits, until, change::length).await?;
        call.revision = Some(feed.through());
        let (json, share) = text(&call.port.app, &feed, form, handed).await?;
        body::typed("application/json", body::of(json, share))
    } else {
        // A failure that is known now gets a status: clients reconnect forever to a 200 that ends.
        feed.probe().await?;
        let records = initial.then(|| stream::Records::new(principal, tenant, prefix));
        stream::answer(call, feed, form, records)
    };
    let headers = response.headers_mut();
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}

/// Changes as they go to the client, and the memory for that. Much is written on another thread.
async fn text(app: &App, feed: &Feed, form: Form, handed: Handed) -> Result<(Vec<u8>, Option<Share>), Failure> {
    let Handed { changes, bytes, share } = handed;
    let through = feed.through();
    let write = move || {
        let mut text = Vec::with_capacity(usize::try_from(bytes).unwrap_or_default() + FRAME);
        if form != Form::Json {
            changes.iter().for_each(|one| change::write(&mut text, form, one));
            return text;
        }
        text.extend_from_slice(b"{\"changes\":[");
        for (number, one) in changes.iter().enumerate() {
            if number > 0 {
                text.push(b',');
            }
            change::write(&mut text, form, one);
        }
        text.extend_from_slice(format!("],\"revision\":{through}}}").as_bytes());
        text
    };
    let text = match share {
        None => write(),
        Some(_) => app.aside(feed.admission(), Instant::now() + PATIENCE, write).await?,
    };
    Ok((text, share))
}

fn form_of(call: &Call) -> Form {
    let offers = [
        ("application/json", Form::Json),
        (stream::LINES, Form::Lines),
        ("application/ndjson", Form::Lines),
        ("application/jsonl", Form::Lines),
        (stream::EVENTS, Form::Events),
    ];
    accept::choose(call.headers(), &offers).unwrap_or(Form::Json)
}

/// How far a browser had come when its connection broke.
fn last_event(call: &Call, form: Form) -> Result<Option<&str>, Failure> {
    let last = headers::text(call.headers(), &LAST_EVENT_ID)?;
    Ok(last.filter(|last| form == Form::Events && !last.is_empty()))
}

/// Where to begin. A browser that connects again sends the query that it began with, and how far it has come.
fn since(call: &Call, query: &mut Query, form: Form) -> Result<Since, Failure> {
    let (revision, moment) = (query.number("since")?, query.take("since_time")?);
    if revision.is_some() && moment.is_some() {
        return Err(refuse::parameter("since_time", "give since= or since_time=, not both"));
    }
    if let Some(last) = last_event(call, form)? {
        let last = last.parse();
        return last
            .map(Since::Revision)
            .map_err(|_| refuse::parameter("Last-Event-ID", "it is the id of an event: a revision"));
    }
    Ok(match (revision, moment) {
        (Some(revision), _) => Since::Revision(revision),
        (None, Some(text)) => Since::Time(timestamp::parse(&text).map_err(|detail| refuse::parameter("since_time", detail))?),
        (None, None) => Since::Now,
    })
}

/// How much an answer has at most, and how long it waits for a change.
fn size(call: &Call, query: &mut Query, form: Form) -> Result<(Limits, Duration), Failure> {
    if form != Form::Json {
        for name in ["limit", "max_bytes", "timeout"] {
            if query.take(name)?.is_some() {
                return Err(refuse::parameter(
                    name,
                    "a stream has no end that could be chosen: leave it out, or ask for JSON",
                ));
            }
        }
        return Ok((stream::PIECE, Duration::ZERO));
    }
    let view = call.port.app.latest();
    let settings = view.settings();
    let changes = bounded(query, "limit", settings.scan_items.into(), MOST_ITEMS)?;
    let limits = Limits {
        changes: usize::try_from(changes).unwrap_or(1),
        bytes: bounded(query, "max_bytes", settings.scan_bytes, MOST_BYTES)?,
    };
    let longest = settings.long_poll_ms;
    let wait = match query.take("timeout")? {
        None => longest,
        Some(text) => expiry::duration_ms(&text).filter(|wait| *wait <= longest).ok_or_else(|| {
            let detail = format!("write a duration up to {} s, such as 500ms; 0s = do not wait", longest / 1_000);
            refuse::parameter("timeout", detail)
        })?,
    };
    Ok((limits, Duration::from_millis(wait)))
}
