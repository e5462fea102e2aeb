//! Tests user-provided CAs, created with `openssl`.

use std::{path::Path, process::Command, time::Duration};

use anyhow::{Context, Result, ensure};
use base64::{Engine, prelude::BASE64_STANDARD};
use futures::future::try_join_all;
use kvfleet_identity::{Authority, Pair, Role};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    convergence::converged,
    harness::Fleet,
    objects::{JsonExt, SECRET},
    run::TestRun,
    simulator::{certificates::file, state::SimState},
};

const PKCS8: &str = "genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256";
const PKCS1: &str = "genrsa -traditional";
/// Writes an EC parameters block before the key.
const SEC1: &str = "ecparam -genkey -name prime256v1";
const DOMAIN_SUBJECT: &str = "-subj /DC=com/DC=example/CN=root";
const NAME_CONSTRAINED: &str = "-subj /CN=root -addext nameConstraints=critical,permitted;DNS:example.com";
const YEAR: Option<Duration> = Some(Duration::from_hours(24 * 365));

fn openssl(folder: &Path, arguments: &str) -> Result<String> {
    let output = Command::new("openssl").current_dir(folder).args(arguments.split(' ')).output();
    let output = output.context("openssl cannot be started")?;
    ensure!(
        output.status.success(),
        "openssl {arguments}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8(output.stdout)?)
}

fn create_ca(key_command: &str, options: &str) -> Result<Pair> {
    let folder = TempDir::new()?;
    let key = openssl(folder.path(), key_command)?;
    std::fs::write(folder.path().join("key"), &key)?;
    let certificate = openssl(
        folder.path(),
        &format!("req -x509 -key key -passin pass:secret -days 365 {options}"),
    )?;
    Ok(Pair { certificate, key })
}

#[test]
fn common_ca_formats_issue_certificates_that_rustls_and_openssl_accept() -> Result<()> {
    for (key_command, options) in [
        (PKCS1, "-subj /CN=root"),
        (SEC1, "-subj /CN=root"),
        ("ecparam -genkey -noout -name secp384r1", "-subj /CN=root"),
        ("genpkey -algorithm RSA", "-subj /CN=root"),
        ("genpkey -algorithm ED25519", "-subj /CN=root"),
        (PKCS8, DOMAIN_SUBJECT),
        (PKCS8, "-subj /O=example/OU=one/OU=two/CN=root/emailAddress=ca@example.com"),
        (PKCS8, "-multivalue-rdn -subj /O=example+CN=root"),
        (PKCS8, "-utf8 -subj /O=Müller/CN=根"),
    ] {
        let check = || {
            let ca = Authority::load(create_ca(key_command, options)?)?;
            ca.test_handshakes("id", &["*.prod-peers.storage.svc".to_owned()])?;
            let folder = TempDir::new()?;
            std::fs::write(folder.path().join("ca"), &ca.pair().certificate)?;
            std::fs::write(folder.path().join("leaf"), ca.issue("kvfleet://id/member", &[], YEAR)?.certificate)?;
            openssl(folder.path(), "verify -CAfile ca leaf")
        };
        check().with_context(|| format!("{key_command}, {options}"))?;
    }
    Ok(())
}

async fn write_pair(run: &TestRun<'_>, secret: &str, pair: &Pair) -> Result<()> {
    let data = json!({ "tls.crt": BASE64_STANDARD.encode(&pair.certificate), "tls.key": BASE64_STANDARD.encode(&pair.key) });
    run.edit(SECRET, secret, &json!({ "data": data })).await
}

fn trusts_only(state: &SimState, ca: &Pair) -> bool {
    let mut bundles = state.processes.values().map(|process| file(&process.certificates, "ca.crt"));
    bundles.all(|bundle| bundle == ca.certificate)
}

#[tokio::test]
#[ignore = "slow"]
async fn ca_is_rolled_out_only_if_it_works() -> Result<()> {
    let fleet = Fleet::start().await?;
    let run = TestRun::with_cluster(&fleet, 0).await?;
    let before = run.get(SECRET, "prod-peer-tls")?["data"].clone();
    for (key_command, options, cause) in [
        (PKCS8, NAME_CONSTRAINED, "NameConstraintViolation"),
        ("genrsa -aes128 -passout pass:secret", DOMAIN_SUBJECT, "is encrypted"),
        ("ecparam -genkey -name secp521r1", DOMAIN_SUBJECT, "unsupported type"),
        (PKCS8, "-subj /CN=root -addext keyUsage=digitalSignature", "is not a CA"),
        (
            PKCS8,
            "-subj /CN=root -addext nameConstraints=permitted;URI:.example.com",
            "TLS handshake",
        ),
    ] {
        write_pair(&run, "prod-ca", &create_ca(key_command, options)?).await?;
        run.wait_for(cause, &|state| state.cluster().at("/status/conditions").to_string().contains(cause))
            .await?;
        ensure!(
            run.get(SECRET, "prod-peer-tls")?["data"] == before,
            "{cause}: the CA was rolled out"
        );
    }
    for key_command in [PKCS1, SEC1] {
        let ca = create_ca(key_command, DOMAIN_SUBJECT)?;
        write_pair(&run, "prod-ca", &ca).await?;
        run.wait_for("the members use the new CA", &|state| trusts_only(state, &ca)).await?;
        run.wait_until(&converged).await?;
    }
    ensure!(run.state.borrow().starts == 3, "a member was restarted");
    Ok(())
}

/// Waits for `predicate` and discards violations, because members do not trust each other while TLS is broken.
async fn wait_for_mounted(run: &TestRun<'_>, predicate: impl Fn(&SimState) -> bool) -> Result<()> {
    let mut changes = run.state.subscribe();
    let result = tokio::time::timeout(crate::params::wait_timeout(), changes.wait_for(predicate)).await;
    drop(result.context("the members did not mount the expected certificates")??);
    run.state.send_modify(|state| state.violations.clear());
    Ok(())
}

/// Writes the TLS Secrets as an operator without the handshake test would leave them. Returns the old CA, which stays in `prod-ca`.
async fn roll_out_bad_ca(run: &TestRun<'_>, bundle_after: fn(&str, &str) -> String) -> Result<Pair> {
    let stored = run.get(SECRET, "prod-ca")?;
    let [certificate, key] = ["tls.crt", "tls.key"].map(|key| file(&stored["data"], key));
    let old = Pair { certificate, key };
    let bad = Authority::load(create_ca(PKCS8, NAME_CONSTRAINED)?)?;
    let id = run.state.borrow().cluster().text("/status/clusterId").to_owned();
    let bundle = BASE64_STANDARD.encode(bundle_after(&old.certificate, &bad.pair().certificate));
    for (secret, role, hosts) in [
        ("prod-peer-tls", Role::Member, vec![format!("*.prod-peers.{}.svc", run.namespace)]),
        ("prod-operator-tls", Role::Operator, Vec::new()),
    ] {
        let leaf = bad.issue(role.identity(&id), &hosts, YEAR)?;
        let [certificate, key] = [leaf.certificate, leaf.key].map(|text| BASE64_STANDARD.encode(text));
        let change = json!({ "data": { "ca.crt": bundle, "tls.crt": certificate, "tls.key": key } });
        run.rest.merge(&SECRET.path(&run.namespace, secret), &change).await?;
    }
    let bundle = Value::String(bundle);
    wait_for_mounted(run, |state| {
        state.processes.values().all(|process| process.certificates["ca.crt"] == bundle)
    })
    .await?;
    Ok(old)
}

#[tokio::test]
#[ignore = "slow"]
async fn old_ca_recovers_cluster_from_bad_ca() -> Result<()> {
    let fleet = Fleet::start().await?;
    let runs = try_join_all((0..3).map(|number| TestRun::with_cluster(&fleet, number))).await?;
    fleet.operator.kill();
    let old = [
        roll_out_bad_ca(&runs[0], |old, bad| format!("{old}{bad}")).await?,
        // An earlier operator release moved the old CA to the end of the bundle when the user restored it.
        roll_out_bad_ca(&runs[1], |old, bad| format!("{bad}{old}")).await?,
        // The rotation completed over connections that were already open.
        roll_out_bad_ca(&runs[2], |_, bad| bad.to_owned()).await?,
    ];
    fleet.operator.start();
    for (run, old) in runs.iter().zip(&old) {
        wait_for_mounted(run, |state| trusts_only(state, old)).await?;
        run.wait_until(&converged).await?;
        ensure!(run.state.borrow().starts == 3, "a member was restarted");
    }
    Ok(())
}
