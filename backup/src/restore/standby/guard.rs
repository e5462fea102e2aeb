//! Keeps the members from creating a tenant empty after a forced promotion that may have missed it.
//!
//! `--tenants` creates no tenant in a shard that has a sealed stage. So such a promotion leaves one without records, the *guard*, in each
//! shard. A later promotion that misses nothing drops it, and so does `kvbackup abort`.

use kvfleet_api::{
    backup::{Seal, SealRequest, SealedStage, StageRequest, StandbyListing, StandbyStep, Transfer},
    tenant::TenantLimits,
};

use super::{
    commit::drop_sealed,
    context::{Context, stage_changed},
    state::{Mode, State},
};
use crate::{
    error::{Error, Result},
    members::Shard,
};

/// The guard's tenant name, and the note of its seal. The note of any other stage is JSON.
const NAME: &str = "incomplete-promotion";

pub(super) fn is_guard(stage: &SealedStage) -> bool {
    stage.seal.note == NAME
}

/// Adds or drops the guards at the end of a promotion.
pub(super) async fn update(context: &Context<'_>) -> Result<()> {
    if context.options.mode == Mode::Follow || !context.state().has_promoted {
        return Ok(());
    }
    let id = &context.options.transfer;
    let is_needed = may_lack_tenants(&context.state());
    let numbers: Vec<_> = context.state().shards.keys().copied().collect();
    for number in numbers {
        let shard = context.shard(number);
        if is_needed {
            add(&shard, id).await?;
        } else {
            drop_sealed(&shard, id, is_guard).await?;
        }
    }
    Ok(())
}

fn may_lack_tenants(state: &State) -> bool {
    let has_unnamed = state.inventory.as_ref().is_some_and(|inventory| inventory.unnamed > 0);
    let has_missing = state.pending().any(|(name, _)| state.conflict(name).is_none());
    state.mode == Mode::Force && (has_missing || has_unnamed || state.problems().next().is_some())
}

async fn add(shard: &Shard, id: &str) -> Result<()> {
    let listing: StandbyListing = shard.standby(id, StandbyStep::List).await?;
    if listing.stages.iter().any(is_guard) {
        return Ok(());
    }

    let request = StageRequest {
        id: id.to_owned(),
        tenant: NAME.to_owned(),
        bytes: 0,
    };
    let staged = shard.stage(&request).await?;

    // A first seal needs valid settings. These are never used, because a guard is never committed.
    let limits = TenantLimits::default();
    let config = serde_json::json!({
        "uid": NAME, "owner": NAME, "generation": 1, "clusterGeneration": 1, "credentialGeneration": 1, "limits": limits,
    });
    let settings = serde_json::from_value(serde_json::json!({"state": "Released", "config": config}));
    let request = SealRequest {
        tenant: NAME.to_owned(),
        storage_id: staged.storage_id,
        continues: None,
        entries: 0,
        seal: Seal {
            note: NAME.to_owned(),
            ..Seal::default()
        },
        settings: Some(settings.map_err(|error| Error::internal(format!("cannot build the settings of a stage: {error}")))?),
    };
    let sealed: Vec<Transfer> = shard.standby(id, StandbyStep::Seal(vec![request])).await?;
    if sealed.is_empty() { Err(stage_changed(NAME)) } else { Ok(()) }
}
