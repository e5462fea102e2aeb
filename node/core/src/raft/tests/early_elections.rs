//! Tests elections that follow a broken connection to the leader. The election timers are off, so any new term comes from an early election.

use std::time::Duration;

use kvfleet_api::admin::Role;
use openraft::raft::{VoteRequest, VoteResponse};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::watch,
    time::{Instant, sleep},
};

use super::{
    commands::put_tenant,
    test_cluster::{ELECTION_TIMEOUT, STABLE_ELECTION_TIMEOUT, TIMEOUT, TestCluster, deadline, get, read},
    workload::{Workload, all_acknowledged},
};
use crate::{
    peer::{Lane, PeerAddress, RpcMethod},
    raft::{
        Barrier, Group,
        engine::{
            encoding::RpcBody,
            types::{Types, log_id, vote},
        },
    },
    state::LevelSupport,
};

/// Longer than the short lease and all pre-vote rounds.
const CAMPAIGN: Duration = Duration::from_millis(1_500);

#[derive(Clone, Copy, PartialEq)]
enum ProxyMode {
    Forward,
    /// Closes all connections, including new ones.
    Reset,
    /// Keeps connections open, and forwards nothing.
    Hold,
}

/// A group in which all connections to a member pass through that member's proxy.
struct ProxiedCluster {
    cluster: TestCluster,
    proxies: Vec<watch::Sender<ProxyMode>>,
    leader: usize,
    /// Sorted by id.
    followers: [usize; 2],
    term: u64,
}

impl ProxiedCluster {
    async fn formed() -> Self {
        ProxiedCluster::formed_with(ELECTION_TIMEOUT).await
    }

    async fn formed_with(election_timeout: Duration) -> Self {
        let cluster = TestCluster::blank_with([LevelSupport::ALL; 3], election_timeout).await;
        let mut members = cluster.addresses();
        let mut proxies = Vec::new();
        for member in &mut members {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let target = std::mem::replace(&mut member.peer, listener.local_addr().unwrap().to_string());
            let (proxy, mode) = watch::channel(ProxyMode::Forward);
            proxies.push(proxy);
            tokio::spawn(async move {
                while let Ok((client, _)) = listener.accept().await {
                    tokio::spawn(forward(client, target.clone(), mode.clone()));
                }
            });
        }
        cluster.group(0).initialize(members).await.unwrap();
        cluster.group(0).propose(put_tenant("t", 1), deadline()).await.unwrap();
        let (leader, followers) = settle(&cluster).await;
        ProxiedCluster {
            term: cluster.group(leader).status().term,
            followers: followers.try_into().unwrap(),
            cluster,
            proxies,
            leader,
        }
    }

    fn set(&self, idx: usize, mode: ProxyMode) {
        self.proxies[idx].send_replace(mode);
    }

    fn assert_no_election(&self) {
        assert_eq!([0, 1, 2].map(|idx| self.cluster.group(idx).status().term), [self.term; 3]);
    }
}

async fn forward(mut client: TcpStream, target: String, mut mode: watch::Receiver<ProxyMode>) {
    let Ok(mut server) = TcpStream::connect(target).await else { return };
    let _ = (client.set_nodelay(true), server.set_nodelay(true));
    let mut copy = std::pin::pin!(tokio::io::copy_bidirectional(&mut client, &mut server));
    loop {
        let current = *mode.borrow_and_update();
        if current == ProxyMode::Reset {
            return;
        }
        tokio::select! {
            // A new mode applies to the bytes that arrived after it was set.
            biased;
            changed = mode.changed() => if changed.is_err() { return },
            _ = &mut copy, if current == ProxyMode::Forward => return,
        }
    }
}

/// Turns off the election timers once every member follows the leader. Returns the leader and the followers.
pub(super) async fn settle(cluster: &TestCluster) -> (usize, Vec<usize>) {
    let mut members = cluster.running();
    for idx in &members {
        cluster.wait_ready(*idx).await;
    }
    cluster.disable_election_timers(&members);
    let leader = cluster.leader().await;
    let revision = cluster.put(leader, "k", "old").await;
    cluster.group(leader).wait_all_applied(revision, deadline()).await.unwrap();
    members.retain(|idx| *idx != leader);
    (leader, members)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stopped_leader_is_replaced_in_one_term() {
    for size in [3, 5] {
        // On an overloaded machine, late responses can cause a split vote, which only the election timer resolves.
        let mut attempts = 1;
        while !is_replaced_in_one_term(size).await {
            attempts += 1;
            assert!(attempts <= 3, "{size} members elected no leader");
        }
    }
}

async fn is_replaced_in_one_term(size: usize) -> bool {
    let mut cluster = TestCluster::formed(size).await;
    let (leader, followers) = settle(&cluster).await;
    let term = cluster.group(leader).status().term;
    cluster.stop(leader).await;
    let Ok(next) = tokio::time::timeout(4 * CAMPAIGN, cluster.leader()).await else {
        return false;
    };
    assert_eq!(cluster.group(next).status().term, term + 1);
    for idx in followers {
        cluster.put(idx, "other", "v").await;
        assert_eq!(cluster.get(idx, "k").await.as_deref(), Some("old"));
    }
    true
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn candidate_whose_votes_are_refused_does_not_lead() {
    let proxied = ProxiedCluster::formed().await;
    let cluster = &proxied.cluster;
    let [behind, _] = proxied.followers;
    proxied.set(behind, ProxyMode::Hold);
    cluster.put(proxied.leader, "k", "new").await;
    // Skip the pre-vote, which would stop this candidate first.
    let raft = &cluster.group(behind).parts.core.raft;
    raft.trigger().elect(false).await.unwrap();
    cluster
        .wait_for(behind, "a candidate", |group| group.status().term > proxied.term)
        .await;
    let leads = raft.wait(Some(CAMPAIGN)).state(openraft::ServerState::Leader, "leads").await;
    assert!(leads.is_err(), "it leads without an acknowledged write");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn survivor_with_the_longer_log_wins_despite_its_higher_id() {
    let mut proxied = ProxiedCluster::formed().await;
    let leader = proxied.leader;
    let [behind, ahead] = proxied.followers;
    proxied.set(behind, ProxyMode::Reset);
    let is_cut_off = |group: &Group| group.status().last_heartbeat_age.is_some_and(|age| age > CAMPAIGN);
    proxied.cluster.wait_for(behind, "cut off", is_cut_off).await;
    proxied.cluster.put(leader, "k", "new").await;
    proxied.cluster.isolate(leader);
    proxied.set(behind, ProxyMode::Forward);
    proxied.cluster.stop(leader).await;
    let id = proxied.cluster.members[ahead].id;
    let waiting = proxied.cluster.group(ahead).parts.core.raft.wait(Some(TIMEOUT));
    waiting
        .metrics(|now| now.vote.leader_id.voted_for == id, "a candidate")
        .await
        .unwrap();
    // The early election has started. If its vote requests time out during a stall, only the timer repeats them.
    proxied.cluster.enable_election_timers(&[ahead]);
    assert_eq!(proxied.cluster.leader().await, ahead);
    assert_eq!(proxied.cluster.get(behind, "k").await.as_deref(), Some("new"));
}

/// The follower is the preferred candidate, its log is complete, and its own calls still reach the others.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_broken_link_does_not_depose_the_leader() {
    let proxied = ProxiedCluster::formed().await;
    let [cut_off, other] = proxied.followers;
    proxied.set(cut_off, ProxyMode::Reset);
    sleep(CAMPAIGN).await;
    proxied.assert_no_election();
    let writers = proxied.cluster.spawn_writers(&[proxied.leader, other], "w");
    writers.wait_for_more(10).await;
    proxied.set(cut_off, ProxyMode::Forward);
    all_acknowledged(writers.finish().await);
    assert_eq!(proxied.cluster.get(cut_off, "k").await.as_deref(), Some("old"));
    proxied.assert_no_election();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silence_on_open_connections_starts_no_early_election() {
    let proxied = ProxiedCluster::formed().await;
    // The leader's connections end at the proxies, so the followers' ends stay open.
    for idx in proxied.followers {
        proxied.set(idx, ProxyMode::Hold);
    }
    sleep(CAMPAIGN).await;
    for idx in proxied.followers {
        assert!(proxied.cluster.group(idx).parts.core.follower_lease.lost_leader().await.is_none());
    }
    proxied.assert_no_election();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_that_reconnects_has_the_full_lease_again() {
    let proxied = ProxiedCluster::formed().await;
    let [follower, _] = proxied.followers;
    let lease = &proxied.cluster.group(follower).parts.core.follower_lease;
    for (mode, is_lost) in [(ProxyMode::Reset, true), (ProxyMode::Forward, false)] {
        proxied.set(follower, mode);
        let limit = deadline();
        while lease.lost_leader().await.is_some() != is_lost {
            assert!(Instant::now() < limit, "timed out: the leader's loss is not {is_lost}");
            sleep(Duration::from_millis(5)).await;
        }
    }
    proxied.assert_no_election();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_votes_only_after_its_own_loss_and_the_short_lease() {
    // A stall must not end the full lease.
    let proxied = ProxiedCluster::formed_with(STABLE_ELECTION_TIMEOUT).await;
    let cluster = &proxied.cluster;
    let [candidate, voter] = proxied.followers;
    // This address bypasses the proxy.
    let id = cluster.members[voter].id;
    let address = cluster.members[voter].address.clone();
    let peer = PeerAddress { id, address };
    let candidate_vote = vote(proxied.term + 1, cluster.members[candidate].id, false);
    let request = VoteRequest::<Types>::new(candidate_vote, Some(log_id(proxied.term, 1_000_000))).encode();
    let is_granted = async || {
        let call = cluster
            .transport(candidate)
            .call(&peer, Lane::Snapshot, RpcMethod::Vote, request.clone(), deadline());
        call.await
            .is_ok_and(|body| VoteResponse::<Types>::decode(body).unwrap().vote_granted)
    };
    assert!(!is_granted().await, "it voted while it was connected to the leader");
    let cut = Instant::now();
    proxied.set(voter, ProxyMode::Reset);
    let limit = deadline();
    while !is_granted().await {
        assert!(Instant::now() < limit, "timed out");
        sleep(Duration::from_millis(5)).await;
    }
    let voted = cut.elapsed();
    assert!(voted >= STABLE_ELECTION_TIMEOUT / 3, "it voted {voted:?} after the cut");
}

/// The leader keeps running without its connections, as behind a firewall that resets them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn live_leader_stops_lease_reads_long_before_it_is_replaced() {
    let cluster = TestCluster::formed(3).await;
    let (leader, followers) = settle(&cluster).await;
    let readers = Workload::start([cluster.group(leader).clone()], |group, _| async move {
        let started = Instant::now();
        let point = read(&group, Barrier::Lease, started + Duration::from_millis(20)).await;
        sleep(Duration::from_millis(1)).await;
        (started, point.is_ok())
    });
    readers.wait_for_more(20).await;
    let term = cluster.group(leader).status().term;
    let before_cut = Instant::now();
    cluster.isolate(leader);
    let after_cut = Instant::now();
    cluster
        .wait_for(followers[0], "in a new term", |group| group.status().term > term)
        .await;
    let voted = before_cut.elapsed();
    // The early election has started. If its vote requests time out during a stall, only the timer repeats them.
    cluster.enable_election_timers(&followers);
    let next = cluster.leader_of(&followers).await;
    cluster.put(next, "k", "new").await;
    assert_eq!(cluster.group(leader).status().role, Some(Role::Primary));
    if let Ok(point) = read(cluster.group(leader), Barrier::Lease, Instant::now() + Duration::from_millis(50)).await {
        assert_eq!(get(point, "k").await.as_deref(), Some("new"));
    }

    // A slow machine only widens both margins. Their ratio is the documented tolerance for clock rates.
    assert!(voted >= Duration::from_millis(300), "a follower voted {voted:?} after the cut");
    let reads = readers.finish().await.into_iter().flatten();
    let last = reads.filter(|(_, served)| *served).map(|(started, _)| started).max().unwrap();
    let served = last.saturating_duration_since(after_cut);
    assert!(served <= Duration::from_millis(150), "a read was served {served:?} after the cut");
}
