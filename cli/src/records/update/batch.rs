//! `batch` and `txn`: apply several operations in one write. The request is sent as it was written, so that numbers keep their digits.

use std::{ffi::OsString, path::PathBuf};

use bytes::Bytes;
use kvfleet_api::batch::{BatchResponse, OperationResult, TransactionResponse};
use reqwest::{Method, RequestBuilder, header::CONTENT_TYPE};
use serde_json::json;

use super::request::Idempotency;
use crate::{
    connect::{TenantConnection, parse_response},
    error::{Error, Result},
    flags::AckFlag,
    output::{self, Output},
    records::input::Input,
};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The request, in the JSON of the REST API. Default: stdin
    request: Option<OsString>,
    /// Read the request from a file
    #[arg(short, long, conflicts_with = "request")]
    file: Option<PathBuf>,
    #[command(flatten)]
    ack: AckFlag,
    #[command(flatten)]
    idempotency: Idempotency,
}

pub async fn batch(args: &Args, tenant: &TenantConnection, output: Output) -> Result<()> {
    let body = post(args, "batch", tenant, output).await?;
    let BatchResponse { results, .. } = parse_response(&body)?;
    let printed = print(&body, &results, output);
    match (results.iter().filter(|result| result.code.is_some()).count(), results.len()) {
        (0, _) => printed,
        (failed, total) => Err(Error::other(format!(
            "the batch is incomplete: {} applied, {failed} rejected",
            total - failed
        ))),
    }
}

pub async fn transaction(args: &Args, tenant: &TenantConnection, output: Output) -> Result<()> {
    let body = post(args, "txn", tenant, output).await?;
    let TransactionResponse { succeeded, results, .. } = parse_response(&body)?;
    let printed = print(&body, &results, output);
    if succeeded {
        return printed;
    }
    let effect = if results.is_empty() {
        "nothing was changed"
    } else {
        "`else` was applied"
    };
    Err(Error::conflict(format!("a condition in `if` does not hold; {effect}")))
}

async fn post(args: &Args, resource: &str, tenant: &TenantConnection, output: Output) -> Result<Bytes> {
    let bytes = Input::REQUEST.read(args.request.as_deref(), args.file.as_deref(), output)?;
    let body = Bytes::from(Input::REQUEST.decode(&bytes.unwrap_or_default())?);
    if !body.trim_ascii_start().starts_with(b"{") {
        return Err(Error::usage(
            "the request must be a JSON object, as an argument, in -f FILE or on stdin; --help has an example",
        ));
    }
    let build = |request: RequestBuilder| {
        request
            .query(&args.ack.query())
            .header(CONTENT_TYPE, "application/json")
            .body(body.clone())
    };
    let response = args.idempotency.send(tenant, Method::POST, resource, build).await;
    let locate = |error: Error| match error.problem.as_ref().and_then(|problem| problem.pointer.clone()) {
        Some(pointer) if pointer.starts_with('/') => error.context(pointer),
        _ => error,
    };
    Ok(response.map_err(locate)?.body)
}

fn print(body: &[u8], results: &[OperationResult], output: Output) -> Result<()> {
    let row = |result: &OperationResult| {
        let details = [
            result.detail.clone(),
            result.value.clone(),
            result.values.as_ref().map(|values| json!(values).to_string()),
            result.count.map(|count| output::count(count, "element")),
        ];
        vec![
            output::key(&result.key).into_owned(),
            result.status.to_string(),
            result.revision.map_or("-".to_owned(), |revision| revision.to_string()),
            details.into_iter().flatten().next().unwrap_or_default(),
        ]
    };
    let printed = match results {
        _ if output.is_json() => output.json_response(body),
        [] => Ok(()),
        _ => output.table(
            &["KEY", "STATUS", "REVISION", "RESULT"],
            &results.iter().map(row).collect::<Vec<_>>(),
        ),
    };
    // The results may have the only copy of popped elements, so even a closed pipe is an error.
    printed.map_err(|error| Error::other(format!("{error}; the operations were applied")))
}
