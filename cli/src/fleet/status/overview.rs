//! The block at the top of `status`: one line per subject.

use kvfleet_crds::cluster::WindowStatus;

use super::report::StatusReport;
use crate::{
    fleet::{
        diagnosis::Diagnosis,
        page::{Row, Tone, age, or_unknown, relative},
        quotas::QuotaWarning,
        summary::{CertificateSummary, ClusterSummary, Health, ShardSummary},
    },
    output,
};

/// The number of lines about latency, and of those about quotas.
const SHOWN_LINES: usize = 5;

/// The tone and the text of a line. `None` omits it.
type Fact = Option<(Tone, String)>;

pub fn rows(report: &StatusReport) -> Vec<Row> {
    let cluster = &report.cluster;
    let name = cluster
        .namespace
        .iter()
        .chain([&cluster.name])
        .map(String::as_str)
        .collect::<Vec<_>>()
        .join("/");

    let warnings = cluster.warnings.iter();
    let mut facts = Vec::from_iter(warnings.map(|warning| ("Warning", Some((Tone::Warning, warning.clone())))));
    facts.extend([
        ("Standby", standby(cluster)),
        (
            "Promotion",
            cluster
                .standby()
                .and_then(|standby| Some((Tone::Warning, standby.promotion.clone()?))),
        ),
    ]);

    facts.extend(first_lines(report.diagnoses.iter().map(latency)).map(|fact| ("Latency", Some(fact))));
    facts.extend(first_lines(report.quota_warnings.iter().map(quota)).map(|fact| ("Quota", Some(fact))));

    facts.extend([
        ("Members", members(cluster)),
        ("Pods", report.missing.get("pods").map(|reason| not_listed(reason))),
        ("Primary", primary(cluster)),
        ("Version", version(cluster)),
        ("Endpoint", endpoint(cluster)),
        ("Volumes", volumes(cluster)),
        ("Certificates", certificates(cluster)),
    ]);
    facts.extend(cluster.shards.iter().map(|shard| ("Rollout", rollout(shard))));
    facts.extend([
        ("Window", cluster.maintenance_window.as_ref().map(window)),
        ("Tenants", tenants(report)),
        ("Moves", moves(cluster)),
        ("Backups", backups(report)),
        ("Events", report.missing.get("events").map(|reason| not_listed(reason))),
    ]);

    let head = [("Cluster", Some((Tone::Heading, name))), ("Health", health(cluster, &facts))];

    // A fact without a value gets no row.
    let row = |(label, fact): (&str, Fact)| fact.map(|(tone, text)| (tone, vec![format!("{label}:"), text]));
    head.into_iter().chain(facts).filter_map(row).collect()
}

fn not_listed(reason: &str) -> (Tone, String) {
    (Tone::Warning, format!("not listed: {reason}"))
}

/// The line of a healthy cluster points to any line `below` that needs attention.
fn health(cluster: &ClusterSummary, below: &[(&str, Fact)]) -> Fact {
    let verdict = &cluster.verdict;
    let since = verdict.since.map(|since| format!(" for {}", age(since))).unwrap_or_default();
    let has_warnings = below.iter().any(|(_, fact)| matches!(fact, Some((Tone::Warning | Tone::Bad, _))));
    if verdict.health == Health::Healthy && has_warnings {
        return Some((Tone::Warning, format!("Healthy{since}, with warnings: {}", verdict.message)));
    }
    Some((Tone::of(verdict.health), format!("{}{since}: {}", verdict.health, verdict.message)))
}

fn latency(diagnosis: &Diagnosis) -> (Tone, String) {
    let tone = if diagnosis.is_incident() { Tone::Warning } else { Tone::Plain };
    (tone, diagnosis.to_string())
}

fn quota(warning: &QuotaWarning) -> (Tone, String) {
    let tone = if warning.is_reached() { Tone::Bad } else { Tone::Warning };
    (tone, warning.message.clone())
}

fn first_lines(lines: impl ExactSizeIterator<Item = (Tone, String)>) -> impl Iterator<Item = (Tone, String)> {
    let hidden = lines.len().saturating_sub(SHOWN_LINES);
    let rest = (hidden > 0).then(|| (Tone::Warning, format!("… and {hidden} more; -o json lists all")));
    lines.take(SHOWN_LINES).chain(rest)
}

fn standby(cluster: &ClusterSummary) -> Fact {
    let standby = cluster.standby()?;
    let text = format!("{} is {}; Tenants wait for its promotion", standby.name, standby.state());
    Some((Tone::of(standby.verdict.health), text))
}

fn members(cluster: &ClusterSummary) -> Fact {
    let ready = cluster.ready_members;
    let desired = cluster.desired_members;
    let tone = if ready < desired { Tone::Warning } else { Tone::Plain };
    (desired > 0).then(|| (tone, format!("{ready} of {desired} ready")))
}

/// Several shards have a table of their own.
fn only_shard(cluster: &ClusterSummary) -> Option<&ShardSummary> {
    match cluster.shards.as_slice() {
        [only] => Some(only),
        _ => None,
    }
}

fn primary(cluster: &ClusterSummary) -> Fact {
    let shard = only_shard(cluster)?;
    Some(match &shard.primary {
        Some(primary) => (Tone::Plain, format!("{primary}, term {}", or_unknown(shard.term))),
        None if cluster.outdated.is_some() => (Tone::Warning, "unknown".to_owned()),
        None => (Tone::Warning, "none".to_owned()),
    })
}

pub fn level(shard: &ShardSummary) -> Option<String> {
    let supported = shard.supported_level.map(|level| format!(" (members support {level})"));
    Some(format!("{}{}", shard.level?, supported.unwrap_or_default()))
}

fn version(cluster: &ClusterSummary) -> Fact {
    let shard = only_shard(cluster);
    let level = shard.and_then(level).map(|level| format!("feature level {level}"));
    let image = shard.and_then(|shard| Some(format!("image {}", shard.image.as_ref()?)));
    let version = cluster.version.clone().unwrap_or_else(|| "mixed or unknown".to_owned());
    let parts: Vec<_> = [version].into_iter().chain(level).chain(image).collect();
    (cluster.version.is_some() || parts.len() > 1).then(|| (Tone::Plain, parts.join(", ")))
}

fn endpoint(cluster: &ClusterSummary) -> Fact {
    let tls = cluster.tls.as_deref().unwrap_or("Off");
    Some((Tone::Plain, format!("{}, TLS {tls}", cluster.endpoint.as_ref()?)))
}

fn volumes(cluster: &ClusterSummary) -> Fact {
    let size = cluster.volume_bytes?;
    let fullest = cluster.members().filter_map(|member| member.storage_bytes).max();
    let percent = fullest.and_then(|used| used.saturating_mul(100).checked_div(size));
    let used = percent.map(|percent| format!(", the fullest at {percent}%"));
    Some((Tone::Plain, format!("{} each{}", output::bytes(size), used.unwrap_or_default())))
}

fn certificates(cluster: &ClusterSummary) -> Fact {
    let describe = |certificate: &CertificateSummary| {
        let rotation = certificate.rotation.as_ref().map(|step| format!(" (being replaced: {step})"));
        format!(
            "{} {}{}",
            certificate.name,
            relative(certificate.expires),
            rotation.unwrap_or_default()
        )
    };
    let parts: Vec<_> = cluster.certificates.iter().map(describe).collect();
    (!parts.is_empty()).then(|| (Tone::Plain, format!("expiry of {}", parts.join(", "))))
}

fn rollout(shard: &ShardSummary) -> Fact {
    if let Some(stuck) = &shard.stuck {
        let place = stuck.pod.clone().unwrap_or_else(|| format!("shard {}", shard.index));
        return Some((Tone::Bad, format!("stuck at {place} for {}: {}", age(stuck.since.0), stuck.cause)));
    }
    let restart = shard.restarting.as_ref()?;
    Some((Tone::Warning, format!("restarting {} for {}", restart.pod, age(restart.since.0))))
}

fn window(window: &WindowStatus) -> (Tone, String) {
    let text = match &window.next_opening {
        _ if window.open => "open".to_owned(),
        Some(opening) => format!("closed, opens {}", relative(opening.0)),
        None => "closed".to_owned(),
    };
    (Tone::Plain, text)
}

fn readiness(total: usize, ready: usize) -> (Tone, String) {
    match total {
        0 => (Tone::Plain, "none".to_owned()),
        _ => (
            if ready < total { Tone::Warning } else { Tone::Plain },
            format!("{ready} of {total} ready"),
        ),
    }
}

fn tenants(report: &StatusReport) -> Fact {
    let Some(reason) = report.missing.get("tenants") else {
        if let Some(name) = &report.tenant {
            return Some((Tone::Plain, format!("only {name} is shown; omit -t for all")));
        }
        let ready = report.tenants.iter().filter(|tenant| tenant.readiness.ready).count();
        return Some(readiness(report.tenants.len(), ready));
    };
    let count = report.cluster.tenant_count.map(|count| format!(" of {count}")).unwrap_or_default();
    Some((Tone::Warning, format!("{}{count} listed: {reason}", report.tenants.len())))
}

fn moves(cluster: &ClusterSummary) -> Fact {
    let blocked = cluster.moves.iter().filter(|entry| entry.reason.is_some()).count();
    match (cluster.moves.len(), blocked) {
        (0, _) => None,
        (listed, 0) => Some((Tone::Plain, format!("{listed} in progress"))),
        (listed, _) => Some((Tone::Bad, format!("{blocked} of {listed} blocked"))),
    }
}

fn backups(report: &StatusReport) -> Fact {
    let Some(backups) = &report.cluster.backups else {
        return report.missing.get("backups").map(|reason| not_listed(reason));
    };
    Some(readiness(
        backups.len(),
        backups.iter().filter(|backup| backup.readiness.ready).count(),
    ))
}
