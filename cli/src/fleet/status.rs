//! `status`: the health of one cluster, or a list of clusters. A list reads the pods, but contacts no member.

mod detail;
mod list;
mod overview;
mod report;

pub use self::report::StatusReport;
use super::{
    summary,
    target::{self, Access, Target, TargetOptions},
};
use crate::{
    connect::Scope,
    context::Context,
    error::{Error, ErrorKind, Result},
};

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    target: TargetOptions,
    /// List the clusters of all namespaces, the least healthy first
    #[arg(short = 'A', long, conflicts_with_all = ["cluster", "admin"])]
    all_namespaces: bool,
}

pub async fn run(args: &Args, context: &Context) -> Result<()> {
    let has_tenant = context.options.tenant.is_some();
    if args.all_namespaces && has_tenant {
        context.output.note("warning: -t has no effect with -A, which lists all clusters");
    }

    let target = if (has_tenant && !args.all_namespaces) || args.target.cluster.is_some() || args.target.admin.is_given() {
        args.target.find(context).await?
    } else {
        let kubernetes = target::kubernetes(context).await?;
        if args.all_namespaces {
            let scope = Scope::AllNamespaces;
            let clusters = summary::list(kubernetes, scope).await?;
            return list::print(clusters, kubernetes, scope, context.output).await;
        }

        // Without a name, the namespace's only cluster is shown in detail. Several are listed.
        let namespace = &kubernetes.namespace;
        let listed = summary::list(kubernetes, Scope::Namespace(namespace)).await;
        let mut clusters = listed.map_err(|error| match error.kind {
            ErrorKind::Denied => error.context("cannot find the KvCluster without the argument CLUSTER"),
            _ => error,
        })?;
        if clusters.len() > 1 {
            return list::print(clusters, kubernetes, Scope::Namespace(namespace), context.output).await;
        }

        let missing = || {
            Error::not_found(format!(
                "namespace {namespace:?} has no KvCluster; choose another with -n, or list all with -A"
            ))
        };
        Target {
            summary: clusters.pop().ok_or_else(missing)?,
            access: Access::Kubernetes(kubernetes),
            tenant: None,
        }
    };

    let report = Box::pin(StatusReport::gather(&target)).await;
    if context.output.is_json() {
        return context.output.json(&report);
    }
    detail::page(&report).print(context.output)
}
