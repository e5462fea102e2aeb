//! `kvbackup drill`.

use std::{fs, process::Command};

use kvfleet_api::backup::{ENTRY_PREFIX, FailureReason, IncrementRequest, RestoreReport};
use kvfleet_backup::repository::{IncrementWriter, keys::Recipients, names::Ending};
use kvfleet_identity::Role;

use crate::harness::{Cluster, Kvbackup, StoredBackup, kvnode, put};

fn drill(backup: &StoredBackup, scratch: &Cluster) -> Kvbackup {
    backup.command("drill").args(scratch.flags(Role::Operator))
}

/// Returns the time of the newest point of a tenant that a drill has verified.
async fn verified_ms(backup: &StoredBackup, tenant: &str) -> Option<u64> {
    let backup = backup.open().await;
    let fulls = backup.catalog.histories(tenant).flat_map(|history| history.tenant().fulls.values());
    fulls.filter_map(|full| Some(full.verified?.time_ms)).max()
}

/// Stores the shard's next increment after `edit` has changed its text, and returns its time. Unlike those of the agent, it overlaps with
/// no other.
async fn store_increment(backup: &StoredBackup, cluster: &Cluster, ending: Ending, edit: impl FnOnce(String) -> String) -> u64 {
    let members = cluster.discover(Role::Backup).await;
    let backup = backup.open().await;
    let index = &backup.catalog.timelines[0];
    let ids = index.tenants.keys().map(|key| key.id);
    let request = IncrementRequest {
        from: index.position().unwrap(),
        fingerprints: ids.filter(|_| ending == Ending::Checked).collect(),
        ..IncrementRequest::default()
    };
    let mut stream = members.shard(0).increment(&request).await.unwrap();
    let mut text = Vec::new();
    while let Some(chunk) = stream.next().await.unwrap() {
        text.extend(chunk);
    }
    let repository = &backup.source.repository;
    let begin = stream.begin();
    let mut writer = IncrementWriter::new(repository, &index.timeline, &Recipients::default(), None, begin).unwrap();
    writer.write(edit(String::from_utf8(text).unwrap()).as_bytes()).await.unwrap();
    writer.finish(!request.fingerprints.is_empty()).await.unwrap();
    begin.read_at_ms
}

#[tokio::test]
async fn drill_with_its_own_member_verifies_each_tenant_and_leaves_no_files() {
    let cluster = Cluster::start(1, 1).await;
    for name in ["acme", "globex"] {
        put(&cluster.create_tenant(0, name).await, "key", "value").await;
    }
    let backup = StoredBackup::new(&cluster, "repository");
    backup.take(&cluster).await;
    cluster.create_tenant(0, "too-new").await;
    let point_ms = store_increment(&backup, &cluster, Ending::Checked, |text| text).await;
    let temp = cluster.path("temp");
    fs::create_dir(&temp).unwrap();
    let drill = |program| backup.command("drill").arg("--kvnode").arg(program).arg("--temp-dir").arg(&temp);

    backup
        .refused(drill(cluster.path("missing")), FailureReason::InvalidArgument, "--kvnode")
        .await;
    let report = backup.report(drill(kvnode()), 0).await;
    // The total includes the tenant that has no recovery point yet.
    assert_eq!((report.total, report.restored, report.records), (3, 2, 2));
    for name in ["acme", "globex"] {
        assert_eq!(verified_ms(&backup, name).await, Some(point_ms));
    }
    assert_eq!(fs::read_dir(&temp).unwrap().count(), 0);

    // The download of a named pipe never ends.
    let part = backup.directory.join(&backup.newest_chain("globex").await[1]);
    fs::remove_file(&part).unwrap();
    assert!(Command::new("mkfifo").arg(&part).status().unwrap().success());
    let mut running = drill(kvnode()).spawn();
    running.wait_for(|report: &RestoreReport| report.restored == 1).await;
    assert_eq!((running.terminate(), fs::read_dir(&temp).unwrap().count()), (Some(1), 0));
}

#[tokio::test]
async fn each_flipped_cut_or_missing_object_of_a_chain_fails_the_drill() {
    let (cluster, scratch) = tokio::join!(Cluster::start(1, 1), Cluster::start(1, 1));
    let acme = cluster.create_tenant(0, "acme").await;
    let backup = StoredBackup::new(&cluster, "repository");
    put(&cluster.create_tenant(0, "globex").await, "key", "value").await;
    put(&acme, "copied", "value").await;
    backup.take(&cluster).await;
    put(&acme, "before the fingerprint", "value").await;
    store_increment(&backup, &cluster, Ending::Point, |text| text).await;
    put(&acme, "with the fingerprint", "value").await;
    let checked_ms = store_increment(&backup, &cluster, Ending::Checked, |text| text).await;
    for key in ["after the fingerprint", "newest"] {
        put(&acme, key, "value").await;
        store_increment(&backup, &cluster, Ending::Point, |text| text).await;
    }

    let objects = backup.newest_chain("acme").await;
    assert!(objects.len() >= 6, "{objects:?}");
    for (number, object) in objects.iter().enumerate() {
        let path = backup.directory.join(object);
        let content = fs::read(&path).unwrap();
        let mut flipped = content.clone();
        flipped[content.len() / 2] ^= 1;
        for damaged in [&flipped[..], &content[..content.len() - 1]] {
            fs::write(&path, damaged).unwrap();
            backup.refused(drill(&backup, &scratch), FailureReason::Damaged, object).await;
        }
        // Without its last object, a chain is an intact one with an older point.
        if number + 1 < objects.len() {
            fs::remove_file(&path).unwrap();
            backup.refused(drill(&backup, &scratch), FailureReason::Damaged, "is missing").await;
        }
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, content).unwrap();
        assert_eq!(verified_ms(&backup, "acme").await, None, "{object}");
    }
    assert_eq!(backup.report(drill(&backup, &scratch), 0).await.restored, 2);
    assert_eq!(verified_ms(&backup, "acme").await, Some(checked_ms));
    assert!(scratch.tenant_names().await.is_empty());
}

#[tokio::test]
async fn increment_that_lacks_a_key_fails_the_drill() {
    let (cluster, scratch) = tokio::join!(Cluster::start(1, 1), Cluster::start(1, 1));
    let acme = cluster.create_tenant(0, "acme").await;
    let backup = StoredBackup::new(&cluster, "repository");
    put(&acme, "key", "value").await;
    backup.take(&cluster).await;
    put(&acme, "key", "value").await;
    let without_entry = |text: String| {
        let kept: String = text.split_inclusive('\n').filter(|line| !line.starts_with(ENTRY_PREFIX)).collect();
        kept.replace("\"entries\":1", "\"entries\":0")
    };
    store_increment(&backup, &cluster, Ending::Checked, without_entry).await;
    backup
        .refused(drill(&backup, &scratch), FailureReason::Damaged, "the objects of its chain have")
        .await;
    assert_eq!(verified_ms(&backup, "acme").await, None);
}

#[tokio::test]
async fn tenant_without_a_fingerprint_is_restored_but_not_marked() {
    let (cluster, scratch) = tokio::join!(Cluster::start(1, 1), Cluster::start(1, 1));
    let acme = cluster.create_tenant(0, "acme").await;
    let backup = StoredBackup::new(&cluster, "repository");
    backup.take(&cluster).await;
    put(&acme, "key", "value").await;
    store_increment(&backup, &cluster, Ending::Point, |text| text).await;
    let newest = backup.directory.join(backup.newest_chain("acme").await.pop().unwrap());
    for object in fs::read_dir(newest.parent().unwrap()).unwrap().map(|entry| entry.unwrap().path()) {
        let name = object.to_str().unwrap();
        fs::rename(name, name.replace(".checked.", ".point.")).unwrap();
    }
    assert_eq!(backup.report(drill(&backup, &scratch), 0).await.records, 1);
    assert_eq!(verified_ms(&backup, "acme").await, None);
}

#[tokio::test]
async fn drill_refuses_a_member_with_real_data_and_a_backup_without_points() {
    let (cluster, scratch) = tokio::join!(Cluster::start(1, 1), Cluster::start(1, 1));
    let backup = StoredBackup::new(&cluster, "repository");
    backup.take(&cluster).await;
    assert_eq!(backup.report(drill(&backup, &scratch), 0).await.total, 0);
    backup
        .refused(drill(&backup, &cluster), FailureReason::InvalidArgument, &cluster.id)
        .await;

    cluster.create_tenant(0, "acme").await;
    store_increment(&backup, &cluster, Ending::Checked, |text| text).await;
    backup
        .refused(drill(&backup, &scratch), FailureReason::NoBackup, "nothing to restore")
        .await;

    backup.take(&cluster).await;
    let occupant = scratch.create_tenant(0, "acme").await;
    put(&occupant, "key", "value").await;
    backup
        .refused(drill(&backup, &scratch), FailureReason::TenantNotEmpty, "has tenants")
        .await;
    assert!(occupant.get("key").await.unwrap().is_some());
}
