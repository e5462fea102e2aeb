//! Plans certificate renewal and CA rotation, without any failed connection.
//!
//! The CA in `<cluster>-ca` is the target, however it got there. A rotation has three steps: trust both CAs, reissue the certificates, and
//! drop the old CA. Each step begins after every member of every shard has loaded the previous one. The Secrets are the only state, so a
//! rotation resumes after any crash. This plan is independent of the main one, and may wait for a rollout or a replacement.
//!
//! A bundle lists its CAs in the order in which they were added. Members report over TLS, so the rollback of a CA that has broken TLS must
//! not wait for them: see [`must_reissue_now`].

use std::time::Duration;

use kvfleet_api::admin::Trust;
use kvfleet_identity::{Certificate, Pair, fingerprint};

/// Leaf certificates are renewed after a third of this, so that an operator outage of several weeks breaks no cluster.
pub const LEAF_VALIDITY: Duration = Duration::from_secs(86_400 * 90);
/// A rotation stops waiting this long before a certificate expires, so that one member is cut off rather than all.
const EXPIRY_MARGIN_SECONDS: i64 = 7 * 86_400;

/// The content of a Secret with a certificate that the CA issues. Missing keys are empty strings.
#[derive(Clone)]
pub struct Leaf {
    /// The identity that the certificate must have.
    pub identity: String,
    /// `ca.crt`
    pub bundle: String,
    pub pair: Pair,
}

/// The TLS files that a pod reports as loaded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoadedTls {
    Files(Trust),
    /// The member runs 0.1.0. Its certificates are renewed while its cluster waits for the upgrade.
    Unreported,
    NoResponse,
}

pub struct TrustInput {
    pub authority: Certificate,
    pub peer: Leaf,
    pub operator: Leaf,
    /// The pods that may have mounted the Secret. A pod that starts later mounts its then-current content.
    pub pods: Vec<(String, LoadedTls)>,
    /// Whether the pods of backups and restores have had the time to load their Secrets. They do not report that.
    pub clients_have_loaded: bool,
    /// `maintenance.trustRotatedAt`, in Unix seconds.
    pub requested: Option<i64>,
    pub now: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// There is one CA, and nothing is due.
    Settled,
    /// Wait until every member has loaded the Secret. Holds the current step, for status.
    Wait(&'static str),
    /// Write this bundle to both Secrets. `reissue` selects a new certificate for the members and for the operator, in that order.
    Write { bundle: String, reissue: [bool; 2] },
    /// Generate a new CA.
    Replace,
}

pub fn next(input: &TrustInput) -> Action {
    let TrustInput { authority, now, .. } = input;
    let leaves = [&input.peer, &input.operator];
    let all_have_loaded = input.lagging().next().is_none();
    let trusted = trusted_authorities(input);
    let old: Vec<&Certificate> = trusted.iter().filter(|cert| *cert != authority).collect();
    let write = |bundle: &[Certificate], reissue| Action::Write {
        bundle: bundle.iter().map(|cert| cert.pem.as_str()).collect(),
        reissue,
    };
    let due = leaves.map(|leaf| match leaf.certificate() {
        Some(own) if own.is_signed_by(authority) => is_past_thirds(&own, 1, *now),
        Some(own) if old.iter().any(|old| own.is_signed_by(old)) => {
            own.expires - now < EXPIRY_MARGIN_SECONDS || must_reissue_now(&own, &trusted, input)
        }
        _ => true,
    });
    let bundle: String = trusted.iter().map(|cert| cert.pem.as_str()).collect();
    if due.contains(&true) || leaves.iter().any(|leaf| leaf.bundle != bundle) {
        return write(&trusted, due);
    }
    let outdated = leaves.map(|leaf| !leaf.is_signed_by(authority));
    let is_requested = input.requested.is_some_and(|at| authority.issued < at && at <= *now);
    let (action, waiting) = if outdated.contains(&true) {
        (write(&trusted, outdated), "step 1 of 3, trusting both authorities")
    } else if !old.is_empty() {
        (
            write(std::slice::from_ref(authority), [false; 2]),
            "step 2 of 3, certificates of the new authority",
        )
    } else if is_requested || is_past_thirds(authority, 2, *now) {
        // This discards the old key, after which the old certificates cannot be renewed. So it starts only if it can finish.
        (Action::Replace, "a new certificate authority is due")
    } else {
        return Action::Settled;
    };
    let clients_allow = input.clients_have_loaded || action == Action::Replace;
    if all_have_loaded && clients_allow {
        action
    } else {
        Action::Wait(waiting)
    }
}

/// Returns the bundle to write to the Secret of backups or restores, and whether to reissue its certificate. Returns `None` if the Secret
/// is up to date. The certificate moves to a new CA once the members' has, because all members trust it by then.
pub fn next_for_client(input: &TrustInput, client: &Leaf) -> Option<(String, bool)> {
    let TrustInput { authority, now, .. } = input;
    let trusted = trusted_authorities(input);
    let reissue = match client.certificate() {
        Some(own) if own.is_signed_by(authority) => is_past_thirds(&own, 1, *now),
        Some(own) if trusted.iter().any(|old| own.is_signed_by(old)) => {
            input.peer.is_signed_by(authority) || own.expires - now < EXPIRY_MARGIN_SECONDS
        }
        _ => true,
    };
    let bundle: String = trusted.iter().map(|cert| cert.pem.as_str()).collect();
    (reissue || client.bundle != bundle).then_some((bundle, reissue))
}

pub fn is_past_thirds(certificate: &Certificate, thirds: i64, now: i64) -> bool {
    (now - certificate.issued) * 3 >= (certificate.expires - certificate.issued) * thirds
}

/// Whether a certificate of an old CA is replaced without waiting for the members. That is safe if no peer accepts it anyway, or if the
/// target precedes its CA in the bundle: every member that trusts its CA then trusts the target too.
fn must_reissue_now(own: &Certificate, trusted: &[Certificate], input: &TrustInput) -> bool {
    let mut earlier = trusted.iter().take_while(|cert| !own.is_signed_by(cert));
    let is_rollback = earlier.any(|cert| *cert == input.authority);
    is_rollback || !trusted.iter().any(|cert| own.is_valid_under(cert, input.now))
}

/// Returns the CAs that a member may still depend on, and the target, oldest first. A CA that was manually added to only one Secret is
/// dropped.
fn trusted_authorities(input: &TrustInput) -> Vec<Certificate> {
    let leaves = [&input.peer, &input.operator];
    let bundles = leaves.map(|leaf| Certificate::all_in(&leaf.bundle).collect::<Vec<_>>());
    let is_needed = |cert: &&Certificate| {
        bundles.iter().all(|bundle| bundle.is_empty() || bundle.contains(cert)) || leaves.iter().any(|leaf| leaf.is_signed_by(cert))
    };
    let mut trusted = Vec::new();
    for cert in bundles.iter().flatten().filter(is_needed).chain([&input.authority]) {
        if !trusted.contains(cert) {
            trusted.push(cert.clone());
        }
    }
    trusted
}

impl TrustInput {
    /// Returns the pods that are not known to have loaded the current members' Secret.
    pub fn lagging(&self) -> impl Iterator<Item = &(String, LoadedTls)> {
        let expected = LoadedTls::Files(self.peer.files());
        self.pods.iter().filter(move |(_, loaded)| *loaded != expected)
    }
}

impl Leaf {
    /// Returns the certificate, if it has the right identity and matches the key.
    pub fn certificate(&self) -> Option<Certificate> {
        let own = Certificate::all_in(&self.pair.certificate).next()?;
        let is_intact = own.pem == self.pair.certificate && self.pair.belongs_together();
        (is_intact && own.identity.as_ref() == Some(&self.identity)).then_some(own)
    }

    /// Returns the fingerprints that a member reports after it has loaded this Secret.
    pub fn files(&self) -> Trust {
        Trust {
            bundle: fingerprint(self.bundle.as_bytes()),
            certificate: fingerprint(self.pair.certificate.as_bytes()),
        }
    }

    pub fn is_signed_by(&self, authority: &Certificate) -> bool {
        self.certificate().is_some_and(|own| own.is_signed_by(authority))
    }
}

#[cfg(test)]
mod tests;
