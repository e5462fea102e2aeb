//! The leader chooses what goes from a full cache, and knows what was read on the other members.

use kvfleet_api::tenant::Eviction;

use super::{
    commands::{put, put_tenant},
    fleet::{Fleet, LIMIT, soon},
};
use crate::{
    raft::Group,
    state::{Command, Level, Response, Room, TenantId},
};

const TENANT: TenantId = TenantId(1);

/// A group whose tenant `t` is a cache that is full with `a`, `b` and `c`; its leader, and another member.
async fn full() -> (Fleet, usize, usize) {
    let (fleet, leader, [other, _]) = Fleet::led().await;
    // Another leader would not know the reads that this one was told of.
    fleet.disable_election_timers(&[0, 1, 2]);
    let knows = |group: &Group| group.parts.core.views.peek().level() >= Level::CONTRACT;
    fleet.until(leader, "at the level of caches", knows).await;
    set_quota(fleet.group(leader), 2, 3).await;
    for key in ["a", "b", "c"] {
        fleet.group(leader).propose(put(key, "v"), soon()).await.unwrap();
    }
    (fleet, leader, other)
}

async fn set_quota(group: &Group, generation: u64, quota_keys: u64) {
    let Command::PutTenant { name, mut config } = put_tenant("t", generation) else {
        unreachable!()
    };
    config.limits.eviction = Eviction::LeastRecentlyUsed;
    config.limits.quota_keys = quota_keys;
    let answer = group.propose(Command::PutTenant { name, config }, soon()).await;
    assert!(matches!(answer, Ok(Response::Tenant(_))), "{answer:?}");
}

/// What the data port does for a read.
async fn read(group: &Group, key: &str) {
    let view = group.read_barrier(soon()).await.unwrap().view;
    group.note_read(TENANT, key, view.revision());
}

/// What would go for one more record.
async fn coldest(group: &Group) -> String {
    let room = Room { records: 1, bytes: 2 };
    let victims = group.victims(TENANT, room, vec!["d".to_owned()], soon()).await.unwrap();
    victims.into_iter().next().unwrap()
}

/// covers row 90
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_that_is_read_on_another_member_alone_stays() {
    let (fleet, leader, other) = full().await;
    assert_eq!(coldest(fleet.group(leader)).await, "a");
    assert_eq!(coldest(fleet.group(other)).await, "a", "it asks the leader");
    // The member that was read from asks: it tells at once.
    read(fleet.group(other), "a").await;
    assert_eq!(coldest(fleet.group(other)).await, "b");
    assert_eq!(coldest(fleet.group(leader)).await, "b");
    // No write asks there: it tells by itself.
    read(fleet.group(other), "b").await;
    let told = async { while coldest(fleet.group(leader)).await != "c" {} };
    tokio::time::timeout(LIMIT, told).await.unwrap();
    let Command::Write(mut write) = put("d", "v") else { unreachable!() };
    write.victims = vec![coldest(fleet.group(other)).await];
    fleet.group(other).propose(Command::Write(write), soon()).await.unwrap();
    let mut there = Vec::new();
    for key in ["a", "b", "c", "d"] {
        there.extend(fleet.get(leader, key).await.map(|_| key));
    }
    assert_eq!(there, ["a", "b", "d"]);
}

/// No write asks for it: one that needs more room than it may evict would never come through.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cache_whose_quota_is_lowered_shrinks_by_itself() {
    let (fleet, leader, _) = full().await;
    read(fleet.group(leader), "a").await;
    set_quota(fleet.group(leader), 3, 1).await;
    let shrunk = |group: &Group| group.parts.core.views.peek().lacks(TENANT, Room::default()) == Room::default();
    fleet.until(leader, "within its quota", shrunk).await;
    let mut there = Vec::new();
    for key in ["a", "b", "c"] {
        there.extend(fleet.get(leader, key).await.map(|_| key));
    }
    assert_eq!(there, ["a"], "the warmest stays");
}
