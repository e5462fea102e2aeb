//! Checks the status of a KvCluster against its pods and its members' responses, which do not depend on the operator (ADR 82).

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::Pod;
use kube::{ResourceExt, api::ListParams};
use kvfleet_crds::{
    cluster::MemberRole,
    conditions::Reason,
    names::{LABEL_APPLICATION, NODE_APPLICATION},
};

use super::{
    health::{Health, Verdict},
    model::{ClusterSummary, MemberSummary, ShardSummary},
};
use crate::{
    connect::{Kubernetes, Scope, is_ready},
    error::Result,
    fleet::related::{Readiness, TenantSummary},
    metrics::{MemberSample, Sample},
    output,
};

pub const STALE_STATUS: &str = "StaleStatus";

/// The members' pods that are ready and not terminating, by namespace and name.
pub struct ReadyPods(BTreeSet<(String, String)>);

impl ReadyPods {
    /// Returns the label selector for the members of all clusters.
    pub fn selector() -> String {
        format!("{LABEL_APPLICATION}={NODE_APPLICATION}")
    }

    pub async fn list(kubernetes: &Kubernetes, scope: Scope<'_>) -> Result<Self> {
        let params = ListParams::default().labels(&ReadyPods::selector());
        Ok(ReadyPods::of(&kubernetes.list::<Pod>(scope, params).await?))
    }

    pub fn of<'a>(pods: impl IntoIterator<Item = &'a Pod>) -> Self {
        let serves = |pod: &&Pod| is_ready(pod) && pod.metadata.deletion_timestamp.is_none();
        let name = |pod: &Pod| (pod.namespace().unwrap_or_default(), pod.name_any());
        ReadyPods(pods.into_iter().filter(serves).map(name).collect())
    }
}

/// What a command has seen of a member.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Observation {
    Ready,
    NotReady,
    /// It did not respond. The fault may be in the port-forward, so the member may still serve.
    Silent,
    /// The caller may neither list the pods nor reach the member.
    Hidden,
}

struct Evidence<'a> {
    namespace: String,
    pods: Option<&'a ReadyPods>,
    sample: Option<&'a Sample>,
}

impl Evidence<'_> {
    fn response(&self, member: &MemberSummary) -> Option<&MemberSample> {
        self.sample?.member(&member.name).filter(|response| !response.is_denied)
    }

    fn of(&self, member: &MemberSummary) -> Observation {
        let pod = (self.namespace.clone(), member.name.clone());
        let is_pod_ready = self.pods.map(|pods| pods.0.contains(&pod));
        match (is_pod_ready, self.response(member).map(|response| &response.gauges)) {
            (Some(false), _) => Observation::NotReady,
            (_, Some(None)) => Observation::Silent,
            (_, Some(Some(gauges))) if !gauges.ready => Observation::NotReady,
            (None, None) => Observation::Hidden,
            _ => Observation::Ready,
        }
    }
}

/// The ways in which the evidence contradicts the status.
#[derive(Default)]
struct Contradictions {
    /// The health that each of them implies.
    health: Vec<Health>,
    not_ready: Vec<String>,
    silent: Vec<String>,
    /// The error of the first silent member.
    cause: Option<String>,
    recovered: Vec<String>,
    new_primaries: Vec<String>,
}

impl Contradictions {
    fn verdict(&self) -> Option<Verdict> {
        let health = *self.health.iter().min()?;
        let lists = [
            ("not ready", &self.not_ready),
            ("ready again", &self.recovered),
            ("new primary", &self.new_primaries),
        ];
        let listed = lists.into_iter().filter(|(_, pods)| !pods.is_empty());
        let mut facts: Vec<_> = listed.map(|(state, pods)| format!("{state}: {}", output::names(pods))).collect();

        let verb = if facts.is_empty() { "may be" } else { "is" };
        if let Some(cause) = &self.cause {
            facts.push(format!("no metrics from {} ({cause})", output::names(&self.silent)));
        }
        let message = format!(
            "the operator's status {verb} outdated; {}; if this lasts, check that the operator runs",
            facts.join("; ")
        );
        Some(Verdict::new(health, STALE_STATUS, message))
    }
}

impl ClusterSummary {
    /// Corrects the members and the health where the pods or the sample contradict the status. Call it once, before `add_standbys`.
    ///
    /// An argument is `None` if the caller could not read it. That is no evidence, and changes nothing.
    pub fn observe(&mut self, pods: Option<&ReadyPods>, sample: Option<&Sample>) {
        if let Some(sample) = sample {
            self.add_sample(sample);
        }
        if matches!(self.verdict.health, Health::Hibernated | Health::Deleting) {
            return;
        }

        let namespace = self.namespace.clone().unwrap_or_default();
        let evidence = Evidence { namespace, pods, sample };
        let has_recovered = self.has_recovered(&evidence);
        let mut found = Contradictions::default();
        for shard in &mut self.shards {
            if has_recovered {
                shard.mark_recovered_members(&evidence, &mut found);
            }
            shard.mark_lost_members(&evidence, &mut found);
            shard.mark_new_primary(&evidence, &mut found);
        }
        let Some(verdict) = found.verdict() else { return };

        self.ready_members = self.members().filter(|member| member.ready == Some(true)).count() as u32;
        self.outdated = Some(verdict.message.clone());
        if !found.recovered.is_empty() {
            self.verdict = verdict;
        } else if self.verdict.health == Health::Progressing && verdict.health == Health::Degraded {
            // A rollout stops one member at a time, and the status follows a moment later.
            self.warnings.push(verdict.message);
        } else {
            self.add_verdict(verdict);
        }
    }

    /// Withdraws the readiness of one of this cluster's tenants, if its shard has an outage that the operator has not reported.
    pub fn check_tenant(&self, tenant: &mut TenantSummary) {
        let is_down = |shard: &&ShardSummary| shard.has_unreported_outage && tenant.shard == Some(shard.index);
        if let Some(shard) = self.shards.iter().find(is_down)
            && tenant.readiness.ready
        {
            tenant.readiness = Readiness {
                ready: false,
                reason: STALE_STATUS.to_owned(),
                message: format!("the operator's status is outdated; shard {} has no ready majority", shard.index),
            };
        }
    }

    /// Whether the fault in the status has ended. A ready pod alone does not show that, because the operator may be unable to reach it.
    fn has_recovered(&self, evidence: &Evidence<'_>) -> bool {
        let is_seen_ready = |member: &MemberSummary| evidence.of(member) == Observation::Ready;
        if self.verdict.reason == Reason::QUORUM_LOST.as_str() {
            return self.shards.iter().all(|shard| shard.has_majority(is_seen_ready));
        }
        self.verdict.reason == Reason::MEMBER_MISSING.as_str() && self.members().all(is_seen_ready)
    }
}

impl ShardSummary {
    /// A fenced member is never ready, but still votes.
    fn has_majority(&self, counts: impl Fn(&MemberSummary) -> bool) -> bool {
        let voters = || self.members.iter().filter(|member| member.voter);
        let counted = voters().filter(|member| counts(member) || member.note.as_deref() == Some("fenced"));
        counted.count() * 2 > voters().count()
    }

    fn mark_recovered_members(&mut self, evidence: &Evidence<'_>, found: &mut Contradictions) {
        for member in &mut self.members {
            if member.ready == Some(false) && evidence.of(member) == Observation::Ready {
                member.ready = Some(true);
                found.recovered.push(member.name.clone());
                found.health.push(Health::Unknown);
            }
        }
    }

    fn mark_lost_members(&mut self, evidence: &Evidence<'_>, found: &mut Contradictions) {
        let mut has_lost_members = false;
        for member in self.members.iter_mut().filter(|member| member.ready == Some(true)) {
            match evidence.of(member) {
                Observation::Ready | Observation::Hidden => continue,
                Observation::NotReady => {
                    member.ready = Some(false);
                    member.role.take_if(|role| *role == MemberRole::Primary);
                    self.primary.take_if(|primary| *primary == member.name);
                    found.not_ready.push(member.name.clone());
                }
                Observation::Silent => {
                    member.ready = None;
                    found.silent.push(member.name.clone());
                    found.cause = found.cause.take().or_else(|| evidence.response(member)?.error.clone());
                }
            }
            has_lost_members = true;
        }
        if !has_lost_members {
            return;
        }

        let health = if self.has_majority(|member| member.ready == Some(true)) {
            Health::Degraded
        } else if self.has_majority(|member| member.ready != Some(false)) {
            Health::Unknown
        } else {
            Health::Unavailable
        };
        self.has_unreported_outage = health == Health::Unavailable;
        found.health.push(health);
    }

    /// Only a higher term counts, because a sample can be older than the status.
    fn mark_new_primary(&mut self, evidence: &Evidence<'_>, found: &mut Contradictions) {
        let Some(stored_term) = self.term else { return };
        let claim = |member: &MemberSummary| {
            let gauges = evidence.response(member)?.gauges.as_ref()?;
            let term = gauges.term.filter(|term| gauges.primary && gauges.ready && *term > stored_term)?;
            Some((term, member.name.clone()))
        };
        let Some((term, primary)) = self.members.iter().filter_map(claim).max() else {
            return;
        };

        for member in &mut self.members {
            if member.name == primary {
                member.role = Some(MemberRole::Primary);
            } else if member.role == Some(MemberRole::Primary) {
                member.role = Some(MemberRole::Follower);
            }
        }
        self.term = Some(term);
        if self.primary.as_ref() != Some(&primary) {
            self.primary = Some(primary.clone());
            found.new_primaries.push(primary);
            found.health.push(Health::Unknown);
        }
    }
}
