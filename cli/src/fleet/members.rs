//! `members`: the members of a cluster, as its status, their pods and their own reports describe them.

use kvfleet_crds::variant_name;
use serde_json::json;

use super::{
    page::{Page, Row, Tone, number, or_unknown, share},
    summary::{ClusterSummary, Health, MemberSummary},
    target::TargetOptions,
};
use crate::{context::Context, error::Result, output};

pub const HEADER: [&str; 11] = [
    "MEMBER", "SHARD", "ROLE", "READY", "RESPONDS", "LAG", "USED", "FREE", "VERSION", "ID", "NOTE",
];

pub async fn run(target: &TargetOptions, context: &Context) -> Result<()> {
    let target = target.find(context).await?;
    let cluster = Box::pin(target.observed()).await;

    let output = context.output;
    let mut warnings = cluster.warnings.clone();
    let verdict = &cluster.verdict;
    if verdict.health != Health::Healthy {
        warnings.insert(0, format!("the cluster is {}: {}", verdict.health, verdict.message));
    }
    if output.is_json() {
        return output.json(&json!({"items": cluster.members().collect::<Vec<_>>(), "warnings": warnings}));
    }
    let mut page = Page::default();
    page.table(&HEADER, rows(&cluster));
    page.print(output)?;
    for warning in warnings {
        output.note(format_args!("warning: {}", output::escape(&warning)));
    }
    Ok(())
}

pub fn rows(cluster: &ClusterSummary) -> Vec<Row> {
    let has_lag = cluster.members().any(|member| member.lag.is_some());
    // Without a quorum no member is ready, so readiness does not show which are lost.
    let has_unready = cluster.members().any(|member| member.ready != Some(true));
    let row = |member: &MemberSummary| {
        let (tone, ready) = match member.ready {
            Some(false) => (Tone::Bad, "no"),
            Some(true) if member.free_bytes == Some(0) => (Tone::Bad, "yes"),
            Some(true) if member.note.is_none() => (Tone::Plain, "yes"),
            Some(true) => (Tone::Warning, "yes"),
            None => (Tone::Warning, "unknown"),
        };
        let cells = vec![
            member.name.clone(),
            member.shard.to_string(),
            or_unknown(member.role.as_ref().map(variant_name)),
            ready.to_owned(),
            match member.responds {
                Some(true) if has_unready => "yes".to_owned(),
                Some(false) if has_unready => "no".to_owned(),
                _ => String::new(),
            },
            if has_lag {
                or_unknown(member.lag.map(number))
            } else {
                String::new()
            },
            share(member.storage_bytes, cluster.volume_bytes, output::bytes),
            or_unknown(member.free_bytes.map(output::bytes)),
            member.version.clone().unwrap_or_default(),
            or_unknown(member.id.as_ref()),
            member.note.clone().unwrap_or_default(),
        ];
        (tone, cells)
    };
    cluster.members().map(row).collect()
}
