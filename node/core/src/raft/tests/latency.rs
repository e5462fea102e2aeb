//! Tests leadership under high network latency, and when the leader has lost its quorum.

use std::{net::SocketAddr, time::Duration};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::mpsc,
    time::Instant,
};

use super::{
    commands::put_tenant,
    test_cluster::{TestCluster, deadline},
};

/// Half of a round trip of 200 ms.
const ONE_WAY_DELAY: Duration = Duration::from_millis(100);

/// Starts a proxy that delays the bytes to and from `target`, and returns its address.
async fn delaying_proxy(target: String) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let Ok(server) = TcpStream::connect(&target).await else { continue };
            client.set_nodelay(true).unwrap();
            server.set_nodelay(true).unwrap();
            let (from_client, to_client) = client.into_split();
            let (from_server, to_server) = server.into_split();
            tokio::spawn(copy_delayed(from_client, to_server));
            tokio::spawn(copy_delayed(from_server, to_client));
        }
    });
    address
}

async fn copy_delayed(mut from: OwnedReadHalf, mut to: OwnedWriteHalf) {
    let (queue, mut queued) = mpsc::channel::<(Instant, Vec<u8>)>(1_024);
    let read = async move {
        let mut bytes = Vec::with_capacity(4_096);
        while from.read_buf(&mut bytes).await.is_ok_and(|read| read > 0) {
            let _ = queue.send((Instant::now() + ONE_WAY_DELAY, bytes.split_off(0))).await;
        }
    };
    let write = async move {
        while let Some((due, bytes)) = queued.recv().await {
            tokio::time::sleep_until(due).await;
            let _ = to.write_all(&bytes).await;
        }
    };
    tokio::join!(read, write);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn group_is_stable_and_serves_with_200_ms_round_trip() {
    let idle = kvfleet_harness::cases::count(4, 8);
    let cluster = TestCluster::blank(3).await;
    let mut members = cluster.addresses();
    for member in &mut members {
        member.peer = delaying_proxy(member.peer.clone()).await.to_string();
    }
    cluster.group(0).initialize(members).await.unwrap();
    cluster.group(0).propose(put_tenant("t", 1), deadline()).await.unwrap();
    for idx in 0..3 {
        cluster.wait_ready(idx).await;
    }
    let terms = || [0, 1, 2].map(|idx| cluster.group(idx).status().term);
    let before = terms();
    tokio::time::sleep(Duration::from_secs(idle)).await;
    assert_eq!(terms(), before, "an idle group held elections");

    let leader = cluster.leader().await;
    cluster.put((leader + 1) % 3, "k", "v").await;
    assert_eq!(cluster.get((leader + 2) % 3, "k").await.as_deref(), Some("v"));
    cluster.group(leader).transfer_leadership(deadline()).await.unwrap();
    assert_ne!(cluster.leader().await, leader);
}

/// Otherwise the one follower that the leader still reaches would never vote for a member that can reach a quorum.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_without_quorum_lets_follower_leases_expire() {
    let mut cluster = TestCluster::formed(4).await;
    let leader = cluster.leader().await;
    cluster.disable_election_timers(&[0, 1, 2, 3]);
    for lost in [2, 3] {
        cluster.stop((leader + lost) % 4).await;
    }
    let reader = cluster.group(leader).clone();
    let reads = tokio::spawn(async move {
        loop {
            let _ = reader.read_barrier(Instant::now() + Duration::from_millis(50)).await;
        }
    });
    // Counted in ticks, like the leader's silence. A slow machine only makes the follower's last contact older.
    let core = &cluster.group((leader + 1) % 4).parts.core;
    let settings = &core.settings;
    let mut ticks = 0;
    while core
        .leader_contact()
        .is_none_or(|contact| contact.elapsed() <= 2 * settings.lease())
    {
        assert!(
            ticks * settings.heartbeat_interval < 30 * settings.election_timeout,
            "the leader still renews the lease"
        );
        tokio::time::sleep(settings.heartbeat_interval).await;
        ticks += 1;
    }
    reads.abort();
}
