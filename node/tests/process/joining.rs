//! Tests joining a group with a single-use token.

use std::net::SocketAddr;

use kvfleet_local_cluster::ports;

use crate::{
    cluster::Cluster,
    http::is_ready,
    member::{Member, eventually, kvnode, new_group},
};

/// A fourth member, in addition to the three of `examples/standalone`.
struct FourthMember<'c> {
    cluster: &'c Cluster,
    base_port: u16,
}

impl FourthMember<'_> {
    fn port(&self, offset: u16) -> SocketAddr {
        ([127, 0, 0, 1], self.base_port + offset).into()
    }

    /// Starts the member with this data directory, name and join token.
    fn start(&self, directory: &str, name: &str, token: &str) -> Member {
        let extra_args = [
            format!("--peer-advertise={}", self.port(4)),
            format!("--discover={}", self.cluster.port(0, 4)),
            format!("--join-token={token}"),
        ];
        Member::in_group(&self.cluster.group, [name, directory], self.base_port, &extra_args)
    }

    fn wait_ready(&self, member: &mut Member) {
        eventually("a ready fourth member", || {
            member.assert_running();
            is_ready(self.port(1)).then_some(())
        });
    }

    /// Asserts that the member logs a rejection with `reason`, then stops it.
    fn assert_refused(&self, member: Member, reason: &str) {
        let refusal = eventually("a refusal", || {
            let log = member.stderr();
            let line = log.lines().find(|line| line.contains("does not let this member in"))?;
            Some(line.to_owned())
        });
        assert!(refusal.contains(reason), "{refusal}");
        assert!(!is_ready(self.port(1)));
        member.terminate();
    }
}

fn join_token(cluster: &Cluster, key: &str, valid_for: &str) -> String {
    let key = cluster.home().join(key);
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
    let cluster = Cluster::start();
    cluster.write_until_acknowledged(&[0], "before");
    let fourth = FourthMember {
        base_port: ports::find_free(5).unwrap(),
        cluster: &cluster,
    };

    let expired = fourth.start("expired", "d", &join_token(&cluster, "certs/jwt.pem", "0s"));
    fourth.assert_refused(expired, "the join token has expired");
    new_group(&cluster.home().join("foreign"), "");
    let foreign = fourth.start("foreign-data", "d", &join_token(&cluster, "foreign/certs/jwt.pem", "1h"));
    fourth.assert_refused(foreign, "the join token is invalid");

    let token = join_token(&cluster, "certs/jwt.pem", "1h");
    let mut joined = fourth.start("d", "d", &token);
    fourth.wait_ready(&mut joined);
    let response = cluster
        .acme
        .request(fourth.port(0), "GET", "keys/before", &[], b"")
        .expect("a response");
    assert_eq!(response.text(), "before");
    assert_eq!(cluster.voters(0).len(), 4, "{}", cluster.report(0));

    // A member restarts from its own directory without needing the token. A spent token admits no other directory, neither under a new name
    // nor under the name of the member that spent it, which would then vote with an empty log.
    joined.terminate();
    let mut restarted = fourth.start("d", "d", &token);
    fourth.wait_ready(&mut restarted);
    restarted.terminate();
    for (directory, name) in [("e", "e"), ("d-lost", "d")] {
        fourth.assert_refused(fourth.start(directory, name, &token), "the join token has been used");
        cluster.write_until_acknowledged(&[0], directory);
    }

    // The token stays spent after the member that used it has left.
    let report = cluster.report(0);
    let members = report["members"].as_array().expect("a list");
    let joined = members.iter().find(|member| member["name"] == "d").expect("the fourth");
    let id = joined["id"].as_str().expect("text");
    let removed = cluster.admin(0, "DELETE", &format!("/admin/members/{id}"));
    assert_eq!(removed.status, 200, "{}", removed.text());
    fourth.assert_refused(fourth.start("f", "f", &token), "the join token has been used");
}
