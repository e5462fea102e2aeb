//! Decides when a certificate is reported as expiring, and builds the CertificateExpiring condition of every kind.

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Condition, jiff::Timestamp};
use kvfleet_crds::conditions::{ConditionType, Observation, Reason, find};
use kvfleet_identity::Certificate;

const DAY_SECONDS: i64 = 86_400;

/// The way in which a certificate is renewed, which decides how early it warns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Renewal {
    /// The operator or a user. The operator renews while at least a third of the lifetime remains, as most ACME clients do.
    Standard,
    /// cert-manager, whose `renewBefore` is often as short as 15 of 90 days.
    CertManager,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    pub warn_at: Timestamp,
    pub expires_at: Timestamp,
}

impl Expiry {
    /// The warning covers a share of the lifetime, so that a certificate of a few hours does not warn before its renewal is due.
    pub fn of(certificate: &Certificate, renewal: Renewal) -> Self {
        let lifetime = certificate.expires.saturating_sub(certificate.issued).max(0);
        let notice = match renewal {
            Renewal::Standard => (lifetime / 4).min(60 * DAY_SECONDS),
            Renewal::CertManager => (lifetime / 8).min(14 * DAY_SECONDS),
        };

        let time = |seconds| Timestamp::from_second(seconds).unwrap_or(Timestamp::MAX);
        Expiry {
            warn_at: time(certificate.expires - notice),
            expires_at: time(certificate.expires),
        }
    }

    /// Returns the expiry of the last CA in a PEM bundle. Earlier ones do not count, because a bundle often keeps a replaced CA.
    pub fn of_bundle(bundle: &str) -> Option<Self> {
        let last = Certificate::all_in(bundle).max_by_key(|authority| authority.expires)?;
        Some(Expiry::of(&last, Renewal::Standard))
    }

    /// Returns the next time at which [`Self::warning`] changes.
    pub fn next_change(self, now: Timestamp) -> Option<Timestamp> {
        [self.warn_at, self.expires_at].into_iter().find(|time| *time > now)
    }

    pub fn warning(self, subject: &str, remedy: &str, now: Timestamp) -> Option<Warning> {
        let is_expired = self.expires_at <= now;
        let verb = if is_expired { "expired" } else { "expires" };
        (self.warn_at <= now).then(|| Warning {
            is_expired,
            message: format!("{subject} {verb} at {}: {remedy}", self.expires_at),
        })
    }
}

/// A certificate that expires soon, or has expired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    pub is_expired: bool,
    pub message: String,
}

/// Returns the CertificateExpiring condition, or `None` without a warning.
pub fn condition(warnings: impl IntoIterator<Item = Warning>) -> Option<Observation> {
    let mut warnings = Vec::from_iter(warnings);
    warnings.sort_by_key(|warning| !warning.is_expired);

    let reason = if warnings.first()?.is_expired {
        Reason::CERTIFICATE_EXPIRED
    } else {
        Reason::CERTIFICATE_EXPIRING
    };
    let messages: Vec<String> = warnings.into_iter().map(|warning| warning.message).collect();
    Some(Observation::new(
        ConditionType::CERTIFICATE_EXPIRING,
        true,
        reason,
        messages.join("; "),
    ))
}

/// Returns the CertificateExpiring condition if it needs an event: it is new, or reports another certificate or an expiry.
pub fn changed<'a>(before: &[Condition], after: &'a [Condition]) -> Option<&'a Condition> {
    let previous = find(before, ConditionType::CERTIFICATE_EXPIRING);
    find(after, ConditionType::CERTIFICATE_EXPIRING).filter(|current| previous.is_none_or(|previous| previous.message != current.message))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kvfleet_identity::Authority;

    use super::*;

    const HOUR: i64 = 3_600;

    fn expiry(lifetime: i64, renewal: Renewal) -> Expiry {
        let certificate = Certificate {
            issued: 0,
            expires: lifetime,
            identity: None,
            pem: String::new(),
        };
        Expiry::of(&certificate, renewal)
    }

    #[test]
    fn warning_begins_after_a_normal_renewal_and_before_the_expiry() {
        for (lifetime, renewal, notice) in [
            (HOUR, Renewal::Standard, HOUR / 4),
            (90 * DAY_SECONDS, Renewal::Standard, 540 * HOUR),
            (3_650 * DAY_SECONDS, Renewal::Standard, 60 * DAY_SECONDS),
            (24 * HOUR, Renewal::CertManager, 3 * HOUR),
            (90 * DAY_SECONDS, Renewal::CertManager, 270 * HOUR),
            (365 * DAY_SECONDS, Renewal::CertManager, 14 * DAY_SECONDS),
        ] {
            let expiry = expiry(lifetime, renewal);
            let state = |second| {
                let now = Timestamp::from_second(second).unwrap();
                let reason = condition(expiry.warning("it", "renew it", now)).map(|condition| condition.reason);
                (reason, expiry.next_change(now).map(|time| time.as_second()))
            };

            let begin = lifetime - notice;
            assert_eq!(state(lifetime / 3 * 2), (None, Some(begin)));
            assert_eq!(state(begin - 1), (None, Some(begin)));
            assert_eq!(state(begin), (Some(Reason::CERTIFICATE_EXPIRING), Some(lifetime)));
            assert_eq!(state(lifetime - 1), (Some(Reason::CERTIFICATE_EXPIRING), Some(lifetime)));
            assert_eq!(state(lifetime), (Some(Reason::CERTIFICATE_EXPIRED), None));
        }
    }

    #[test]
    fn bundle_expires_with_its_last_authority() {
        let pem = |days: u64| {
            let authority = Authority::create("test", Some(Duration::from_hours(24 * days))).unwrap();
            authority.pair().certificate.clone()
        };
        let old = pem(1);
        let new = pem(100);

        assert_eq!(Expiry::of_bundle(&format!("{old}{new}{old}")), Expiry::of_bundle(&new));
        assert_ne!(Expiry::of_bundle(&old), Expiry::of_bundle(&new));
        assert_eq!(Expiry::of_bundle("no certificate"), None);
    }
}
