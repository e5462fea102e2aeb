//! Simulated clients. Each sends sequential requests to one member and records them in the history.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use fastrand::Rng;
use kvfleet_api::tenant::{TenantConfig, TenantLimits};
use tokio::time::Instant;

use super::{
    history::{OpResult, ReadResult, Request},
    member::SimMember,
    world::World,
};
use crate::{
    fixtures::config,
    raft::{Group, ReadError, ReadPoint},
    state::{Command, Condition, Delete, Kind, Operation, Put, TenantId, Ttl, View},
    storage::StoreError,
};

const KEYS: u64 = 6;
const TENANT: &str = "t";

/// Creates the clients' tenant if it does not exist.
pub(super) async fn ensure_tenant(group: &Group, view: &View, world: &World) {
    if view.tenant(TENANT).is_some() {
        return;
    }
    let config = TenantConfig {
        owner: "tests/t".to_owned(),
        ..config("u", TenantLimits::default())
    };
    let put = Command::PutTenant {
        name: TENANT.to_owned(),
        config,
    };
    let result = group.propose(put, Instant::now() + Duration::from_secs(2)).await;
    world.trace(format!("tenant: {result:?}"));
}

pub(super) async fn run(group: Group, member: Arc<SimMember>, incarnation: u64, number: usize) {
    let world = Arc::clone(member.world());
    let name = format!("c{}.{incarnation}.{number}", member.idx);
    let mut rng = Rng::with_seed(member.seed() ^ (incarnation << 24) ^ ((member.idx as u64) << 16) ^ ((number as u64) << 20) ^ 0x5eed);
    let mut sequence = 0;
    while !world.clients_stopped() {
        tokio::time::sleep(Duration::from_millis(1 + rng.u64(..40))).await;
        let Some(tenant) = find_tenant(&group) else { continue };
        sequence += 1;
        send_request(&group, &member, tenant, &mut rng, format!("{name}.{sequence}")).await;
    }
}

fn find_tenant(group: &Group) -> Option<TenantId> {
    let point = group.local_read().ok()?;
    point.view.tenant(TENANT).map(|tenant| tenant.id)
}

async fn send_request(group: &Group, member: &SimMember, tenant: TenantId, rng: &mut Rng, name: String) {
    let world = member.world();
    let key = format!("k{}", rng.u64(..KEYS));
    let deadline = Instant::now() + Duration::from_millis(300 + rng.u64(..3000));
    let request = match rng.u64(..100) {
        0..45 => Request::Write(random_put(tenant, &key, &name, rng)),
        45..55 => Request::Write(Command::single(
            tenant,
            Operation::Delete(Delete {
                key: key.clone(),
                condition: random_condition(group, tenant, &key, rng),
            }),
        )),
        55..85 => Request::Read { key: key.clone() },
        85..99 => Request::LocalRead { key: key.clone() },
        _ => {
            let outcome = group.transfer_leadership(deadline).await;
            world.trace(format!("{name} requests a leadership transfer: {outcome:?}"));
            return;
        }
    };
    let number = world.state().history.invoke(member.idx, request.clone(), world.tick());
    world.trace(format!("{name} sends: {}", describe(&request)));
    let result = match request {
        Request::Write(command) => match group.propose(command, deadline).await {
            Ok(response) => OpResult::Written(response),
            Err(error) => OpResult::Rejected(error),
        },
        Request::Read { key } => match linearizable_point(group, tenant, deadline).await {
            Ok(point) => read_key(&point, tenant, &key).map_or(OpResult::ReadFailed, OpResult::Found),
            Err(_) => OpResult::ReadFailed,
        },
        Request::LocalRead { key } => match group.local_read() {
            Ok(point) => read_key(&point, tenant, &key).map_or(OpResult::ReadFailed, OpResult::Found),
            Err(_) => OpResult::ReadFailed,
        },
    };
    world.trace(format!("{name} receives: {result:?}"));
    world.state().history.complete(number, world.tick(), result);
}

/// Obtains a read point as the data port does for this tenant.
async fn linearizable_point(group: &Group, tenant: TenantId, deadline: Instant) -> Result<ReadPoint, ReadError> {
    let point = group.read_barrier(deadline).await?;
    if point.view.may_have_unrecorded_expiry(point.now_ms)
        && unless_closed(point.view.has_unrecorded_expiry(tenant, point.now_ms)) == Some(true)
    {
        return group.record_time(point, deadline).await;
    }
    Ok(point)
}

fn describe(request: &Request) -> String {
    match request {
        Request::Write(command) => match command.single_operation() {
            Some(Operation::Put(Put { key, ttl, condition, .. })) => format!("put {key} {ttl:?} {condition:?}"),
            Some(Operation::Delete(Delete { key, condition })) => format!("delete {key} {condition:?}"),
            _ => format!("{command:?}"),
        },
        Request::Read { key } => format!("read {key}"),
        Request::LocalRead { key } => format!("read {key} locally"),
    }
}

/// Returns `None` if the member has closed its store, which it does when its log fails.
fn unless_closed<T>(result: Result<T, StoreError>) -> Option<T> {
    match result {
        Err(StoreError::Closed) => None,
        result => Some(result.unwrap()),
    }
}

fn read_key(point: &ReadPoint, tenant: TenantId, key: &str) -> Option<ReadResult> {
    let record = unless_closed(point.view.get(tenant, key, point.now_ms))?.map(|record| {
        let value = String::from_utf8(record.value.to_vec()).unwrap();
        (value, record.revision, record.expires_at_ms)
    });
    Some(ReadResult {
        revision: point.view.revision(),
        applied: point.view.applied().map_or(0, |applied| applied.index),
        now_ms: point.now_ms,
        record,
    })
}

fn random_put(tenant: TenantId, key: &str, value: &str, rng: &mut Rng) -> Command {
    // Some TTLs expire while faults are injected. Others would expire only if time jumped.
    let ttl = match rng.u64(..8) {
        0 | 1 => Ttl::For(1_000 + rng.u64(..2_000)),
        2 => Ttl::For(12_000),
        3 => Ttl::For(3_600_000),
        _ => Ttl::Never,
    };
    let condition = match rng.u64(..6) {
        0 => Condition::Absent,
        1 => Condition::Present,
        _ => Condition::None,
    };
    Command::single(
        tenant,
        Operation::Put(Put {
            key: key.to_owned(),
            // Unique, and long enough to fill segments.
            value: Bytes::from(format!("{value}:{}", "x".repeat(rng.u64(..300) as usize))),
            kind: Kind::String,
            content_type: None,
            metadata: Vec::new(),
            ttl,
            condition,
        }),
    )
}

/// Makes half of the deletes conditional on the revision that the member has.
fn random_condition(group: &Group, tenant: TenantId, key: &str, rng: &mut Rng) -> Condition {
    let current = group.local_read().ok().and_then(|point| read_key(&point, tenant, key)?.record);
    match current {
        Some((_, revision, _)) if rng.u64(..2) == 0 => Condition::Revision(revision),
        _ => Condition::None,
    }
}
