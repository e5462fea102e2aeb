//! Tests the number of entries per append message.

use super::test_cluster::TestCluster;

/// A follower that catches up flushes each message before it responds, so its flushes count the messages.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn max_batch_limits_entries_per_message() {
    const ENTRIES: u64 = 200;
    let (mut cluster, leader, [other, lagging]) = TestCluster::with_leader().await;
    let mut groups = Vec::new();
    for max_batch in [4, 4_096] {
        for idx in [leader, other] {
            cluster.stop(idx).await;
            cluster.members[idx].max_batch = max_batch;
            cluster.start_ready(idx).await;
        }
        cluster.stop(lagging).await;
        let via = cluster.leader().await;
        for number in 0..ENTRIES {
            cluster.put(via, &format!("{max_batch}/{number}"), "v").await;
        }
        let last = cluster.group(via).status().last_log_index;
        cluster.start_ready(lagging).await;
        cluster
            .wait_for(lagging, "caught up", |group| group.status().last_log_index >= last)
            .await;
        let written = cluster.log_metrics(lagging);
        assert!(written.entries >= ENTRIES, "{written:?}");
        groups.push(written.groups);
    }
    assert!(groups[0] >= ENTRIES / 4, "four entries per message: {groups:?}");
    assert!(groups[1] < ENTRIES / 8, "all pending entries in one message: {groups:?}");
}
