//! The events of one streamed response of the change feed.

use std::time::Duration;

use kvfleet_api::Problem;
use reqwest::{Method, header::ACCEPT};
use serde::Deserialize;

use super::{
    attempt::Incoming,
    client::Client,
    error::{Error, unexpected},
    export_lines::LineBuffer,
    scan::Record,
};

/// A member sends a bookmark at least every 2 s, so a connection with this much silence is dead.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(5);

/// A change of one record.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Change {
    /// `put`, `delete`, `expire` or, in a cache, `evict`. Later servers may add more kinds.
    #[serde(rename = "type")]
    pub kind: String,
    /// The record's key.
    pub key: String,
    /// The revision of the change.
    pub revision: u64,
    /// The time of the change in RFC 3339.
    pub time: String,
    /// For a `put`, the record as it was written.
    #[serde(default)]
    pub item: Option<Record>,
    /// Whether the record of this `put` has `None` as its value, because the value is large. An empty value is `Some`. A
    /// [mirror](Client::mirror) and a [watch](Client::watch) fill in the value.
    #[serde(default)]
    pub value_omitted: bool,
}

#[derive(Debug)]
pub(super) enum Event {
    Change(Box<Change>),
    /// All changes up to `revision` have been sent. If `is_whole`, the events so far give exactly the records at that revision.
    Bookmark {
        revision: u64,
        is_whole: bool,
    },
}

/// The fields of the events that are not changes.
#[derive(Deserialize)]
struct Marker {
    #[serde(rename = "type")]
    kind: String,
    revision: Option<u64>,
    #[serde(default)]
    whole: bool,
    problem: Option<Box<Problem>>,
}

#[derive(Debug)]
pub(super) struct Events {
    incoming: Incoming,
    lines: LineBuffer,
}

impl Events {
    pub(super) async fn open(client: &Client, query: &[(&str, Option<String>)]) -> Result<Self, Error> {
        let request = client.request(Method::GET, "changes").query(query);
        Ok(Events {
            incoming: client.open(request.header(ACCEPT, "application/x-ndjson")).await?,
            lines: LineBuffer::default(),
        })
    }

    /// Returns the next event. Every end of the stream is an error, after which the stream must be dropped. Cancel safe.
    pub(super) async fn next(&mut self) -> Result<Event, Error> {
        loop {
            let line = self.lines.split().map_err(|error| unexpected(200, error.to_string().as_bytes()))?;
            match line {
                Some(line) => return self.parse(&line),
                None => {
                    let chunk = self.incoming.chunk(SILENCE_TIMEOUT).await?;
                    self.lines.push(&chunk.ok_or_else(|| self.incoming.failed(Error::BrokenOff))?);
                }
            }
        }
    }

    fn parse(&self, line: &[u8]) -> Result<Event, Error> {
        if let Ok(change) = serde_json::from_slice(line) {
            return Ok(Event::Change(change));
        }

        let marker: Marker = serde_json::from_slice(line).map_err(|_| unexpected(200, line))?;
        let is_whole = marker.whole;
        match (marker.kind.as_str(), marker.revision, marker.problem) {
            ("bookmark", Some(revision), _) => Ok(Event::Bookmark { revision, is_whole }),
            // The token has expired during the stream. The next request renews it, or gets the final refusal.
            ("end", _, Some(problem)) if problem.status == 401 => Err(Error::BrokenOff),
            ("end", _, Some(problem)) => Err(self.incoming.failed(Error::Refused(problem))),
            _ => Err(unexpected(200, line)),
        }
    }
}
