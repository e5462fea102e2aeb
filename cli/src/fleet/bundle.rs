//! `support-bundle`: an archive of what is needed to diagnose a cluster. It never requests a Secret or a record.

mod archive;
mod collector;
mod pods;
mod redact;
mod resources;

use std::{path::PathBuf, time::Duration};

use futures::{StreamExt, stream};
use k8s_openapi::jiff::Timestamp;
use tokio::time::Instant;

use self::{
    archive::{Archive, Entry},
    collector::Collector,
};
use super::{status::StatusReport, target::Target};
use crate::{
    connect::is_ready,
    context::Context,
    error::{Error, Result},
    flags::duration_between,
    interrupt, output,
};

/// Each pod has up to three requests per container.
const CONCURRENT_PODS: usize = 12;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The KvCluster. Default: that of -t, or the only one in the namespace
    cluster: Option<String>,
    /// The archive to create. Default: kvfleet-NAMESPACE-CLUSTER-TIME.tar.gz
    #[arg(short, long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// The operator's namespace. Default: search all namespaces, or else kvfleet-system
    #[arg(long, value_name = "NAME")]
    operator_namespace: Option<String>,
    /// The time after which whatever has not arrived is listed as missing
    #[arg(long, value_name = "DURATION", default_value = "25s", value_parser = duration_between("1s", "1h"))]
    timeout: Duration,
}

pub async fn run(args: &Args, context: &Context) -> Result<()> {
    let deadline = Instant::now() + args.timeout;
    let output = context.output;
    let kubernetes = context.kubernetes().await?;
    let mut target = Box::pin(Target::in_kubernetes(
        kubernetes,
        args.cluster.as_deref(),
        context.options.tenant.as_deref(),
    ))
    .await?;
    // `-t` only selects the cluster, which may be in another namespace.
    target.tenant = None;
    let mut kubernetes = kubernetes.clone();
    kubernetes.namespace = target.namespace().to_owned();
    let cluster = target.summary.name.as_str();
    let name = format!(
        "kvfleet-{}-{cluster}-{}",
        kubernetes.namespace,
        Timestamp::now().strftime("%Y%m%dT%H%M%SZ")
    );
    let file = args.file.clone().unwrap_or_else(|| format!("{name}.tar.gz").into());
    let interrupted = interrupt::listen()?;
    let mut archive = Archive::create(&file, &name)?;
    let collector = Collector {
        kubernetes: &kubernetes,
        cluster,
        request_timeout: context.options.request_timeout,
        deadline,
    };
    let progress = output.progress(None, Some("files"));
    let add = |entry| {
        progress.inc(1);
        archive.add(entry)
    };
    let result = tokio::select! {
        () = interrupted => Err(Error::other("interrupted; no bundle was written")),
        result = Box::pin(collect(&collector, &target, args.operator_namespace.as_deref(), add)) => result,
    };
    progress.finish_and_clear();
    result?;
    let summary = archive.finish()?;
    let mut text = format!(
        "Wrote {} with {}.",
        file.display(),
        output::count(summary.files.len() as u64, "file")
    );
    if !summary.complete {
        text += " It is incomplete:";
        text.extend(
            summary
                .missing
                .iter()
                .map(|gap| format!("\n  {}: {}", gap.path, output::escape(&gap.reason))),
        );
    }
    let document = serde_json::json!({"file": file.to_string_lossy(), "complete": summary.complete, "files": summary.files, "missing": summary.missing});
    output.result(&document, text)?;
    if !summary.complete {
        return Err(Error::partial("the bundle is incomplete; its summary.json lists what is missing"));
    }
    Ok(())
}

async fn collect(
    collector: &Collector<'_>,
    target: &Target<'_>,
    operator_namespace: Option<&str>,
    mut add: impl FnMut(Entry) -> Result<()>,
) -> Result<()> {
    let status = collector.within_deadline(async { serde_json::to_value(StatusReport::gather(target).await).map_err(Error::other) });
    let (status, (entries, members), operators) = tokio::join!(
        status,
        resources::of_cluster(collector),
        resources::operator_pods(collector, operator_namespace)
    );
    add(Entry::document("status.json", status))?;
    entries.into_iter().try_for_each(&mut add)?;
    let operator_pods = operators.clone().unwrap_or_default();
    add(Entry::document("operator/pods.yaml", operators.map(resources::as_list)))?;

    let in_folder = |folder| move |pod| (folder, pod);
    let mut pods: Vec<_> = members
        .iter()
        .map(in_folder("pods"))
        .chain(operator_pods.iter().map(in_folder("operator")))
        .collect();
    // Requests for a pod on a dead node hang, and must not keep the others waiting.
    pods.sort_by_key(|(_, pod)| !is_ready(pod));
    let collected = stream::iter(pods).map(|(folder, pod)| pods::collect(collector, folder, pod));
    let mut collected = collected.buffer_unordered(CONCURRENT_PODS);
    while let Some(entries) = collected.next().await {
        entries.into_iter().try_for_each(&mut add)?;
    }
    Ok(())
}
