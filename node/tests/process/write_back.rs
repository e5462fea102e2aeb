//! Kills a member after it has acknowledged writes and before its store has committed them.

use kvfleet_node_state::{state::Machine, storage::FjallStoreManager};

use crate::{
    harness::{Cluster, Port, builder},
    http::Tenant,
    member::eventually,
};

#[test]
fn kill_before_the_commit_loses_neither_records_nor_history() {
    // Each large value fills a history segment. They exceed the limit, so segments are rewritten.
    let mut cluster = Cluster::start_with(
        builder(1)
            .tenants("  - name: acme\n  - name: quiet\n")
            .flags(&["--history-bytes=1Mi"]),
    );
    let quiet = Tenant::load(&cluster.group, "quiet");
    let large = "v".repeat(70_000);
    let mut keys = Vec::new();
    // The commit may win the race, so repeat until it has lost.
    eventually("a kill before the commit", || {
        (0..20).for_each(|_| assert!(cluster.request(0, "PUT", "large", &large).status < 300));
        let key = format!("k{}", keys.len());
        let put = quiet.send(cluster.address(0, Port::Data), "PUT", &format!("keys/{key}"), b"v");
        cluster.kill(0);
        let revision: u64 = put.header("etag").unwrap().trim_matches('"').parse().unwrap();
        let store = FjallStoreManager::open(&cluster.members[0].data.join("sm")).unwrap();
        let committed = Machine::open(store).unwrap().1.latest().revision();

        cluster.spawn_ready(0, &[]);
        let get = |path: &str| quiet.send(cluster.address(0, Port::Data), "GET", path, b"");
        assert_eq!(get(&format!("keys/{key}?consistency=any")).header("etag"), put.header("etag"));
        keys.push(key);
        let page = get("changes?since=0").json();
        let changes = page["changes"].as_array().unwrap_or_else(|| panic!("{page}"));
        assert!(
            changes.is_sorted_by(|a, b| a["revision"].as_u64() < b["revision"].as_u64()),
            "{page}"
        );
        let mut changed: Vec<_> = changes.iter().map(|change| change["key"].as_str().unwrap()).collect();
        // A put that timed out was sent again.
        changed.dedup();
        assert_eq!(changed, keys);
        (committed < revision).then_some(())
    });
}
