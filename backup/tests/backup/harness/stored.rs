//! A backup of a cluster in a directory, and the commands that read it.

use std::{fs, path::PathBuf};

use kvfleet_api::backup::{EXIT_REFUSED, FailureReason, RestoreReport};
use kvfleet_backup::{
    clock,
    merge::Source,
    recovery::Backup,
    repository::{keys::Identities, manifest},
};
use kvfleet_client::data::{Client, ExportOptions, Record};
use kvfleet_identity::Role;

use super::{Cluster, Kvbackup, open_repository};

pub struct StoredBackup {
    pub directory: PathBuf,
    report_file: PathBuf,
}

impl StoredBackup {
    /// Names a directory that lives as long as `cluster`.
    pub fn new(cluster: &Cluster, name: &str) -> Self {
        StoredBackup {
            directory: cluster.path(name),
            report_file: cluster.path(&format!("{name}-report.json")),
        }
    }

    pub fn command(&self, subcommand: &str) -> Kvbackup {
        Kvbackup::new(subcommand).repository(&self.directory)
    }

    /// Runs the agent once. Returns a `--time` flag that selects the new recovery point.
    pub async fn take(&self, cluster: &Cluster) -> String {
        self.command("run").arg("--once").args(cluster.flags(Role::Backup)).succeed().await;
        let backup = self.open().await;
        let increments = backup.catalog.timelines.iter().flat_map(|index| &index.increments);
        format!(
            "--time={}",
            clock::format(increments.map(|point| point.id.read_at_ms).max().unwrap())
        )
    }

    pub fn restore_into(&self, cluster: &Cluster) -> Kvbackup {
        self.command("restore").args(cluster.flags(Role::Transfer))
    }

    /// Runs a restore or a drill, asserts its exit code, and returns its report.
    pub async fn report(&self, command: Kvbackup, code: u8) -> RestoreReport {
        let stderr = command.arg("--report-file").arg(&self.report_file).fail(code).await;
        let report: RestoreReport = serde_json::from_slice(&fs::read(&self.report_file).unwrap()).unwrap();
        assert!(report.finished && report.failures.is_empty() == (code == 0), "{report:?}\n{stderr}");
        report
    }

    /// Asserts that a restore or a drill is refused for a reason, with a message that contains `text`.
    pub async fn refused(&self, command: Kvbackup, reason: FailureReason, text: &str) -> RestoreReport {
        let code = if reason == FailureReason::InvalidArgument {
            2
        } else {
            EXIT_REFUSED
        };
        let report = self.report(command, code).await;
        let failure = &report.failures[0];
        assert!(
            failure.reason == reason && failure.message.contains(text),
            "expected {text}: {report:?}"
        );
        report
    }

    pub async fn open(&self) -> Backup {
        let source = Source::new(open_repository(&self.directory).unwrap(), Identities::default());
        Backup::open(source, &Default::default(), &Default::default()).await.unwrap()
    }

    /// Returns the objects of a tenant's newest chain: the manifest, the parts of the full copy, and those of the increments.
    pub async fn newest_chain(&self, tenant: &str) -> Vec<String> {
        let backup = self.open().await;
        let chain = backup.catalog.select(tenant, None).unwrap();
        let mut parts = manifest::parts(&backup.source.repository, &chain.manifest_name()).await.unwrap();
        parts.extend(
            chain
                .increments
                .iter()
                .flat_map(|increment| increment.parts(chain.timeline(), chain.tenant)),
        );
        [chain.manifest_name()]
            .into_iter()
            .chain(parts.into_iter().map(|part| part.name))
            .collect()
    }
}

/// Returns all records of a tenant, with their revisions and times.
pub async fn records(client: &Client) -> Vec<Record> {
    let mut export = client.export_records(ExportOptions::default());
    let mut records = Vec::new();
    while let Some(record) = export.next().await.unwrap() {
        records.push(record);
    }
    records
}
