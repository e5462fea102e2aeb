//! Reads the state of moves from the shards' primaries, and sends them steps.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use futures::{StreamExt, future::join_all, stream};
use kvfleet_api::{
    admin::MemberState,
    moves::{MoveRequest, MoveState, MoveStep, ShardMoves},
    tenant::TenantReport,
};
use kvfleet_client::admin::AdminClient;
use kvfleet_crds::cluster::Formation;

use super::input::{Blocker, Commit, MoveKey, Reports, ShardView, has_lingered};
use crate::{
    cluster::{
        observe::{Claim, Member, Observed, claims, members::primary},
        placement::{ShardTenants, TenantSize, is_nearly_full},
        plan::group::GroupView,
        shard::shard,
    },
    error::chain,
    hash,
    runtime::caches::Caches,
};

const CONCURRENT_STEPS: usize = 8;
/// No step of a batch starts later, so that a slow shard does not delay repairs. The next plan repeats the rest.
const BATCH_TIME: Duration = Duration::from_secs(2);

/// Reads the moves of all shards, and the commits that are new or that a Finish depends on. `known` is the previous result.
pub async fn read_moves(shards: &[&Observed], known: &BTreeMap<MoveKey, Commit>) -> Reports {
    let mut reports = Reports {
        shards: join_all(shards.iter().map(|observed| view(observed))).await,
        ..Reports::default()
    };
    let mut reads = Vec::new();
    for source in reports.shards.iter().flat_map(|shard| &shard.report) {
        for MoveState { id, tenant, departure, .. } in &source.moves {
            let Some((to, left)) = departure.as_ref().and_then(|departure| Some((departure.to, departure.left?))) else {
                continue;
            };
            let key = (tenant.clone(), id.clone());
            let is_known = known.get(&key).is_some_and(|commit| *commit != Commit::Missing);
            if is_known {
                reports.commits.insert(key.clone(), Commit::Cached);
            }
            if reports.of(to).is_ok() && (!is_known || has_lingered(source, left)) {
                reads.push((
                    to,
                    MoveRequest {
                        tenant: key.0,
                        id: key.1,
                        step: MoveStep::Read,
                    },
                ));
            }
        }
    }
    // After a failed read, the move keeps its phase and is not finished.
    for (key, result) in send(shards, reads).await {
        let commit = result.map(|state| if state.committed { Commit::Confirmed } else { Commit::Missing });
        reports.commits.extend(commit.ok().map(|commit| (key, commit)));
    }
    reports
}

/// Adds the tenants of each shard. Those of a shard that does not respond come from the Tenants' status, and yield only blocked entries.
pub async fn list_tenants(caches: &Caches, shards: &[&Observed], reports: &mut Reports) {
    let mut all = Vec::new();
    let mut copies = Copies::default();
    // One shard at a time, because a list can take megabytes.
    for (observed, view) in shards.iter().zip(&mut reports.shards) {
        let is_silent = view.report.as_ref().err() == Some(&Blocker::unavailable(observed.shard));
        let listed = if is_silent { None } else { list(observed).await };
        let listed = listed.map(|listed| copies.add(observed.shard, listed));
        let tenants = listed.unwrap_or_else(|| {
            view.report = Err(Blocker::unavailable(observed.shard));
            let objects = caches.tenants(&observed.key());
            objects
                .iter()
                .filter_map(|tenant| TenantSize::on_shard(tenant, observed.shard))
                .collect()
        });
        let mut disks = observed.members.iter().filter_map(|member| member.report.as_ref()?.disk);
        all.push(ShardTenants {
            shard: observed.shard,
            is_nearly_full: disks.any(|disk| is_nearly_full(disk.room, disk.size)),
            tenants,
        });
    }
    reports.tenants = Some(all);
    reports.commits.extend(copies.superseded().map(|key| (key, Commit::Confirmed)));
}

/// A tenant's name, owner, first shard and first id.
type Identity = (String, String, u32, u32);

/// Finds the commits that no target remembers. Old volumes can bring back a departure to a shard that has since been removed.
#[derive(Default)]
struct Copies {
    /// The highest number of moves of each tenant that has moved.
    present: BTreeMap<Identity, u64>,
    /// The copies that have left, with their number of moves and the id of the move.
    left: Vec<(Identity, u64, String)>,
}

impl Copies {
    /// Returns the tenants that have not left.
    fn add(&mut self, shard: u32, reports: Vec<TenantReport>) -> Vec<TenantSize> {
        let mut sizes = Vec::new();
        for report in reports {
            let (first_shard, moves) = report.origin.map_or((shard, 0), |origin| (origin.shard, origin.moves));
            let identity = (report.name.clone(), report.config.owner, first_shard, report.id);
            if let Some(departure) = report.departure.filter(|departure| departure.left.is_some()) {
                self.left.push((identity, moves, departure.id));
                continue;
            }
            if moves > 0 {
                let highest = self.present.entry(identity).or_default();
                *highest = moves.max(*highest);
            }
            sizes.push(TenantSize {
                name: report.name,
                bytes: report.usage.storage,
            });
        }
        sizes
    }

    fn superseded(self) -> impl Iterator<Item = MoveKey> {
        let outdated = self
            .left
            .into_iter()
            .filter(move |(identity, moves, _)| self.present.get(identity) > Some(moves));
        outdated.map(|((name, ..), _, id)| (name, id))
    }
}

/// Whether the shard has had no group since it was added. It cannot report, and counts as empty.
pub fn is_unformed(observed: &Observed) -> bool {
    let may_have_tenants = |claim: &Claim| claims::is_formed(claim) && !claims::is_retired(claim);
    let is_blank = |member: &Member| match &member.report {
        Some(report) => report.state == MemberState::Blank,
        // Without volumes, only the member knows.
        None => !observed.cluster.spec.storage.is_in_memory() || member.pod_info.as_ref().is_none_or(|pod| pod.never_ran),
    };
    observed.formation() == Formation::Pending && !observed.claims.iter().any(may_have_tenants) && observed.members.iter().all(is_blank)
}

/// Sends the steps that fit into [`BATCH_TIME`], and returns their results.
pub async fn send(shards: &[&Observed], mut steps: Vec<(u32, MoveRequest)>) -> Vec<(MoveKey, Result<MoveState, Blocker>)> {
    // A tenant is not served until its commit.
    steps.sort_by_key(|(_, request)| !matches!(request.step, MoveStep::Commit(_)));
    let calls: Vec<_> = steps.into_iter().map(|(shard, request)| send_one(shards, shard, request)).collect();
    let calls = stream::iter(calls).take_until(tokio::time::sleep(BATCH_TIME));
    calls.buffer_unordered(CONCURRENT_STEPS).collect().await
}

async fn send_one(shards: &[&Observed], shard: u32, request: MoveRequest) -> (MoveKey, Result<MoveState, Blocker>) {
    let result = match shards.get(shard as usize).and_then(|observed| connect(observed)) {
        None => Err(Blocker::unavailable(shard)),
        Some((admin, address)) => Box::pin(admin.move_step(address, &request)).await.map_err(|error| {
            Blocker::new(
                "StepFailed",
                format!("a step failed on shard {shard}, and is retried: {}", chain(&error)),
            )
        }),
    };
    if request.step != MoveStep::Read {
        let error = result.as_ref().err().map(|blocker| &blocker.message);
        tracing::debug!(shard, request.tenant, request.id, step = ?request.step, error, "sent a step of a move");
    }
    ((request.tenant, request.id), result)
}

fn connect(observed: &Observed) -> Option<(AdminClient, SocketAddr)> {
    let (leader, _) = primary(observed).filter(|(leader, _)| leader.report.is_some())?;
    Some((observed.admin.clone()?.in_shard(observed.shard), leader.pod_info.as_ref()?.address?))
}

async fn view(observed: &Observed) -> ShardView {
    let founder = shard(&observed.status).and_then(|shard| shard.bootstrap_id.as_deref());
    // A restored KvCluster does not know the founder, so it cannot rule out a rebuild since an earlier move.
    let founder = founder.or(observed.cluster.metadata.uid.as_deref());
    let down = GroupView::of(observed).and_then(|group| group.members.into_iter().find(|member| member.voter && !member.reachable));
    ShardView {
        id_prefix: format!("move-{}-{}-", observed.shard, hash::short(founder.unwrap_or_default().as_bytes())),
        report: Box::pin(report(observed)).await,
        voter_down: down
            .map(|voter| Blocker::new("VoterDown", format!("the voter {} is down: see its pod", voter.pod)))
            .or_else(|| is_unformed(observed).then(|| Blocker::unavailable(observed.shard))),
    }
}

async fn report(observed: &Observed) -> Result<ShardMoves, Blocker> {
    let shard = observed.shard;
    if is_unformed(observed) {
        return Ok(ShardMoves {
            shard,
            read_at_ms: observed.now.as_millisecond().unsigned_abs(),
            tenants: 0,
            moves: Vec::new(),
        });
    }
    let (admin, address) = connect(observed).ok_or_else(|| Blocker::unavailable(shard))?;
    let report = admin.moves(address).await;
    let report = report.inspect_err(|error| tracing::debug!(shard, error = chain(error), "cannot list the moves"));
    report
        .ok()
        .filter(|report| report.shard == shard)
        .ok_or_else(|| Blocker::unavailable(shard))
}

async fn list(observed: &Observed) -> Option<Vec<TenantReport>> {
    if is_unformed(observed) {
        return Some(Vec::new());
    }
    let (admin, address) = connect(observed)?;
    let reports = Box::pin(admin.tenants(address)).await;
    reports
        .inspect_err(|error| tracing::debug!(observed.shard, error = chain(error), "cannot list the tenants"))
        .ok()
}

#[cfg(test)]
mod tests {
    use kvfleet_api::{admin::Role, tenant::TenantLimits};
    use kvfleet_crds::cluster::ShardStatus;
    use serde_json::{Value, json};

    use super::*;
    use crate::cluster::fixtures::{self, claim, observed, pod};

    #[test]
    fn any_sign_of_a_group_makes_a_report_necessary() {
        type Change = fn(&mut Observed);
        let signs: [(&str, Change); 4] = [
            ("file", |shard| shard.status.shards = vec![ShardStatus::new(0, Formation::Intended)]),
            ("file", |shard| shard.claims = vec![claim("data-prod-s0-0", None, true)]),
            ("file", |shard| shard.members[0].report = Some(fixtures::report(0, Role::Follower))),
            ("memory", |shard| shard.members[0].pod_info = Some(pod("hash"))),
        ];
        for (engine, sign) in signs {
            let mut shard = observed(&format!("{{storage: {{size: 1Gi, engine: {engine}}}}}"));
            assert!(is_unformed(&shard));
            sign(&mut shard);
            assert!(!is_unformed(&shard));
        }
    }

    #[test]
    fn only_a_later_copy_of_the_same_tenant_confirms_a_commit() {
        let copy = |id: u32, moves: u64, departure: Value| {
            let limits = TenantLimits::default();
            let report = json!({
                "name": "acme", "id": id, "state": "Active", "revision": 1, "credentialIssuedAt": 0, "usage": { "storage": 0, "keys": 0 },
                "config": { "uid": "u", "owner": "o", "generation": 1, "clusterGeneration": 1, "credentialGeneration": 1, "limits": limits },
                "origin": { "shard": 0, "id": id, "moves": moves }, "departure": departure,
            });
            vec![serde_json::from_value(report).unwrap()]
        };
        let left = json!({ "id": "old", "to": 5, "left": { "freeze": 1, "revision": 1, "atMs": 0 } });
        for (id, moves, departure, expected) in [
            (7, 2, Value::Null, 1),
            (7, 1, Value::Null, 0),
            (8, 2, Value::Null, 0),
            (7, 2, left.clone(), 0),
        ] {
            let mut copies = Copies::default();
            assert!(copies.add(1, copy(7, 1, left.clone())).is_empty());
            copies.add(2, copy(id, moves, departure));
            assert_eq!(copies.superseded().count(), expected, "id {id}, {moves} moves");
        }
    }
}
