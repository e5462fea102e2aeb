//! Tests of token verification, with keys in a temporary directory.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use kvfleet_api::token::{Claims, Header, Jwk, JwkSet};
use ring::{
    rand::SystemRandom,
    signature::{Ed25519KeyPair, KeyPair},
};
use serde_json::{Value, json};

use super::*;
use crate::state::access::{Holder, Permissions, RequiredClaim, Rule};

pub(crate) const CLUSTER: ClusterId = ClusterId::from_bytes([0x7b; 16]);

/// A signing key with its key id.
pub(crate) struct Signer {
    kid: String,
    pair: Ed25519KeyPair,
}

impl Signer {
    pub(crate) fn new(kid: &str) -> Self {
        let document = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new()).unwrap();
        Signer {
            kid: kid.to_owned(),
            pair: Ed25519KeyPair::from_pkcs8(document.as_ref()).unwrap(),
        }
    }

    pub(crate) fn jwk(&self) -> Jwk {
        Jwk {
            kty: "OKP".into(),
            crv: "Ed25519".into(),
            kid: self.kid.clone(),
            x: URL_SAFE_NO_PAD.encode(self.pair.public_key().as_ref()),
        }
    }

    pub(crate) fn token(&self, claims: &impl serde::Serialize) -> String {
        let header = Header {
            alg: "EdDSA".into(),
            typ: "JWT".into(),
            kid: self.kid.clone(),
        };
        self.sign(&serde_json::to_string(&header).unwrap(), &serde_json::to_string(claims).unwrap())
    }

    fn sign(&self, header: &str, claims: &str) -> String {
        let signed = format!("{}.{}", URL_SAFE_NO_PAD.encode(header), URL_SAFE_NO_PAD.encode(claims));
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(self.pair.sign(signed.as_bytes())))
    }
}

pub(crate) fn write_keys(path: &Path, signers: &[&Signer]) {
    let set = JwkSet {
        keys: signers.iter().map(|signer| signer.jwk()).collect(),
    };
    std::fs::write(path, serde_json::to_vec(&set).unwrap()).unwrap();
}

fn claims() -> Claims {
    Claims {
        iss: CLUSTER.to_string(),
        sub: "acme".into(),
        tid: 1,
        scope: "read write".into(),
        r#gen: 1,
        iat: 1_700_000_000,
        exp: None,
        shard: 0,
    }
}

fn authorization(value: &str) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert(header::AUTHORIZATION, value.parse().unwrap());
    headers
}

struct Fixture {
    directory: tempfile::TempDir,
    signer: Signer,
    auth: Authenticator,
    /// All checks of a test share one connection.
    last: LastToken,
}

impl Fixture {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let signer = Signer::new("one");
        let path = directory.path().join("jwks.json");
        write_keys(&path, &[&signer]);
        let auth = Authenticator::open(&path, directory.path(), CLUSTER).unwrap();
        Fixture {
            directory,
            signer,
            auth,
            last: LastToken::default(),
        }
    }

    fn check(&self, token: &str) -> Result<Claims, AuthError> {
        self.check_headers(&authorization(&format!("Bearer {token}")))
    }

    fn check_headers(&self, headers: &HeaderMap) -> Result<Claims, AuthError> {
        match &self.auth.authenticate_with(headers, None, &self.last)?.kind {
            CredentialKind::Own { claims, .. } => Ok(claims.clone()),
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test]
async fn token_cache_is_bounded_and_keeps_tokens_in_use() {
    let fixture = Fixture::new();
    let trusted = &fixture.auth.inner;
    let credential = Credential::from_claims(claims());
    let capacity = (CACHE_BYTES / credential.bytes()) as usize;
    let digest = |number: usize| {
        let mut digest = [0; 32];
        digest[..8].copy_from_slice(&number.to_be_bytes());
        TokenHash(digest)
    };
    for number in 0..4 * capacity {
        trusted.verified.insert(digest(number), Arc::clone(&credential));
        assert!(
            trusted.verified.get(&digest(0)).is_some(),
            "a token in constant use was evicted after {number} inserts"
        );
    }
    assert!(trusted.verified.len() <= capacity);
    assert!(
        trusted.verified.get(&digest(2 * capacity)).is_none(),
        "an unused token must be evicted"
    );
}

#[tokio::test]
async fn only_valid_tokens_are_accepted() {
    let fixture = Fixture::new();
    let good = fixture.signer.token(&claims());
    for _ in 0..2 {
        assert_eq!(fixture.check(&good).unwrap(), claims(), "the second time from the cache");
    }
    assert_eq!(
        fixture.check_headers(&authorization(&format!("bearer  {good} "))),
        Ok(claims()),
        "the scheme's case does not matter"
    );

    let (signed, signature) = good.rsplit_once('.').unwrap();
    let (header, payload) = signed.split_once('.').unwrap();
    let claims_text = serde_json::to_string(&claims()).unwrap();
    let mut other_cluster = claims();
    other_cluster.iss = "another".into();
    let mut forged = claims();
    forged.tid = 2;
    let forged = URL_SAFE_NO_PAD.encode(serde_json::to_vec(&forged).unwrap());
    let flipped = if signature.starts_with('A') { "B" } else { "A" };
    let sign = |header: &str| fixture.signer.sign(header, &claims_text);
    let invalid = [
        ("not a JWT", "nonsense".to_owned()),
        ("no signature", format!("{signed}.")),
        ("two parts", signed.to_owned()),
        ("four parts", format!("{good}.x")),
        ("another signature", format!("{signed}.{flipped}{}", &signature[1..])),
        ("other claims", format!("{header}.{forged}.{signature}")),
        (
            "alg none",
            format!("{}.{payload}.", URL_SAFE_NO_PAD.encode(r#"{"alg":"none","typ":"JWT"}"#)),
        ),
        ("alg none, signed", sign(r#"{"alg":"none","typ":"JWT","kid":"one"}"#)),
        ("alg HS256", sign(r#"{"alg":"HS256","typ":"JWT","kid":"one"}"#)),
        (
            "critical extensions",
            sign(r#"{"alg":"EdDSA","typ":"JWT","kid":"one","crit":["exp"]}"#),
        ),
        ("an unknown key", sign(r#"{"alg":"EdDSA","typ":"JWT","kid":"two"}"#)),
        ("no key", sign(r#"{"alg":"EdDSA","typ":"JWT"}"#)),
        ("an untrusted key with the same id", Signer::new("one").token(&claims())),
        ("another cluster", fixture.signer.token(&other_cluster)),
        (
            "claims that are not an object",
            fixture.signer.sign(r#"{"alg":"EdDSA","kid":"one"}"#, "[]"),
        ),
        ("padding", format!("{signed}.{signature}==")),
        ("too long", format!("{good}{}", "A".repeat(MAX_TOKEN_BYTES))),
    ];
    for (case, token) in invalid {
        assert!(
            matches!(fixture.check(&token), Err(AuthError::Invalid(_) | AuthError::WrongPassword)),
            "{case}"
        );
    }
    assert_eq!(fixture.check_headers(&HeaderMap::new()), Err(AuthError::Missing));
    assert_eq!(fixture.check_headers(&authorization("Bearer ")), Err(AuthError::Missing));
    assert!(matches!(
        fixture.check_headers(&authorization("Basic YTpi")),
        Err(AuthError::Invalid(_))
    ));
    let mut twice = authorization(&format!("Bearer {good}"));
    twice.append(header::AUTHORIZATION, format!("Bearer {good}").parse().unwrap());
    assert!(matches!(fixture.check_headers(&twice), Err(AuthError::Invalid(_))));
}

#[tokio::test]
async fn expired_token_is_rejected() {
    let fixture = Fixture::new();
    let check_expiring = |exp| {
        let claims = Claims {
            exp: Some(exp),
            ..claims()
        };
        fixture.check(&fixture.signer.token(&claims)).map(|claims| claims.exp)
    };
    assert_eq!(check_expiring(unix_seconds() - 1), Err(AuthError::Expired));
    let later = unix_seconds() + 3_600;
    assert_eq!(check_expiring(later), Ok(Some(later)));
}

#[tokio::test]
async fn keys_are_reloaded_without_restart() {
    let fixture = Fixture::new();
    let old = fixture.signer.token(&claims());
    assert!(fixture.check(&old).is_ok());
    let path = fixture.directory.path().join("jwks.json");

    // An unusable file must be ignored.
    std::fs::write(&path, "{}").unwrap();
    let next = Signer::new("two-with-a-longer-name");
    let new = next.token(&claims());
    tokio::time::timeout(Duration::from_secs(30), async {
        // Rewrite the file until the change is noticed: the file system's timestamps may be coarse.
        loop {
            assert!(
                fixture.check(&old).is_ok() || fixture.check(&new).is_ok(),
                "one of the two is always trusted"
            );
            write_keys(&path, &[&next]);
            if fixture.check(&new).is_ok() {
                break;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await
    .unwrap();
    assert!(
        fixture.check(&old).is_err(),
        "a cached token must be rejected once its key is removed"
    );
}

#[tokio::test(start_paused = true)]
async fn rejected_token_is_accepted_as_soon_as_its_key_is_added() {
    let fixture = Fixture::new();
    let next = Signer::new("two");
    let token = next.token(&claims());
    let error = fixture.check(&token).unwrap_err();
    assert_eq!(fixture.auth.trust().rejected.check(hash_token(&token), || Ok(())), Err(error));
    write_keys(&fixture.directory.path().join("jwks.json"), &[&fixture.signer, &next]);
    assert_eq!(fixture.auth.report().signing_keys.len(), 2);
    assert_eq!(fixture.check(&token), Ok(claims()));
}

#[test]
fn unusable_key_set_reports_the_cause() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("jwks.json");
    let error = |text: &str| {
        std::fs::write(&path, text).unwrap();
        files::read_cluster_keys(&path).err().unwrap().to_string()
    };
    assert!(error("[]").contains("not a JWK set"));
    assert!(error(r#"{"keys":[]}"#).contains("holds no key"));
    assert!(error(r#"{"keys":[{"kty":"OKP","crv":"Ed25519","kid":"k","x":"AAAA"}]}"#).contains("key `k`"));
    assert!(error(r#"{"keys":[{"kty":"RSA","crv":"Ed25519","kid":"k","x":"AAAA"}]}"#).contains("key `k`"));
    std::fs::remove_file(&path).unwrap();
    assert!(files::read_cluster_keys(&path).err().unwrap().to_string().contains("cannot read"));
}

#[tokio::test]
async fn connection_remembers_only_the_exact_token() {
    let fixture = Fixture::new();
    let [token, other] = [1, 2].map(|tid| fixture.signer.token(&Claims { tid, ..claims() }));
    assert_eq!(fixture.check(&other).unwrap().tid, 2);
    assert_eq!(fixture.check(&token).unwrap().tid, 1);
    assert!(fixture.last.get(format!("Bearer {token}").as_bytes()).is_some());
    assert!(fixture.check(&token[..token.len() - 4]).is_err());
    assert!(fixture.check(&format!("{token}AAAA")).is_err());
}

#[tokio::test]
async fn remembered_token_ends_with_its_expiry_or_its_key() {
    let fixture = Fixture::new();
    let expired = Claims { exp: Some(1), ..claims() };
    let token = fixture.signer.token(&expired);
    let credential = Credential::from_claims(expired);
    fixture.last.set(format!("Bearer {token}").as_bytes(), &credential);
    assert_eq!(fixture.check(&token), Err(AuthError::Expired));

    let token = fixture.signer.token(&claims());
    assert!(fixture.check(&token).is_ok());
    write_keys(&fixture.directory.path().join("jwks.json"), &[&Signer::new("another")]);
    assert!(fixture.auth.report().errors.is_empty());
    assert!(fixture.check(&token).is_err());
}

#[test]
fn remembered_token_differs_from_its_permutation() {
    let last = LastToken::default();
    let credential = Credential::from_claims(claims());
    last.set(b"Bearer ab", &credential);
    assert!(last.get(b"Bearer ab").is_some() && last.get(b"Bearer ba").is_none());
}

#[tokio::test]
async fn token_may_have_16_kib() {
    let fixture = Fixture::new();
    let is_too_long = |length| {
        fixture
            .check(&"A".repeat(length))
            .unwrap_err()
            .to_string()
            .contains("exceeds 16 KiB")
    };
    assert_eq!([16_384, 16_385].map(is_too_long), [false, true]);
}

#[tokio::test]
async fn cached_token_is_accepted_again_when_its_key_returns() {
    let fixture = Fixture::new();
    let token = fixture.signer.token(&claims());
    for (signer, is_accepted) in [(&fixture.signer, true), (&Signer::new("another"), false), (&fixture.signer, true)] {
        write_keys(&fixture.directory.path().join("jwks.json"), &[signer]);
        assert!(fixture.auth.report().errors.is_empty());
        assert_eq!(fixture.check(&token).is_ok(), is_accepted);
    }
}

/// Returns an entry of `access.json` whose name, URL and audience are all `name`.
fn issuer(name: &str, signer: &Signer) -> Value {
    json!({"name": name, "url": name, "audience": name, "jwks": {"keys": [signer.jwk()]}})
}

/// Returns the headers of a request with a token of `issuer`, which also has these claims.
fn external_token(issuer: &str, signer: &Signer, mut claims: Value) -> HeaderMap {
    claims["iss"] = issuer.into();
    claims["aud"] = issuer.into();
    claims["exp"] = (unix_seconds() + 3_600).into();
    authorization(&format!("Bearer {}", signer.token(&claims)))
}

impl Fixture {
    fn write(&self, file: &str, content: impl ToString) {
        std::fs::write(self.directory.path().join(file), content.to_string()).unwrap();
        assert_eq!(self.auth.report().errors, [""; 0]);
    }

    fn push_key(&self, issuer: &str, signer: &Signer) {
        self.auth
            .push_keys(&IssuerKeySet::new(issuer, issuer, json!({"keys": [signer.jwk()]})))
            .unwrap();
    }
}

#[tokio::test]
async fn replacing_the_token_key_ends_its_cached_tokens() {
    let fixture = Fixture::new();
    let new_key = || kvfleet_identity::Signer::generate().unwrap();
    fixture.write("token.key", new_key());
    let own = Credential::from_claims(claims());
    let id = crate::state::accounts::CredentialId::Token(1);
    let mut permissions = Permissions::default();
    let scopes = Vec::new();
    let prefix = "x".repeat(256);
    permissions.rules.resize(16, Rule { scopes, prefix });
    let template = TokenTemplate::new(own.tenant().unwrap(), &id, &permissions, u64::MAX, 1);
    let token = fixture.auth.trust().signer().unwrap().token(&template, 1);
    let headers = authorization(&format!("Bearer {}", token.expose()));
    let credential = fixture.auth.authenticate(&headers).unwrap();
    assert!((4_096..8_192).contains(&credential.bytes()), "the cache must count the rules");
    // A different length reveals the change even if timestamps are coarse.
    fixture.write("token.key", new_key() + "\n");
    assert!(credential.check_current().is_err() && fixture.auth.authenticate(&headers).is_err());
}

#[tokio::test(start_paused = true)]
async fn pushed_keys_replace_earlier_ones_of_their_issuer_and_expire() {
    let fixture = Fixture::new();
    let signers = ["stored", "first", "second"].map(Signer::new);
    fixture.write(
        "access.json",
        json!({"issuers": [issuer("a", &signers[0]), issuer("b", &signers[0])]}),
    );
    let tokens = ["a", "b"].map(|name| signers.each_ref().map(|signer| external_token(name, signer, json!({}))));
    let accepted = |issuer: usize| tokens[issuer].each_ref().map(|token| fixture.auth.authenticate(token).is_ok());
    for (name, signer) in [("a", 1), ("b", 1), ("a", 2)] {
        fixture.push_key(name, &signers[signer]);
    }
    for (seconds, expected) in [(299, [[false, false, true], [false, true, false]]), (1, [[true, false, false]; 2])] {
        tokio::time::advance(Duration::from_secs(seconds)).await;
        assert!(fixture.auth.report().errors.is_empty());
        assert_eq!([accepted(0), accepted(1)], expected);
    }
}

#[tokio::test(start_paused = true)]
async fn request_waits_for_an_unknown_key_until_it_arrives() {
    let fixture = Fixture::new();
    let [old, new] = ["old", "new"].map(Signer::new);
    // This entry has the new key, but rejects the audience.
    let mut other = issuer("other", &new);
    other["url"] = "corp".into();
    fixture.write(
        "access.json",
        json!({"kubernetes": issuer("pods", &old), "issuers": [issuer("corp", &old), other]}),
    );
    let auth = &fixture.auth;
    let token = external_token("corp", &new, json!({}));
    let wait = async || {
        let started = Instant::now();
        auth.wait_for_key(&token, started + 2 * KEY_WAIT).await;
        started.elapsed()
    };
    assert!(auth.outdated_issuers().is_empty());
    assert_eq!(wait().await, KEY_WAIT);
    assert_eq!(auth.outdated_issuers(), ["corp"]);
    assert_eq!(tokio::join!(wait(), async { fixture.push_key("corp", &new) }).0, KEY_CHECK_INTERVAL);
    assert!(auth.authenticate(&token).is_ok() && auth.outdated_issuers().is_empty());
}

#[tokio::test]
async fn oidc_grant_needs_its_issuer_and_all_claims_of_any_scalar_type() {
    let fixture = Fixture::new();
    let signer = Signer::new("key");
    let longest = "n".repeat(256);
    fixture.write("access.json", json!({"issuers": [issuer("corp", &signer)]}));
    let claims = json!({"id": 7, "staff": true, &longest: "x", "nested": {&longest: "x"}, "sub": "x".repeat(8_000)});
    let credential = fixture.auth.authenticate(&external_token("corp", &signer, claims)).unwrap();
    assert!(
        (17_000..20_000).contains(&credential.bytes()),
        "the cache must count the subject and the claims"
    );
    let CredentialKind::External(identity) = &credential.kind else {
        panic!("{credential:?}")
    };
    let is = |issuer: &str, claim: &str, value: &str| {
        let claims = [("id", "7"), (claim, value)].map(|(claim, value)| RequiredClaim {
            claim: claim.into(),
            value: value.into(),
        });
        let issuer = issuer.into();
        let claims = claims.into();
        identity.is(&Holder::OidcClaims { issuer, claims })
    };
    assert!(is("corp", "staff", "true") && is("corp", &longest, "x"));
    assert!(!is("other", "staff", "true") && !is("corp", "staff", "false") && !is("corp", &format!("nested.{longest}"), "x"));
}

#[test]
fn settings_bound_the_issuers_and_reject_empty_fields() {
    let entry = issuer("corp", &Signer::new("key"));
    let error = |settings: Value| files::parse_settings(&settings.to_string()).err();
    for (field, item) in [("issuers", &entry), ("previousKubernetes", &json!({"url": "old", "validUntil": 1}))] {
        let errors = [32, 33].map(|count| error(json!({"kubernetes": entry, field: vec![item; count]})));
        assert_eq!(errors, [None, Some(format!("{field}: at most 32 are allowed"))]);
    }
    for field in ["url", "audience", "audienceClaim"] {
        let mut entry = entry.clone();
        entry[field] = "".into();
        assert!(
            error(json!({"issuers": [entry]})).is_some_and(|error| error.contains("must not be empty")),
            "{field}"
        );
    }
}

#[test]
fn settings_may_be_absent_only_without_a_certificate_for_clients() {
    let directory = tempfile::tempdir().unwrap();
    let jwks = directory.path().join("jwks.json");
    write_keys(&jwks, &[&Signer::new("one")]);
    let error = || Files::open(&jwks, directory.path()).err().map(|error| error.to_string());
    assert_eq!(error(), None);

    std::fs::write(directory.path().join("data.crt"), "").unwrap();
    assert!(error().is_some_and(|error| error.contains("access.json cannot be used: it is missing")));
    std::fs::write(directory.path().join("access.json"), "{}").unwrap();
    assert_eq!(error(), None);
}

/// The defaults would turn TLS off.
#[test]
fn unreadable_settings_do_not_count_as_absent() {
    let directory = tempfile::tempdir().unwrap();
    let jwks = directory.path().join("jwks.json");
    write_keys(&jwks, &[&Signer::new("one")]);
    std::fs::create_dir(directory.path().join("access.json")).unwrap();
    assert_eq!(
        Files::open(&jwks, directory.path()).err().map(|error| error.setting()),
        Some("tlsDir")
    );
}
