//! The signing keys in the Secret `<cluster>-jwt`, and the record of their rotation.
//!
//! Each step of a rotation is one write of this Secret, so a rotation resumes after a crash.

use kvfleet_api::token::{Jwk, JwkSet};
use kvfleet_identity::{Signer, SignerError};
use serde::{Deserialize, Serialize};

use crate::error::chain;

pub const SIGNING_KEY: &str = "signing-key.pem";
/// The only file that members mount.
pub const JWKS: &str = "jwks.json";
pub const NEXT_KEY: &str = "next-signing-key.pem";
pub const RECORD: &str = "rotation.json";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// The new key is published, and the old one still signs.
    Publishing,
    /// The new key signs, and some Secrets still hold old tokens.
    Signing,
    /// The old key stays published for the overlap, which began at this Unix time.
    Overlap(i64),
    /// Only the new key is published, and some members still accept the old one.
    Dropping,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Record {
    /// The last value of `maintenance.signingKeyRotatedAt` for which a key was generated, in Unix seconds.
    requested_at: Option<i64>,
    step: Option<Step>,
    /// The public keys that are being replaced, from which a damaged `jwks.json` is restored.
    old_keys: Vec<Jwk>,
}

#[derive(Clone)]
struct PrivateKey {
    pem: String,
    id: String,
    public: Vec<Jwk>,
}

impl PrivateKey {
    fn parse(pem: String) -> Result<Self, SignerError> {
        let signer = Signer::from_pem(&pem)?;
        Ok(PrivateKey {
            pem,
            id: signer.key_id().to_owned(),
            public: signer.published().keys,
        })
    }

    fn generate() -> Result<Self, SignerError> {
        Self::parse(Signer::generate()?)
    }

    fn is_in(&self, keys: &[Jwk]) -> bool {
        self.public.iter().all(|key| keys.contains(key))
    }
}

#[derive(Clone)]
pub struct Keyring {
    signing: PrivateKey,
    /// Present only in [`Step::Publishing`], and only if it is published.
    next: Option<PrivateKey>,
    published: Vec<Jwk>,
    record: Record,
    /// Whether the stored `jwks.json` is damaged, so that `published` was restored from the other files.
    pub is_repaired: bool,
}

impl Keyring {
    /// Generates the first key, which fulfils a rotation that is already requested.
    pub fn generate(requested_at: Option<i64>) -> Result<Self, SignerError> {
        let signing = PrivateKey::generate()?;
        Ok(Keyring {
            published: signing.public.clone(),
            signing,
            next: None,
            record: Record {
                requested_at,
                ..Record::default()
            },
            is_repaired: false,
        })
    }

    /// Loads the files that `read` returns. A damaged record or next key only makes a rotation start again.
    ///
    /// # Errors
    /// A phrase that describes why the signing key cannot be used.
    pub fn load(read: impl Fn(&str) -> Option<String>) -> Result<Self, String> {
        let pem = read(SIGNING_KEY).ok_or_else(|| format!("lacks {SIGNING_KEY}"))?;
        let signing = PrivateKey::parse(pem).map_err(|error| format!("cannot be used ({})", chain(&error)))?;
        let record: Record = read(RECORD).and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default();
        let next = read(NEXT_KEY).and_then(|pem| PrivateKey::parse(pem).ok());
        let next = if record.step == Some(Step::Publishing) { next } else { None };
        let stored = read(JWKS).and_then(|text| serde_json::from_str::<JwkSet>(&text).ok());
        let mut published = stored.map(|set| set.keys).unwrap_or_default();
        let is_repaired = published.is_empty();
        if is_repaired {
            published.extend(record.old_keys.iter().filter(|key| !signing.public.contains(key)).cloned());
            published.extend(next.iter().chain([&signing]).flat_map(|key| key.public.clone()));
        } else if !signing.is_in(&published) {
            return Err(format!(
                "holds a {SIGNING_KEY} that none of the keys in its {JWKS} belongs to, so one of the two is not this cluster's"
            ));
        }
        Ok(Keyring {
            next: next.filter(|next| next.is_in(&published)),
            signing,
            published,
            record,
            is_repaired,
        })
    }

    /// Returns the files to store. A key that was never rotated has no record.
    pub fn files(&self) -> Vec<(&'static str, String)> {
        const SERIALIZES: &str = "strings and numbers always serialize to JSON";
        let keys = self.published.clone();
        let jwks = serde_json::to_string(&JwkSet { keys }).expect(SERIALIZES);
        let mut files = vec![(SIGNING_KEY, self.signing.pem.clone()), (JWKS, jwks)];
        files.extend(self.next.iter().map(|next| (NEXT_KEY, next.pem.clone())));
        if self.record != Record::default() {
            files.push((RECORD, serde_json::to_string(&self.record).expect(SERIALIZES)));
        }
        files
    }

    /// Returns the id of the key that signs.
    pub fn key_id(&self) -> &str {
        &self.signing.id
    }

    pub fn next_key_id(&self) -> Option<&str> {
        self.next.as_ref().map(|next| next.id.as_str())
    }

    pub fn published_ids(&self) -> impl Iterator<Item = &str> {
        self.published.iter().map(|key| key.kid.as_str())
    }

    pub fn step(&self) -> Option<Step> {
        self.record.step
    }

    pub fn requested_at(&self) -> Option<i64> {
        self.record.requested_at
    }

    /// Generates the next key, and publishes it beside all current ones.
    pub fn publish_next(&mut self, requested_at: Option<i64>) -> Result<(), SignerError> {
        let next = PrivateKey::generate()?;
        self.record = Record {
            requested_at,
            step: Some(Step::Publishing),
            old_keys: self.published.clone(),
        };
        self.published.extend(next.public.clone());
        self.next = Some(next);
        Ok(())
    }

    /// Makes the next key the signing key, and discards the old private key.
    pub fn switch(&mut self) {
        if let Some(next) = self.next.take() {
            self.signing = next;
            self.record.step = Some(Step::Signing);
        }
    }

    pub fn start_overlap(&mut self, now: i64) {
        self.record.step = Some(Step::Overlap(now));
    }

    pub fn drop_old_keys(&mut self) {
        self.published.clone_from(&self.signing.public);
        self.record.old_keys.clear();
        self.record.step = Some(Step::Dropping);
    }

    pub fn finish(&mut self) {
        self.record.step = None;
    }
}
