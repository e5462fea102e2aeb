//! Fuzz targets for bearer tokens of every kind, and for `access.json` (`crate::fuzzing`).

use std::sync::OnceLock;

use kvfleet_api::access::{AccessSettings, Issuer, file};
use kvfleet_identity::{ExternalKeys, Signer};
use serde_json::{Value, value::RawValue};

use super::{
    credential::CredentialKind,
    files::{Files, parse_settings},
    trust::Trust,
};

pub(crate) const PARSERS: &[(&str, fn(&[u8]))] = &[("bearer", bearer), ("access-file", access_file)];

/// The signing key, `token.key`, the key of Kubernetes and that of an OIDC issuer, and a member that trusts them.
fn trusted_keys() -> ([Signer; 4], Trust) {
    let pems = [(); 4].map(|()| Signer::generate().unwrap());
    let signers = pems.each_ref().map(|pem| Signer::from_pem(pem).unwrap());
    let jwks = signers.each_ref().map(|signer| serde_json::to_value(signer.published()).unwrap());
    let mut settings = AccessSettings::default();
    settings.kubernetes = Some(Issuer::new("kubernetes", "https://kubernetes", "kvfleet", jwks[2].clone()));
    settings.issuers = vec![Issuer::new("corp", "https://corp", "kvfleet", jwks[3].clone())];

    let temporary = tempfile::tempdir().unwrap();
    let directory = temporary.path();
    let settings = serde_json::to_string(&settings).unwrap();
    for (name, content) in [
        ("jwks.json", &jwks[0].to_string()),
        (file::TOKEN_KEY, &pems[1]),
        (file::SETTINGS, &settings),
    ] {
        std::fs::write(directory.join(name), content).unwrap();
    }
    let files = Files::open(&directory.join("jwks.json"), directory).unwrap();
    (signers, Trust::new("cluster".into(), &files, None))
}

/// Parses the input as a forged token, and as the claims of a token that each key has signed. A key must verify only its own kind.
fn bearer(bytes: &[u8]) {
    static KEYS: OnceLock<([Signer; 4], Trust)> = OnceLock::new();
    let (signers, trust) = KEYS.get_or_init(trusted_keys);
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    assert!(trust.verify(text).is_err(), "an unsigned token was accepted");
    // An external token must expire within a day, so the seeds write `NOW` for the time.
    let text = text.replace("NOW", &super::unix_seconds().to_string());
    let Ok(claims) = serde_json::from_str::<&RawValue>(&text) else {
        return;
    };
    for (index, signer) in signers.iter().enumerate() {
        for typ in ["JWT", "kv-access+jwt"] {
            let Ok(credential) = trust.verify(&signer.sign_as(typ, &claims)) else {
                continue;
            };
            let expected = match credential.kind {
                CredentialKind::Own { .. } | CredentialKind::Grant { .. } => 0,
                CredentialKind::Issued(_) => 1,
                CredentialKind::External(ref identity) if identity.service_account().is_some() => 2,
                CredentialKind::External(_) | CredentialKind::Password(_) => 3,
            };
            assert_eq!(index, expected, "{credential:?}");
        }
    }
}

/// Parses the input as `access.json`, and as the JWK set of an issuer, whose reduced form must load as the same keys.
fn access_file(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    let _ = parse_settings(text);
    if let Ok(keys) = ExternalKeys::from_jwks(&serde_json::from_str::<Value>(text).unwrap_or_default()) {
        assert_eq!(ExternalKeys::from_jwks(&keys.to_jwks()).unwrap().to_jwks(), keys.to_jwks());
    }
}
