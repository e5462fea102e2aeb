//! Maintains `<cluster>-jwt`: the key with which the operator signs tokens, its public keys, and the key with which members sign theirs.
//!
//! The signing key of a running cluster is replaced only by a rotation: its loss is reported as an error.

mod keyring;
mod plan;
mod rotation;

use kube::runtime::events::EventType;
use kvfleet_api::access::file::TOKEN_KEY;
use kvfleet_identity::Signer;

use self::keyring::{JWKS, Keyring, NEXT_KEY, RECORD, SIGNING_KEY};
pub use self::rotation::SigningKeyState;
use super::store::{Origin, SecretManager, StoredSecret};
use crate::error::Error;

/// The keys of the Secret.
pub const KEYS: [&str; 5] = [SIGNING_KEY, JWKS, NEXT_KEY, RECORD, TOKEN_KEY];

const REMEDY: &str = "restore it from a backup; or, to generate a new one and keep the data, delete the KvCluster while storage.retention.whenDeleted is \
     Retain, then this Secret, and apply the KvCluster again: existing tokens become invalid, and every Tenant gets a new one. \
     With engine: memory, that loses the data";

impl SecretManager<'_> {
    /// Generates or repairs the Secret, advances a rotation of the signing key, and returns `token.key`. `peer` is the members' Secret.
    pub async fn ensure_signing_key(
        &self,
        stored: Option<StoredSecret>,
        peer: &StoredSecret,
        state: &mut SigningKeyState,
    ) -> Result<String, Error> {
        let name = self.validated.names.jwt_secret();
        let (keyring, token_key) = match stored {
            None => {
                self.check_may_create(&name)?;
                let keyring = Keyring::generate(rotation::requested(self.observed))?;
                let token_key = Signer::generate()?;
                self.write_keyring(&keyring, &token_key).await?;
                let effect = "existing tokens are invalid, and every Tenant gets a new one";
                self.report_regenerated(&name, effect).await;
                (keyring, token_key)
            }
            Some(stored) => {
                let keyring = Keyring::load(|file| stored.text(file)).map_err(|problem| secret_lost(&name, problem))?;
                let token_key = self.token_key(&stored, peer).await?;
                if keyring.is_repaired || stored.text(TOKEN_KEY).as_ref() != Some(&token_key) {
                    self.write_keyring(&keyring, &token_key).await?;
                }
                if keyring.is_repaired {
                    self.report_repair(&name).await;
                }
                (keyring, token_key)
            }
        };
        Box::pin(self.rotate_signing_key(keyring, &token_key, state)).await?;
        Ok(token_key)
    }

    /// Returns the stored `token.key`, or else the members' copy, or else a new key.
    async fn token_key(&self, stored: &StoredSecret, peer: &StoredSecret) -> Result<String, Error> {
        let copies = [stored, peer].map(|secret| secret.text(TOKEN_KEY));
        if let Some(key) = copies.iter().flatten().find(|key| Signer::from_pem(key).is_ok()) {
            return Ok(key.clone());
        }
        if copies.iter().any(Option::is_some) {
            let note = format!(
                "{TOKEN_KEY} in the Secret {} is damaged, so a new one is generated: sessions and tokens that members issued are invalid",
                self.validated.names.jwt_secret()
            );
            let cluster = self.observed.cluster.as_ref();
            self.context
                .event(cluster, EventType::Warning, "KeysMadeAnew", "Reconcile", note)
                .await;
        }
        Ok(Signer::generate()?)
    }

    fn check_may_create(&self, name: &str) -> Result<(), Error> {
        match self.origin {
            Origin::New => Ok(()),
            Origin::Running => Err(secret_lost(name, "is lost while members run with it".to_owned())),
        }
    }
}

fn secret_lost(name: &str, problem: String) -> Error {
    Error::SecretLost {
        name: name.to_owned(),
        problem,
        remedy: REMEDY,
    }
}
