//! Observes the sealed stages, the commits and the tenants of the standby's shards.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use futures::future::try_join_all;
use kvfleet_api::backup::{ShardListing, StandbyListing, StandbyStep};
use tokio::time::{sleep, timeout};

use super::{
    commit,
    context::Context,
    guard,
    stage::{Note, Stage},
    state::{State, TargetShard},
};
use crate::{
    clock,
    error::{Error, Reason, Result},
    transfer,
};

const MIN_INTERVAL: Duration = Duration::from_secs(1);
const MAX_WAIT: Duration = Duration::from_secs(4);

/// Returns only an error that no retry can fix.
pub(super) async fn watch(context: &Context<'_>) -> Error {
    loop {
        let topology = context.members.discover().await;
        for shard in &topology.shards {
            context.change().shards.entry(*shard).or_default();
        }
        if let Err(error) = try_join_all(topology.shards.iter().map(|shard| observe(context, *shard))).await {
            return error;
        }
        if topology.incomplete.is_none() {
            // A shard that has stages stays, and is reported as unavailable.
            let mut state = context.change();
            let used: Vec<_> = state.stages().map(|stage| stage.shard).collect();
            state.shards.retain(|number, shard| {
                let is_found = topology.shards.contains(number);
                shard.error = if is_found {
                    shard.error.take()
                } else {
                    Some(context.shard(*number).no_member().error)
                };
                is_found || used.contains(number)
            });
        }
        context.change().discovery = Some(topology.incomplete.clone().map_or(Ok(()), Err));
        sleep(MIN_INTERVAL).await;
        if context.state().knows_all_shards(None) {
            // Either outcome starts the next read.
            let _ = timeout(MAX_WAIT, context.outdated.notified()).await;
        }
    }
}

async fn observe(context: &Context<'_>, number: u32) -> Result<()> {
    match read(context, number).await {
        Err(error) if error.reason == Reason::InvalidArgument => return Err(error),
        result => context.change().shards.entry(number).or_default().error = result.err(),
    }
    Ok(())
}

async fn read(context: &Context<'_>, number: u32) -> Result<()> {
    let shard = context.shard(number);
    let id = &context.options.transfer;
    let started = Instant::now();
    // The tenants are read first, so that one that a concurrent commit has created is known to be promoted.
    let ShardListing {
        tenants,
        read_at_ms,
        details,
        ..
    } = shard.listing().await?;
    let clock_lead_ms = read_at_ms.saturating_sub(clock::now_ms());
    if context.state().shards.get(&number).is_none_or(|shard| shard.read.is_none()) {
        // The unfinished loads of a killed process would take the shard's slots for an hour.
        transfer::drop_staged(&shard, id, None).await?;
    }
    let listing: StandbyListing = shard.standby(id, StandbyStep::List).await?;
    let mut stages = BTreeMap::new();
    for stored in listing.stages.into_iter().filter(|stage| !guard::is_guard(stage)) {
        let note = Note::decode(&stored.seal.note)?;
        let cluster = &note.point.timeline.cluster;
        let other = &stored.id;
        if *cluster != context.options.source_cluster() {
            return Err(Error::invalid(format!(
                "this cluster is a standby of the cluster {cluster}; give that as --cluster-id (from.clusterId), or use an empty cluster. \
                 `kvbackup abort {other}` deletes the loaded records"
            )));
        }
        stages.insert(
            stored.tenant.clone(),
            Stage {
                shard: number,
                is_atomic: listing.atomic.contains(&stored.storage_id),
                stored,
                note,
            },
        );
    }
    for promotion in listing.promoted {
        if Note::decode(&promotion.note)?.point.timeline.cluster == context.options.source_cluster() {
            commit::record(context, promotion);
        }
    }
    let mut state = context.change();
    set_stages(&mut state, number, started, stages);
    let served = tenants.into_iter().map(|tenant| (tenant.name.clone(), tenant)).collect();
    let read = Some(started);
    let error = None;
    state.shards.insert(
        number,
        TargetShard {
            read,
            error,
            served,
            details,
            clock_lead_ms,
        },
    );
    Ok(())
}

fn set_stages(state: &mut State, shard: u32, read: Instant, mut stages: BTreeMap<String, Stage>) {
    for name in stages.keys() {
        state.tenants.entry(name.clone()).or_default();
    }
    for (name, tenant) in &mut state.tenants {
        let is_outdated = tenant.is_busy || tenant.released >= Some(read);
        match (stages.remove(name), &mut tenant.stage) {
            (Some(Stage { stored, .. }), Some(known)) if is_outdated => {
                known.stored.bytes = stored.bytes;
                known.stored.keys = stored.keys;
            }
            _ if is_outdated => {}
            // Two followers may have chosen different shards. The unused stage is dropped after the other one.
            (Some(found), Some(known)) if known.shard != shard && known.point().time_ms >= found.point().time_ms => {}
            (Some(found), _) => tenant.set_stage(found),
            (None, known) => drop(known.take_if(|known| known.shard == shard)),
        }
    }
}
