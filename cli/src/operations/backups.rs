//! `backups`: the state, recovery points and drills of KvBackups, and the lag of standbys, from their status.

use std::{fmt::Write, time::Duration};

use k8s_openapi::{
    apimachinery::pkg::apis::meta::v1::{Condition, Time},
    jiff::Timestamp,
};
use kube::{ResourceExt, api::ListParams};
use kvfleet_crds::{
    KvBackup, KvBackupStatus, KvCluster,
    conditions::{ConditionType, find},
};
use serde::Serialize;
use serde_json::json;

use super::{
    cluster::{self, true_condition},
    standby,
};
use crate::{
    connect::{Kubernetes, Scope},
    context::Context,
    error::{Error, Result},
    fleet::summary::{self, ClusterSummary, ReadyPods, StandbySummary},
    output::{age, count, escape, table},
};

const HEADER: [&str; 9] = [
    "NAMESPACE",
    "NAME",
    "CLUSTER",
    "STATUS",
    "LAG",
    "EARLIEST POINT",
    "LAST FULL",
    "DRILL",
    "REPOSITORY",
];

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Show only the backups and the standby of this KvCluster
    cluster: Option<String>,
    /// Show the backups and the standbys of all namespaces
    #[arg(short = 'A', long, conflicts_with = "cluster")]
    all_namespaces: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct BackupSummary {
    namespace: String,
    name: String,
    cluster: String,
    /// Whether the status describes an earlier spec.
    stale: bool,
    max_lag: String,
    status: KvBackupStatus,
}

pub async fn run(args: Args, context: &Context) -> Result<()> {
    let kubernetes = context.kubernetes().await?;
    let output = context.output;
    if args.all_namespaces && context.options.tenant.is_some() {
        return Err(Error::usage("-t selects one cluster, and -A all; remove one of them"));
    }

    let tenant = cluster::selected_tenant(context).await?;
    let cluster = if args.cluster.is_some() || tenant.is_some() {
        Some(cluster::select(kubernetes, args.cluster.as_deref(), tenant.as_ref()).await?)
    } else {
        None
    };
    let namespace = cluster
        .as_ref()
        .and_then(ResourceExt::namespace)
        .unwrap_or_else(|| kubernetes.namespace.clone());
    let (scope, place) = match &cluster {
        Some(cluster) => (Scope::Namespace(&namespace), format!("of {}", cluster::label(cluster))),
        None if args.all_namespaces => (Scope::AllNamespaces, "in any namespace".to_owned()),
        None => (
            Scope::Namespace(&namespace),
            format!("in namespace {namespace:?}; if a Tenant's cluster is in another namespace, add -t TENANT"),
        ),
    };

    let (backups, mut standbys) = tokio::join!(
        kubernetes.list(scope, ListParams::default()),
        StandbySummary::list(kubernetes, scope)
    );
    let mut summaries: Vec<_> = backups?.into_iter().map(BackupSummary::new).collect();
    if let Some(cluster) = cluster.as_ref().map(ClusterSummary::of) {
        summaries.retain(|backup| backup.cluster == cluster.name);
        if let Ok(standbys) = &mut standbys {
            standbys.retain(|standby| standby.is_of(&cluster));
        }
    }

    // The backups are shown even if the standbys cannot be listed.
    let mut warnings = Vec::from_iter(standbys.as_ref().err().map(|error| format!("standbys are not listed: {error}")));
    warnings.extend(outdated_clusters(kubernetes, scope, &summaries).await);
    if output.is_json() {
        return output.json(&json!({"items": summaries, "standbys": standbys.ok(), "warnings": warnings}));
    }
    for warning in warnings {
        output.note(format_args!("warning: {}", escape(&warning)));
    }

    let mut blocks = Vec::new();
    if summaries.is_empty() {
        output.note(format_args!("there is no KvBackup {place}"))
    } else {
        blocks.push(describe(&summaries, &args))
    }
    let max_tenants = if args.all_namespaces { 0 } else { usize::MAX };
    blocks.extend(standbys.iter().flatten().map(|one| standby::describe(one, max_tenants)));
    if blocks.is_empty() {
        Ok(())
    } else {
        output.text(blocks.join("\n\n"))
    }
}

/// Names the backups' clusters whose pods contradict their status. The same operator writes the status of the backups.
async fn outdated_clusters(kubernetes: &Kubernetes, scope: Scope<'_>, backups: &[BackupSummary]) -> Vec<String> {
    let Ok((mut clusters, pods)) = tokio::try_join!(summary::list(kubernetes, scope), ReadyPods::list(kubernetes, scope)) else {
        return Vec::new();
    };
    clusters.retain(|cluster| {
        let is_own = |backup: &BackupSummary| backup.cluster == cluster.name && cluster.namespace.as_ref() == Some(&backup.namespace);
        backups.iter().any(is_own)
    });
    for cluster in &mut clusters {
        cluster.observe(Some(&pods), None);
    }
    clusters.iter().filter_map(ClusterSummary::outdated_warning).collect()
}

fn describe(summaries: &[BackupSummary], args: &Args) -> String {
    let now = Timestamp::now();
    let hidden = usize::from(!args.all_namespaces);
    let row = |summary: &BackupSummary| summary.row(now).into_iter().skip(hidden).collect();
    let rows: Vec<_> = summaries.iter().map(row).collect();
    let mut text = table(HEADER.get(hidden..).unwrap_or_default(), &rows);
    for summary in summaries {
        let name = if args.all_namespaces {
            format!("{}/{}", summary.namespace, summary.name)
        } else {
            summary.name.clone()
        };
        for problem in summary.problems() {
            let _ = write!(text, "\n{name}: {}", escape(&problem));
        }
    }
    text.trim_end().to_owned()
}

/// Lists the KvBackups of a cluster.
pub async fn of_cluster(kubernetes: &Kubernetes, cluster: &KvCluster) -> Result<Vec<KvBackup>> {
    let namespace = cluster.namespace().unwrap_or_default();
    let mut backups: Vec<KvBackup> = kubernetes.list(Scope::Namespace(&namespace), ListParams::default()).await?;
    backups.retain(|backup| backup.spec.cluster_ref.name == cluster.name_any());
    Ok(backups)
}

/// Describes the backups of the clusters that this one may have replaced.
pub fn earlier_clusters(status: &KvBackupStatus) -> impl Iterator<Item = String> {
    status.earlier_clusters.iter().map(|earlier| {
        let id = escape(&earlier.cluster_id);
        let from = earlier.from.0;
        let to = earlier.to.0;
        format!("the repository also has an earlier cluster, from {from} to {to}; to restore from it, use --cluster-id {id}")
    })
}

impl BackupSummary {
    fn new(backup: KvBackup) -> Self {
        let status = backup.status.clone().unwrap_or_default();
        BackupSummary {
            namespace: backup.namespace().unwrap_or_default(),
            name: backup.name_any(),
            stale: status.observed_generation != backup.metadata.generation,
            max_lag: backup.spec.max_lag.as_str().to_owned(),
            cluster: backup.spec.cluster_ref.name,
            status,
        }
    }

    fn condition(&self, type_: ConditionType) -> Option<&Condition> {
        find(&self.status.conditions, type_)
    }

    fn row(&self, now: Timestamp) -> Vec<String> {
        let status = &self.status;
        let since = |time: &Time| age(Duration::try_from(now.duration_since(time.0)).unwrap_or_default());
        let reason = |type_| self.condition(type_).map(|condition| condition.reason.clone());
        let has_point = status.earliest_point.is_some() || status.last_full.is_some();
        // Status has the exact lag only while the backup is behind. A stale status may refer to another `maxLag`.
        let lag = match true_condition(&status.conditions, ConditionType::CURRENT) {
            Some(_) if !self.stale => Some(format!("<{}", self.max_lag)),
            None if has_point => status.behind_since.as_ref().map(since),
            _ => None,
        };
        let passed = true_condition(&status.conditions, ConditionType::VERIFIED).and(status.last_drill.as_ref());
        let passed = passed.map(|drill| {
            let records = drill.records.map(|records| format!(", {}", count(records, "record")));
            format!("passed {} ago{}", since(&drill.time), records.unwrap_or_default())
        });
        let cells = [
            reason(ConditionType::READY),
            lag,
            status.earliest_point.as_ref().map(|time| time.0.to_string()),
            status.last_full.as_ref().map(|time| format!("{} ago", since(time))),
            passed.or_else(|| reason(ConditionType::VERIFIED)),
            status.repository.clone(),
        ];
        let names = [self.namespace.clone(), self.name.clone(), self.cluster.clone()];
        names
            .into_iter()
            .chain(cells.map(|cell| cell.unwrap_or_else(|| "-".to_owned())))
            .collect()
    }

    fn problems(&self) -> Vec<String> {
        let stale = self.stale.then(|| "the operator has not reconciled the current spec".to_owned());
        let conditions = [ConditionType::CURRENT, ConditionType::VERIFIED, ConditionType::HEALTHY].map(|type_| self.condition(type_));
        let failed = conditions.into_iter().flatten().filter(|condition| condition.status == "False");
        let failed = failed.map(|condition| format!("{}: {}", condition.reason, condition.message));
        stale.into_iter().chain(failed).chain(earlier_clusters(&self.status)).collect()
    }
}
