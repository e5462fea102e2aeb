//! `get`: prints one value or its envelope.

use std::fmt::Write;

use clap::builder::NonEmptyStringValueParser;

use crate::{
    connect::TenantConnection,
    error::{Error, Result},
    output::{Output, escape_lines},
};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The key. Put `--` before one that starts with `-`
    #[arg(allow_negative_numbers = true, value_parser = NonEmptyStringValueParser::new())]
    key: String,
}

pub async fn run(args: &Args, tenant: &TenantConnection, output: Output) -> Result<()> {
    let mut query = vec![("key", args.key.as_str())];
    query.extend(output.is_json().then_some(("view", "item")));
    let body = tenant.read("keys", &query).await.map_err(|error| name_key(error, &args.key))?;
    if output.is_json() {
        // A JSON value is embedded as it was written. Its carriage returns are white space.
        output.json_text(&String::from_utf8_lossy(&body).replace('\r', ""))
    } else if output.is_terminal() {
        let text = printable(&body);
        output.text(text.strip_suffix('\n').unwrap_or(&text))
    } else {
        output.raw(&body)
    }
}

/// Adds the key to the message that it does not exist.
fn name_key(mut error: Error, key: &str) -> Error {
    if error.is_missing_key() {
        error.message = format!("key {key:?} does not exist");
    }
    error
}

/// Escapes bytes that are not UTF-8, and control characters except line feeds and tabs.
fn printable(value: &[u8]) -> String {
    let mut text = String::with_capacity(value.len());
    for chunk in value.utf8_chunks() {
        text.push_str(&escape_lines(chunk.valid()));
        for byte in chunk.invalid() {
            let _ = write!(text, "\\x{byte:02x}");
        }
    }
    text
}
