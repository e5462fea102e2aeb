//! `get`: prints one value or its envelope.

use std::fmt::Write;

use bytes::Bytes;
use clap::builder::NonEmptyStringValueParser;

use super::{flags::ReadFlags, pages::ScanPage};
use crate::{
    connect::TenantConnection,
    error::{Error, Result},
    output::{Output, escape_json, escape_lines, quoted},
};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The key. Put `--` before one that starts with `-`
    #[arg(allow_negative_numbers = true, value_parser = NonEmptyStringValueParser::new())]
    key: String,
    #[command(flatten)]
    pub flags: ReadFlags,
}

impl Args {
    /// Returns the envelope. That of a collection above 8 MiB has no value.
    pub(super) async fn envelope(&self, tenant: &TenantConnection) -> Result<Bytes> {
        let error = match self.read(tenant, Some("item")).await {
            Err(error) if error.is_large_collection() => error,
            result => return result,
        };
        // A read of several keys leaves out such a value.
        let query = self.flags.query([("key", Some(self.key.clone())), ("key", Some(self.key.clone()))]);
        let page: ScanPage = tenant.read_json("keys", &query).await?;
        page.items.first().map(|item| item.get().to_owned().into()).ok_or(error)
    }

    /// Returns the value, or the envelope with the view `item`.
    async fn read(&self, tenant: &TenantConnection, view: Option<&str>) -> Result<Bytes> {
        let query = self
            .flags
            .query([("key", Some(self.key.clone())), ("view", view.map(str::to_owned))]);
        tenant.read("keys", &query).await.map_err(|error| name_key(error, &self.key))
    }
}

pub async fn run(args: &Args, tenant: &TenantConnection, output: Output) -> Result<()> {
    let body = args.read(tenant, output.is_json().then_some("item")).await?;
    if output.is_json() {
        output.json_response(&body)
    } else if output.is_terminal() {
        let text = printable(&body);
        output.text(escape_json(text.strip_suffix('\n').unwrap_or(&text)))
    } else {
        output.raw(&body)
    }
}

/// Adds the key to the message that it does not exist.
pub(super) fn name_key(mut error: Error, key: &str) -> Error {
    if error.is_missing_key() {
        error.message = format!("key {} does not exist", quoted(key));
    }
    error
}

/// Escapes bytes that are not UTF-8, and control characters except line feeds and tabs.
pub(super) fn printable(value: &[u8]) -> String {
    let mut text = String::with_capacity(value.len());
    for chunk in value.utf8_chunks() {
        text.push_str(&escape_lines(chunk.valid()));
        for byte in chunk.invalid() {
            let _ = write!(text, "\\x{byte:02x}");
        }
    }
    text
}
