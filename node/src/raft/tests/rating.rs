//! A tenant has its rate once, however many members it asks.

use std::time::Duration;

use kvfleet_api::tenant::RateLimit;

use super::{
    commands::{put, put_tenant},
    fleet::{Fleet, soon},
};
use crate::{
    limits::rate::Way,
    raft::{Barrier, Cost, Group, ProposeError, ReadError},
    state::{Command, Level, Response, TenantId},
};

const TENANT: TenantId = TenantId(1);
const BURST: u64 = 60;
const SLOW: RateLimit = RateLimit {
    requests_per_second: 10,
    burst: BURST,
    bytes_per_second: None,
};

/// A group whose tenant `t` has this rate, and its leader.
async fn limited(rate: RateLimit) -> (Fleet, usize) {
    let (fleet, leader, _) = Fleet::led().await;
    for at in 0..3 {
        let counts = |group: &Group| group.parts.core.views.peek().level() >= Level::CONTRACT;
        fleet.until(at, "at the level that counts", counts).await;
    }
    let Command::PutTenant { name, mut config } = put_tenant("t", 2) else {
        unreachable!()
    };
    config.limits.rate_limit = rate;
    let answer = fleet.group(0).propose(Command::PutTenant { name, config }, soon()).await;
    let Ok(Response::Tenant(status)) = answer else {
        panic!("{answer:?}")
    };
    for at in 0..3 {
        fleet.group(at).wait_revision(status.revision, soon()).await.unwrap();
    }
    (fleet, leader)
}

/// What the data port does for a read, on any member: whether it is served.
async fn read(group: &Group) -> bool {
    if group.rates().take(TENANT, &SLOW, Way::Leader).is_err() {
        return false;
    }
    match group.read_for(Some(TENANT), Barrier::Quorum, soon()).await {
        Ok(_) => true,
        Err(ReadError::RateLimited(_)) => false,
        Err(error) => panic!("{error}"),
    }
}

/// The same for a write.
async fn write(group: &Group) -> bool {
    if group.rates().take(TENANT, &SLOW, Way::Leader).is_err() {
        return false;
    }
    match group.propose_for(put("k", "v"), Cost::request(2), soon()).await {
        Ok(_) => true,
        Err(ProposeError::RateLimited(_)) => false,
        Err(error) => panic!("{error}"),
    }
}

/// covers row 23
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_members_together_give_a_tenant_its_rate_once() {
    let (fleet, _) = limited(SLOW).await;
    let begun = tokio::time::Instant::now();
    let mut served = 0;
    // Ten times the burst through every member, reads at once and writes one by one.
    for round in 0..10 {
        for at in 0..3 {
            let group = fleet.group(at);
            let reads = (0..BURST / 2).map(|_| read(group));
            served += futures::future::join_all(reads).await.into_iter().filter(|served| *served).count() as u64;
            for _ in 0..BURST / 2 {
                served += u64::from(write(group).await);
            }
        }
        let most = BURST + 10 * (begun.elapsed().as_secs() + 1);
        assert!((BURST..=most).contains(&served) || round == 0, "{served} of at most {most}");
    }
}

/// What a member has not refused, the leader refuses, and from then on the member does it by itself.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_learns_from_the_leader_that_a_tenant_is_over() {
    let slowest = RateLimit {
        requests_per_second: 1,
        burst: 1_000,
        bytes_per_second: None,
    };
    let (fleet, leader) = limited(slowest).await;
    let [one, other] = [1, 2].map(|next| fleet.group((leader + next) % 3));
    while fleet.group(leader).rates().take(TENANT, &slowest, Way::Leader).is_ok() {}
    let standing = |group: &Group| group.rates().standing(TENANT, &slowest, Way::Leader).requests.now;
    assert_eq!((standing(one), standing(other)), (1_000, 1_000));
    let refused = async {
        while !matches!(
            one.read_for(Some(TENANT), Barrier::Lease, soon()).await,
            Err(ReadError::RateLimited(_))
        ) {}
        while !matches!(
            other.propose_for(put("k", "v"), Cost::request(2), soon()).await,
            Err(ProposeError::RateLimited(_))
        ) {}
    };
    tokio::time::timeout(Duration::from_secs(30), refused).await.unwrap();
    assert!(standing(one) < 30 && standing(other) < 30);
    // A part of a request that was counted is never refused for the rate, and neither is another tenant.
    one.read_barrier(soon()).await.unwrap();
    one.propose_for(put("k", "v"), Cost::part(2), soon()).await.unwrap();
    one.read_for(Some(TenantId(2)), Barrier::Quorum, soon()).await.unwrap();
}

/// The leader hears with the next read what the ones before have brought.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bytes_read_from_other_members_count_at_the_leader() {
    let bytes = RateLimit {
        bytes_per_second: Some(1 << 20),
        ..RateLimit::HIGHEST
    };
    let (fleet, leader) = limited(bytes).await;
    let [one, other] = [1, 2].map(|next| fleet.group((leader + next) % 3));
    for group in [one, other] {
        group.rates().take(TENANT, &bytes, Way::Leader).unwrap();
        group.read_for(Some(TENANT), Barrier::Quorum, soon()).await.unwrap();
    }
    one.spend(TENANT, Way::Leader, 0, 1 << 30);
    assert!(one.read_for(Some(TENANT), Barrier::Quorum, soon()).await.is_err());
    let refused = other.read_for(Some(TENANT), Barrier::Quorum, soon()).await;
    assert!(matches!(refused, Err(ReadError::RateLimited(over)) if over.wait > Duration::from_secs(5)));
}
