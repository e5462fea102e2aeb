//! Mounts the Secrets of `spec.otlp` into a member's pod.

use k8s_openapi::api::core::v1::{KeyToPath, SecretVolumeSource, Volume, VolumeMount};
use kvfleet_crds::KvClusterSpec;

use super::security;

/// One key of a Secret that the user provides.
pub(super) struct SecretFile<'a> {
    volume: &'static str,
    secret: &'a str,
    key: &'static str,
}

impl<'a> SecretFile<'a> {
    pub(super) fn ca(spec: &'a KvClusterSpec) -> Option<Self> {
        Some(SecretFile {
            volume: "otlp-ca",
            secret: spec.otlp.as_ref()?.ca_secret_name.as_ref()?,
            key: "ca.crt",
        })
    }

    pub(super) fn headers(spec: &'a KvClusterSpec) -> Option<Self> {
        Some(SecretFile {
            volume: "otlp-headers",
            secret: spec.otlp.as_ref()?.headers_secret_name.as_ref()?,
            key: "headers",
        })
    }

    pub(super) fn path(&self) -> String {
        format!("{}/{}", self.directory(), self.key)
    }

    fn directory(&self) -> String {
        format!("/etc/kvnode-{}", self.volume)
    }
}

fn files(spec: &KvClusterSpec) -> impl Iterator<Item = SecretFile<'_>> {
    SecretFile::ca(spec).into_iter().chain(SecretFile::headers(spec))
}

pub(super) fn mounts(spec: &KvClusterSpec) -> impl Iterator<Item = VolumeMount> {
    files(spec).map(|file| VolumeMount {
        name: file.volume.to_owned(),
        mount_path: file.directory(),
        read_only: Some(true),
        ..VolumeMount::default()
    })
}

/// The volumes are optional: a missing Secret stops the telemetry, not the member.
pub(super) fn volumes(spec: &KvClusterSpec) -> impl Iterator<Item = Volume> {
    files(spec).map(|file| Volume {
        name: file.volume.to_owned(),
        secret: Some(SecretVolumeSource {
            secret_name: Some(file.secret.to_owned()),
            default_mode: Some(security::secret_mode(spec)),
            items: Some(vec![KeyToPath {
                key: file.key.to_owned(),
                path: file.key.to_owned(),
                mode: None,
            }]),
            optional: Some(true),
        }),
        ..Volume::default()
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::{config_map, network_policy, pod};
    use crate::cluster::{
        fixtures::{config, observed},
        validate::validate,
    };

    /// The configuration file, the pod template and the egress rules.
    fn built(fields: &str) -> (Value, Value, Value) {
        let validated = validate(&observed(&format!("{{storage: {{size: 1Gi}}, {fields}}}")), &config()).unwrap();
        let file = serde_json::from_str(&config_map::build(&validated).data.unwrap()["node.yaml"]).unwrap();
        let egress = network_policy::build(&validated).unwrap().spec.unwrap().egress;
        (file, json!(pod::build(&validated, "config")), json!(egress))
    }

    #[test]
    fn plain_endpoint_adds_one_setting_and_opens_its_port() {
        let (mut file, pod, egress) = built("");
        assert_eq!(egress.as_array().unwrap().len(), 2);
        let (with_file, with_pod, with_egress) = built("otlp: {endpoint: 'http://collector.monitoring:4318'}");
        file["otlpEndpoint"] = json!("http://collector.monitoring:4318");
        assert_eq!(with_file, file);
        assert_eq!(with_pod["spec"], pod["spec"]);
        assert_ne!(with_pod["metadata"], pod["metadata"], "the members must restart to read it");
        assert_eq!(with_egress[2], json!({"ports": [{"port": 4318, "protocol": "TCP"}]}));
    }

    #[test]
    fn secrets_are_mounted_at_configured_paths() {
        let (file, pod, egress) = built(
            "otlp: {endpoint: 'https://[fd00::1]:443/otlp', caSecretName: trust, headersSecretName: auth}, \
             networkPolicy: {otlpTo: [{ipBlock: {cidr: 'fd00::/64'}}]}",
        );
        let named = |list: &Value, name: &Value| list.as_array().unwrap().iter().find(|item| item["name"] == *name).unwrap().clone();
        for (setting, volume, secret) in [("otlpCaFile", "otlp-ca", "trust"), ("otlpHeadersFile", "otlp-headers", "auth")] {
            let source = &named(&pod["spec"]["volumes"], &json!(volume))["secret"];
            let mount = named(&pod["spec"]["containers"][0]["volumeMounts"], &json!(volume));
            let path = [&mount["mountPath"], &source["items"][0]["path"]].map(|part| part.as_str().unwrap());
            assert_eq!(file[setting], path.join("/"));
            assert_eq!((&source["secretName"], &source["optional"]), (&json!(secret), &json!(true)));
        }
        let expected = json!({"to": [{"ipBlock": {"cidr": "fd00::/64"}}], "ports": [{"port": 443, "protocol": "TCP"}]});
        assert_eq!(egress[2], expected);
    }
}
