//! One public key of an external issuer, and the signature algorithms that it allows (RFC 7518, section 3).

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use p521::ecdsa::{Signature, VerifyingKey, signature::Verifier};
use ring::signature::{self as algorithms, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Maximum length of a key id in bytes.
const MAX_KEY_ID_BYTES: usize = 256;

/// The public fields of a JWK.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct PublicKey {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) kid: Option<String>,
    /// Kept only for RSA. A curve has one algorithm.
    #[serde(skip_serializing_if = "Option::is_none")]
    alg: Option<String>,
    #[serde(flatten)]
    parameters: Parameters,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(tag = "kty", rename_all = "UPPERCASE")]
enum Parameters {
    Rsa { n: String, e: String },
    Ec { crv: String, x: String, y: String },
    Okp { crv: String, x: String },
}

#[derive(Clone, Debug)]
enum Material {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    P256(Vec<u8>),
    P384(Vec<u8>),
    P521(Vec<u8>),
    Ed25519(Vec<u8>),
}

#[derive(Clone, Debug)]
pub(super) struct Key {
    pub(super) public: PublicKey,
    material: Material,
}

impl Key {
    /// Returns `None` for a key that is malformed, is not meant for signatures, or needs an unsupported algorithm.
    pub(super) fn parse(jwk: &Value) -> Option<Key> {
        let public = PublicKey::deserialize(jwk).ok()?;
        // Some issuers pad their base64, and some add or omit leading zero bytes.
        let decode = |text: &str| URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok();
        let number = |text: &str| Some(decode(text)?.into_iter().skip_while(|byte| *byte == 0).collect::<Vec<u8>>());
        let coordinate = |text: &str, length: usize| {
            let bytes = number(text).filter(|bytes| (length / 2..=length).contains(&bytes.len()))?;
            Some([vec![0; length - bytes.len()], bytes].concat())
        };
        let point = |x, y, length| Some([vec![4], coordinate(x, length)?, coordinate(y, length)?].concat());
        let material = match &public.parameters {
            Parameters::Rsa { n, e } => Material::Rsa(RsaPublicKeyComponents {
                n: number(n).filter(|n| (256..=1_024).contains(&n.len()))?,
                e: number(e).filter(|e| (1..=5).contains(&e.len()))?,
            }),
            Parameters::Ec { crv, x, y } if crv == "P-256" => Material::P256(point(x, y, 32)?),
            Parameters::Ec { crv, x, y } if crv == "P-384" => Material::P384(point(x, y, 48)?),
            Parameters::Ec { crv, x, y } if crv == "P-521" => Material::P521(point(x, y, 66)?),
            Parameters::Okp { crv, x } if crv == "Ed25519" => Material::Ed25519(decode(x).filter(|x| x.len() == 32)?),
            Parameters::Ec { .. } | Parameters::Okp { .. } => return None,
        };
        let mut key = Key { public, material };
        let is_usable = jwk.get("use").is_none_or(|purpose| purpose == "sig")
            && key.public.alg.as_ref().is_none_or(|algorithm| key.allows(algorithm))
            && key.public.kid.as_ref().is_none_or(|kid| kid.len() <= MAX_KEY_ID_BYTES);
        key.public.alg.take_if(|_| !matches!(key.material, Material::Rsa(_)));
        is_usable.then_some(key)
    }

    pub(super) fn allows(&self, algorithm: &str) -> bool {
        match self.material {
            Material::Rsa(_) => rsa_parameters(algorithm).is_some() && self.public.alg.as_ref().is_none_or(|own| own == algorithm),
            Material::P256(_) => algorithm == "ES256",
            Material::P384(_) => algorithm == "ES384",
            Material::P521(_) => algorithm == "ES512",
            Material::Ed25519(_) => matches!(algorithm, "EdDSA" | "Ed25519"),
        }
    }

    /// Whether the signature is valid. The key must allow `algorithm`.
    pub(super) fn verifies(&self, algorithm: &str, message: &[u8], signature: &[u8]) -> bool {
        let with = |algorithm: &'static dyn algorithms::VerificationAlgorithm, key| {
            UnparsedPublicKey::new(algorithm, key).verify(message, signature).is_ok()
        };
        match &self.material {
            Material::Rsa(key) => rsa_parameters(algorithm).is_some_and(|parameters| key.verify(parameters, message, signature).is_ok()),
            Material::P256(point) => with(&algorithms::ECDSA_P256_SHA256_FIXED, point),
            Material::P384(point) => with(&algorithms::ECDSA_P384_SHA384_FIXED, point),
            Material::P521(point) => VerifyingKey::from_sec1_bytes(point)
                .and_then(|key| key.verify(message, &Signature::from_slice(signature)?))
                .is_ok(),
            Material::Ed25519(key) => with(&algorithms::ED25519, key),
        }
    }
}

fn rsa_parameters(algorithm: &str) -> Option<&'static RsaParameters> {
    Some(match algorithm {
        "RS256" => &algorithms::RSA_PKCS1_2048_8192_SHA256,
        "RS384" => &algorithms::RSA_PKCS1_2048_8192_SHA384,
        "RS512" => &algorithms::RSA_PKCS1_2048_8192_SHA512,
        "PS256" => &algorithms::RSA_PSS_2048_8192_SHA256,
        "PS384" => &algorithms::RSA_PSS_2048_8192_SHA384,
        "PS512" => &algorithms::RSA_PSS_2048_8192_SHA512,
        _ => return None,
    })
}
