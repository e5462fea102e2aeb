//! Flags that several commands for records share. The member validates times and their combinations.

use std::{collections::BTreeMap, time::Duration};

use clap::builder::NonEmptyStringValueParser;
use kvfleet_api::header;
use reqwest::RequestBuilder;
use serde_json::json;

use crate::{
    connect::Need,
    error::{Error, Result},
    flags::AckFlag,
    output,
};

/// A query parameter, which is omitted if it is `None`.
pub type Parameter = (&'static str, Option<String>);

#[derive(Debug, clap::Args)]
pub struct ReadFlags {
    /// The consistency level. `bounded` and `any` may be stale, and work without a primary. Default: the tenant's level
    #[arg(long, value_name = "LEVEL", value_parser = ["linearizable", "leader", "bounded", "any"])]
    consistency: Option<String>,
    /// With --consistency bounded: the maximum age of the member's data. Default: 5s
    #[arg(long, value_name = "DURATION", requires = "consistency", value_parser = parse_duration)]
    max_staleness: Option<Duration>,
    /// Wait until the member has applied this revision
    #[arg(long, value_name = "REVISION")]
    min_revision: Option<u64>,
}

impl ReadFlags {
    pub fn need(&self) -> Need {
        match self.consistency.as_deref() {
            Some("bounded" | "any") => Need::LocalRead,
            _ => Need::Quorum,
        }
    }

    /// Returns these flags after the command's `own` parameters.
    pub fn query(&self, own: impl IntoIterator<Item = Parameter>) -> Vec<Parameter> {
        let flags = [
            ("consistency", self.consistency.clone()),
            ("max_staleness", self.max_staleness.map(milliseconds)),
            ("min_revision", self.min_revision.map(|revision| revision.to_string())),
        ];
        own.into_iter().chain(flags).collect()
    }
}

#[derive(Debug, clap::Args)]
pub struct WriteFlags {
    /// Write only if the record has this revision; 0 means that it must not exist
    #[arg(long, value_name = "REVISION")]
    if_revision: Option<u64>,
    /// Write only if the key exists
    #[arg(long, conflicts_with = "if_revision")]
    if_exists: bool,
    /// Write only if the key has no later timestamp. RFC 3339 or Unix milliseconds
    #[arg(long, value_name = "TIME", value_parser = NonEmptyStringValueParser::new())]
    timestamp: Option<String>,
    #[command(flatten)]
    pub ack: AckFlag,
}

impl WriteFlags {
    /// Adds the flags and the key. In the query, a key keeps its dot segments and slashes.
    pub fn apply(&self, request: RequestBuilder, key: &str) -> RequestBuilder {
        let request = request
            .query(&[("key", Some(key)), ("timestamp", self.timestamp.as_deref())])
            .query(&self.ack.query());
        match self.if_revision {
            Some(revision) => request.header(header::IF_REVISION, revision),
            None if self.if_exists => request.header(reqwest::header::IF_MATCH, "*"),
            None => request,
        }
    }
}

#[derive(Debug, clap::Args)]
pub struct ExpiryFlags {
    /// Expire after this time, such as 90s, 12h or 7d; 0 is never
    #[arg(long, value_name = "DURATION", allow_hyphen_values = true, value_parser = parse_duration)]
    pub ttl: Option<Duration>,
    /// Expire at this time: RFC 3339 or Unix milliseconds
    #[arg(long, value_name = "TIME", conflicts_with = "ttl", value_parser = NonEmptyStringValueParser::new())]
    pub expires_at: Option<String>,
}

impl ExpiryFlags {
    pub fn parameters(&self) -> [Parameter; 2] {
        [("ttl", self.ttl.map(milliseconds)), ("expires_at", self.expires_at.clone())]
    }
}

/// Parses a duration with units, or a number of seconds.
pub fn parse_duration(text: &str) -> std::result::Result<Duration, String> {
    let seconds = text.trim().parse::<u32>().map(|seconds| Duration::from_secs(seconds.into()));
    seconds.or_else(|_| kvfleet_units::duration::parse(text.trim()).map_err(|error| error.to_string()))
}

fn milliseconds(duration: Duration) -> String {
    format!("{}ms", duration.as_millis())
}

/// The entries of `--meta`.
pub struct Metadata<'a>(BTreeMap<&'a str, &'a str>);

impl<'a> Metadata<'a> {
    pub fn parse_entry(text: &str) -> std::result::Result<(String, String), &'static str> {
        let (name, value) = text.split_once('=').filter(|(name, _)| !name.is_empty()).ok_or("write NAME=TEXT")?;
        Ok((name.to_ascii_lowercase(), value.to_owned()))
    }

    pub fn new(entries: &'a [(String, String)]) -> Result<Self> {
        let mut meta = BTreeMap::new();
        for (name, text) in entries {
            if meta.insert(name.as_str(), text.as_str()).is_some() {
                return Err(Error::usage(format!("--meta has the name {name:?} twice; remove one")));
            }
        }
        Ok(Metadata(meta))
    }

    /// Sends a header for each entry, because proxies limit the size of a header, unless HTTP or a proxy would change an entry.
    pub fn apply(&self, request: RequestBuilder) -> RequestBuilder {
        let is_plain = |(name, text): (&&str, &&str)| {
            name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
                && text.trim() == *text
                && !text.contains(char::is_control)
        };
        if !self.0.iter().all(is_plain) {
            return request.header(header::METADATA, output::escape_json(&json!(self.0).to_string()).as_bytes());
        }
        self.0.iter().fold(request, |request, (name, text)| {
            request.header(format!("{}{name}", header::META_PREFIX), text.as_bytes())
        })
    }
}
