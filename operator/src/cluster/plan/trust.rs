//! What to do next about the certificates: renew them, or move them to another authority without a failed connection.
//!
//! In: the three Secrets, and the files that each member of every shard has loaded. Out: one [`Act`]. The authority in `<cluster>-ca` is the
//! target, however it got there. The way to it is: trust both, reissue, drop the old one, each after every member has loaded the step before.
//! The Secrets are the only state, so any crash resumes. This rule runs beside the others: a rotation may wait for a rollout or a replacement.
//!
//! A bundle lists its CAs in the order in which they were added. Members report over TLS, so the way back from a CA that has broken TLS must
//! not wait for them: see [`must_leave`].

use kvfleet_api::admin::Trust;
use kvfleet_identity::{Certificate, Pair, fingerprint};

/// A rotation stops waiting this many seconds before a certificate expires: one member is cut off rather than all.
const LAST_CALL: i64 = 7 * 86_400;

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
pub enum Loaded {
    Files(Trust),
    /// Its program is too old to say.
    Unreported,
    Silent,
}

pub struct Evidence {
    pub authority: Certificate,
    pub peer: Leaf,
    pub operator: Leaf,
    /// The pods that may have mounted the Secret. One that comes later mounts it as it is then.
    pub pods: Vec<(String, Loaded)>,
    /// `maintenance.trustRotatedAt`, Unix seconds.
    pub requested: Option<i64>,
    pub now: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Act {
    /// One authority, and nothing is due.
    Settled,
    /// Until every member has loaded the Secret: for people, at which step.
    Wait(&'static str),
    /// Write this bundle to both Secrets, with a new certificate for the members and the operator as marked.
    Write { bundle: String, reissue: [bool; 2] },
    /// Make a new authority.
    Replace,
}

pub fn next(evidence: &Evidence) -> Act {
    let Evidence { authority, now, .. } = evidence;
    let leaves = [&evidence.peer, &evidence.operator];
    let all_have_loaded = evidence.behind().next().is_none();
    let trusted = trusted_authorities(evidence);
    let old: Vec<&Certificate> = trusted.iter().filter(|one| *one != authority).collect();
    let write = |bundle: &[Certificate], reissue| Act::Write {
        bundle: bundle.iter().map(|one| one.pem.as_str()).collect(),
        reissue,
    };
    let due = leaves.map(|leaf| match leaf.certificate() {
        Some(own) if own.is_signed_by(authority) => has_lived(&own, 1, *now),
        Some(own) if old.iter().any(|old| own.is_signed_by(old)) => own.expires - now < LAST_CALL || must_leave(&own, &trusted, evidence),
        _ => true,
    });
    let bundle: String = trusted.iter().map(|one| one.pem.as_str()).collect();
    if due.contains(&true) || leaves.iter().any(|leaf| leaf.bundle != bundle) {
        return write(&trusted, due);
    }
    let outdated = leaves.map(|leaf| !leaf.is_signed_by(authority));
    let is_requested = evidence.requested.is_some_and(|at| authority.issued < at && at <= *now);
    let (act, waiting) = if outdated.contains(&true) {
        (write(&trusted, outdated), "step 1 of 3, trusting both authorities")
    } else if !old.is_empty() {
        (
            write(std::slice::from_ref(authority), [false; 2]),
            "step 2 of 3, certificates of the new authority",
        )
    } else if is_requested || has_lived(authority, 2, *now) {
        // The old key is gone afterwards, and with it the renewal of what members trust: so it begins only where it can end.
        (Act::Replace, "a new certificate authority is due")
    } else {
        return Act::Settled;
    };
    if all_have_loaded { act } else { Act::Wait(waiting) }
}

fn has_lived(certificate: &Certificate, thirds: i64, now: i64) -> bool {
    (now - certificate.issued) * 3 >= (certificate.expires - certificate.issued) * thirds
}

/// Whether a certificate of an old CA is replaced without waiting for the members. That is safe if no peer accepts it anyway, or if the
/// target was in the bundle before its CA: every member that trusts its CA then trusts the target too.
fn must_leave(own: &Certificate, trusted: &[Certificate], evidence: &Evidence) -> bool {
    let mut earlier = trusted.iter().take_while(|one| !own.is_signed_by(one));
    let is_rollback = earlier.any(|one| *one == evidence.authority);
    is_rollback || !trusted.iter().any(|one| own.is_valid_under(one, evidence.now))
}

/// The CAs that a member may still depend on, and the target, oldest first. One that was added to a single Secret by hand is not passed on.
fn trusted_authorities(evidence: &Evidence) -> Vec<Certificate> {
    let leaves = [&evidence.peer, &evidence.operator];
    let bundles = leaves.map(|leaf| Certificate::all_in(&leaf.bundle).collect::<Vec<_>>());
    let is_needed = |one: &&Certificate| {
        bundles.iter().all(|bundle| bundle.is_empty() || bundle.contains(one)) || leaves.iter().any(|leaf| leaf.is_signed_by(one))
    };
    let mut trusted = Vec::new();
    for one in bundles.iter().flatten().filter(is_needed).chain([&evidence.authority]) {
        if !trusted.contains(one) {
            trusted.push(one.clone());
        }
    }
    trusted
}

impl Evidence {
    /// The pods that are not known to use the members' Secret as it is.
    pub fn behind(&self) -> impl Iterator<Item = &(String, Loaded)> {
        let wanted = Loaded::Files(self.peer.files());
        self.pods.iter().filter(move |(_, loaded)| *loaded != wanted)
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
