//! Translates a repository in an object store into the flags and variables of kvbackup.

use k8s_openapi::api::core::v1::{EnvVar, EnvVarSource, SecretKeySelector};
use kvfleet_crds::backup::{Addressing, CaBundle, Proxy, Repository};

/// The metadata services of the clouds, which respond only to the pod or its node.
const NEVER_PROXIED: &str = "169.254.0.0/16,fd00:ec2::/32,metadata.google.internal";
/// The key of a Secret, and whether it is optional.
type SecretKey = (&'static str, Option<bool>);

pub struct Bucket<'a> {
    pub url: String,
    /// The `--s3-` spelling of a shared flag also works with the image of an earlier release.
    pub flags: Vec<(&'static str, Option<&'a str>)>,
    pub ca_bundle: Option<&'a CaBundle>,
    pub workload_identity: bool,
    pub credentials: Vec<EnvVar>,
}

pub fn of(repository: &Repository) -> Option<Bucket<'_>> {
    if let Some(azure) = &repository.azure {
        let keys = [("AZURE_STORAGE_KEY", Some(true)), ("AZURE_STORAGE_SAS_TOKEN", Some(true))];
        return Some(Bucket {
            url: azure.url(),
            flags: vec![("endpoint", azure.endpoint.as_deref()), ("azure-account", Some(&azure.account))],
            ca_bundle: azure.ca_bundle.as_ref(),
            workload_identity: azure.workload_identity,
            credentials: credentials(azure.credentials_secret.as_deref(), &keys),
        });
    }

    if let Some(gcs) = &repository.gcs {
        return Some(Bucket {
            url: gcs.url(),
            flags: vec![("endpoint", gcs.endpoint.as_deref())],
            ca_bundle: gcs.ca_bundle.as_ref(),
            workload_identity: gcs.workload_identity,
            credentials: credentials(gcs.credentials_secret.as_deref(), &[("GOOGLE_SERVICE_ACCOUNT_KEY", None)]),
        });
    }

    let s3 = repository.s3.as_ref()?;
    let addressing = s3.addressing.map(|addressing| match addressing {
        Addressing::Path => "path",
        Addressing::VirtualHosted => "virtual-hosted",
    });
    let encryption = s3.server_side_encryption.as_ref();
    let keys = [
        ("AWS_ACCESS_KEY_ID", None),
        ("AWS_SECRET_ACCESS_KEY", None),
        ("AWS_SESSION_TOKEN", Some(true)),
    ];
    Some(Bucket {
        url: s3.url(),
        flags: vec![
            ("s3-endpoint", s3.endpoint.as_deref()),
            ("s3-region", s3.region.as_deref()),
            ("s3-addressing", addressing),
            ("s3-encryption", encryption.map(|encryption| encryption.algorithm.as_str())),
            ("s3-kms-key-id", encryption.and_then(|encryption| encryption.kms_key_id.as_deref())),
        ],
        ca_bundle: s3.ca_bundle.as_ref(),
        workload_identity: s3.workload_identity,
        credentials: credentials(s3.credentials_secret.as_deref(), &keys),
    })
}

pub fn proxy_variables(proxy: &Proxy) -> [EnvVar; 3] {
    let url = |name| match &proxy.url_secret {
        Some(secret) => from_secret(name, secret, "HTTPS_PROXY", None),
        None => variable(name, proxy.url.as_deref().unwrap_or_default()),
    };
    let direct: Vec<_> = [NEVER_PROXIED].into_iter().chain(proxy.no_proxy.as_deref()).collect();
    [url("HTTPS_PROXY"), url("HTTP_PROXY"), variable("NO_PROXY", &direct.join(","))]
}

pub fn variable(name: &str, value: &str) -> EnvVar {
    EnvVar {
        name: name.to_owned(),
        // The kubelet would replace `$(NAME)` with a credential.
        value: Some(value.replace('$', "$$")),
        value_from: None,
    }
}

fn credentials(secret: Option<&str>, keys: &[SecretKey]) -> Vec<EnvVar> {
    keys.iter()
        .filter_map(|(key, optional)| Some(from_secret(key, secret?, key, *optional)))
        .collect()
}

fn from_secret(name: &str, secret: &str, key: &str, optional: Option<bool>) -> EnvVar {
    EnvVar {
        name: name.to_owned(),
        value: None,
        value_from: Some(EnvVarSource {
            secret_key_ref: Some(SecretKeySelector {
                name: secret.to_owned(),
                key: key.to_owned(),
                optional,
            }),
            ..EnvVarSource::default()
        }),
    }
}
