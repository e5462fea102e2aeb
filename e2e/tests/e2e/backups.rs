//! The conditions of a KvBackup, with a real agent, drill and bucket. The guides in `guides.rs` test restores.

use std::time::{Duration, Instant};

use anyhow::Result;
use kvfleet_e2e::{
    age::Key,
    bucket::Bucket,
    manifest,
    namespace::{Namespace, TIMEOUT},
    probe,
    process::PodProcess,
    wait,
};
use serde_json::json;

const BACKUP: &str = "kvbackup/prod";
const MAX_LAG: Duration = Duration::from_secs(8);
/// The time after `maxLag` within which the status must report a stopped backup.
const REPORT_DELAY: Duration = Duration::from_secs(30);
/// Longer than the operator's poll interval, so that the status is computed again.
const OBSERVATION: Duration = Duration::from_secs(7);

/// Stops a process and writes a record. Checks that the backup is not current from then on, and returns the last reason.
fn stop_and_write(namespace: &Namespace, process: &PodProcess, write: impl FnOnce() -> Result<()>) -> Result<String> {
    namespace.await_condition(BACKUP, "Current", "True")?;
    process.signal("STOP")?;
    write()?;
    wait::measured_true("the backup is not current", MAX_LAG + REPORT_DELAY, || {
        namespace.condition(BACKUP, "Current", "False")
    })?;
    let start = Instant::now();
    wait::until_true("the status is computed again", TIMEOUT, || {
        let is_reported = namespace.condition(BACKUP, "Current", "False")? && namespace.condition(BACKUP, "Ready", "False")?;
        assert!(is_reported, "the backup is shown as current while {process:?} is stopped");
        Ok(start.elapsed() > OBSERVATION)
    })?;
    assert_ne!(namespace.field(BACKUP, ".status.behindSince")?, "");
    namespace.reason(BACKUP, "Current")
}

#[test]
fn drill_passes_and_a_stopped_backup_is_not_current() -> Result<()> {
    let bucket = Bucket::start()?;
    let namespace = Namespace::new("backup")?;
    namespace.check(|| {
        let (probe, acme) = probe::deploy(&namespace, "prod", 1, "")?;
        let put = |key: &str| {
            assert_eq!(probe.key(&acme, "PUT", key, &["--body", key])?.status, 201);
            Ok(())
        };
        ["a", "b", "c"].into_iter().try_for_each(put)?;
        let spec = json!({
            "clusterRef": { "name": "prod" }, "interval": "1s", "maxLag": format!("{}s", MAX_LAG.as_secs()),
            "repository": bucket.repository(&namespace)?, "encryption": Key::generate()?.encryption(&namespace)?,
        });
        namespace.apply(&manifest::resource("KvBackup", "prod", &spec))?;
        namespace.await_condition(BACKUP, "Current", "True")?;
        namespace.await_condition(BACKUP, "Verified", "True")?;
        assert_eq!(namespace.field(BACKUP, ".status.lastDrill.records")?, "3");

        let pod = namespace.field_of_pods(
            "app.kubernetes.io/name=kvbackup,app.kubernetes.io/component=backup",
            ".metadata.name",
        )?;
        let agent = PodProcess::find(&namespace.name, &pod, "kvbackup")?;
        assert_eq!(stop_and_write(&namespace, &agent, || put("d"))?, "AgentSilent");
        agent.signal("CONT")?;

        let server = bucket.server()?;
        let reason = stop_and_write(&namespace, &server, || put("e"))?;
        assert!(["Behind", "RepositoryUnreachable"].contains(&reason.as_str()), "{reason}");
        server.signal("CONT")?;
        namespace.ready(BACKUP)
    });
    Ok(())
}
