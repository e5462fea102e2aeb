//! Explains high latency. The diagnosis is a pure function of the members' reports of the last 20 to 30 seconds.
//!
//! One fault raises several metrics. A heavy tenant enlarges the flushes and uses up the CPU limit, and a throttled member is late with
//! every flush and round trip. So each rule names the evidence that only its cause produces, and [`diagnose_shard`] ranks the results.

mod evidence;
mod members;
mod tenants;
#[cfg(test)]
mod tests;
mod verdict;

use std::collections::BTreeSet;

use self::evidence::{Level, ShardEvidence};
pub use self::verdict::{Cause, Diagnosis};
use super::{costs::TenantNames, page::micros};
use crate::{metrics::Activity, output};

/// Returns the causes of each shard's latency, the main one first. Without an incident, it returns one entry that says so.
pub fn diagnose(activity: &Activity, names: &TenantNames) -> Vec<Diagnosis> {
    if activity.reports.is_empty() {
        return vec![Diagnosis::unknown(&missing_reports(activity))];
    }

    let indexes: BTreeSet<_> = activity.reports.iter().map(|report| report.shard).collect();
    let shards: Vec<_> = indexes.iter().map(|index| ShardEvidence::of(*index, activity, names)).collect();
    let mut diagnoses = Vec::new();
    for shard in &shards {
        for mut diagnosis in diagnose_shard(shard, names).into_iter().chain(tenants::rate_limits(shard, names)) {
            diagnosis.shard = Some(shard.index);
            if shards.len() > 1 {
                diagnosis.summary = format!("shard {}: {}", shard.index, diagnosis.summary);
            }
            diagnoses.push(diagnosis);
        }
    }
    diagnoses.sort_by_key(|diagnosis| diagnosis.cause == Cause::RateLimit);
    if diagnoses.is_empty() {
        diagnoses.push(normal(&shards));
    }

    // The absent member may be the cause.
    let absent: Vec<_> = activity.failures.iter().map(|failure| failure.member.clone()).collect();
    for diagnosis in &mut diagnoses {
        if !absent.is_empty() && matches!(diagnosis.cause, Cause::None | Cause::Unclear) {
            diagnosis.evidence += &format!("; no report from {}", output::names(&absent));
        }
    }
    diagnoses
}

fn missing_reports(activity: &Activity) -> String {
    match activity.failures.first() {
        Some(failure) => format!("no member has sent a report ({}: {})", failure.member, failure.cause),
        None => "the cluster has no members".to_owned(),
    }
}

/// Returns nothing if the shard has no incident.
fn diagnose_shard(shard: &ShardEvidence<'_>, names: &TenantNames) -> Vec<Diagnosis> {
    let mut culprits = tenants::culprits(shard);
    let has_large_writes = culprits.iter().any(|culprit| culprit.cause == Cause::LargeWrites);
    let has_heavy_requests = has_large_writes || culprits.iter().any(|culprit| culprit.cause == Cause::Scripts);

    // Faults that the load does not explain come first.
    let mut faults = Vec::from_iter(members::stalls(shard));
    let is_limit_secondary = has_heavy_requests || (!culprits.is_empty() && shard.active_tenants() > 1 && !members::has_small_limit(shard));
    if !is_limit_secondary {
        faults.extend(members::cpu_limit(shard));
    }
    faults.extend(members::unequal_disk(shard, &culprits));
    faults.extend(members::slow_links(shard));

    // Large writes also slow every disk, and their compactions read it. Reads of data beyond memory also slow the flushes.
    if faults.is_empty() && !has_large_writes {
        faults.extend(members::memory(shard).or_else(|| members::slow_disks(shard)));
    }

    // Busy CPUs and irregular round trips are the weakest evidence, because any heavy load produces them.
    if faults.is_empty() && culprits.is_empty() {
        faults.extend(members::node_cpu(shard).or_else(|| members::unsteady_links(shard)));
    }

    // Some tenant is always the busiest. That is no explanation beside a fault.
    if !faults.is_empty() {
        culprits.retain(|culprit| !matches!(culprit.cause, Cause::RequestRate | Cause::CostlyRequests));
    }

    let mut context = format!("; {}", shard.latency());
    if is_limit_secondary && let Some(throttled) = members::cpu_limit(shard) {
        context += &format!("; the load takes {} to the CPU limit", throttled.members.join(", "));
    }
    let culprit_names: Vec<_> = culprits.iter().map(|culprit| culprit.name).collect();
    let are_others_slow = shard.is_slow_beside(&culprit_names);
    let mut diagnoses = faults;
    diagnoses.extend(culprits.iter().map(|culprit| culprit.diagnosis(names)));
    for diagnosis in &mut diagnoses {
        diagnosis.evidence += &context;
        diagnosis.degrades_health = diagnosis.tenant.is_none() || are_others_slow;
    }

    if diagnoses.is_empty() && shard.level() == Level::High {
        diagnoses.push(unclear(shard));
    }
    diagnoses
}

fn unclear(shard: &ShardEvidence<'_>) -> Diagnosis {
    let mut facts = vec![shard.latency()];
    match shard.leader() {
        Some(leader) => {
            let signals = leader.signals;
            let steps = [("commit", signals.commit), ("flush", signals.flush), ("apply", signals.apply)];
            let measured = steps.iter().filter(|(_, latency)| latency.count > 0);
            facts.extend(measured.map(|(step, latency)| format!("{step} p99 {}", micros(latency.p99_us))));
            let round_trip = signals.peers.iter().map(|peer| peer.round_trip.p99_us).max();
            facts.extend(round_trip.map(|us| format!("round trip p99 {}", micros(us))));
        }
        None => facts.push("no primary has reported".to_owned()),
    }
    if shard.members.iter().any(|member| member.signals.leader_changes > 0) {
        facts.push("the primary has just changed".to_owned());
    }
    if let Some((name, rates)) = shard.tenants.iter().max_by_key(|(_, rates)| rates.p99_us) {
        facts.push(format!("the slowest tenant, {name}, has a p99 of {}", micros(rates.p99_us)));
    }

    let mut diagnosis = Diagnosis::new(
        Cause::Unclear,
        "high, but the cause is unclear",
        facts.join(", "),
        "Run this command again in 30s, and see `kubectl kv top`",
    );
    diagnosis.degrades_health = !shard.is_only_one_tenant_slow();
    diagnosis
}

fn normal(shards: &[ShardEvidence<'_>]) -> Diagnosis {
    let members = || shards.iter().flat_map(|shard| &shard.members);
    let requests = members().map(|member| member.signals.requests.count).fold(0, u64::saturating_add);
    let p99_us = members().map(|member| member.signals.requests.p99_us).max().unwrap_or(0);
    let seconds = members().map(|member| member.seconds).fold(0.0, f64::max);
    let counted = format!("{} in the last {seconds:.0}s", output::count(requests, "request"));

    let mut diagnosis = if requests < evidence::MIN_SAMPLES_FOR_MEDIAN {
        Diagnosis::new(Cause::None, "too few requests to judge", counted, "")
    } else {
        Diagnosis::new(Cause::None, "normal", format!("p99 {} for {counted}", micros(p99_us)), "")
    };
    for remark in shards.iter().flat_map(members::harmless_faults) {
        diagnosis.evidence += &format!("; {remark}");
    }
    diagnosis
}
