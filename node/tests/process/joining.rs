//! Tests joining a group with a single-use token.

use crate::{
    harness::{Cluster, Port, builder},
    member::{eventually, kvnode},
};

/// Index of the member that joins.
const FOURTH: usize = 3;

/// Starts the fourth member with this data directory, name and join token.
fn join(cluster: &mut Cluster, directory: &str, name: &str, token: &str) {
    cluster.member(FOURTH).data = cluster.path(directory);
    cluster.member(FOURTH).name = name.to_owned();
    let advertise = format!("--peer-advertise={}", cluster.address(FOURTH, Port::Peer));
    let discover = format!("--discover={}", cluster.address(0, Port::Peer));
    cluster.spawn(FOURTH, &[&advertise, &discover, "--join-token", token]);
}

/// Asserts that the fourth member logs a rejection with `reason`, then stops it.
fn assert_refused(cluster: &mut Cluster, reason: &str) {
    let is_refusal = |line: &str| line.contains("does not let this member in") && line.contains(reason);
    eventually(reason, || cluster.members[FOURTH].log().lines().position(is_refusal));
    assert!(!cluster.members[FOURTH].is_ready());
    cluster.terminate(FOURTH);
}

fn join_token(cluster: &Cluster, signer: &Cluster, valid_for: &str) -> String {
    let key = signer.path("certs/jwt.pem");
    let output = kvnode(&[
        "join-token",
        &format!("--valid-for={valid_for}"),
        &format!("--cluster-id={}", cluster.group.id),
        &format!("--signing-key={}", key.display()),
    ]);
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("text").trim().to_owned()
}

#[test]
fn join_token_admits_exactly_one_process() {
    let mut cluster = Cluster::with_founders(builder(4).stable_leader(), 3);
    cluster.write(&[0], 1);

    let expired = join_token(&cluster, &cluster, "0s");
    join(&mut cluster, "expired", "d", &expired);
    assert_refused(&mut cluster, "the join token has expired");
    let foreign = join_token(&cluster, &Cluster::stopped(builder(1), 1), "1h");
    join(&mut cluster, "foreign", "d", &foreign);
    assert_refused(&mut cluster, "the join token is invalid");

    let token = join_token(&cluster, &cluster, "1h");
    join(&mut cluster, "d", "d", &token);
    cluster.wait_ready(FOURTH);
    cluster.assert_written(FOURTH);
    cluster.wait_for_voters(0, 4);

    // A member restarts from its own directory without needing the token. A spent token admits no other directory, neither under a new name
    // nor under the name of the member that spent it, which would then vote with an empty log.
    cluster.terminate(FOURTH);
    join(&mut cluster, "d", "d", &token);
    cluster.wait_ready(FOURTH);
    cluster.terminate(FOURTH);
    for (directory, name) in [("e", "e"), ("d-lost", "d")] {
        join(&mut cluster, directory, name, &token);
        assert_refused(&mut cluster, "the join token has been used");
        cluster.write_until_acknowledged(&[0], directory);
    }

    // The token stays spent after the member that used it has left.
    let report = cluster.report(0);
    let members = report["members"].as_array().expect("a list");
    let joined = members.iter().find(|member| member["name"] == "d").expect("the fourth");
    let id = joined["id"].as_str().expect("text");
    cluster.admin_until_done(0, "DELETE", &format!("/admin/members/{id}"), None);
    join(&mut cluster, "f", "f", &token);
    assert_refused(&mut cluster, "the join token has been used");
}
