//! Tests batching entries into append messages, and writes into log entries.

use futures::future::join_all;

use super::{
    commands::{put, put_if, put_tenant},
    test_cluster::{TestCluster, deadline},
};
use crate::{
    fixtures::new_put,
    raft::{Group, MemberChange, pipeline_depth::MAX_SMALL_IN_FLIGHT},
    state::{Command, Condition, Level, LevelSupport, ListEnd, OpResponse, Operation, Pop, Push, PutResult, Response, TenantId, Ttl},
};

/// A follower flushes each message before it responds, so one flush covers at most the messages in flight.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn max_batch_limits_entries_per_message() {
    const ENTRIES: u64 = 300;
    let mut cluster = TestCluster::formed(1).await;
    cluster.put_many(ENTRIES as usize).await;
    let mut groups = Vec::new();
    for max_batch in [1, 4_096] {
        cluster.stop(0).await;
        cluster.members[0].max_batch = max_batch;
        cluster.start_ready(0).await;
        let last = cluster.group(0).status().last_log_index;
        let lagging = cluster.add_blank().await;
        cluster.change(0, MemberChange::AddLearner(cluster.learner(lagging))).await;
        // The status includes entries that the log has not yet written.
        let has_written = |group: &Group| group.status().last_log_index >= last && cluster.log_metrics(lagging).entries >= ENTRIES;
        cluster.wait_for(lagging, "caught up", has_written).await;
        groups.push(cluster.log_metrics(lagging).groups);
    }
    let min_flushes = ENTRIES / MAX_SMALL_IN_FLIGHT as u64;
    assert!(groups[0] >= min_flushes, "one entry per message: {groups:?}");
    assert!(groups[1] < min_flushes, "all pending entries in one message: {groups:?}");
}

/// Each write gets its own response, whichever entry holds it and whichever member received it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batched_writes_each_get_their_own_response() {
    let (cluster, leader, _) = TestCluster::with_stable_leader().await;
    let entries = || cluster.group(leader).status().last_log_index.unwrap();
    let before = entries();
    let writes = (0..400).map(|n| {
        let group = cluster.group(if n % 4 == 0 { (leader + 1) % 3 } else { leader });
        async move { (n, group.propose(put(&format!("k{n}"), &format!("v{n}")), deadline()).await.unwrap()) }
    });
    let responses = join_all(writes).await;
    let used = entries() - before;
    assert!(used < 200, "400 concurrent writes used {used} entries");
    let view = cluster.group(leader).read_barrier(deadline()).await.unwrap().view;
    let tenant = view.tenant("t").unwrap().id;
    for (n, response) in responses {
        let Some(OpResponse::Put(PutResult { revision, .. })) = response.single_result() else {
            panic!("{response:?}");
        };
        let record = view.get(tenant, &format!("k{n}"), view.clock_ms()).unwrap().unwrap();
        assert_eq!((record.revision, record.value.as_ref()), (revision, format!("v{n}").as_bytes()));
    }
}

/// The writes in an entry are applied in order, and each sees the effects of the earlier ones.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exactly_one_concurrent_create_succeeds() {
    let cluster = TestCluster::formed(1).await;
    let group = cluster.group(0);
    let create = |value: usize| put_if("k", &value.to_string(), Ttl::Default, Condition::Absent);
    let responses = join_all((0..100).map(|n| group.propose(create(n), deadline()))).await;
    let responses: Vec<_> = responses.into_iter().map(|response| response.unwrap().into_single()).collect();
    let created = responses
        .iter()
        .filter(|response| matches!(response, Ok(OpResponse::Put(PutResult { created: true, .. }))));
    assert_eq!(created.count(), 1);
    let refused = responses.iter().filter(|response| matches!(response, Err(Response::Refused(_))));
    assert_eq!(refused.count(), 99);
}

/// Pops all elements of a list concurrently, checks that each is returned once, and returns the number of entries that this takes.
async fn entries_to_drain(level: Level, elements: usize, element_bytes: usize) -> u64 {
    let cluster = TestCluster::formed_with([LevelSupport {
        highest: level,
        hold: false,
    }])
    .await;
    cluster
        .wait_for(0, "at the level", |group| group.parts.core.views.latest().level() == level)
        .await;
    let group = cluster.group(0).clone();
    let applied = || cluster.group(0).parts.core.views.latest().applied().unwrap().index;

    let values: Vec<_> = (0..elements)
        .map(|number| format!("\"{number:02}{}\"", "x".repeat(element_bytes)))
        .collect();
    let push = Operation::Push(Push {
        key: "l".to_owned(),
        values: format!("[{}]", values.join(",")).into(),
        end: ListEnd::Tail,
        ttl: Ttl::Default,
        condition: Condition::None,
    });
    group.propose(Command::single(TenantId(1), push), deadline()).await.unwrap();
    let before = applied();

    let pop = Operation::Pop(Pop {
        key: "l".to_owned(),
        count: 1,
        end: ListEnd::Head,
        ttl: Ttl::Default,
        condition: Condition::None,
    });
    let pops = vec![Command::single(TenantId(1), pop); elements];
    let responses = tokio::spawn(async move { join_all(pops.into_iter().map(|pop| group.propose(pop, deadline()))).await });
    let mut popped = Vec::new();
    for response in responses.await.unwrap() {
        match response.unwrap().into_single() {
            Ok(OpResponse::List(list)) => popped.push(list.popped),
            other => panic!("{other:?}"),
        }
    }
    popped.sort();
    assert!(popped == values, "each element is popped once");
    applied() - before
}

/// Members of the previous release do not bound what an entry reads.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn pops_share_entries_only_from_their_level() {
    let shared = entries_to_drain(Level::SHARED_POPS, 64, 100).await;
    let separate = entries_to_drain(Level(10), 64, 100).await;
    assert!(shared <= 8 && separate >= 64, "{shared} and {separate} entries");
}

/// Two of these pops fill an entry.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn pops_of_a_full_entry_are_proposed_again() {
    let entries = entries_to_drain(Level::SHARED_POPS, 8, 600_000).await;
    assert!(entries >= 4, "{entries} entries");
}

/// With one worker, all writes are queued before the proposer runs.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn light_writer_goes_ahead_of_a_heavy_one() {
    let cluster = TestCluster::formed(1).await;
    let group = cluster.group(0).clone();
    group.propose(put_tenant("light", 1), deadline()).await.unwrap();
    let mut writes = vec![put("k", &"v".repeat(300_000)); 3];
    writes.push(Command::single(TenantId(2), Operation::Put(new_put("k", "v"))));
    // Caches both keys, so that no write waits for a prefetch.
    cluster.put(0, "k", "v").await;
    group.propose(writes[3].clone(), deadline()).await.unwrap();
    let responses = tokio::spawn(async move {
        (1..=2).for_each(|tenant| group.scheduler().mark_active(TenantId(tenant)));
        join_all(writes.into_iter().map(|write| group.propose(write, deadline()))).await
    });
    let responses = responses.await.unwrap().into_iter().map(Result::unwrap);
    let mut revisions: Vec<_> = responses
        .map(|response| response.single_result().unwrap().revision().unwrap())
        .collect();
    revisions.rotate_right(1);
    assert!(revisions.is_sorted(), "{revisions:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_learns_that_tenants_compete_on_the_leader() {
    let (cluster, leader, [follower, _]) = TestCluster::with_stable_leader().await;
    cluster.disable_election_timers(&[0, 1, 2]);
    cluster.put(follower, "k", "v").await;
    let scheduler = cluster.group(follower).scheduler();
    assert!(!scheduler.has_active_tenant());
    let limit = deadline();
    // Activity expires after a second.
    while scheduler.throttle_level() == 0 {
        assert!(tokio::time::Instant::now() < limit, "timed out: the follower was not told");
        scheduler.mark_active(TenantId(1));
        cluster.group(leader).scheduler().follow_leader(16);
        cluster.put(follower, "k", "v").await;
    }
}
