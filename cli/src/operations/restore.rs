//! `restore`: shows what a restore replaces, creates a KvRestore, and follows it.

pub(super) mod follow;
mod source;
mod targets;
mod time;

use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use kube::{
    Resource, ResourceExt,
    api::{ListParams, PostParams},
    core::{DeserializeGuard, Request},
};
use kvfleet_crds::{
    KvCluster, KvRestore, Tenant,
    conditions::ConditionType,
    restore::{RestoreSource, RestoredTenant},
};
use ring::rand::{SystemRandom, generate};
use serde_json::{Value, json};

use self::targets::{Targets, is_placed, tenant_name};
pub use self::time::TypedTime;
use super::{
    cluster::{self, ClusterApi, FIELD_MANAGER, check_active, label, true_condition},
    wait::parse_timeout,
};
use crate::{
    connect::ApiCall,
    context::Context,
    error::{Error, ErrorKind, Result},
    output::Confirmation,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "Choose the tenants with one of -t, --only and --all.")]
pub struct Args {
    /// The KvCluster to restore into. Default: that of -t, or the only one in the namespace
    cluster: Option<String>,
    /// Restore these tenants, by their names in URLs. They need no Tenant
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    only: Vec<String>,
    /// Restore every tenant of the backup
    #[arg(long, conflicts_with_all = ["only", "into"])]
    all: bool,
    /// Load the records into this existing tenant, by its name in URLs. The original is not changed
    #[arg(long, value_name = "NAME")]
    into: Option<String>,
    /// The time to return to: 2026-12-01T09:30:00Z, or "10m ago". Default: the newest recovery point
    #[arg(long, value_parser = TypedTime::parse, allow_hyphen_values = true)]
    time: Option<TypedTime>,
    /// The KvBackup, which may be that of another cluster in the namespace. Default: the cluster's only one
    #[arg(long, value_name = "NAME")]
    backup: Option<String>,
    /// Read the backup of the cluster with this id, such as a lost one. Default: that of the KvBackup's cluster
    #[arg(long, value_name = "ID")]
    cluster_id: Option<String>,
    /// Read the backup of this writer, if copies of the cluster share the repository. Default: the KvBackup's own
    #[arg(long, value_name = "ID")]
    writer: Option<String>,
    /// Print the KvRestore instead of creating it
    #[arg(long)]
    dry_run: bool,
    /// Return once the KvRestore is created
    #[arg(long)]
    no_wait: bool,
    /// The time to follow the restore, which then continues
    #[arg(long, value_name = "DURATION", default_value = "30m", value_parser = parse_timeout, conflicts_with = "no_wait")]
    timeout: Duration,
    #[command(flatten)]
    confirmation: Confirmation,
}

pub async fn run(args: Args, context: &Context) -> Result<()> {
    let selectors = [context.options.tenant.is_some(), !args.only.is_empty(), args.all];
    if selectors.into_iter().filter(|is_given| *is_given).count() != 1 {
        return Err(Error::usage(
            "choose the tenants with exactly one of -t TENANT, --only NAME and --all",
        ));
    }
    let kubernetes = context.kubernetes().await?;
    let output = context.output;
    let tenant = cluster::selected_tenant(context).await?;
    let selection = args.selection(tenant.as_ref())?;
    let cluster = cluster::select(kubernetes, args.cluster.as_deref(), tenant.as_ref()).await?;
    let api = ClusterApi::new(kubernetes, &cluster);
    let now = kubernetes.server_time().await?;
    let time = args.time.map(|time| time.resolve(now)).transpose()?;
    let backup = source::select(kubernetes, &cluster, args.backup.as_deref()).await?;
    let from = RestoreSource {
        backup_ref: Some(backup.name_any()),
        repository: None,
        cluster_id: args.cluster_id.as_ref().map(|id| id.trim().to_ascii_lowercase()),
        writer: args.writer.as_ref().map(|writer| writer.trim().to_owned()),
        identity_secret: None,
    };
    source::check_time(&backup, &from, time)?;
    if !args.dry_run {
        check_serving(&cluster)?;
        check_no_standby(&api, &cluster).await?;
    }
    let targets = Box::pin(Targets::find(context, &cluster, selection.as_deref(), tenant)).await?;
    let manifest = manifest(&cluster, &from, time, selection.as_deref(), &targets)?;
    let preview = format!("{}\n{}", source::describe(&backup, &from, time, now), targets.describe());
    if args.dry_run {
        output.note(preview);
        return output.result(&manifest, serde_yaml::to_string(&manifest).map_err(Error::other)?.trim_end());
    }

    let mut params = PostParams {
        dry_run: true,
        field_manager: Some(FIELD_MANAGER.to_owned()),
    };
    create(&api, &manifest, &params).await?;
    output.note(preview);
    let action = format!("replace all records of {} in {}", targets.label(), label(&cluster));
    args.confirmation.ask(&action)?;
    params.dry_run = false;
    let created = create(&api, &manifest, &params).await?;
    let announcement = format!("KvRestore {}/{} is created", api.namespace, created.name_any());
    if args.no_wait {
        return output.result(&created, announcement);
    }
    output.note(format_args!("{announcement}; it continues if you stop this command"));
    let completed = follow::follow(kubernetes, &created, args.timeout, output).await?;
    follow::print_result(&completed, &format!("KvRestore {} has completed", completed.name_any()), output)
}

impl Args {
    /// Returns `spec.tenants`.
    fn selection(&self, tenant: Option<&Tenant>) -> Result<Option<Vec<RestoredTenant>>> {
        if self.all {
            return Ok(None);
        }
        if let Some(tenant) = tenant.filter(|tenant| !is_placed(tenant)) {
            let object = tenant.name_any();
            let name = tenant_name(tenant);
            return Err(Error::conflict(format!(
                "Tenant {object} is not placed on its cluster: see its conditions, or restore by name with --only {name}"
            )));
        }
        let typed = self.only.iter().map(|name| name.trim().to_owned()).filter(|name| !name.is_empty());
        let mut names: Vec<_> = typed.chain(tenant.map(tenant_name)).collect();
        names.sort();
        names.dedup();
        match (names.len(), &self.into) {
            (0, _) => return Err(Error::usage("--only needs a tenant's name")),
            (2.., Some(_)) => return Err(Error::usage("--into takes the records of one tenant; restore each separately")),
            _ => {}
        }
        let into = self.into.as_ref().map(|name| name.trim().to_owned());
        let entry = |name| RestoredTenant { name, into: into.clone() };
        Ok(Some(names.into_iter().map(entry).collect()))
    }
}

/// Fails if the restore would wait, and replace the records at some later time.
fn check_serving(cluster: &KvCluster) -> Result<()> {
    check_active(cluster)?;
    let status = cluster.status.as_ref();
    let available = status.and_then(|status| true_condition(&status.conditions, ConditionType::AVAILABLE));
    let unavailable = || Error::unavailable(format!("{} is not available: see `kubectl kv status`", label(cluster)));
    available.map(drop).ok_or_else(unavailable)
}

/// Fails if the restore would wait for a promotion, and then replace the promoted records.
async fn check_no_standby(api: &ClusterApi<'_>, cluster: &KvCluster) -> Result<()> {
    let listed = match api
        .kubernetes
        .list::<DeserializeGuard<KvRestore>>(api.scope(), ListParams::default())
        .await
    {
        // A restore into a serving cluster does not need this permission.
        Err(error) if error.kind == ErrorKind::Denied && cluster.awaited_restore().is_none() => return Ok(()),
        listed => listed?,
    };
    let mut own = listed
        .into_iter()
        .filter_map(|object| object.0.ok())
        .filter(|restore| restore.spec.cluster_ref.name == api.name);
    match own.find(|restore| restore.is_standby_of(cluster) && !restore.is_completed()) {
        Some(standby) => Err(Error::conflict(format!(
            "{} is a standby: restore on its primary, or run `kubectl kv promote {}` first",
            label(cluster),
            standby.name_any()
        ))),
        None => Ok(()),
    }
}

/// Builds the KvRestore as JSON, because the typed `time` would lose its milliseconds.
fn manifest(
    cluster: &KvCluster,
    from: &RestoreSource,
    time: Option<Timestamp>,
    selection: Option<&[RestoredTenant]>,
    targets: &Targets,
) -> Result<Value> {
    let cluster_id = cluster.status.as_ref().and_then(|status| status.cluster_id.as_ref());
    let cluster_id = cluster_id.ok_or_else(|| Error::unavailable(format!("the operator has not reconciled {} yet", label(cluster))))?;
    // The name must be new, because a cluster ignores a KvRestore that it has completed before.
    let suffix = generate(&SystemRandom::new()).map_err(|_| Error::other("cannot get random numbers"))?;
    let name = format!("{}-{:08x}", cluster.name_any(), u32::from_le_bytes(suffix.expose()));
    let mut spec = json!({
        "clusterRef": {"name": cluster.name_any()},
        "from": from,
        "time": time,
        "tenants": selection,
        "acknowledgeDataLoss": (!targets.are_empty()).then_some(cluster_id),
    });
    if let Some(fields) = spec.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
    }
    Ok(json!({
        "apiVersion": KvRestore::api_version(&()),
        "kind": KvRestore::kind(&()),
        "metadata": {"name": name, "namespace": cluster.namespace()},
        "spec": spec,
    }))
}

async fn create(api: &ClusterApi<'_>, manifest: &Value, params: &PostParams) -> Result<KvRestore> {
    let name = manifest.pointer("/metadata/name").and_then(Value::as_str).unwrap_or_default();
    let request = Request::new(KvRestore::url_path(&(), Some(&api.namespace)));
    let request = request.create(params, manifest.to_string().into_bytes()).map_err(Error::other)?;
    let call = ApiCall::new::<KvRestore>("create", api.scope()).named(name);
    let call = if params.dry_run { call.dry_run() } else { call };
    match api.kubernetes.call(&call, api.kubernetes.client.request(request)).await {
        // The client has repeated a request that had taken effect.
        Err(error) if error.kind == ErrorKind::ConditionFailed => {
            let read = api.kubernetes.get(&api.namespace, name).await;
            read.map_err(|error| Error::new(ErrorKind::OutcomeUnknown, format!("KvRestore {name} may be running: {error}")))
        }
        created => created,
    }
}
