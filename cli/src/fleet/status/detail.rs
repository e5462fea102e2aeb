//! Lays out the status of one cluster: the overview, and then a table per subject.

use std::cmp::Reverse;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kvfleet_crds::{
    conditions::{self, ConditionType},
    variant_name,
};

use super::{overview, report::StatusReport};
use crate::{
    fleet::{
        members,
        moves::MoveSummary,
        page::{Page, Row, Tone, age, number, or_unknown, relative, share},
        quotas::QuotaWarning,
        related::{EventSummary, Readiness, TenantSummary},
        retained::RetainedData,
        summary::{BackupSummary, ClusterSummary, ShardSummary},
    },
    output,
};

const SHOWN_TENANTS: usize = 10;
const SHOWN_MOVES: usize = 10;
const SHOWN_EVENTS: usize = 5;

pub fn page(report: &StatusReport) -> Page {
    let mut page = Page::default();
    let cluster = &report.cluster;
    page.table(&[], overview::rows(report));
    let title = if cluster.outdated.is_some() {
        "OUTDATED CONDITION"
    } else {
        "CONDITION"
    };
    page.section(
        &[title, "STATUS", "REASON", "AGE", "MESSAGE"],
        cluster.conditions.iter().map(condition).collect(),
    );
    if cluster.shards.len() > 1 {
        page.section(
            &["SHARD", "PRIMARY", "TERM", "LEVEL", "IMAGE", "PROBLEM"],
            cluster.shards.iter().map(shard).collect(),
        );
    }
    page.section(&members::HEADER, members::rows(cluster));

    let rows = cluster.moves.iter().take(SHOWN_MOVES).map(tenant_move).collect();
    page.section(&["MOVE", "FROM", "TO", "PHASE", "SIZE", "CAUSE"], rows);
    note_hidden(&mut page, cluster.moves.len().saturating_sub(SHOWN_MOVES));

    let mut tenants: Vec<_> = report.tenants.iter().collect();
    tenants.sort_by_key(|tenant| (tenant.readiness.ready, Reverse(quota_percent(tenant))));
    let rows = tenants.iter().copied().take(SHOWN_TENANTS).map(tenant).collect();
    page.section(&["TENANT", "NAMESPACE", "SHARD", "STORAGE", "KEYS", "STATE"], rows);
    if tenants
        .iter()
        .take(SHOWN_TENANTS)
        .any(|tenant| tenant.storage_bytes.is_some() && !tenant.usage_exact)
    {
        page.line(
            Tone::Plain,
            "STORAGE and KEYS move in steps of 1% of the quota; `kubectl kv usage` is exact.",
        );
    }
    note_hidden(&mut page, tenants.len().saturating_sub(SHOWN_TENANTS));

    if let Some(retained) = cluster.retained.as_ref().filter(|_| report.tenant.is_none()) {
        let rows = retained.tenants.iter().take(SHOWN_TENANTS).map(retained_data).collect();
        page.section(&["RETAINED", "FORMER OWNER", "SHARD", "STORAGE", "AGE"], rows);
        note_hidden(&mut page, retained.tenants.len().saturating_sub(SHOWN_TENANTS));
        if retained.unlisted > 0 {
            page.line(
                Tone::Plain,
                format_args!("… and {} smaller ones that status omits", retained.unlisted),
            );
        }
    }

    let rows = cluster.backups.iter().flatten().map(backup).collect();
    page.section(&["BACKUP", "LAST FULL", "LAST DRILL", "LAG", "STATE"], rows);
    page.section(
        &["EVENT", "TYPE", "AGE", "OBJECT", "MESSAGE"],
        events(cluster, report.events.as_deref().unwrap_or_default()),
    );
    page
}

fn note_hidden(page: &mut Page, rows: usize) {
    if rows > 0 {
        page.line(Tone::Plain, format_args!("… and {rows} more; -o json lists all"));
    }
}

fn condition(condition: &Condition) -> Row {
    let is_positive = [ConditionType::AVAILABLE, ConditionType::READY]
        .map(ConditionType::as_str)
        .contains(&condition.type_.as_str());
    let is_failure = [ConditionType::DEGRADED, ConditionType::STALLED]
        .map(ConditionType::as_str)
        .contains(&condition.type_.as_str());
    let tone = match condition.status.as_str() {
        "True" if is_positive => Tone::Plain,
        "True" if is_failure => Tone::Bad,
        "False" if !is_positive => Tone::Plain,
        _ => Tone::Warning,
    };
    let Condition {
        type_,
        status,
        reason,
        message,
        ..
    } = condition.clone();
    (tone, vec![type_, status, reason, age(condition.last_transition_time.0), message])
}

fn shard(shard: &ShardSummary) -> Row {
    let problem = conditions::find(&shard.conditions, ConditionType::READY).filter(|ready| ready.status != "True");
    let tone = if problem.is_some() || shard.primary.is_none() {
        Tone::Warning
    } else {
        Tone::Plain
    };
    let cells = vec![
        shard.index.to_string() + if shard.surplus { " (surplus)" } else { "" },
        or_unknown(shard.primary.as_ref()),
        or_unknown(shard.term),
        or_unknown(overview::level(shard)),
        shard.image.clone().unwrap_or_default(),
        problem
            .map(|ready| format!("{}: {}", ready.reason, ready.message))
            .unwrap_or_default(),
    ];
    (tone, cells)
}

fn tenant_move(entry: &MoveSummary) -> Row {
    let cells = vec![
        entry.tenant.clone(),
        entry.from.to_string(),
        entry.to.to_string(),
        variant_name(&entry.phase),
        entry.size(),
        entry.blocker().or(entry.message.clone()).unwrap_or_default(),
    ];
    (if entry.reason.is_some() { Tone::Bad } else { Tone::Plain }, cells)
}

/// Returns the use of the fuller quota.
fn quota_percent(tenant: &TenantSummary) -> Option<u64> {
    let percent = |used: Option<u64>, quota: Option<u64>| used?.saturating_mul(100).checked_div(quota?);
    percent(tenant.storage_bytes, tenant.storage_quota_bytes).max(percent(tenant.keys, tenant.key_quota))
}

fn state(readiness: &Readiness) -> (Tone, String) {
    if readiness.ready {
        (Tone::Plain, readiness.reason.clone())
    } else {
        (Tone::Warning, format!("{}: {}", readiness.reason, readiness.message))
    }
}

fn tenant(tenant: &TenantSummary) -> Row {
    let (tone, state) = state(&tenant.readiness);
    let cells = vec![
        tenant.name.clone(),
        tenant.namespace.clone().unwrap_or_default(),
        or_unknown(tenant.shard),
        share(tenant.storage_bytes, tenant.storage_quota_bytes, output::bytes),
        share(tenant.keys, tenant.key_quota, number),
        state,
    ];
    (if QuotaWarning::of(tenant).is_some() { Tone::Warning } else { tone }, cells)
}

fn retained_data(data: &RetainedData) -> Row {
    let cells = vec![
        data.name.clone(),
        data.owner.clone(),
        data.shard.to_string(),
        output::bytes(data.bytes),
        age(data.since),
    ];
    (Tone::Plain, cells)
}

fn backup(backup: &BackupSummary) -> Row {
    let (tone, state) = state(&backup.readiness);
    let cells = vec![
        backup.name.clone(),
        or_unknown(backup.last_full.map(relative)),
        or_unknown(backup.last_drill.map(relative)),
        or_unknown(backup.lag.as_ref()),
        state,
    ];
    (if backup.failure.is_some() { Tone::Bad } else { tone }, cells)
}

/// Selects the newest warnings and events of the KvCluster. The kubelet's normal events would displace them.
fn events(cluster: &ClusterSummary, events: &[EventSummary]) -> Vec<Row> {
    let is_warning = |event: &EventSummary| event.type_ == "Warning";
    let row = |event: &EventSummary| {
        let repeats = if event.count > 1 {
            format!(" (x{})", event.count)
        } else {
            String::new()
        };
        let EventSummary {
            reason,
            type_,
            object,
            message,
            ..
        } = event.clone();
        let tone = if is_warning(event) { Tone::Warning } else { Tone::Plain };
        (
            tone,
            vec![reason, type_, or_unknown(event.time.map(age)) + &repeats, object, message],
        )
    };
    let notable = events
        .iter()
        .filter(|event| !cluster.has_outlived(event))
        .filter(|event| is_warning(event) || event.object.starts_with("KvCluster/"));
    notable.take(SHOWN_EVENTS).map(row).collect()
}
