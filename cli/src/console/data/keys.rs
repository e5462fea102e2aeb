//! Pages of keys, single records, the change feed that refreshes both, and scans for the largest keys.

use std::{
    collections::VecDeque,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use kvfleet_api::Code;
use kvfleet_client::data::{self, Change, Record, raw};
use reqwest::{Method, RequestBuilder};
use serde::Deserialize;
use tokio::{sync::watch, time::sleep};

use super::{cache::Data, tenant::REFRESH_RETRIES};
use crate::{
    connect::{Attempts, Effect, TenantConnection, fetch, parse_response},
    console::{
        route::{KeyQuery, TenantRef},
        source::Loaded,
    },
    error::{Error, ErrorKind, Result},
    sized_record::{SizedRecord, SizedRecords},
    sizes::{KeyPage, SizeReport, SizeScan},
};

const PAGE_SIZE: u32 = 100;
/// A page is empty if it covers only expired or deleted records.
const MAX_EMPTY_PAGES: usize = 20;
const MIN_INTERVAL: Duration = Duration::from_millis(200);
/// Detects an outage, and changes that the feed does not cover.
const MAX_INTERVAL: Duration = Duration::from_secs(2);
/// The rows of each ranking of the largest folders and keys.
const RANKING_ROWS: usize = 10;
const RETAINED_CHANGES: usize = 50;
const FEED_BYTES: usize = 1 << 20;
/// The limit of a long poll, which the server ends earlier.
const FEED_TIMEOUT: Duration = Duration::from_secs(330);

/// The latest changes under a prefix, newest first and without their values.
#[derive(Clone, Default)]
pub struct Activity {
    pub changes: VecDeque<Change>,
    /// Whether changes were skipped, because they came too fast or the feed was interrupted.
    pub has_gaps: bool,
}

#[derive(Deserialize)]
struct FeedPage {
    changes: Vec<Change>,
    revision: u64,
}

impl Data {
    pub fn keys(self: &Arc<Self>, tenant: &TenantRef, query: &KeyQuery) -> Loaded<KeyPage> {
        let data = Arc::clone(self);
        let tenant = tenant.clone();
        let query = KeyQuery {
            size_scan: None,
            ..query.select(None)
        };
        self.sources.read(format!("{tenant:?} {query:?}"), |publisher| async move {
            let mut changes = data.record_changes.subscribe();
            loop {
                publisher
                    .refresh(data.request(&tenant, |connection| scan(connection, &query)))
                    .await;
                next_refresh(&mut changes).await;
            }
        })
    }

    /// Returns a number that no scan has had, so that its result cannot come from the cache.
    pub fn next_size_scan(&self) -> u32 {
        self.last_size_scan.load(Ordering::Relaxed).wrapping_add(1)
    }

    /// Scans all keys with the prefix once for each `number`, and publishes the result after each page.
    pub fn largest(self: &Arc<Self>, tenant: &TenantRef, prefix: &str, number: u32) -> Loaded<SizeReport> {
        self.last_size_scan.fetch_max(number, Ordering::Relaxed);
        let data = Arc::clone(self);
        let tenant = tenant.clone();
        let mut scan = SizeScan::new(prefix, None, RANKING_ROWS);
        self.sources
            .read(format!("{tenant:?} {prefix:?} {number}"), |publisher| async move {
                while !scan.is_complete() {
                    publisher
                        .refresh(data.request(&tenant, |connection| advance(connection, &mut scan)))
                        .await;
                }
            })
    }

    /// The value is `None` if the key does not exist.
    pub fn record(self: &Arc<Self>, tenant: &TenantRef, key: &str) -> Loaded<Option<SizedRecord>> {
        let data = Arc::clone(self);
        let tenant = tenant.clone();
        let key = key.to_owned();
        self.sources.read(format!("{tenant:?} {key:?}"), |publisher| async move {
            let mut changes = data.record_changes.subscribe();
            loop {
                let known = publisher.value().and_then(Arc::unwrap_or_clone);
                publisher
                    .refresh(data.request(&tenant, |connection| read(connection, &key, known)))
                    .await;
                next_refresh(&mut changes).await;
            }
        })
    }

    pub fn activity(self: &Arc<Self>, tenant: &TenantRef, prefix: &str) -> Loaded<Activity> {
        let data = Arc::clone(self);
        let tenant = tenant.clone();
        let prefix = prefix.to_owned();
        self.sources.read(format!("{tenant:?} {prefix:?}"), |publisher| async move {
            let mut activity = Activity::default();
            let mut since = None;
            loop {
                match data.request(&tenant, |connection| poll(connection, &prefix, since)).await {
                    Ok((page, size)) => {
                        if since.is_none() || !page.changes.is_empty() {
                            data.notify_record_change();
                        }
                        // A full page means a backlog. Skipping it bounds the traffic from a busy tenant.
                        let is_behind = page.changes.len() >= RETAINED_CHANGES || size > FEED_BYTES / 2;
                        since = (!is_behind).then_some(page.revision);
                        activity.has_gaps |= is_behind;
                        for change in page.changes {
                            activity.changes.push_front(Change { item: None, ..change });
                        }
                        activity.changes.truncate(RETAINED_CHANGES);
                        publisher.publish(activity.clone());
                        sleep(MIN_INTERVAL).await;
                    }
                    Err(error) => {
                        activity.has_gaps |= since.take().is_some();
                        publisher.fail(error).await;
                    }
                }
            }
        })
    }
}

async fn next_refresh(changes: &mut watch::Receiver<()>) {
    sleep(MIN_INTERVAL).await;
    let _ = tokio::time::timeout(MAX_INTERVAL, changes.changed()).await;
}

async fn scan(connection: TenantConnection, query: &KeyQuery) -> Result<KeyPage> {
    let mut query = query.clone();
    let mut page = read_page(&connection, &query).await?;
    for _ in 0..MAX_EMPTY_PAGES {
        if page.cursor.is_none() || !page.items.is_empty() || !page.prefixes.is_empty() {
            break;
        }
        query.cursor = page.cursor;
        page = read_page(&connection, &query).await?;
    }
    Ok(page)
}

async fn read_page(connection: &TenantConnection, query: &KeyQuery) -> Result<KeyPage> {
    let filled = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
    let parameters = [
        ("prefix", filled(&query.prefix)),
        ("delimiter", filled(&query.delimiter)),
        ("cursor", query.cursor.clone()),
        ("limit", Some(PAGE_SIZE.to_string())),
        ("sizes", Some("true".to_owned())),
    ];
    let attempts = Attempts::new(Effect::Read, REFRESH_RETRIES);
    let attempt = |request: RequestBuilder| fetch(request.query(&parameters));
    parse_response(&connection.retry(attempts, Method::GET, "keys", attempt).await?)
}

async fn advance(connection: TenantConnection, scan: &mut SizeScan) -> Result<SizeReport> {
    scan.advance(&connection, &[]).await?;
    Ok(scan.report())
}

/// Transfers the value only if it differs from `known`.
async fn read(connection: TenantConnection, key: &str, known: Option<SizedRecord>) -> Result<Option<SizedRecord>> {
    let mut request = connection
        .request(Method::GET, "keys")
        .await?
        .query(&[("key", key), ("view", "item")]);
    if let Some(known) = &known {
        request = request.header("if-none-match", format!("\"{}\"", known.record.revision));
    }
    let mut record: Record = match raw::send(request).await {
        Ok(response) => response.json().await?,
        Err(data::Error::Unexpected { status: 304, .. }) => return Ok(known),
        Err(data::Error::Refused(problem)) if problem.code == Code::KeyNotFound => return Ok(None),
        Err(data::Error::Refused(problem)) if problem.code == Code::CollectionTooLarge => {
            // A read of several keys leaves out such a value.
            let mut found: SizedRecords = connection.read_json("keys", &[("key", Some(key)); 2]).await?;
            return Ok(found.items.pop());
        }
        Err(error) => return Err(error.into()),
    };
    // An envelope lacks the white space around a JSON document.
    if record.kind == "json"
        && let Some(item) = connection.client().await?.get(key).await?
        && item.revision == record.revision
    {
        record.value = Some(item.value);
    }
    Ok(Some(record.into()))
}

/// Waits for changes after `since`, or else returns the current revision at once. Also returns the size of the response.
async fn poll(connection: TenantConnection, prefix: &str, since: Option<u64>) -> Result<(FeedPage, usize)> {
    let request = connection.request(Method::GET, "changes").await?.query(&[("prefix", prefix)]);
    let request = request.query(&[("limit", RETAINED_CHANGES), ("max_bytes", FEED_BYTES)]);
    let request = match since {
        Some(since) => request.query(&[("since", since)]).timeout(FEED_TIMEOUT),
        None => request.query(&[("timeout", "0s")]),
    };
    let body = fetch(request).await?;
    let page = serde_json::from_slice(&body).map_err(|error| Error::new(ErrorKind::Other, format!("cannot read the changes: {error}")))?;
    Ok((page, body.len()))
}
