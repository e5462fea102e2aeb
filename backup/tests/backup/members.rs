//! Discovery of shards, and the errors of wrong certificates and broken responses.

use std::time::Duration;

use kvfleet_api::backup::IncrementRequest;
use kvfleet_backup::{
    error::Reason,
    members::{MemberOptions, Members},
};
use kvfleet_client::data::PutOptions;
use kvfleet_harness::cluster::Port;
use kvfleet_identity::Role;

use crate::harness::Cluster;

async fn count_shards(options: &MemberOptions) -> Result<usize, String> {
    let shards = Members::new(options, Role::Backup).unwrap().all_shards(Duration::ZERO).await;
    shards.map(|shards| shards.len()).map_err(|error| error.message)
}

#[tokio::test]
async fn discovery_is_incomplete_while_a_shard_may_be_missing() {
    let mut cluster = Cluster::start(2, 1).await;
    let client = cluster.create_tenant(1, "acme").await;
    client.put("key", "value", &PutOptions::default()).await.unwrap();
    for shards in [None, Some(1), Some(2)] {
        assert_eq!(count_shards(&cluster.member_options(Role::Operator, shards)).await, Ok(2));
    }
    let error = count_shards(&cluster.member_options(Role::Operator, Some(3))).await.unwrap_err();
    assert!(error.contains("shard 2") && error.contains("--shards"), "{error}");

    let known = Members::new(&cluster.member_options(Role::Operator, None), Role::Backup).unwrap();
    known.discover().await;
    cluster.member(1).kill().unwrap();
    assert_eq!(known.all_shards(Duration::ZERO).await.unwrap().len(), 2);
    for shards in [None, Some(2)] {
        let error = count_shards(&cluster.member_options(Role::Operator, shards)).await.unwrap_err();
        assert!(error.contains(&cluster.members[1].address(Port::Admin).to_string()), "{error}");
    }
}

#[tokio::test]
async fn wrong_certificates_are_named_and_replaced_ones_are_reloaded() {
    let cluster = Cluster::start(1, 1).await;
    let other = Cluster::stopped(1, 1, &[]);
    let with_certs = |certs| MemberOptions {
        certs: Some(certs),
        ..cluster.member_options(Role::Operator, None)
    };
    for (role, needed) in [(Role::Member, Role::Backup), (Role::Backup, Role::Transfer)] {
        let error = Members::new(&with_certs(cluster.certs(role)), needed).err().unwrap();
        assert_eq!(error.reason, Reason::InvalidArgument);
        assert!(error.message.contains(&needed.identity(&cluster.id)), "{error}");
    }
    let error = count_shards(&with_certs(other.certs(Role::Operator))).await.unwrap_err();
    assert!(error.contains(&format!("is for the cluster {}", other.id)), "{error}");

    let certs = cluster.certs(Role::Operator);
    std::fs::write(certs.join("ca.crt"), other.group.certificate("ca.crt").unwrap()).unwrap();
    let members = Members::new(&with_certs(certs.clone()), Role::Backup).unwrap();
    assert!(members.discover().await.incomplete.is_some());
    cluster.issue(Role::Operator, &certs);
    assert_eq!(members.discover().await.incomplete, None);
}

#[tokio::test]
async fn copy_that_ends_early_refers_to_the_log_of_its_member() {
    let mut cluster = Cluster::start(1, 1).await;
    let client = cluster.create_tenant(0, "acme").await;
    let members = Members::new(&cluster.member_options(Role::Operator, None), Role::Backup).unwrap();
    let request = IncrementRequest {
        from: members.shard(0).listing().await.unwrap().view,
        ..IncrementRequest::default()
    };
    // A send buffer holds 4 MiB, and a receive buffer grows only while it is read.
    for key in 0..16 {
        client
            .put(&key.to_string(), vec![0xff_u8; 1 << 20], &PutOptions::default())
            .await
            .unwrap();
    }
    let mut stream = members.shard(0).increment(&request).await.unwrap();
    cluster.member(0).kill().unwrap();
    let error = loop {
        match stream.next().await {
            Ok(chunk) => assert!(chunk.is_some(), "the copy is complete"),
            Err(failed) => break failed.error,
        }
    };
    assert_eq!(error.reason, Reason::ClusterUnavailable);
    assert!(
        error.message.contains("ended early") && error.message.ends_with("check the member's log"),
        "{error}"
    );
}
