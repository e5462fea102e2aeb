//! `kvbackup list`, `kvbackup prune`, and bad arguments.

use age::secrecy::ExposeSecret;
use kvfleet_api::backup::EXIT_REFUSED;
use kvfleet_identity::Role;
use serde_json::Value;

use crate::{
    agent::{repository, run},
    harness::{Backup, Cluster, Kvbackup, put},
};

#[tokio::test]
async fn encrypted_backup_is_listed_and_pruned_without_a_key() {
    let cluster = Cluster::start(1, 1).await;
    put(&cluster.create_tenant(0, "acme").await, "a", "1").await;
    cluster.create_tenant(0, "gone").await;
    let recipient = format!("--recipient={}", age::pq::Identity::generate().to_public());
    run(&cluster).args(["--once", &recipient]).succeed().await;
    cluster.delete_tenant(0, "gone").await;
    run(&cluster).args(["--once", &recipient]).succeed().await;
    let backup = Backup::load(&repository(&cluster)).await.unwrap();
    let error = backup.records("acme", None).await.unwrap_err();
    assert!(error.to_string().contains("identity"), "{error}");
    let chain = backup.catalog.select("acme", None).unwrap();
    backup.repository.mark(&chain.verified_name()).await.unwrap();
    let point = kvfleet_backup::clock::format(chain.point_ms());

    let command = |name| Kvbackup::new(name).repository(repository(&cluster));
    let listing: Value = serde_json::from_str(&command("list").arg("--output=json").succeed().await).unwrap();
    let listed = &listing["clusters"][0];
    let tenants = &listing["clusters"][0]["tenants"];
    assert_eq!(listed["id"], cluster.id);
    assert_eq!((&tenants[0]["name"], &tenants[0]["deleted"]), (&"acme".into(), &false.into()));
    assert_eq!((&tenants[1]["name"], &tenants[1]["deleted"]), (&"gone".into(), &true.into()));
    assert!(
        tenants[0]["points"][0]["to"] == point && tenants[0]["lastVerified"] == point,
        "{listing}"
    );
    assert!(tenants[1]["lastVerified"].is_null() && tenants[1]["fullBytes"].as_u64() > Some(0));
    let table = command("list").succeed().await;
    assert!(
        table.contains(&cluster.id) && table.contains(&point) && table.contains("gone (deleted)"),
        "{table}"
    );

    let first = tenants[0]["points"][0]["from"].as_str().unwrap();
    let pruned = command("prune").arg("--retention=1s").succeed().await;
    assert!(pruned.starts_with("Retired 0 full copies") && pruned.contains(first), "{pruned}");
    let error = command("prune").arg("--cluster-id=other").fail(EXIT_REFUSED).await;
    assert!(error.contains(&cluster.id), "{error}");
}

#[tokio::test]
async fn bad_arguments_fail_at_once_with_the_flag_and_the_remedy() {
    let cluster = Cluster::stopped(1, 1, &[]);
    let key = age::pq::Identity::generate().to_string();
    let private = format!("--recipient={}", key.expose_secret());
    let occupied = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let status_address = format!("--status-address={}", occupied.local_addr().unwrap());
    for (argument, remedy) in [
        ("--interval=500ms", "1s to 1m"),
        ("--interval=61s", "1s to 1m"),
        ("--interval=5", "units"),
        ("--full-every=0s", "from 1s"),
        ("--retention=0s", "from 1s"),
        ("--bytes-per-second=0", "such as 50Mi"),
        ("--writer=a/b", "letters, digits"),
        ("--member=https://localhost", "HOST:PORT"),
        ("--s3-region=eu", "for a directory"),
        (&private, "is a private key"),
        (&status_address, "another address"),
    ] {
        let error = run(&cluster).arg(argument).fail(2).await;
        let flag = argument.split(['=', '3']).next().unwrap();
        assert!(
            error.contains(flag) && error.contains(remedy) && !error.contains(key.expose_secret()),
            "{error}"
        );
    }
    let without_certs = || {
        Kvbackup::new("run")
            .repository(repository(&cluster))
            .arg(&cluster.flags(Role::Backup)[0])
    };
    assert!(without_certs().fail(2).await.contains("--certs is required"));
    let error = without_certs().arg("--certs").arg(cluster.path("missing")).fail(2).await;
    assert!(error.contains("cannot read ca.crt"), "{error}");
    let error = Kvbackup::new("list").repository(repository(&cluster)).fail(EXIT_REFUSED).await;
    assert!(error.contains("check --repository"), "{error}");
}
