//! `patch`: changes the value, the metadata or the expiry of a record, and keeps the rest.

use std::{ffi::OsString, path::PathBuf};

use bytes::Bytes;
use kvfleet_api::{Code, header, record::Kind};
use reqwest::{RequestBuilder, header::CONTENT_TYPE};
use serde::de::IgnoredAny;
use serde_json::json;

use super::{conversion, request::RecordUpdate};
use crate::{
    connect::TenantConnection,
    error::{Error, Result},
    output::{self, Output},
    records::{
        flags::{ExpiryFlags, Metadata},
        input::Input,
        put::at_revision,
    },
};

#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("body"))]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true).args(["patch", "file", "meta", "ttl", "expires_at"]))]
pub struct Args {
    #[command(flatten)]
    record: RecordUpdate,
    /// The patch, or `-` for stdin
    #[arg(group = "body", allow_negative_numbers = true)]
    patch: Option<OsString>,
    /// Read the patch from a file
    #[arg(short, long, group = "body")]
    file: Option<PathBuf>,
    /// The format of the patch
    #[arg(
        long = "type",
        value_name = "TYPE",
        value_enum,
        default_value_t,
        ignore_case = true,
        requires = "body"
    )]
    patch_type: PatchType,
    /// Set a metadata entry, or remove it with NAME=. Repeatable
    #[arg(long, value_name = "NAME=TEXT", value_parser = Metadata::parse_entry)]
    meta: Vec<(String, String)>,
    #[command(flatten)]
    expiry: ExpiryFlags,
}

#[derive(Clone, Copy, Debug, Default, clap::ValueEnum)]
enum PatchType {
    /// An object with the fields to change; null removes one (RFC 7396)
    #[default]
    Merge,
    /// An array of operations (RFC 6902)
    Json,
    /// The whole new value, of the record's kind
    Value,
}

pub async fn run(args: &Args, tenant: &TenantConnection, output: Output) -> Result<()> {
    let meta = Metadata::new(&args.meta)?;
    let (media_type, body) = read_body(args, output)?;
    let build = |request: RequestBuilder| {
        let request = meta
            .apply(request.query(&args.expiry.parameters()))
            .header("prefer", "return=minimal");
        match media_type {
            Some(media_type) => request.header(CONTENT_TYPE, media_type).body(body.clone()),
            None => request.body(body.clone()),
        }
    };
    let key = &args.record.key;
    let mut result = args.record.patch(tenant, &build).await;
    // The record's kind is unknown. If it is JSON, a member removes fields only when the request names that kind.
    if let Err(error) = &result
        && (error.has_code(Code::UnsupportedMediaType) || error.has_code(Code::IdempotencyMismatch))
        && media_type.is_none()
        && serde_json::from_slice::<IgnoredAny>(&body).is_ok()
    {
        let as_json = |request| build(request).header(header::KIND, Kind::Json.as_str());
        result = args.record.patch(tenant, as_json).await;
    }
    let response = match result {
        Ok(response) => response,
        Err(error) if media_type.is_some() => return Err(conversion::explain(error, tenant, key, Kind::Json).await),
        Err(error) => return Err(conversion::explain_new_value(error)),
    };

    let revision = response.revision;
    output.result(
        &json!({"key": key, "revision": revision}),
        format_args!("{} patched{}", output::key(key), at_revision(revision)),
    )
}

/// Returns the media type and the body. Without a media type, the record keeps its own.
fn read_body(args: &Args, output: Output) -> Result<(Option<&'static str>, Bytes)> {
    if args.patch.is_none() && args.file.is_none() {
        return Ok((None, Bytes::new()));
    }
    let bytes = Input::PATCH.read(args.patch.as_deref(), args.file.as_deref(), output)?;
    let empty = || Error::usage("the patch is empty; to store an empty value, use `put`");
    let bytes = bytes.filter(|bytes| !bytes.is_empty()).ok_or_else(empty)?;
    let (media_type, opening, expected) = match args.patch_type {
        PatchType::Value => return Ok((None, bytes.into())),
        // RFC 7396 lets any other JSON replace the whole document.
        PatchType::Merge => (
            "application/merge-patch+json",
            '{',
            "a JSON object; for an array of operations, pass --type json",
        ),
        PatchType::Json => (
            "application/json-patch+json",
            '[',
            "an array of operations; for an object of fields, pass --type merge",
        ),
    };
    let text = Input::PATCH.decode(&bytes)?;
    if !text.trim_start().starts_with(opening) {
        return Err(Error::usage(format!(
            "the patch must be {expected}, and for a whole new value, --type value"
        )));
    }
    Ok((Some(media_type), text.into()))
}
