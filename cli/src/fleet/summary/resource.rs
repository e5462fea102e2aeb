//! Summarises KvClusters from their status alone.

use k8s_openapi::{
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
    jiff::{SignedDuration, Timestamp},
};
use kube::{Resource, api::ListParams, core::DeserializeGuard};
use kvfleet_crds::{
    KvCluster, KvClusterSpec, KvClusterStatus,
    cluster::{MemberStatus, MoveStatus, ShardStatus},
    conditions::{self, ConditionType},
    quantity::Quantity,
    variant_name,
};

use super::{
    health::{Health, Verdict, staleness},
    model::{CertificateSummary, ClusterSummary, MemberSummary, ShardSummary},
};
use crate::{
    connect::{Kubernetes, Scope},
    error::Result,
    fleet::{moves::MoveSummary, retained::RetainedSummary},
};

/// The operator renews a certificate long before this.
const EXPIRY_WARNING: SignedDuration = SignedDuration::from_hours(7 * 24);

/// Lists clusters, without their backups. One that cannot be parsed is listed as `Unknown`.
pub async fn list(kubernetes: &Kubernetes, scope: Scope<'_>) -> Result<Vec<ClusterSummary>> {
    let objects = kubernetes.list::<DeserializeGuard<KvCluster>>(scope, ListParams::default()).await?;
    Ok(objects.iter().map(ClusterSummary::of_guarded).collect())
}

impl ClusterSummary {
    /// Like [`ClusterSummary::of`], for an object that a newer operator may have written.
    pub fn of_guarded(object: &DeserializeGuard<KvCluster>) -> Self {
        match &object.0 {
            Ok(cluster) => ClusterSummary::of(cluster),
            Err(invalid) => {
                let message = format!("cannot read the KvCluster: {invalid}; a newer kubectl-kv may be needed");
                ClusterSummary::of_metadata(object.meta(), Verdict::new(Health::Unknown, "Unreadable", message))
            }
        }
    }

    pub fn of(cluster: &KvCluster) -> Self {
        let spec = &cluster.spec;
        let absent = KvClusterStatus::default();
        let status = cluster.status.as_ref().unwrap_or(&absent);
        let verdict = Verdict::of(cluster);
        let certificates = certificates(status);
        let mut warnings = Vec::from_iter(staleness(cluster));
        if spec.maintenance.paused && verdict.health != Health::Paused {
            warnings.push("maintenance.paused is set: the operator changes and repairs nothing".to_owned());
        }
        if spec.maintenance.read_only {
            // The operator applies it to each Tenant, so the spec does not prove that writes have stopped.
            warnings.push("maintenance.readOnly is set: a tenant refuses writes once the operator has applied it".to_owned());
        }
        warnings.extend(certificate_warnings(status, &certificates));
        for type_ in [
            ConditionType::MAJORITY_ON_ONE_NODE,
            ConditionType::QUOTAS_EXCEED_STORAGE,
            ConditionType::MEMORY_LIMIT_LOW,
        ] {
            warnings.extend(conditions::find(&status.conditions, type_).map(|found| found.message.clone()));
        }
        let members = status.shards.iter().flat_map(|shard| &shard.members);
        let volume = if spec.storage.is_in_memory() {
            None
        } else {
            status.volume_size.as_ref()
        };
        let shards: Vec<_> = status.shards.iter().map(|shard| summarise_shard(shard, spec)).collect();
        let surplus_members = shards.iter().filter(|shard| shard.surplus).flat_map(|shard| &shard.members).count() as u32;
        let mut moves: Vec<_> = status.moves.iter().map(MoveSummary::of).collect();
        let queued = |entry: &MoveStatus| MoveSummary::queued_after(entry, spec.tenancy.pinned_shard(&entry.tenant)?);
        moves.extend(status.moves.iter().filter_map(queued));
        moves.sort_by_key(MoveSummary::rank);
        ClusterSummary {
            warnings,
            cluster_id: status.cluster_id.clone(),
            observed_generation: status.observed_generation,
            version: status.version.clone(),
            endpoint: status.tls.as_ref().and_then(|tls| tls.endpoint.clone()).or(status.endpoint.clone()),
            tls: status.tls.as_ref().map(|tls| variant_name(&tls.mode)),
            ready_members: members.filter(|member| member.ready).count() as u32,
            desired_members: spec.replicas.saturating_mul(spec.shards).unsigned_abs() + surplus_members,
            tenant_count: status.tenants.map(u64::from),
            volume_bytes: bytes(volume),
            maintenance_window: status.maintenance_window.clone(),
            conditions: status.conditions.clone(),
            certificates,
            shards,
            placement: spec.tenancy.placement.clone(),
            moves,
            retained: Some(RetainedSummary::of(status)),
            initial_restore: status.initial_restore.clone(),
            read_only: Some(spec.maintenance.read_only),
            ..ClusterSummary::of_metadata(&cluster.metadata, verdict)
        }
    }

    fn of_metadata(metadata: &ObjectMeta, verdict: Verdict) -> Self {
        ClusterSummary {
            namespace: metadata.namespace.clone(),
            name: metadata.name.clone().unwrap_or_default(),
            uid: metadata.uid.clone(),
            created: metadata.creation_timestamp.as_ref().map(|time| time.0),
            generation: metadata.generation,
            verdict,
            ..ClusterSummary::default()
        }
    }
}

fn bytes(quantity: Option<&Quantity>) -> Option<u64> {
    quantity?.bytes().ok()
}

fn summarise_shard(shard: &ShardStatus, spec: &KvClusterSpec) -> ShardSummary {
    let rollout = shard.rollout.clone().unwrap_or_default();
    let fenced = &spec.maintenance.fenced_members;
    let member = |member: &MemberStatus| {
        let is_restarting = rollout.restarting.as_ref().is_some_and(|restart| restart.pod == member.pod);
        let note = fenced
            .contains(&member.pod)
            .then_some("fenced")
            .or(is_restarting.then_some("restarting"));
        MemberSummary {
            name: member.pod.clone(),
            shard: shard.index,
            id: member.id.clone(),
            role: member.role,
            voter: member.voter,
            ready: Some(member.ready),
            note: note.map(str::to_owned),
            // The status rounds down to 1% of the volume, so 0 would look like a member that has lost its data.
            storage_bytes: bytes(member.storage_used.as_ref()).filter(|used| *used > 0),
            free_bytes: bytes(member.storage_room.as_ref()),
            ..MemberSummary::default()
        }
    };
    ShardSummary {
        index: shard.index,
        surplus: shard.index >= spec.shards.unsigned_abs(),
        primary: shard.primary.clone(),
        term: shard.term,
        level: shard.level,
        supported_level: shard.supported_level,
        image: shard.image.clone(),
        conditions: shard.conditions.clone(),
        members: shard.members.iter().map(member).collect(),
        restarting: rollout.restarting,
        stuck: rollout.stuck,
        has_unreported_outage: false,
    }
}

fn certificates(status: &KvClusterStatus) -> Vec<CertificateSummary> {
    let mut certificates = Vec::new();
    let mut add = |name, expires, rotation| certificates.push(CertificateSummary { name, expires, rotation });
    if let Some(trust) = &status.trust {
        add("members", trust.certificates_expire_at.0, None);
        add("authority", trust.authority_expires_at.0, trust.rotation.clone());
    }
    if let Some(tls) = &status.tls
        && let Some(expires) = &tls.expires_at
    {
        add("data port", expires.0, tls.step.clone());
    }
    certificates
}

/// Returns the operator's warning. The times in status stand in for it if the operator is down.
fn certificate_warnings(status: &KvClusterStatus, certificates: &[CertificateSummary]) -> Vec<String> {
    if let Some(expiring) = conditions::find(&status.conditions, ConditionType::CERTIFICATE_EXPIRING) {
        return vec![expiring.message.clone()];
    }

    let is_due = status.certificates.is_empty() || status.certificates.iter().any(|entry| entry.warn_at.0 <= Timestamp::now());
    if !is_due {
        return Vec::new();
    }
    certificates.iter().filter_map(expiry_warning).collect()
}

fn expiry_warning(certificate: &CertificateSummary) -> Option<String> {
    let CertificateSummary { name, expires, .. } = certificate;
    let remaining = expires.duration_since(Timestamp::now());
    let verb = if remaining.is_negative() { "expired" } else { "expires" };
    (remaining < EXPIRY_WARNING).then(|| format!("the certificate of the {name} {verb} at {expires}"))
}
