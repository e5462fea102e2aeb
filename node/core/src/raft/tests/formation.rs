//! Tests forming a group and restarting it.

use kvfleet_api::admin::{MemberAddress, MemberState, Role};

use super::{
    commands::{put, put_tenant, put_with_ttl},
    test_cluster::{TIMEOUT, TestCluster, deadline, get, group_settings, is_put, transport_settings},
};
use crate::{
    log::{Wal, WalOptions},
    peer::Transport,
    raft::{Group, GroupSettings, InitializeError, ProposeError, StartError},
    state::{LevelSupport, Machine, OpResponse, PutResult, Response, Ttl, Views},
    storage::FjallStoreManager,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn blank_members_report_blank_and_form_once() {
    let cluster = TestCluster::blank(3).await;
    for (idx, member) in cluster.members.iter().enumerate() {
        let found = cluster
            .transport((idx + 1) % 3)
            .identify(&member.address, deadline())
            .await
            .unwrap();
        assert_eq!((found.id, found.blank), (member.id, true));
        assert_eq!(cluster.group(idx).status().state, MemberState::Blank);
        assert!(!cluster.group(idx).is_ready());
        assert!(cluster.group(idx).local_read().is_err());
    }
    let without_self = cluster.addresses().split_off(1);
    let refused = InitializeError::InvalidMembers { id: cluster.members[0].id };
    assert_eq!(cluster.group(0).initialize(without_self).await, Err(refused));

    cluster.group(0).initialize(cluster.addresses()).await.unwrap();
    for idx in 0..3 {
        cluster.wait_ready(idx).await;
        let status = cluster.group(idx).status();
        assert_eq!(status.state, MemberState::Member);
        assert_eq!(status.members, cluster.addresses());
    }
    let again = cluster.group(0).initialize(cluster.addresses()).await;
    assert_eq!(again, Ok(()), "the same formation again");
    let other = cluster.addresses().into_iter().take(1).collect();
    assert!(matches!(cluster.group(0).initialize(other).await, Err(InitializeError::Conflict { members }) if members.len() == 3));
    assert!(
        !cluster
            .transport(1)
            .identify(&cluster.members[0].address, deadline())
            .await
            .unwrap()
            .blank
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn group_recovers_after_restart_of_all_members() {
    let mut cluster = TestCluster::formed(3).await;
    let written = cluster.put_many(50).await;
    let leader = cluster.leader().await;
    for idx in 0..3 {
        let role = if idx == leader { Role::Primary } else { Role::Follower };
        assert_eq!(cluster.group(idx).status().role, Some(role));
    }
    let before = cluster.group(0).status().term;
    for _ in 0..5 {
        for idx in 0..3 {
            cluster.stop(idx).await;
        }
        for idx in 0..3 {
            cluster.start(idx).await;
            // A member with data must never report that it is blank: an in-memory cluster is formed again if all members do.
            assert_eq!(cluster.group(idx).status().state, MemberState::Member);
        }
    }
    cluster.assert_contains(&written).await;
    assert!(cluster.group(0).status().term > before, "a restart requires a new election");
    cluster.put(1, "after", "restart").await;
    assert_eq!(cluster.get(2, "after").await.as_deref(), Some("restart"));
}

/// Starts a member without a peer port, as `kvnode --dev` does.
async fn start_single(directory: &std::path::Path, configure: impl Fn(&mut GroupSettings)) -> Result<(Group, Views), StartError> {
    let wal = Wal::open(&directory.join("raft"), WalOptions::default()).unwrap();
    let (machine, views) = Machine::open(FjallStoreManager::open(&directory.join("sm")).unwrap()).unwrap();
    let transport = Transport::standalone(transport_settings(9, "alone", LevelSupport::ALL));
    let mut settings = group_settings(9, "alone", "nowhere:1");
    configure(&mut settings);
    let group = Group::start(settings, wal, machine, views.clone(), transport).await?;
    Ok((group, views))
}

/// The member's background sweep removes expired records.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_member_serves_and_sweeps() {
    let directory = tempfile::tempdir().unwrap();
    let (group, views) = start_single(directory.path(), |_| {}).await.unwrap();
    let address = MemberAddress {
        id: 9,
        name: "alone".to_owned(),
        peer: "nowhere:1".to_owned(),
        voter: true,
    };
    group.initialize(vec![address]).await.unwrap();
    group.propose(put_tenant("t", 1), deadline()).await.unwrap();
    let result = group.propose(put_with_ttl("brief", "v", Ttl::For(1_000)), deadline()).await;
    let Ok(Some(OpResponse::Put(PutResult { revision, .. }))) = result.as_ref().map(Response::single_result) else {
        panic!("{result:?}")
    };
    let mut applied = views.subscribe();
    let swept = async {
        // Sweeping a record creates a new revision.
        while views.latest().revision() <= revision {
            applied.changed().await.unwrap();
        }
    };
    tokio::time::timeout(TIMEOUT, swept).await.unwrap();
    let point = group.read_barrier(deadline()).await.unwrap();
    assert_eq!(get(point, "brief").await, None);
    assert!(group.is_ready());
    group.shutdown().await;
    assert_eq!(group.propose(put("late", "v"), deadline()).await, Err(ProposeError::Draining));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_timing_settings_are_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let started = start_single(directory.path(), |settings| settings.election_timeout = settings.heartbeat_interval);
    let error = started.await.err().unwrap();
    assert!(matches!(error, StartError::Settings { .. }));
    assert!(error.to_string().contains("electionTimeout"), "{error}");
}

/// One `fdatasync` per write would limit the throughput of the whole service.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_writes_share_flushes() {
    let (cluster, leader, _) = TestCluster::with_stable_leader().await;
    let before = cluster.log_metrics(leader);
    let write = |group: Group, number| async move {
        for round in 0..8 {
            let result = group.propose(put(&format!("k{number}-{round}"), "v"), deadline()).await;
            assert!(is_put(&result), "{result:?}");
        }
    };
    cluster.run_clients(256, write).await;
    let after = cluster.log_metrics(leader);
    let flushes = after.fsyncs - before.fsyncs;
    assert!(flushes * 4 < 256 * 8, "{flushes} flushes for 2,048 writes");
}
