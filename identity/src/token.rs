//! Signs and verifies tokens, which are JWTs (RFC 7519) with Ed25519 signatures (RFC 8037).
//!
//! Signing is deterministic, so a Secret changes only if the claims or the key change. EdDSA is the only supported algorithm, which rules
//! out `alg` confusion. Tokens are not encrypted, and the caller interprets the claims.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use kvfleet_api::token::{Header, Jwk, JwkSet};
use rcgen::PKCS_ED25519;
use ring::{
    digest::{SHA256, digest},
    signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey},
};
use serde::{
    Deserialize, Serialize,
    de::{DeserializeOwned, IgnoredAny},
};

/// Error in loading or generating a signing key. No variant quotes the input, because it is secret and errors are displayed.
#[derive(Debug, thiserror::Error)]
pub enum SignerError {
    /// The text is not a private key in PEM form.
    #[error("it is not PEM text with a `-----BEGIN PRIVATE KEY-----` block")]
    NotPem,
    /// The key is not an Ed25519 key.
    #[error("it holds no Ed25519 key (PKCS #8): {0}")]
    NotEd25519(ring::error::KeyRejected),
    /// The system's random source is unavailable.
    #[error("the operating system provided no randomness for a key")]
    Generate(#[source] rcgen::Error),
}

/// A key that signs tokens.
pub struct Signer {
    pair: Ed25519KeyPair,
    jwk: Jwk,
}

impl std::fmt::Debug for Signer {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let kid = &self.jwk.kid;
        formatter.debug_struct("Signer").field("kid", kid).finish_non_exhaustive()
    }
}

impl Signer {
    /// Generates a key, and returns it as PKCS #8 in PEM form.
    ///
    /// # Errors
    /// Fails if the system's random source is unavailable.
    pub fn generate() -> Result<String, SignerError> {
        let key = rcgen::KeyPair::generate_for(&PKCS_ED25519).map_err(SignerError::Generate)?;
        Ok(key.serialize_pem())
    }

    /// Loads a key from PEM text, even if a template has removed its line breaks.
    ///
    /// # Errors
    /// Fails unless the text contains an Ed25519 key in PKCS #8 form.
    pub fn from_pem(text: &str) -> Result<Self, SignerError> {
        let blocks = pem::parse_many(text).map_err(|_| SignerError::NotPem)?;
        let key = blocks
            .iter()
            .find(|block| block.tag() == "PRIVATE KEY")
            .ok_or(SignerError::NotPem)?;
        // Other tools omit the public key from PKCS #8. Accept both forms.
        let pair = Ed25519KeyPair::from_pkcs8_maybe_unchecked(key.contents()).map_err(SignerError::NotEd25519)?;
        let x = URL_SAFE_NO_PAD.encode(pair.public_key().as_ref());
        // The key id is the RFC 7638 thumbprint: only the required fields, sorted by name, without whitespace.
        let canonical = format!(r#"{{"crv":"Ed25519","kty":"OKP","x":"{x}"}}"#);
        let jwk = Jwk {
            kty: "OKP".to_owned(),
            crv: "Ed25519".to_owned(),
            kid: URL_SAFE_NO_PAD.encode(digest(&SHA256, canonical.as_bytes())),
            x,
        };
        Ok(Signer { pair, jwk })
    }

    /// Returns a JWK set with only this public key, as members read it from `jwks.json`.
    #[must_use]
    pub fn published(&self) -> JwkSet {
        JwkSet {
            keys: vec![self.jwk.clone()],
        }
    }

    /// Returns the key id, as the header of each token names it.
    #[must_use]
    pub fn key_id(&self) -> &str {
        &self.jwk.kid
    }

    /// Returns a key set with only this key.
    #[must_use]
    pub fn key_set(&self) -> KeySet {
        let key = UnparsedPublicKey::new(&ED25519, self.pair.public_key().as_ref().to_vec());
        KeySet(vec![(self.jwk.kid.clone(), key)])
    }

    /// Returns a signed token with these claims.
    #[must_use]
    pub fn sign(&self, claims: &impl Serialize) -> String {
        self.sign_as("JWT", claims)
    }

    /// Like [`Signer::sign`], with this `typ` in the header.
    #[must_use]
    pub fn sign_as(&self, typ: &str, claims: &impl Serialize) -> String {
        let header = Header {
            alg: "EdDSA".to_owned(),
            typ: typ.to_owned(),
            kid: self.jwk.kid.clone(),
        };
        let header = URL_SAFE_NO_PAD.encode(serde_json::to_vec(&header).expect("strings always serialize"));
        let claims = URL_SAFE_NO_PAD.encode(serde_json::to_vec(claims).expect("strings and numbers always serialize"));
        let signed = format!("{header}.{claims}");
        let signature = URL_SAFE_NO_PAD.encode(self.pair.sign(signed.as_bytes()));
        format!("{signed}.{signature}")
    }
}

/// Error in loading a JWK set.
#[derive(Debug, thiserror::Error)]
pub enum KeySetError {
    /// The text is not a JWK set.
    #[error("it is not a JWK set (RFC 7517)")]
    Parse(#[source] serde_json::Error),
    /// A key in the set is not a valid Ed25519 key.
    #[error("key `{kid}` must have kty OKP, crv Ed25519 and 32 bytes of x in base64url")]
    Key {
        /// The key id.
        kid: String,
    },
    /// The set is empty, so no token could be accepted.
    #[error("it holds no key")]
    Empty,
}

/// The public keys that verify tokens, by key id.
pub struct KeySet(Vec<(String, UnparsedPublicKey<Vec<u8>>)>);

/// The header fields that verification needs. `typ` is irrelevant. `crit` lists extensions that must be understood (RFC 7515, 4.1.11), and
/// none is supported.
#[derive(Deserialize)]
struct TokenHeader {
    alg: String,
    kid: String,
    crit: Option<IgnoredAny>,
}

impl KeySet {
    /// Parses a JWK set.
    ///
    /// # Errors
    /// [`KeySetError`] if the set is malformed or empty, or has an unusable key.
    pub fn from_json(text: &[u8]) -> Result<Self, KeySetError> {
        let set: JwkSet = serde_json::from_slice(text).map_err(KeySetError::Parse)?;
        let usable = |key: Jwk| match URL_SAFE_NO_PAD.decode(&key.x) {
            Ok(x) if x.len() == 32 && key.kty == "OKP" && key.crv == "Ed25519" => Ok((key.kid, UnparsedPublicKey::new(&ED25519, x))),
            _ => Err(KeySetError::Key { kid: key.kid }),
        };
        let keys: Vec<_> = set.keys.into_iter().map(usable).collect::<Result<_, _>>()?;
        if keys.is_empty() {
            return Err(KeySetError::Empty);
        }
        Ok(KeySet(keys))
    }

    /// Verifies a token and returns its claims. The claims are untrusted input, so they are parsed only after the signature is verified.
    ///
    /// # Errors
    /// A phrase that describes what is wrong with the token.
    pub fn verify<T: DeserializeOwned>(&self, token: &str) -> Result<T, &'static str> {
        const MALFORMED: &str = "it is not a signed JWT";
        let (signed, signature) = token.rsplit_once('.').ok_or(MALFORMED)?;
        let (header, claims) = signed.split_once('.').ok_or(MALFORMED)?;
        let decode = |part: &str| URL_SAFE_NO_PAD.decode(part).map_err(|_| MALFORMED);

        let header: TokenHeader = serde_json::from_slice(&decode(header)?).map_err(|_| "its header lacks alg or kid")?;
        if header.alg != "EdDSA" {
            return Err("it must be signed with EdDSA");
        }
        if header.crit.is_some() {
            return Err("it requires unsupported extensions");
        }
        let key = self
            .get(&header.kid)
            .ok_or("it is signed with a key that this cluster does not know")?;
        key.verify(signed.as_bytes(), &decode(signature)?)
            .map_err(|_| "its signature is wrong")?;

        serde_json::from_slice(&decode(claims)?).map_err(|_| "it lacks required claims")
    }

    fn get(&self, kid: &str) -> Option<&UnparsedPublicKey<Vec<u8>>> {
        self.0.iter().find(|(name, _)| name == kid).map(|(_, key)| key)
    }

    /// Returns the key ids.
    pub fn key_ids(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(kid, _)| kid.as_str())
    }

    /// Returns the number of keys, which is never 0.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.len()
    }
}

#[cfg(test)]
mod tests {
    use kvfleet_api::token::Claims;

    use super::*;

    /// The key of RFC 8037, appendix A, as `openssl` writes it: without the public key.
    const KEY: &str =
        "-----BEGIN PRIVATE KEY-----\nMC4CAQAwBQYDK2VwBCIEIJ1hsZ3v/VpguoRK9JLsLMREScVpezJpGXA7rAMcrn9g\n-----END PRIVATE KEY-----\n";

    fn claims() -> Claims {
        Claims {
            iss: "7b0c3f0e-52a5-4d6e-9b1c-0d9a4c2e8f11".to_owned(),
            sub: "acme".to_owned(),
            tid: 7,
            scope: "read write".to_owned(),
            r#gen: 1,
            iat: 1_790_000_000,
            exp: None,
            shard: 0,
        }
    }

    fn key_set(signer: &Signer) -> KeySet {
        KeySet::from_json(&serde_json::to_vec(&signer.published()).unwrap()).unwrap()
    }

    /// Errors appear in conditions and logs, whose readers may not be allowed to see the key.
    #[test]
    fn single_line_key_is_parsed_and_errors_never_quote_it() {
        let flat = KEY.replace('\n', " ");
        assert_eq!(Signer::from_pem(&flat).unwrap().jwk, Signer::from_pem(KEY).unwrap().jwk);
        for broken in [
            flat.replace("-----END PRIVATE KEY-----", ""),
            flat.replace("BEGIN PRIVATE KEY", "BEGIN KEY"),
            flat.replace("MC4C", "MC4*"),
            flat.replace("MC4C", "MC4D"),
        ] {
            let error = Signer::from_pem(&broken).unwrap_err();
            let output = format!("{error} {error:?} {:?}", std::error::Error::source(&error));
            assert!(!output.contains("BQYDK2Vw") && !output.contains("66, 81, 89"), "{output}");
        }
    }

    #[test]
    fn key_id_matches_rfc_thumbprint() {
        let signer = Signer::from_pem(KEY).unwrap();
        assert_eq!(signer.jwk.x, "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo");
        assert_eq!(signer.jwk.kid, "kPrK_qmxVWaYVA9wwBF6Iuo3vVzz7TxHCTwXBygrS4k");
    }

    /// Verifies the signature of RFC 8037, A.4.
    #[test]
    fn rfc_example_signature_verifies() {
        let keys = key_set(&Signer::from_pem(KEY).unwrap());
        let signed = "eyJhbGciOiJFZERTQSJ9.RXhhbXBsZSBvZiBFZDI1NTE5IHNpZ25pbmc";
        let signature = "hgyY0il_MGCjP0JzlnLWG1PPOt7-09PGcvMg3AIbQR6dWbhijcNR4ki4iylGjg5BhVsPt9g7sVvpAr_MuM0KAg";
        let key = keys.get("kPrK_qmxVWaYVA9wwBF6Iuo3vVzz7TxHCTwXBygrS4k").unwrap();
        key.verify(signed.as_bytes(), &URL_SAFE_NO_PAD.decode(signature).unwrap()).unwrap();
        // The header has no `kid`, so it is rejected as a token.
        assert!(keys.verify::<Claims>(&format!("{signed}.{signature}")).is_err());
    }

    /// An upgrade must never change a credentials Secret, so these bytes are permanent.
    #[test]
    fn equal_inputs_give_equal_bytes() {
        let golden = concat!(
            "eyJhbGciOiJFZERTQSIsInR5cCI6IkpXVCIsImtpZCI6ImtQcktfcW14VldhWVZBOXd3QkY2SXVvM3ZWeno3VHhIQ1R3WEJ5Z3JTNGsifQ",
            ".eyJpc3MiOiI3YjBjM2YwZS01MmE1LTRkNmUtOWIxYy0wZDlhNGMyZThmMTEiLCJzdWIiOiJhY21lIiwidGlkIjo3LCJzY29wZSI6InJlYWQgd3JpdGUi",
            "LCJnZW4iOjEsImlhdCI6MTc5MDAwMDAwMH0",
            ".-0n5OYJtQkD4nQOIKXpvP6uz0aHKXFqip-Gx5rUA2s7DstMta4t3JwAn5KHDpiKBOYzAoFYEFuXkhwSPXTzHBA",
        );
        assert_eq!(Signer::from_pem(KEY).unwrap().sign(&claims()), golden);
    }

    #[test]
    fn token_verifies_only_with_signers_key() {
        let [signer, other] = [(); 2].map(|()| Signer::from_pem(&Signer::generate().unwrap()).unwrap());
        let token = signer.sign(&claims());
        assert_eq!(key_set(&signer).verify(&token), Ok(claims()));
        assert_eq!(
            key_set(&other).verify::<Claims>(&token),
            Err("it is signed with a key that this cluster does not know")
        );
        let mut same_kid = other.published();
        same_kid.keys.iter_mut().for_each(|key| key.kid.clone_from(&signer.jwk.kid));
        let same_kid = KeySet::from_json(&serde_json::to_vec(&same_kid).unwrap()).unwrap();
        assert_eq!(same_kid.verify::<Claims>(&token), Err("its signature is wrong"));
    }

    #[test]
    fn invalid_key_is_rejected_with_reason() {
        for (text, reason) in [
            ("", "is not PEM"),
            ("hello", "is not PEM"),
            ("-----BEGIN PRIVATE KEY-----\n!\n-----END PRIVATE KEY-----\n", "is not PEM"),
            (
                "-----BEGIN PRIVATE KEY-----\nMAA=\n-----END PRIVATE KEY-----\n",
                "holds no Ed25519 key",
            ),
        ] {
            let error = Signer::from_pem(text).unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }
}
