//! What to do next about the certificates: renew them, or move them to another authority without a failed connection.
//!
//! In: the three Secrets, and the files that each member of every shard has loaded. Out: one [`Action`]. The authority in `<cluster>-ca` is the
//! target, however it got there. The way to it is: trust both, reissue, drop the old one, each after every member has loaded the step before.
//! The Secrets are the only state, so any crash resumes. This rule runs beside the others: a rotation may wait for a rollout or a replacement.
//!
//! A bundle lists its CAs in the order in which they were added. Members report over TLS, so the way back from a CA that has broken TLS must
//! not wait for them: see [`must_reissue_now`].

use kvfleet_api::admin::Trust;
use kvfleet_identity::{Certificate, Pair, fingerprint};

/// A rotation stops waiting this many seconds before a certificate expires: one member is cut off rather than all.
const EXPIRY_MARGIN_SECONDS: i64 = 7 * 86_400;

/// The content of `-peer-tls` or `-operator-tls`. Texts that are missing are empty.
#[derive(Clone)]
pub struct Leaf {
    /// The name that its certificate must have.
    pub identity: String,
    /// `ca.crt`
    pub bundle: String,
    pub pair: Pair,
}

/// What a pod says of its TLS files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoadedTls {
    Files(Trust),
    /// Its program is too old to say.
    Unreported,
    NoResponse,
}

pub struct TrustInput {
    pub authority: Certificate,
    pub peer: Leaf,
    pub operator: Leaf,
    /// The pods that may have mounted the Secret. One that comes later mounts it as it is then.
    pub pods: Vec<(String, LoadedTls)>,
    /// `maintenance.trustRotatedAt`, Unix seconds.
    pub requested: Option<i64>,
    pub now: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// One authority, and nothing is due.
    Settled,
    /// Until every member has loaded the Secret: for people, at which step.
    Wait(&'static str),
    /// Write this bundle to both Secrets, with a new certificate for the members and the operator as marked.
    Write { bundle: String, reissue: [bool; 2] },
    /// Make a new authority.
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
        Some(own) if old.iter().any(|old| own.is_signed_by(old)) => own.expires - now < EXPIRY_MARGIN_SECONDS || must_reissue_now(&own, &trusted, input),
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
        // The old key is gone afterwards, and with it the renewal of what members trust: so it begins only where it can end.
        (Action::Replace, "a new certificate authority is due")
    } else {
        return Action::Settled;
    };
    if all_have_loaded { action } else { Action::Wait(waiting) }
}

fn is_past_thirds(certificate: &Certificate, thirds: i64, now: i64) -> bool {
    (now - certificate.issued) * 3 >= (certificate.expires - certificate.issued) * thirds
}

/// Whether a certificate of an old CA is replaced without waiting for the members. That is safe if no peer accepts it anyway, or if the
/// target was in the bundle before its CA: every member that trusts its CA then trusts the target too.
fn must_reissue_now(own: &Certificate, trusted: &[Certificate], input: &TrustInput) -> bool {
    let mut earlier = trusted.iter().take_while(|cert| !own.is_signed_by(cert));
    let is_rollback = earlier.any(|cert| *cert == input.authority);
    is_rollback || !trusted.iter().any(|cert| own.is_valid_under(cert, input.now))
}

/// The CAs that a member may still depend on, and the target, oldest first. One that was added to a single Secret by hand is not passed on.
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
    /// The pods that are not known to use the members' Secret as it is.
    pub fn lagging(&self) -> impl Iterator<Item = &(String, LoadedTls)> {
        let expected = LoadedTls::Files(self.peer.files());
        self.pods.iter().filter(move |(_, loaded)| *loaded != expected)
    }
}

impl Leaf {
    /// Its certificate, if that has the right name and key.
    pub fn certificate(&self) -> Option<Certificate> {
        let own = Certificate::all_in(&self.pair.certificate).next()?;
        let is_intact = own.pem == self.pair.certificate && self.pair.belongs_together();
        (is_intact && own.identity.as_ref() == Some(&self.identity)).then_some(own)
    }

    /// What a member reports that has loaded it.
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
#[path = "trust/tests.rs"]
mod tests;
