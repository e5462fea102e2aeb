//! Tests batching several writes into one log entry.

use futures::future::join_all;

use super::{
    commands::{put, put_if},
    test_cluster::{TestCluster, deadline},
};
use crate::{
    raft::Group,
    state::{Condition, Level, OpResponse, PutResult, Response, Ttl},
};

/// Each write gets its own response, whichever entry holds it and whichever member received it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batched_writes_each_get_their_own_response() {
    let (cluster, leader, _) = TestCluster::with_leader().await;
    let has_level = |group: &Group| group.parts.core.views.peek().level() >= Level::MULTI_WRITE;
    cluster.wait_for(leader, "at a level that batches writes", has_level).await;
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
