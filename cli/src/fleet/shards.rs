//! `shards`: the tenants of each shard by size and load, from which a user chooses what to move.

use std::{cmp::Reverse, time::Duration};

use kvfleet_crds::{cluster::MovePhase, variant_name};
use serde::Serialize;
use serde_json::json;

use super::{
    costs::{self, Costs},
    moves::MoveSummary,
    page::{Page, Row, Tone, millicores, number, or_unknown, rate, share},
    summary::{ClusterSummary, ShardSummary},
    target::{Target, TargetOptions},
    top::{TenantLoad, join},
};
use crate::{
    context::Context,
    error::{Error, ErrorKind, Result},
    flags::duration_between,
    metrics::Sample,
    output,
};

const SHARD_HEADER: [&str; 9] = ["SHARD", "TENANTS", "STORAGE", "KEYS", "REQ/S", "CPU", "USED", "FREE", "NOTE"];
const TENANT_HEADER: [&str; 7] = ["SHARD", "TENANT", "NAMESPACE", "STORAGE", "KEYS", "REQ/S", "PLACEMENT"];
const SHOWN_TENANTS: usize = 10;

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    target: TargetOptions,
    /// List all tenants of this shard. Default: the first ten of each shard
    #[arg(long, value_name = "N")]
    shard: Option<u32>,
    /// The order of each shard's tenants, highest first
    #[arg(long, value_enum, default_value_t = Order::Size, ignore_case = true)]
    sort_by: Order,
    /// The time over which rates are averaged
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = duration_between("200ms", "1h"))]
    interval: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Order {
    Size,
    /// By cost, as in `top`
    Load,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ShardLoad<'a> {
    index: u32,
    surplus: bool,
    /// Of the busiest member.
    cpu_cores: Option<f64>,
    /// Of the fullest member.
    used_bytes: Option<u64>,
    free_bytes: Option<u64>,
    tenants: Vec<&'a TenantLoad>,
}

pub async fn run(args: &Args, context: &Context) -> Result<()> {
    let target = args.target.find(context).await?;
    let output = context.output;
    let is_selected = |shard: &&ShardSummary| args.shard.is_none_or(|index| index == shard.index);
    if !target.summary.shards.iter().any(|shard| is_selected(&shard)) {
        let missing = args.shard.map_or_else(|| "shards yet".to_owned(), |index| format!("shard {index}"));
        return Err(Error::not_found(format!(
            "the cluster reports no {missing}; see `kubectl kv status`"
        )));
    }
    let (tenants, sample, pods) = tokio::join!(
        Box::pin(target.tenants()),
        Box::pin(measure(&target, args.interval)),
        Box::pin(target.ready_pods())
    );
    let mut cluster = target.summary.clone();
    if let Some(Ok(pods)) = &pods {
        // The sample can be an hour newer than the status, so it is no evidence against it.
        cluster.observe(Some(pods), None);
    }
    let names = target.tenant_names(&tenants).await;
    cluster.moves.extend(tenants.moves);
    let mut warnings = cluster.warnings.clone();
    warnings.extend(cluster.outdated.clone().filter(|message| !cluster.warnings.contains(message)));
    warnings.extend(tenants.incomplete.map(|reason| format!("tenants may be missing: {reason}")));
    warnings.extend(load_warning(sample.as_ref()));
    let lacks_load = match &sample {
        Ok(sample) => !sample.complete,
        Err(error) => error.kind != ErrorKind::Denied,
    };
    let sample = sample.ok();
    if let Some(sample) = &sample {
        cluster.add_sample(sample);
    }

    let costs = sample.as_ref().and_then(|sample| Costs::of(&sample.activity, &names));
    let mut loads = join(&tenants.items, sample.as_ref(), costs.as_ref());
    if args.sort_by == Order::Size {
        loads.sort_by_key(|load| Reverse((load.storage_bytes, load.keys)));
    }
    let selected = cluster.shards.iter().filter(is_selected);
    let shards: Vec<_> = selected.map(|shard| ShardLoad::of(shard, &loads, sample.as_ref())).collect();
    if output.is_json() {
        output.json(&json!({"items": shards, "placement": cluster.placement, "moves": cluster.moves, "warnings": warnings}))?;
    } else {
        page(&cluster, &shards, args.shard.map_or(SHOWN_TENANTS, |_| usize::MAX)).print(output)?;
        for warning in warnings {
            output.note(format_args!("warning: {}", output::escape(&warning)));
        }
    }
    if lacks_load {
        return Err(Error::partial("the load of some members is missing; see `kubectl kv status`"));
    }
    Ok(())
}

async fn measure(target: &Target<'_>, interval: Duration) -> Result<Sample> {
    let mut sampler = target.sampler();
    Box::pin(sampler.sample()).await?;
    tokio::time::sleep(interval).await;
    Box::pin(sampler.sample()).await
}

fn load_warning(sample: std::result::Result<&Sample, &Error>) -> Option<String> {
    match sample {
        Ok(sample) if sample.complete => costs::hint(sample),
        Ok(_) => Some("the load is incomplete, because some members did not respond; see `kubectl kv top`".to_owned()),
        Err(error) => Some(format!("the load is not shown: {error}")),
    }
}

impl<'a> ShardLoad<'a> {
    fn of(shard: &ShardSummary, loads: &'a [TenantLoad], sample: Option<&Sample>) -> Self {
        let measured = sample.iter().flat_map(|sample| &sample.members);
        let cores = measured
            .filter(|member| member.shard == shard.index)
            .filter_map(|member| member.cpu_cores);
        ShardLoad {
            index: shard.index,
            surplus: shard.surplus,
            cpu_cores: cores.reduce(f64::max),
            used_bytes: shard.members.iter().filter_map(|member| member.storage_bytes).max(),
            free_bytes: shard.members.iter().filter_map(|member| member.free_bytes).min(),
            tenants: loads.iter().filter(|load| load.shard == Some(shard.index)).collect(),
        }
    }

    fn row(&self, cluster: &ClusterSummary) -> Row {
        let total = |used: fn(&TenantLoad) -> Option<u64>| self.tenants.iter().copied().filter_map(used).fold(0, u64::saturating_add);
        // The members' own rates include the requests that they forward to other shards.
        let requests = self.tenants.iter().filter_map(|load| load.requests_per_second());
        let (tone, note) = if self.surplus {
            (Tone::Warning, "surplus")
        } else {
            (Tone::Plain, "")
        };
        let cells = vec![
            self.index.to_string(),
            number(self.tenants.len() as u64),
            output::bytes(total(|load| load.storage_bytes)),
            number(total(|load| load.keys)),
            or_unknown(requests.reduce(|sum, one| sum + one).map(rate)),
            or_unknown(self.cpu_cores.map(millicores)),
            share(self.used_bytes, cluster.volume_bytes, output::bytes),
            or_unknown(self.free_bytes.map(output::bytes)),
            note.to_owned(),
        ];
        (tone, cells)
    }
}

fn page(cluster: &ClusterSummary, shards: &[ShardLoad<'_>], limit: usize) -> Page {
    let mut page = Page::default();
    page.table(&SHARD_HEADER, shards.iter().map(|shard| shard.row(cluster)).collect());
    let shown = shards.iter().flat_map(|shard| shard.tenants.iter().take(limit));
    page.section(&TENANT_HEADER, shown.map(|load| tenant_row(cluster, load)).collect());
    let hidden: usize = shards.iter().map(|shard| shard.tenants.len().saturating_sub(limit)).sum();
    if hidden > 0 {
        page.line(Tone::Plain, format_args!("… and {hidden} more; --shard N and -o json list all"));
    }
    if shards.iter().flat_map(|shard| &shard.tenants).any(|load| !load.usage_exact) {
        page.line(
            Tone::Plain,
            "STORAGE and KEYS are rounded down to steps of 1% of each tenant's quota.",
        );
    }
    page
}

fn tenant_row(cluster: &ClusterSummary, load: &TenantLoad) -> Row {
    let is_under_way = |entry: &&MoveSummary| entry.tenant == load.name && entry.phase != MovePhase::Finishing;
    let pin = cluster.placement.iter().find(|pin| pin.tenant == load.name);
    let (tone, placement) = match cluster.moves.iter().find(is_under_way) {
        Some(MoveSummary {
            to, reason: Some(reason), ..
        }) => (Tone::Bad, format!("to shard {to}: blocked by {reason}")),
        Some(MoveSummary { to, phase, .. }) => (Tone::Warning, format!("to shard {to}: {}", variant_name(phase))),
        None => (
            Tone::Plain,
            pin.map(|pin| format!("pinned to shard {}", pin.shard)).unwrap_or_default(),
        ),
    };
    let cells = vec![
        or_unknown(load.shard),
        load.name.clone(),
        load.namespace.clone().unwrap_or_default(),
        or_unknown(load.storage_bytes.map(output::bytes)),
        or_unknown(load.keys.map(number)),
        or_unknown(load.requests_per_second().map(rate)),
        placement,
    ];
    (tone, cells)
}
