//! Tests the change feed of a member that has lost contact with its group.

use crate::{
    harness::{Cluster, Port},
    member::eventually,
};

#[test]
fn member_without_leader_closes_its_feeds() {
    let mut cluster = Cluster::start();
    cluster.write_until_acknowledged(&[0], "before");
    assert_eq!(cluster.value(0, "before"), "before");
    let (acme, port) = (cluster.acme.clone(), cluster.address(0, Port::Data));
    let ndjson = [("accept", "application/x-ndjson")];
    let subscribe = || {
        let acme = acme.clone();
        std::thread::spawn(move || acme.request(port, "GET", "changes", &ndjson, b""))
    };
    let mut stream = subscribe();
    eventually("an open feed", || {
        // A stall can leave the member without a leader too early.
        if stream.is_finished() {
            stream = subscribe();
        }
        (cluster.metrics(0).metric("kvfleet_feeds") == 1).then_some(())
    });
    cluster.kill(1);
    cluster.kill(2);

    let poll = |path: &str| acme.request(port, "GET", path, &[], b"").expect("a response");
    let refused = eventually("a refused poll", || {
        Some(poll("changes?timeout=1s")).filter(|poll| !matches!(poll.status, 200 | 504))
    });
    refused.assert_refused(503, "no-leader");
    for path in ["changes", "changes?initial=true"] {
        let reopened = acme.request(port, "GET", path, &ndjson, b"").expect("a response");
        reopened.assert_refused(503, "no-leader");
    }
    assert_eq!(
        poll("changes?since=0").json()["changes"][0]["key"],
        "before",
        "applied changes are still served"
    );
    let text = stream.join().expect("no panic").expect("a stream that ends").text();
    assert!(text.contains(r#""type":"end""#) && text.contains("no-leader"), "{text}");

    cluster.spawn(1, &[]);
    eventually("a served poll", || (poll("changes?timeout=0s").status == 200).then_some(()));
}
