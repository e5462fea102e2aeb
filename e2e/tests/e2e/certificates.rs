//! The expiry and the renewal of a user's certificate for the data port.

use std::time::Duration;

use anyhow::Result;
use kvfleet_e2e::{
    manifest,
    namespace::{Namespace, TIMEOUT},
    probe::{Bearer, Credentials, Probe},
    wait,
};
use kvfleet_identity::Authority;
use serde_json::json;

const CLUSTER: &str = "kvcluster/secure";
const DAY: Duration = Duration::from_hours(24);
/// Long enough for the members to load the certificate before it expires. It warns for the last 10 s.
const SHORT_VALIDITY: Duration = Duration::from_secs(40);

fn write_certificate(namespace: &Namespace, authority: &Authority, secret: &str, validity: Duration) -> Result<()> {
    let pair = authority.issue("kvfleet://user/data", &[format!("secure.{}.svc", namespace.name)], Some(validity))?;
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": { "name": secret }, "type": "kubernetes.io/tls",
        "stringData": { "tls.crt": pair.certificate, "tls.key": pair.key, "ca.crt": authority.pair().certificate },
    });
    namespace.apply(&secret.to_string())
}

#[test]
fn expiry_is_announced_and_named_and_a_renewal_repairs_it() -> Result<()> {
    let namespace = Namespace::new("expiry")?;
    let authority = Authority::create("user", Some(DAY * 365))?;
    write_certificate(&namespace, &authority, "first", DAY)?;
    namespace.apply(&manifest::cluster_with("secure", 3, "  tls: {mode: Required, secretName: first}"))?;
    namespace.apply(&manifest::tenant("acme", "secure", ""))?;
    namespace.ready(CLUSTER)?;
    namespace.ready("tenant/acme")?;

    let acme = Credentials::of(&namespace, "acme")?;
    let probe = Probe::start_with_account(&namespace, "secure")?;
    let put = |key: &str| probe.curl(Bearer::Token(&acme.token), "PUT", &format!("{}/keys/{key}", acme.endpoint), "1");
    assert_eq!(put("before")?.status, 201);
    assert_eq!(namespace.reason(CLUSTER, "CertificateExpiring")?, "");

    // An edit of the spec makes the operator read the Secret at once.
    write_certificate(&namespace, &authority, "short", SHORT_VALIDITY)?;
    namespace.patch(CLUSTER, r#"{"spec":{"tls":{"secretName":"short"}}}"#)?;
    namespace.await_reason(CLUSTER, "CertificateExpiring", "CertificateExpiring", TIMEOUT)?;
    assert!(namespace.condition(CLUSTER, "Ready", "True")?, "a warning leaves Ready alone");

    let named = format!("the Secret short expired at {}", namespace.field(CLUSTER, ".status.tls.expiresAt")?);
    wait::until_true("the expiry is the cause of the outage", TIMEOUT, || {
        let conditions = namespace.field(CLUSTER, ".status.conditions")?;
        assert!(
            !conditions.contains("rebuild") && !conditions.contains("QuorumLost"),
            "{conditions}"
        );
        assert!(conditions.contains(&named) || !conditions.contains("Reconciling"), "{conditions}");
        Ok(namespace.reason(CLUSTER, "Available")? == "CertificateExpired")
    })?;
    let ready = namespace.await_reason(CLUSTER, "Ready", "CertificateExpired", TIMEOUT)?;
    assert!(
        ready.message.contains(&named) && ready.message.contains("renewed certificate"),
        "{ready:?}"
    );

    write_certificate(&namespace, &authority, "short", DAY)?;
    namespace.ready(CLUSTER)?;
    assert_eq!(namespace.reason(CLUSTER, "CertificateExpiring")?, "");
    assert_eq!(put("after")?.status, 201);

    let selector = "--field-selector=type=Warning,involvedObject.kind=KvCluster";
    let warnings = namespace.kubectl(&["get", "events", selector, "-o", "jsonpath={.items[*].reason}"])?;
    assert!(warnings.contains("CertificateExpiring CertificateExpired"), "{warnings}");
    assert!(!warnings.contains("QuorumLost"), "{warnings}");
    Ok(())
}
