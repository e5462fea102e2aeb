//! Tests of external tokens with each algorithm, and of the tokens that must be rejected.

use ring::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair},
};

use super::{ExternalTokenError::*, *};
use crate::Signer;

const NOW: u64 = 1_800_000_000;
const ISSUER: &str = "https://id.example.org";

/// Made with `openssl genpkey` and `openssl dgst -sha256 -sign`, because ring generates no RSA keys.
const RSA_MODULUS: &str = "0fLTEUdRKvvFCvIRzBE3FpFyu0vDRgg1jDBOtgyhh_yoNbfsRbhNsfUt7SMvFzGCcNfVkuT5QomF6ZYL7uj2uQHAHdkE9cdD6M-UfyTMrpqFIwSadGQeIRm4\
    WudXUUG-q5WqzLE_0MS6tLyG3iQxY-p0fzRr1Pqf3xgy9RDp0a1Bh1UdM2mokpNHenmYH-dFNv_phKsUyiJoZME8GXOdYjyVZuBYF4pkensByEma12RLRAGS\
    8RfeaJMMHeuFmVaVpz7qEAuk95BKbT_IJzZeVviV3DryOaII4wdB5MSunypjkRJ4DMm7YOXZMOa6REOnDodPEviGewTTu85ImycBbQ";
const RSA_TOKEN: &str = "eyJhbGciOiJSUzI1NiIsImtpZCI6InJzYSJ9.eyJpc3MiOiJodHRwczovL2lkLmV4YW1wbGUub3JnIiwiYXVkIjpbImt2ZmxlZXQiLCJvdGhlciJdLCJzdWI\
    iOiJhZGEiLCJleHAiOjE4MDAwMDA2MDB9.cIhVcBB_HUWhOGmg9ywnd0sTmQ6to-ttgQmKsjnJcyopoo_CGSc3uSB2U42y3vKpHH3YWhd5ZLwlyZJTQq98xc\
    UbV_VTwdIFkR73KCzv55n3l15WbDgiA0OOCIbOqFJrg41d8ceSzynfh5FibrE1taHA3kSihJO9ZuIQsYCMRgD-XV7tsyTc_nswwdAs2oVQV5DoSPXzFLYJ0T\
    YcnAITW_mUWQF9rgXkpWFMsXOiE-jzu6Zxli5cO-UNYaxjmUYXrrCUpolxaGFDbXKTU22G22OzxM_49ogBvvLnV0Pwc-eJb2lO-SvBMxIHkoucFAtwNuqt4i\
    lQRZhrCmpXCrWx1A";

fn claims() -> Value {
    json!({"iss": ISSUER, "aud": "kvfleet", "sub": "ada", "exp": NOW + 600})
}

fn signing_input(header: &Value, claims: &Value) -> String {
    [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".")
}

fn verify(keys: &ExternalKeys, token: &str) -> Result<u64, ExternalTokenError> {
    keys.verify(token, ISSUER, "kvfleet", NOW).map(|token| token.valid_until)
}

fn ed25519() -> (Signer, ExternalKeys) {
    let signer = Signer::from_pem(&Signer::generate().unwrap()).unwrap();
    let keys = ExternalKeys::from_jwks(&serde_json::to_value(signer.published()).unwrap()).unwrap();
    (signer, keys)
}

#[test]
fn each_algorithm_verifies_and_a_changed_claim_does_not() {
    let rng = SystemRandom::new();
    let document = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &rng).unwrap();
    let ec = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, document.as_ref(), &rng).unwrap();
    let [x, y] = [1..33, 33..65].map(|range| URL_SAFE_NO_PAD.encode(&ec.public_key().as_ref()[range]));
    let input = signing_input(&json!({"alg": "ES256", "kid": "ec"}), &claims());
    let ec_token = format!("{input}.{}", URL_SAFE_NO_PAD.encode(ec.sign(&rng, input.as_bytes()).unwrap()));
    let (signer, _) = ed25519();
    let keys = ExternalKeys::from_jwks(&json!({"keys": [
        {"kty": "RSA", "kid": "rsa", "alg": "RS256", "use": "sig", "n": RSA_MODULUS, "e": "AQAB", "x5c": ["ignored"]},
        {"kty": "EC", "kid": "ec", "crv": "P-256", "x": x, "y": y},
        signer.published().keys[0],
    ]}));
    let keys = ExternalKeys::from_jwks(&keys.unwrap().to_jwks()).unwrap();

    for token in [RSA_TOKEN.to_owned(), ec_token, signer.sign(&claims())] {
        assert_eq!(verify(&keys, &token), Ok(NOW + 660));
        let parts: Vec<_> = token.split('.').collect();
        let mut changed = claims();
        changed["sub"] = "eve".into();
        let forged = [parts[0], &URL_SAFE_NO_PAD.encode(changed.to_string()), parts[2]].join(".");
        assert_eq!(verify(&keys, &forged), Err(Invalid("its signature is wrong")));
    }
}

#[test]
fn token_cannot_choose_its_algorithm() {
    let (signer, keys) = ed25519();
    let jwk = &signer.published().keys[0];
    let public_key = URL_SAFE_NO_PAD.decode(&jwk.x).unwrap();
    for algorithm in ["none", "HS256", "RS256", "ES256"] {
        let input = signing_input(&json!({"alg": algorithm, "kid": jwk.kid}), &claims());
        let mac = ring::hmac::sign(&ring::hmac::Key::new(ring::hmac::HMAC_SHA256, &public_key), input.as_bytes());
        for signature in [String::new(), URL_SAFE_NO_PAD.encode(mac)] {
            let result = verify(&keys, &format!("{input}.{signature}"));
            assert!(
                matches!(result, Err(Invalid(reason)) if reason.contains("must be signed with")),
                "{result:?}"
            );
        }
    }
}

#[test]
fn issuer_audience_and_lifetime_are_required() {
    let (signer, keys) = ed25519();
    let with = |name: &str, value: Value| {
        let mut claims = claims();
        claims[name] = value;
        claims.as_object_mut().unwrap().retain(|_, value| !value.is_null());
        verify(&keys, &signer.sign(&claims))
    };
    assert_eq!(with("aud", json!("other")), Err(WrongAudience));
    assert_eq!(with("aud", json!([])), Err(WrongAudience));
    assert_eq!(with("exp", json!(NOW - 60)), Err(Expired));
    assert_eq!(with("exp", json!(NOW - 59)), Ok(NOW + 1));
    assert_eq!(with("exp", json!(NOW + 86_460)), Ok(NOW + 86_520));
    assert_eq!(with("nbf", json!(NOW + 300)), Ok(NOW + 660));
    for (name, value) in [
        ("iss", json!("https://other.example.org")),
        ("iss", Value::Null),
        ("aud", Value::Null),
        ("exp", Value::Null),
        ("exp", json!("soon")),
        ("exp", json!(NOW + 86_461)),
        ("exp", json!(u64::MAX)),
        ("nbf", json!(NOW + 301)),
        ("nbf", json!("now")),
    ] {
        assert!(matches!(with(name, value.clone()), Err(Invalid(_))), "{name}: {value}");
    }
}

#[test]
fn unusable_keys_are_ignored() {
    let unusable = json!({"keys": [
        {"kty": "oct", "kid": "hmac", "k": "c2VjcmV0"},
        {"kty": "RSA", "kid": "encryption", "use": "enc", "n": RSA_MODULUS, "e": "AQAB"},
        {"kty": "RSA", "kid": "oaep", "alg": "RSA-OAEP", "n": RSA_MODULUS, "e": "AQAB"},
        {"kty": "RSA", "kid": "short", "n": &RSA_MODULUS[..172], "e": "AQAB"},
        {"kty": "EC", "kid": "p384", "crv": "P-384", "x": "AA", "y": "AA"},
        7,
    ]});
    assert!(matches!(ExternalKeys::from_jwks(&unusable), Err(ExternalKeysError::NoUsableKey)));
    assert!(matches!(ExternalKeys::from_jwks(&json!([])), Err(ExternalKeysError::NotASet)));
    let many = json!({"keys": vec![json!({"kty": "RSA", "n": RSA_MODULUS, "e": "AQAB"}); 33]});
    assert!(matches!(ExternalKeys::from_jwks(&many), Err(ExternalKeysError::TooManyKeys)));
}

#[test]
fn algorithm_of_an_rsa_key_survives_publishing() {
    let keys = ExternalKeys::from_jwks(&json!({"keys": [{"kty": "RSA", "kid": "rsa", "alg": "PS256", "n": RSA_MODULUS, "e": "AQAB"}]}));
    let result = verify(&ExternalKeys::from_jwks(&keys.unwrap().to_jwks()).unwrap(), RSA_TOKEN);
    assert!(
        matches!(result, Err(Invalid(reason)) if reason.contains("that its key allows")),
        "{result:?}"
    );
}

#[test]
fn curve_allows_only_its_own_algorithm() {
    for (kty, crv, length, expected) in [
        ("EC", "P-256", 32, Some("ES256")),
        ("EC", "P-384", 48, Some("ES384")),
        ("EC", "P-521", 66, Some("ES512")),
        ("OKP", "Ed25519", 32, Some("EdDSA")),
        ("EC", "brainpoolP384r1", 48, None),
        ("OKP", "X25519", 32, None),
    ] {
        let x = URL_SAFE_NO_PAD.encode(vec![1; length]);
        let keys = ExternalKeys::from_jwks(&json!({"keys": [{"kty": kty, "crv": crv, "x": x, "y": x}]}));
        for algorithm in ["ES256", "ES384", "ES512", "EdDSA", "RS256"] {
            let is_allowed = keys.as_ref().is_ok_and(|keys| keys.allows(algorithm));
            assert_eq!(is_allowed, expected == Some(algorithm), "{crv} {algorithm}");
        }
    }
}
