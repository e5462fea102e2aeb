//! `plan`: runs the operator's preview of a manifest.

use std::{
    io::Read,
    iter,
    path::{Path, PathBuf},
};

use clap::Parser;
use kvfleet_crds::KvCluster;
use kvfleet_operator::{
    cluster::preview::{PreviewError, plan_shards, render},
    config::{Arguments, Config},
};
use serde_json::json;

use crate::{
    connect::{ApiCall, Scope, read_text},
    context::Context,
    error::{Error, ErrorKind, Result, chain},
};

/// The same limit as for a file.
const MAX_STDIN_BYTES: u64 = 4 << 20;
/// The preview sends many requests. Together they may take this multiple of `--request-timeout`.
const TIMEOUT_FACTOR: u32 = 6;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The manifest that you would apply; `-` for standard input
    #[arg(short, long, value_name = "FILE")]
    filename: PathBuf,
    /// The operator's default member image. Needed to preview the rollout of an image without a tag
    #[arg(long, value_name = "REPOSITORY:TAG")]
    node_image: Option<String>,
}

pub async fn run(args: Args, context: &Context) -> Result<()> {
    let manifest = read_manifest(&args.filename)?;
    let config = operator_config(args.node_image)?;
    let kubernetes = context.kubernetes().await?;
    let limit = context.options.request_timeout * TIMEOUT_FACTOR;
    let previewed = Box::pin(plan_shards(&kubernetes.client, &config, &kubernetes.namespace, &manifest));
    let too_slow = |_| Error::unavailable(format!("the API server did not respond within {limit:?}; raise --request-timeout"));
    let previewed = tokio::time::timeout(limit, previewed).await.map_err(too_slow)?;
    let plans = previewed.map_err(|error| convert(&error))?;
    context.output.result(&json!({"shards": plans}), render(&plans))
}

fn read_manifest(file: &Path) -> Result<String> {
    if file != Path::new("-") {
        return read_text("--filename", file);
    }
    let mut bytes = Vec::new();
    let read = std::io::stdin().take(MAX_STDIN_BYTES + 1).read_to_end(&mut bytes);
    if read.map_err(|error| Error::usage(format!("cannot read standard input: {error}")))? as u64 > MAX_STDIN_BYTES {
        return Err(Error::usage("standard input is larger than 4 MiB: pass only the KvCluster"));
    }
    kvfleet_units::encoding::decode(&bytes).map_err(|problem| Error::usage(format!("standard input {problem}")))
}

/// Returns the operator's default configuration.
fn operator_config(node_image: Option<String>) -> Result<Config> {
    let Arguments { common, mut run, .. } = Arguments::try_parse_from(["kvfleet-operator"]).map_err(Error::usage)?;
    run.node_image = node_image.or(run.node_image);
    Config::for_preview(common, run).map_err(Error::usage)
}

fn convert(error: &PreviewError) -> Error {
    let mut sources = iter::successors(std::error::Error::source(error), |source| source.source());
    let Some(cause) = sources.find_map(|source| source.downcast_ref::<Box<kube::Error>>()) else {
        return Error::usage(chain(error));
    };
    let kube::Error::Api(status) = cause.as_ref() else {
        // The only write is a dry run, so the error is classified like that of a read.
        let kind = ApiCall::new::<KvCluster>("get", Scope::AllNamespaces).error(cause).kind;
        return Error::new(kind, chain(error));
    };
    let message = match missing_permission(&status.message) {
        Some(permission) => format!("{error}: you need the permission to {permission}"),
        // The API server quotes the whole object before the cause.
        None => format!(
            "{error}: {}",
            status.message.rsplit("strict decoding error: ").next().unwrap_or_default()
        ),
    };
    // The API server responds with 500 to an applied manifest that does not match the schema.
    let is_invalid = status.message.contains("failed to create typed patch object");
    Error::new(
        if is_invalid {
            ErrorKind::Usage
        } else {
            ErrorKind::of_status(status.code)
        },
        message,
    )
}

/// Extracts verb, resource and namespace from `… cannot get resource "pods" in API group "" in the namespace "a"`.
fn missing_permission(message: &str) -> Option<String> {
    let (verb, rest) = message.split_once("\" cannot ")?.1.split_once(" resource ")?;
    let mut quoted = rest.split('"').skip(1).step_by(2);
    let resource = quoted.next()?;
    let group = quoted.next()?;
    let namespace = quoted.next()?;
    let resource = format!("{resource}.{group}");
    Some(format!("{verb} {} in namespace {namespace:?}", resource.trim_end_matches('.')))
}
