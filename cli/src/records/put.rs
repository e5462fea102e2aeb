//! `put`: writes one record.

use std::{
    collections::BTreeMap,
    ffi::OsString,
    fs::File,
    io::{self, IsTerminal, Read},
    path::PathBuf,
    time::Duration,
};

use bytes::Bytes;
use clap::builder::NonEmptyStringValueParser;
use kvfleet_api::{header, record::Kind, tenant::bounds::VALUE_SIZE_MAX};
use reqwest::{
    Method, RequestBuilder, Response, StatusCode,
    header::{CONTENT_TYPE, HeaderValue},
};
use serde_json::json;

use crate::{
    connect::TenantConnection,
    error::{Error, Result},
    output::{self, Output},
};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The key. Put `--` before a key or a value that starts with `-`
    #[arg(allow_negative_numbers = true, value_parser = NonEmptyStringValueParser::new())]
    key: String,
    /// The value, or `-` for stdin. Default: stdin, unless it is a terminal or empty
    #[arg(allow_negative_numbers = true)]
    value: Option<OsString>,
    /// Read the value from a file
    #[arg(short, long, conflicts_with = "value")]
    file: Option<PathBuf>,
    /// Expire after this time, such as 90s, 12h or 7d; 0 is never. Default: the tenant's
    #[arg(long, value_name = "DURATION", allow_hyphen_values = true, value_parser = parse_ttl)]
    ttl: Option<Duration>,
    /// string, json, bytes, counter, list, or a media type. Default: string for UTF-8, otherwise bytes
    #[arg(long = "type", value_name = "TYPE", value_parser = parse_type)]
    value_type: Option<ValueType>,
    /// A metadata entry. Repeatable
    #[arg(long, value_name = "NAME=TEXT", value_parser = parse_entry)]
    meta: Vec<(String, String)>,
    /// Write only if the record has this revision
    #[arg(long, value_name = "REVISION")]
    if_revision: Option<u64>,
    /// Write only if the key does not exist
    #[arg(long, conflicts_with = "if_revision")]
    if_absent: bool,
}

#[derive(Clone, Debug)]
enum ValueType {
    Kind(Kind),
    /// The member derives the kind from it.
    Media(HeaderValue),
}

fn parse_ttl(text: &str) -> std::result::Result<Duration, String> {
    let seconds = text.trim().parse::<u32>().map(|seconds| Duration::from_secs(seconds.into()));
    seconds.or_else(|_| kvfleet_units::duration::parse(text.trim()).map_err(|error| error.to_string()))
}

fn parse_type(text: &str) -> std::result::Result<ValueType, &'static str> {
    let name = text.trim().to_lowercase();
    let kind = Kind::parse(if name == "text" { "string" } else { &name }).map(ValueType::Kind);
    let media = || HeaderValue::from_str(text.trim()).ok().filter(|_| text.contains('/'));
    kind.or_else(|| media().map(ValueType::Media))
        .ok_or("use string, json, bytes, counter, list, or a media type such as image/png")
}

fn parse_entry(text: &str) -> std::result::Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').filter(|(name, _)| !name.is_empty()).ok_or("write NAME=TEXT")?;
    Ok((name.to_ascii_lowercase(), value.to_owned()))
}

pub async fn run(args: &Args, tenant: &TenantConnection, output: Output) -> Result<()> {
    let mut meta = BTreeMap::new();
    for (name, text) in &args.meta {
        if meta.insert(name.as_str(), text.as_str()).is_some() {
            return Err(Error::usage(format!("--meta has the name {name:?} twice; remove one")));
        }
    }
    let value = read_value(args, output)?;
    let detected = ValueType::Kind(if str::from_utf8(&value).is_ok() {
        Kind::String
    } else {
        Kind::Bytes
    });
    let value = match args.value_type {
        Some(ValueType::Kind(kind)) => normalize(value, kind)?,
        _ => value.into(),
    };
    let build = |request: RequestBuilder| {
        let ttl = args.ttl.map(|ttl| format!("{}ms", ttl.as_millis()));
        let mut request = request.query(&[("key", Some(&args.key)), ("ttl", ttl.as_ref())]);
        if let Some(revision) = args.if_revision.or(args.if_absent.then_some(0)) {
            request = request.header(header::IF_REVISION, revision);
        }
        with_type(with_meta(request, &meta), args.value_type.as_ref().unwrap_or(&detected)).body(value.clone())
    };
    let response = tenant.write(Method::PUT, "keys", build).await?;
    let (revision, created) = (revision_of(&response), response.status() == StatusCode::CREATED);
    let action = if created { "created" } else { "replaced" };
    output.result(
        &json!({"key": args.key, "revision": revision, "created": created}),
        format_args!("{} {action}{}", output::escape(&args.key), at_revision(revision)),
    )
}

/// Returns the revision of a write, unless a proxy has removed its header.
pub(super) fn revision_of(response: &Response) -> Option<u64> {
    response.headers().get(header::REVISION)?.to_str().ok()?.parse().ok()
}

pub(super) fn at_revision(revision: Option<u64>) -> String {
    revision.map(|revision| format!(" at revision {revision}")).unwrap_or_default()
}

fn read_value(args: &Args, output: Output) -> Result<Vec<u8>> {
    let missing = || Error::usage("the value is missing: pass VALUE, -f FILE or `-` for stdin, or '' for an empty value");
    match (&args.value, &args.file) {
        (Some(value), _) if value != "-" => Ok(value.as_encoded_bytes().to_vec()),
        (_, Some(path)) if path.as_os_str() != "-" => read_bounded(&format!("-f {}", path.display()), File::open(path)),
        (None, None) if io::stdin().is_terminal() => Err(missing()),
        // An unset shell variable must not overwrite a value with nothing.
        (None, None) => Some(read_bounded("stdin", Ok(io::stdin()))?)
            .filter(|value| !value.is_empty())
            .ok_or_else(missing),
        _ => {
            if io::stdin().is_terminal() {
                output.note("Type the value, and end it with Ctrl-D.");
            }
            read_bounded("stdin", Ok(io::stdin()))
        }
    }
}

fn read_bounded(name: &str, source: io::Result<impl Read>) -> Result<Vec<u8>> {
    let mut value = Vec::new();
    let read = source.and_then(|source| source.take(VALUE_SIZE_MAX + 1).read_to_end(&mut value));
    if read.map_err(|error| Error::usage(format!("cannot read {name}: {error}")))? as u64 > VALUE_SIZE_MAX {
        let limit = output::bytes(VALUE_SIZE_MAX);
        let message = format!("{name} is larger than {limit}, the maximum of any value; `kubectl kv usage` shows this tenant's limit");
        return Err(Error::usage(message));
    }
    Ok(value)
}

/// Converts text with a byte order mark to plain UTF-8, and removes the white space around a counter.
fn normalize(mut value: Vec<u8>, kind: Kind) -> Result<Bytes> {
    if kind != Kind::Bytes && matches!(value.as_slice(), [0xEF, 0xBB, 0xBF, ..] | [0xFF, 0xFE, ..] | [0xFE, 0xFF, ..]) {
        let text = kvfleet_units::encoding::decode(&value).map_err(|problem| Error::usage(format!("the value {problem}")))?;
        value = text.into_bytes();
    }
    Ok(if kind == Kind::Counter {
        value.trim_ascii().to_vec()
    } else {
        value
    }
    .into())
}

fn with_type(request: RequestBuilder, value_type: &ValueType) -> RequestBuilder {
    match value_type {
        ValueType::Media(media_type) => request.header(CONTENT_TYPE, media_type),
        ValueType::Kind(Kind::String) => request.header(CONTENT_TYPE, "text/plain; charset=utf-8"),
        ValueType::Kind(Kind::Json) => request.header(CONTENT_TYPE, "application/json"),
        ValueType::Kind(Kind::Bytes) => request.header(CONTENT_TYPE, "application/octet-stream"),
        ValueType::Kind(kind) => request.header(header::KIND, kind.as_str()),
    }
}

/// Sends a header for each entry, which every release accepts, unless HTTP or a proxy would change an entry.
fn with_meta(request: RequestBuilder, meta: &BTreeMap<&str, &str>) -> RequestBuilder {
    let is_plain = |(name, text): (&&str, &&str)| {
        name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') && text.trim() == *text && !text.contains(char::is_control)
    };
    if !meta.iter().all(is_plain) {
        return request.header(header::METADATA, output::escape_json(&json!(meta).to_string()).as_bytes());
    }
    meta.iter().fold(request, |request, (name, text)| {
        request.header(format!("{}{name}", header::META_PREFIX), text.as_bytes())
    })
}
