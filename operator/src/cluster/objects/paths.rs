//! Paths in a member's container, shared by the pod's mounts and the configuration file.

pub(super) const CONFIG_DIR: &str = "/etc/kvnode";
/// The name of the configuration file, and its key in the ConfigMap.
pub(super) const CONFIG_FILE: &str = "node.yaml";
pub(super) const DATA_DIR: &str = "/var/lib/kvnode";
pub(super) const TLS_DIR: &str = "/etc/kvnode-tls";
pub(super) const JWT_DIR: &str = "/etc/kvnode-jwt";
pub(super) const JWKS: &str = "jwks.json";
