//! `kvbackup restore`, `abort`, `export` and `manifests`.

use std::{fs, process::Command, time::Duration};

use age::secrecy::ExposeSecret;
use anyhow::ensure;
use kvfleet_api::{
    Code,
    backup::{FailureReason, RestoreReport, Transfer, TransferSelector},
    tenant::{TenantConfig, TenantState},
};
use kvfleet_backup::clock;
use kvfleet_client::data::{ChangesOptions, Client, Error, NewUser, Operation, Permissions, PutOptions};
use kvfleet_identity::Role;
use reqwest::Method;
use serde_json::{Value, json};

use crate::harness::{Cluster, Kvbackup, Rest, StoredBackup, eventually, put, records};

/// Writes six records of every kind, and a tombstone of `gone`.
async fn fill(client: &Client) {
    let operations = [
        Operation::put("text", "one\ntwo")
            .meta("colour", "red")
            .ttl(Duration::from_secs(3_600)),
        Operation::put("json", json!({"revision": 1, "deleted": true})),
        Operation::put("bytes", vec![0xff; 700_000]),
        Operation::put("timed \"é\"", "value").timestamp(1_000),
        Operation::add("counter", 7),
        Operation::delete("gone").timestamp(2_000),
    ];
    client.batch(&operations).await.unwrap();
    client.push("list", &["a", "b"]).await.unwrap();
}

fn code<T: std::fmt::Debug>(result: Result<T, Error>) -> Code {
    match result {
        Err(Error::Refused(problem)) => problem.code,
        other => panic!("not refused: {other:?}"),
    }
}

async fn transfers(cluster: &Cluster, id: &str) -> Vec<Transfer> {
    let members = cluster.discover(Role::Transfer).await;
    let id = id.to_owned();
    let tenant = None;
    members.shard(0).transfers(&TransferSelector { id, tenant }).await.unwrap()
}

#[tokio::test]
async fn restore_in_place_returns_one_tenant_to_a_time() {
    let mut cluster = Cluster::start(1, 3).await;
    let acme = cluster.create_tenant(0, "acme").await;
    let globex = cluster.create_tenant(0, "globex").await;
    let backup = StoredBackup::new(&cluster, "repository");
    put(&acme, "deleted later", "old").await;
    backup.take(&cluster).await;
    fill(&acme).await;
    acme.delete("deleted later").await.unwrap();
    let time = backup.take(&cluster).await;
    let expected = records(&acme).await;
    acme.delete_all().await.unwrap();
    let revision = put(&acme, "later", "new").await;
    put(&globex, "neighbour", "new").await;
    backup.take(&cluster).await;
    let current = records(&acme).await;
    let neighbour = records(&globex).await;
    cluster.member(2).kill().unwrap();

    let overwrite = format!("--overwrite={}", cluster.id);
    let restore = || {
        backup
            .restore_into(&cluster)
            .args(["--tenant=acme", &time, &overwrite, "--transfer=undo"])
    };
    assert_eq!(backup.report(restore().arg("--dry-run"), 0).await.records, 6);
    assert_eq!(records(&acme).await, current);
    let report = backup.report(restore(), 0).await;
    assert_eq!((report.total, report.restored, report.records), (1, 1, 6));
    assert_eq!(time, format!("--time={}", clock::format(report.oldest_point_ms.unwrap())));

    // The clients still have the tokens from before the restore.
    assert_eq!(records(&acme).await, expected);
    assert_eq!(records(&globex).await, neighbour);
    let since = ChangesOptions {
        since: Some(revision),
        ..ChangesOptions::default()
    };
    assert_eq!(code(acme.changes(since).next().await), Code::RevisionCompacted);
    let late = PutOptions {
        timestamp: Some(1_999),
        ..PutOptions::default()
    };
    assert_eq!(code(acme.put("gone", "late", &late).await), Code::StaleTimestamp);
    assert!(put(&acme, "after", "kept").await > revision + (1 << 32));

    let repeated = backup.report(restore(), 0).await;
    assert_eq!(
        RestoreReport {
            seconds: report.seconds,
            warnings: report.warnings.clone(),
            ..repeated
        },
        report
    );
    assert!(acme.get("after").await.unwrap().is_some());
}

#[tokio::test]
async fn refused_restore_changes_no_tenant() {
    let cluster = Cluster::start(1, 1).await;
    let backup = StoredBackup::new(&cluster, "repository");
    let acme = cluster.create_tenant(0, "acme").await;
    let emptied = cluster.create_tenant(0, "emptied").await;
    for client in [&acme, &emptied, &cluster.create_tenant(0, "reused").await] {
        put(client, "key", "old").await;
    }
    backup.take(&cluster).await;
    put(&acme, "key", "new").await;
    emptied.delete("key").await.unwrap();
    let former = cluster.tenant(0, "reused").await.config;
    cluster.delete_tenant(0, "reused").await;
    let uid = "other".to_owned();
    let owner = "other/reused".to_owned();
    let config = TenantConfig { uid, owner, ..former };
    let reused = cluster.put_tenant(0, "reused", &config).await;
    let current = records(&acme).await;

    // `emptied` alone could be restored.
    let restore = || backup.restore_into(&cluster).args(["--transfer=refused", "--tenant=emptied"]);
    for (arguments, reason, text) in [
        ("--tenant=acme", FailureReason::TenantNotEmpty, "--overwrite (acknowledgeDataLoss"),
        ("--tenant=acme --overwrite=yes", FailureReason::TenantNotEmpty, "is \"yes\""),
        ("--overwrite=yes", FailureReason::InvalidArgument, "acknowledgeDataLoss"),
        ("--tenant=reused", FailureReason::OtherOwner, "other/reused"),
        ("--tenant=acme=missing", FailureReason::TargetNotFound, "\"missing\""),
        ("--tenant=acme=emptied", FailureReason::InvalidArgument, "its own target"),
        ("--tenant=unknown", FailureReason::NoBackup, "\"unknown\""),
        ("--time=2020-01-01T00:00:00Z", FailureReason::PointNotCovered, "nearest"),
        ("--time=2999-01-01T00:00:00Z", FailureReason::PointNotCovered, "future"),
        ("--time=yesterday", FailureReason::InvalidArgument, "RFC 3339"),
        ("--temp-dir=/dev/null", FailureReason::InvalidArgument, "--temp-dir"),
    ] {
        assert_eq!(backup.refused(restore().args(arguments.split(' ')), reason, text).await.restored, 0);
    }
    let all_too_early = backup.restore_into(&cluster).arg("--time=2020-01-01T00:00:00Z");
    backup.refused(all_too_early, FailureReason::PointNotCovered, "its earliest").await;
    assert_eq!(transfers(&cluster, "refused").await, []);
    assert_eq!(records(&acme).await, current);
    assert!(records(&emptied).await.is_empty() && records(&reused).await.is_empty());

    backup
        .report(
            backup
                .restore_into(&cluster)
                .args(["--tenant=reused=reused", "--tenant=acme=emptied"]),
            0,
        )
        .await;
    for client in [&reused, &emptied] {
        assert_eq!(client.get("key").await.unwrap().unwrap().value, "old");
    }
    assert_eq!(records(&acme).await, current);
}

#[tokio::test]
async fn new_cluster_gets_every_tenant_back_with_the_right_key() {
    let (lost, cluster) = tokio::join!(Cluster::start(1, 1), Cluster::start(2, 1));
    let acme = lost.create_tenant(0, "acme").await;
    let globex = lost.create_tenant(0, "globex").await;
    fill(&acme).await;
    put(&globex, "key", "value").await;
    let user = NewUser::new("alice", "correct horse battery", Permissions::new(true, Vec::new()));
    lost.admin_client(0, "acme").await.register_user(&user).await.unwrap();
    let identity = age::pq::Identity::generate();
    let backup = StoredBackup::new(&cluster, "repository");
    let run = backup
        .command("run")
        .args(["--once", "--recipient", &identity.to_public().to_string()]);
    run.args(lost.flags(Role::Backup)).succeed().await;
    let expected = [("acme", records(&acme).await), ("globex", records(&globex).await)];
    drop(lost);

    let key = cluster.path("key.txt");
    fs::write(&key, age::pq::Identity::generate().to_string().expose_secret()).unwrap();
    let restore = || backup.restore_into(&cluster).arg("--identity").arg(&key);
    backup
        .refused(backup.restore_into(&cluster), FailureReason::WrongKey, "--identity")
        .await;
    backup.refused(restore(), FailureReason::WrongKey, "other keys").await;
    backup
        .refused(restore().arg("--tenant=acme"), FailureReason::WrongKey, "other keys")
        .await;
    fs::write(&key, identity.to_string().expose_secret()).unwrap();
    let report = backup.report(restore(), 0).await;
    assert_eq!((report.total, report.restored, report.records), (2, 2, 7));

    for (shard, (name, expected)) in (0..).zip(expected) {
        assert_eq!(cluster.tenant(shard, name).await.state, TenantState::Released);
        assert_eq!(records(&cluster.create_tenant(shard, name).await).await, expected);
    }
    let alice = cluster
        .client(0, "acme")
        .await
        .login("alice", "correct horse battery")
        .await
        .unwrap();
    assert!(alice.get("counter").await.unwrap().is_some());

    let manifests = backup.command("manifests").args(["--cluster=kv/prod", "--identity"]).arg(&key);
    let yaml = manifests.succeed().await;
    let objects = yaml.split("---\n").skip(1).map(|text| serde_yaml::from_str::<Value>(text).unwrap());
    let objects: Vec<_> = objects.collect();
    assert_eq!(objects[0]["spec"]["grants"][0]["name"], "admin");
    let metadata: Vec<_> = objects.iter().map(|object| object["metadata"].clone()).collect();
    assert_eq!(
        metadata,
        ["acme", "globex"].map(|name| json!({"namespace": "default", "name": name}))
    );
}

#[tokio::test]
async fn tenant_without_a_complete_backup_is_reported_and_the_others_are_restored() {
    let (lost, cluster) = tokio::join!(Cluster::start(1, 1), Cluster::start(1, 1));
    for name in ["intact", "damaged", "incomplete", "not-started"] {
        put(&lost.create_tenant(0, name).await, "key", "value").await;
    }
    let backup = StoredBackup::new(&lost, "repository");
    backup.take(&lost).await;
    let object = async |name, number: usize| backup.directory.join(&backup.newest_chain(name).await[number]);
    fs::write(object("damaged", 1).await, "garbage").unwrap();
    fs::remove_file(object("incomplete", 0).await).unwrap();
    fs::remove_dir_all(object("not-started", 0).await.ancestors().nth(3).unwrap()).unwrap();

    let restore = backup.restore_into(&cluster).arg("--transfer=partial");
    let report = backup.refused(restore, FailureReason::NoBackup, "storage id").await;
    let failures: Vec<_> = report
        .failures
        .iter()
        .map(|failure| (failure.tenant.as_deref(), failure.reason))
        .collect();
    let expected = [
        (Some("incomplete"), FailureReason::NoBackup),
        (Some("damaged"), FailureReason::Damaged),
    ];
    assert_eq!((report.total, report.restored, &failures[1..]), (4, 1, &expected[..]));
    assert_eq!(cluster.tenant_names().await, ["intact"]);
    assert_eq!(
        transfers(&cluster, "partial").await.len(),
        1,
        "the damaged tenant is not left staged"
    );
}

#[tokio::test]
async fn interrupted_restore_leaves_nothing_staged_and_resumes() {
    let (lost, cluster) = tokio::join!(Cluster::start(1, 1), Cluster::start(1, 1));
    let quick = lost.create_tenant(0, "quick").await;
    let slow = lost.create_tenant(0, "slow").await;
    put(&quick, "key", "value").await;
    fill(&slow).await;
    let backup = StoredBackup::new(&lost, "repository");
    backup.take(&lost).await;
    // The download of a named pipe never ends.
    let part = backup.directory.join(&backup.newest_chain("slow").await[1]);
    fs::rename(&part, lost.path("part")).unwrap();
    assert!(Command::new("mkfifo").arg(&part).status().unwrap().success());

    let restore = || backup.restore_into(&cluster).arg("--transfer=resumed");
    let staged = async || {
        transfers(&cluster, "resumed")
            .await
            .iter()
            .filter(|transfer| transfer.committed.is_none())
            .count()
    };
    let start = async || {
        let running = restore().spawn();
        running
            .wait_for(|report: &RestoreReport| (report.total, report.restored) == (2, 1))
            .await;
        eventually(async || {
            ensure!(staged().await == 1, "nothing is staged");
            Ok(())
        })
        .await;
        running
    };
    assert_eq!(start().await.terminate(), Some(1));
    assert_eq!(staged().await, 0);
    drop(start().await);
    let aborted = Kvbackup::new("abort")
        .arg("resumed")
        .args(cluster.flags(Role::Transfer))
        .succeed()
        .await;
    assert!(aborted.contains("Dropped 1") && staged().await == 0, "{aborted}");
    drop(start().await);
    assert_eq!(cluster.tenant_names().await, ["quick"]);

    let quick = cluster.create_tenant(0, "quick").await;
    put(&quick, "after", "kept").await;
    fs::rename(lost.path("part"), &part).unwrap();
    let report = backup.report(restore(), 0).await;
    assert_eq!((report.restored, report.records), (2, 7));
    assert_eq!(records(&quick).await.len(), 2);
    assert_eq!(records(&cluster.create_tenant(0, "slow").await).await, records(&slow).await);
}

#[tokio::test]
async fn repeated_restore_leaves_later_tenants_alone() {
    let cluster = Cluster::start(1, 1).await;
    put(&cluster.create_tenant(0, "acme").await, "key", "value").await;
    let backup = StoredBackup::new(&cluster, "repository");
    backup.take(&cluster).await;
    let overwrite = format!("--overwrite={}", cluster.id);
    let restore = || backup.restore_into(&cluster).args([&overwrite, "--transfer=repeated"]);
    backup.report(restore(), 0).await;

    let later = cluster.create_tenant(0, "later").await;
    let emptied = cluster.create_tenant(0, "emptied").await;
    put(&emptied, "key", "value").await;
    backup.take(&cluster).await;
    put(&later, "key", "kept").await;
    emptied.delete("key").await.unwrap();
    // With another argument, only the commits tell that the restore has run, as for one of an earlier release.
    for repeated in [restore(), restore().arg(format!("--cluster-id={}", cluster.id))] {
        let report = backup.report(repeated, 0).await;
        assert_eq!((report.total, report.restored), (1, 1));
    }
    assert_eq!((records(&later).await.len(), records(&emptied).await.len()), (1, 0));
}

#[tokio::test]
async fn replaced_records_are_not_restored_as_the_newest() {
    let (lost, cluster) = tokio::join!(Cluster::start(1, 1), Cluster::start(1, 1));
    for name in ["intact", "replaced"] {
        put(&lost.create_tenant(0, name).await, "key", "value").await;
    }
    let backup = StoredBackup::new(&lost, "repository");
    backup.take(&lost).await;
    let point = clock::format(backup.open().await.catalog.select("replaced", None).unwrap().point_ms());
    lost.delete_tenant(0, "replaced").await;
    lost.create_tenant(0, "replaced").await;
    backup.take(&lost).await;
    fs::remove_file(backup.directory.join(&backup.newest_chain("replaced").await[0])).unwrap();

    let report = backup.refused(backup.restore_into(&cluster), FailureReason::NoBackup, &point).await;
    assert_eq!((report.total, report.restored), (2, 1));
    assert_eq!(cluster.tenant_names().await, ["intact"]);
    let earlier = backup.restore_into(&cluster).args(["--tenant=replaced", "--time", &point]);
    assert_eq!(backup.report(earlier, 0).await.records, 1);
}

#[tokio::test]
async fn restore_after_a_loss_of_data_names_the_last_point_before_it() {
    let cluster = Cluster::start(1, 1).await;
    put(&cluster.create_tenant(0, "acme").await, "key", "value").await;
    let backup = StoredBackup::new(&cluster, "repository");
    let time = backup.take(&cluster).await;
    let point = time.strip_prefix("--time=").unwrap();
    // The agent starts a new timeline if its newest one has no increment.
    cluster.delete_tenant(0, "acme").await;
    let mut timeline = backup.open().await.catalog.timelines[0].timeline.clone();
    timeline.started_ms += 1;
    backup
        .open()
        .await
        .source
        .repository
        .mark(&format!("{timeline}/unknown"))
        .await
        .unwrap();
    backup.take(&cluster).await;
    let restore = || backup.restore_into(&cluster);
    backup.refused(restore(), FailureReason::NoBackup, point).await;

    let acme = cluster.create_tenant(0, "acme").await;
    let refilled = cluster.create_tenant(0, "refilled").await;
    backup.take(&cluster).await;
    backup.refused(restore(), FailureReason::PointNotCovered, point).await;
    put(&refilled, "key", "value").await;
    backup.take(&cluster).await;
    let overwrite = || restore().arg(format!("--overwrite={}", cluster.id));
    backup.refused(overwrite(), FailureReason::PointNotCovered, point).await;
    backup.report(overwrite().arg("--tenant=refilled"), 0).await;
    assert_eq!(records(&refilled).await.len(), 1);
    backup.report(restore().arg(&time), 0).await;
    assert_eq!(records(&acme).await.len(), 1);
}

#[tokio::test]
async fn export_can_be_imported_and_has_no_end_line_if_the_chain_is_damaged() {
    let cluster = Cluster::start(1, 1).await;
    let acme = cluster.create_tenant(0, "acme").await;
    let copy = cluster.create_tenant(0, "copy").await;
    let backup = StoredBackup::new(&cluster, "repository");
    fill(&acme).await;
    backup.take(&cluster).await;
    let export = || backup.command("export").arg("--tenant=acme");

    let rest = Rest::new(&cluster, 0, "copy").await;
    let lines = export().succeed().await;
    let reply = rest.send(Method::POST, "import", "application/x-ndjson", lines.as_bytes()).await;
    let summary: Value = serde_json::from_str(&reply.body).unwrap();
    assert_eq!((&summary["imported"], &summary["end_seen"]), (&json!(6), &json!(true)), "{summary}");
    for (original, imported) in records(&acme).await.into_iter().zip(records(&copy).await) {
        let content = |record: kvfleet_client::data::Record| (record.key, record.kind, record.value, record.meta, record.expires_at);
        assert_eq!(content(original), content(imported));
    }

    let part = &backup.newest_chain("acme").await[1];
    fs::remove_file(backup.directory.join(part)).unwrap();
    let outcome = export().output().await;
    assert!(
        outcome.code == Some(3) && outcome.stderr.contains(part) && !outcome.stdout.contains("\"end\""),
        "{outcome:?}"
    );
}
