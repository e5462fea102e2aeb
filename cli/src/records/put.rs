//! `put`: writes one record.

use std::{ffi::OsString, path::PathBuf};

use bytes::Bytes;
use clap::builder::NonEmptyStringValueParser;
use kvfleet_api::{header, record::Kind};
use reqwest::{
    Method, RequestBuilder, Response, StatusCode,
    header::{CONTENT_TYPE, HeaderValue},
};
use serde_json::json;

use super::{
    flags::{ExpiryFlags, Metadata, WriteFlags},
    input::Input,
};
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
    #[command(flatten)]
    expiry: ExpiryFlags,
    /// string, json, bytes, counter, list, or a media type. Default: string for UTF-8, otherwise bytes
    #[arg(long = "type", value_name = "TYPE", value_parser = parse_type)]
    value_type: Option<ValueType>,
    /// A metadata entry. Repeatable
    #[arg(long, value_name = "NAME=TEXT", value_parser = Metadata::parse_entry)]
    meta: Vec<(String, String)>,
    #[command(flatten)]
    write: WriteFlags,
    /// Write only if the key does not exist
    #[arg(long, conflicts_with_all = ["if_revision", "if_exists"])]
    if_absent: bool,
}

#[derive(Clone, Debug)]
enum ValueType {
    Kind(Kind),
    /// The member derives the kind from it.
    Media(HeaderValue),
}

fn parse_type(text: &str) -> std::result::Result<ValueType, &'static str> {
    let name = text.trim().to_lowercase();
    let kind = Kind::parse(if name == "text" { "string" } else { &name }).map(ValueType::Kind);
    let media = || {
        if text.contains('/') {
            HeaderValue::from_bytes(text.trim().as_bytes()).ok()
        } else {
            None
        }
    };
    kind.or_else(|| media().map(ValueType::Media))
        .ok_or("use string, json, bytes, counter, list, or a media type such as image/png")
}

pub async fn run(args: &Args, tenant: &TenantConnection, output: Output) -> Result<()> {
    let meta = Metadata::new(&args.meta)?;
    let missing = || Error::usage("the value is missing: pass VALUE, -f FILE or `-` for stdin, or '' for an empty value");
    let value = Input::VALUE
        .read(args.value.as_deref(), args.file.as_deref(), output)?
        .ok_or_else(missing)?;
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
        let mut request = args.write.apply(request, &args.key).query(&args.expiry.parameters());
        if args.if_absent {
            request = request.header(header::IF_REVISION, 0);
        }
        with_type(meta.apply(request), args.value_type.as_ref().unwrap_or(&detected)).body(value.clone())
    };
    let response = tenant.write(Method::PUT, "keys", build).await?;
    let revision = revision_of(&response);
    let created = response.status() == StatusCode::CREATED;
    let action = if created { "created" } else { "replaced" };
    output.result(
        &json!({"key": args.key, "revision": revision, "created": created}),
        format_args!("{} {action}{}", output::key(&args.key), at_revision(revision)),
    )
}

/// Returns the revision of a write, unless a proxy has removed its header.
pub(super) fn revision_of(response: &Response) -> Option<u64> {
    response.headers().get(header::REVISION)?.to_str().ok()?.parse().ok()
}

pub(super) fn at_revision(revision: Option<u64>) -> String {
    revision.map(|revision| format!(" at revision {revision}")).unwrap_or_default()
}

/// Converts text with a byte order mark to plain UTF-8, and removes the white space around a counter.
fn normalize(mut value: Vec<u8>, kind: Kind) -> Result<Bytes> {
    if kind != Kind::Bytes && encoding_rs::Encoding::for_bom(&value).is_some() {
        value = Input::VALUE.decode(&value)?.into_bytes();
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
