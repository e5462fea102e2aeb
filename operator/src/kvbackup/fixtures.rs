//! Test fixtures for the code that runs kvbackup.

use std::borrow::Cow;

use kvfleet_crds::{KvBackup, KvCluster};

use super::workload::{Component, Workload};
use crate::{config::Config, runtime::apply::controller_of};

pub const BUCKET: &str = "repository: {s3: {bucket: backups, path: prod, credentialsSecret: s3}}";

/// A formed cluster. `spec` holds the fields other than `storage`, as YAML flow entries.
pub fn cluster(spec: &str) -> KvCluster {
    let text = format!(
        "metadata: {{name: prod, namespace: storage, uid: cluster-uid}}\nspec: {{storage: {{size: 1Gi}}, {spec}}}\n\
         status: {{clusterId: 7b0c0000-0000-4000-8000-000000000001, shards: [{{index: 0, formation: Formed, image: 'example.org/kvnode:0.9'}}]}}"
    );
    serde_yaml::from_str(&text).unwrap()
}

/// `spec` holds the fields other than `clusterRef`, as YAML flow entries.
pub fn backup(spec: &str) -> KvBackup {
    let text = format!(
        "metadata: {{name: daily, namespace: storage, uid: backup-uid, generation: 1}}\nspec: {{clusterRef: {{name: prod}}, {spec}}}"
    );
    serde_yaml::from_str(&text).unwrap()
}

pub fn workload<'a>(component: Component, backup: &'a KvBackup, cluster: &'a KvCluster, config: &'a Config) -> Workload<'a> {
    Workload {
        component,
        owner: controller_of(backup).unwrap(),
        cluster,
        repository: &backup.spec.repository,
        settings: Cow::Borrowed(&backup.spec.pod),
        certificate_secret: Some("prod-transfer-tls".to_owned()),
        identity_secret: backup.spec.encryption.as_ref().and_then(|keys| keys.identity_secret.as_deref()),
        limit_ranges: &[],
        config,
    }
}
