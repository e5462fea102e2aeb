//! Maintains `<cluster>-jwt`: the key with which the operator signs tokens, its public key, and the key with which members sign theirs.
//!
//! The signing key of a running cluster is never regenerated: its loss is reported as an error.

use kube::runtime::events::EventType;
use kvfleet_api::{access::file::TOKEN_KEY, token::JwkSet};
use kvfleet_identity::Signer;

use super::store::{Origin, SecretManager, StoredSecret};
use crate::error::{Error, chain};

/// The keys of the Secret.
pub const KEYS: [&str; 3] = ["signing-key.pem", "jwks.json", TOKEN_KEY];

const REMEDY: &str = "restore it from a backup; or, to generate a new one and keep the data, delete the KvCluster while storage.retention.whenDeleted is \
     Retain, then this Secret, and apply the KvCluster again: existing tokens become invalid, and every Tenant gets a new one";

impl SecretManager<'_> {
    /// Generates or repairs the Secret, and returns its `token.key`. `peer` is the members' Secret.
    pub async fn ensure_signing_key(&self, stored: Option<StoredSecret>, peer: &StoredSecret) -> Result<String, Error> {
        let name = self.validated.names.jwt_secret();
        let Some(stored) = stored else {
            self.check_may_create(&name)?;
            let (key, token_key) = (Signer::generate()?, Signer::generate()?);
            let keys = Signer::from_pem(&key)?.published();
            self.write_signing_key(key, &keys, &token_key).await?;
            let effect = "existing tokens are invalid, and every Tenant gets a new one";
            self.report_regenerated(&name, effect).await;
            return Ok(token_key);
        };
        let Some(key) = stored.text("signing-key.pem") else {
            return Err(secret_lost(&name, "lacks signing-key.pem".to_owned()));
        };
        let own = Signer::from_pem(&key)
            .map_err(|error| secret_lost(&name, format!("cannot be used ({})", chain(&error))))?
            .published();
        let published = stored.text("jwks.json").and_then(|text| serde_json::from_str::<JwkSet>(&text).ok());
        let (keys, is_damaged) = match published {
            // The set may hold additional keys from a rotation.
            Some(published) if own.keys.iter().all(|key| published.keys.contains(key)) => (published, false),
            Some(published) if !published.keys.is_empty() => {
                let problem =
                    "holds a signing-key.pem that none of the keys in its jwks.json belongs to, so one of the two is not this cluster's";
                return Err(secret_lost(&name, problem.to_owned()));
            }
            // There is no other record of the members' verification keys, so derive the set from the signing key.
            _ => (own, true),
        };
        let token_key = self.token_key(&stored, peer).await?;
        if is_damaged || stored.text(TOKEN_KEY).as_ref() != Some(&token_key) {
            self.write_signing_key(key, &keys, &token_key).await?;
        }
        if is_damaged {
            self.report_repair(&name).await;
        }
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

    async fn write_signing_key(&self, key: String, keys: &JwkSet, token_key: &str) -> Result<(), Error> {
        let keys = serde_json::to_string(keys).expect("a struct of strings always serializes to JSON");
        let content = [("signing-key.pem", key), ("jwks.json", keys), (TOKEN_KEY, token_key.to_owned())];
        let name = self.validated.names.jwt_secret();
        self.write(name, content, self.data_owners()).await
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
