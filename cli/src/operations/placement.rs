//! `move`: edits a tenant's entry in `spec.tenancy.placement`, and follows the move.

mod progress;
mod selection;

use std::time::Duration;

use kvfleet_crds::{KvCluster, cluster::Tenancy};
use serde_json::{Value, json};

use self::selection::Selected;
use super::{
    cluster::{ClusterApi, check_active, label},
    ownership,
    wait::parse_timeout,
};
use crate::{
    context::Context,
    error::{Error, Result},
    output,
};

#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("placement").required(true).args(["shard", "unpin"]))]
pub struct Args {
    /// The tenant, by its name in URLs. Or select its Tenant with -t
    #[arg(value_name = "TENANT")]
    tenant_name: Option<String>,
    /// The KvCluster. Default: that of the Tenant with this name, or the only one in the namespace
    cluster: Option<String>,
    /// Pin the tenant to the shard with this number
    #[arg(long = "to", value_name = "SHARD")]
    shard: Option<u32>,
    /// Remove the pin. This cancels a move that is still copying, and never moves the tenant back
    #[arg(long)]
    unpin: bool,
    /// Check and describe the change without making it
    #[arg(long)]
    dry_run: bool,
    /// Return once the pin is changed
    #[arg(long)]
    no_wait: bool,
    /// The time to follow the move, which then continues
    #[arg(long, value_name = "DURATION", default_value = "30m", value_parser = parse_timeout, conflicts_with = "no_wait")]
    timeout: Duration,
}

pub async fn run(args: Args, context: &Context) -> Result<()> {
    let output = context.output;
    let pin = if args.unpin { None } else { args.shard };
    let selected = Box::pin(selection::find(context, args.tenant_name.as_deref(), args.cluster.as_deref(), pin)).await?;
    let Selected { cluster, tenant } = &selected;
    let api = ClusterApi::new(context.kubernetes().await?, cluster);
    let name = &tenant.name;
    let placement = write_pin(&api, name, &args).await?;
    let changes_pin = cluster.spec.tenancy.pinned_shard(name) != pin;
    let warning = if changes_pin { manifest_warning(cluster) } else { None };
    if !output.is_json()
        && let Some(warning) = &warning
    {
        output.note(format_args!("warning: {warning}"));
    }

    let subject = format!("tenant {name} of {}", label(cluster));
    let state = pin.map_or_else(|| "unpinned".to_owned(), |shard| format!("pinned to shard {shard}"));
    let effect = tenant.shard.zip(pin).filter(|(from, to)| from != to).map(|(from, _)| {
        let size = tenant.storage_bytes.filter(|bytes| *bytes > 0);
        let size = size.map_or_else(|| "its records".to_owned(), |bytes| format!("about {}", output::bytes(bytes)));
        format!(", which moves {size} from shard {from} and ends its change feeds")
    });
    let verb = if args.dry_run { "would be" } else { "is" };
    let mut text = format!("{subject} {verb} {state}{}", effect.unwrap_or_default());
    let mut shard = tenant.shard;
    let waits = !args.dry_run && !args.no_wait;
    if waits {
        if !output.is_json() {
            output.note(&text);
        }
        if !pin.is_some_and(|pin| progress::is_settled_on(cluster, tenant, pin)) {
            shard = Box::pin(progress::follow(&api, tenant, pin, args.timeout, output)).await?;
        }
        text = shard.map_or(text, |shard| format!("shard {shard} serves {subject}"));
        if args.unpin && shard.is_some() && shard != tenant.shard {
            text += ": it was too late to cancel its move";
        }
    }
    let result = json!({
        "namespace": api.namespace, "cluster": api.name, "tenant": name, "previousShard": tenant.shard, "shard": shard,
        "pinnedShard": pin, "placement": placement, "dryRun": args.dry_run, "completed": waits, "warnings": warning.as_slice(),
    });
    output.result(&result, text)
}

/// The plugin stays the owner of a pin: without the conflict, an outdated manifest would move the tenant back unnoticed.
fn manifest_warning(cluster: &KvCluster) -> Option<String> {
    let appliers = Vec::from_iter(ownership::appliers(cluster)).join(" and ");
    (!appliers.is_empty()).then(|| {
        format!(
            "{} is applied by {appliers}: make the same change to spec.tenancy.placement in its manifest; a manifest with another pin for \
             this tenant undoes the change, or fails without --force-conflicts",
            label(cluster)
        )
    })
}

/// Returns the new list. A merge patch replaces a whole list, so it is conditional on the version that was read.
async fn write_pin(api: &ClusterApi<'_>, tenant: &str, args: &Args) -> Result<Vec<Value>> {
    api.edit(async |cluster, object| {
        check_active(cluster)?;
        // As JSON, so that the other entries keep the fields of a newer release.
        let pins = object.pointer("/spec/tenancy/placement").and_then(Value::as_array);
        let mut pins = pins.cloned().unwrap_or_default();
        if cluster.spec.tenancy.pinned_shard(tenant) == args.shard {
            return Ok(Some(pins));
        }
        pins.retain(|pin| pin.get("tenant").is_none_or(|name| name != tenant));
        if let Some(shard) = args.shard {
            check_new_pin(cluster, shard, pins.len())?;
            pins.push(json!({"tenant": tenant, "shard": shard}));
        }
        let spec = json!({"tenancy": {"placement": (!pins.is_empty()).then_some(&pins)}});
        if args.dry_run {
            return api.check_spec(&spec).await.map(|()| Some(pins));
        }
        Ok(api.patch_spec(cluster, &spec).await?.map(|_| pins))
    })
    .await
}

fn check_new_pin(cluster: &KvCluster, shard: u32, other_pins: usize) -> Result<()> {
    let label = label(cluster);
    let shards = cluster.spec.shards.unsigned_abs();
    if shard >= shards {
        return Err(Error::not_found(format!(
            "--to {shard}: the last shard of {label} is {}; choose another, or raise spec.shards",
            shards.saturating_sub(1)
        )));
    }
    // The message of the CRD's schema names no remedy.
    if other_pins >= Tenancy::MAX_PINS {
        return Err(Error::conflict(format!(
            "spec.tenancy.placement of {label} has the maximum of {} pins; remove one with `kubectl kv move TENANT --unpin`",
            Tenancy::MAX_PINS
        )));
    }
    Ok(())
}
