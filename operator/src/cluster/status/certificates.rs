//! Derives the CertificateExpiring condition from `status.certificates`, and names an expired certificate as the cause of an outage.

use k8s_openapi::jiff::Timestamp;
use kvfleet_crds::{
    cluster::{CertificateStatus, CertificateUsage, TlsMode},
    conditions::{ConditionStatus, ConditionType, Observation, Reason, find},
};
use kvfleet_identity::ServerCertificateError;

use crate::{
    cluster::{
        observe::{Observed, members::is_primary_confirmed},
        outcome::Outcome,
    },
    expiry::{self, Expiry, Warning},
};

const OVERDUE_REMEDY: &str = "the operator has not renewed it, so fix the cause in the conditions Degraded and Progressing";
const RECOVERING: &str = "the data port's certificate had expired, and has been replaced. The group has a quorum, and serves again \
                          once its members have loaded the new certificate and are ready";

/// Returns the entries of the last check or, without one, those in status.
pub(super) fn entries<'a>(observed: &'a Observed, outcome: &'a Outcome) -> &'a [CertificateStatus] {
    outcome.certificates.as_ref().unwrap_or(&observed.status.certificates)
}

/// Returns the next time at which a certificate begins to warn, or expires.
pub fn next_change(entries: &[CertificateStatus], now: Timestamp) -> Option<Timestamp> {
    entries.iter().filter_map(|entry| expiry_of(entry).next_change(now)).min()
}

pub(super) struct CertificateState {
    /// The CertificateExpiring condition. All shards share the certificates, so only the first has it.
    pub condition: Option<Observation>,
    /// The message about an expired certificate of the data port.
    data_port: Option<String>,
    /// The message about an expired certificate of the peer and admin ports.
    internal: Option<String>,
    /// Whether members fail their readiness probe because of the data port's certificate.
    fails_probes: bool,
    /// Whether the previous status reported an outage that only an expired certificate caused.
    was_cause: bool,
    has_quorum: bool,
    all_responded: bool,
}

impl CertificateState {
    pub(super) fn of(observed: &Observed, outcome: &Outcome) -> Self {
        let warnings = || {
            let entries = entries(observed, outcome).iter();
            entries.filter_map(|entry| Some((entry.usage, warning(observed, entry)?)))
        };
        let expired = |usages: &[CertificateUsage]| {
            let found = warnings().find(|(usage, warning)| warning.is_expired && usages.contains(usage));
            found.map(|(_, warning)| warning.message)
        };

        let tls = outcome.tls.as_ref().map_or(&observed.status.tls, |tls| &tls.status);
        let is_required = tls.as_ref().is_some_and(|tls| tls.mode == TlsMode::Required);
        // An attempt to renew the certificate may have left an unusable Secret.
        let problem = outcome.tls.as_ref().and_then(|tls| tls.problem.as_ref());
        let problem = problem.filter(|(_, message)| !message.contains(&ServerCertificateError::Expired.to_string()));
        let with_problem = |expired: String| match problem {
            Some((_, problem)) => format!("{expired}. Also: {problem}"),
            None => expired,
        };

        let available = find(&observed.status.conditions, ConditionType::AVAILABLE);
        CertificateState {
            condition: expiry::condition(warnings().map(|(_, warning)| warning)).filter(|_| observed.shard == 0),
            data_port: expired(&[CertificateUsage::DataPort, CertificateUsage::DataPortAuthority]).map(with_problem),
            internal: expired(&[CertificateUsage::Internal]),
            // A member checks only its own certificate, and not the chain.
            fails_probes: is_required && expired(&[CertificateUsage::DataPort]).is_some(),
            was_cause: available.is_some_and(|available| available.reason == Reason::CERTIFICATE_EXPIRED.as_str()),
            has_quorum: is_primary_confirmed(observed),
            all_responded: observed.members.iter().all(|member| member.report.is_some()),
        }
    }

    pub(super) fn amend(&self, available: &mut Observation, degraded: &mut Observation) {
        let is_down = [Reason::QUORUM_LOST, Reason::MEMBERS_UNREACHABLE].contains(&available.reason);
        if let Some(expired) = self.internal.as_ref().filter(|_| is_down) {
            available.message = format!("{expired}. Also: {}", available.message);
        }

        if let Some(expired) = &self.data_port {
            self.name_expiry(expired, available, degraded);
        } else if self.was_cause && self.has_quorum && available.reason == Reason::QUORUM_LOST {
            // The kubelet still has to deliver the new files, and to repeat its probes.
            *available = Observation::new(ConditionType::AVAILABLE, false, Reason::CERTIFICATE_EXPIRED, RECOVERING);
            if self.all_responded && degraded.reason == Reason::MEMBER_MISSING {
                *degraded = Observation::new(ConditionType::DEGRADED, true, Reason::CERTIFICATE_EXPIRED, RECOVERING);
            }
        }
    }

    fn name_expiry(&self, expired: &str, available: &mut Observation, degraded: &mut Observation) {
        if self.fails_probes && available.reason == Reason::QUORUM_LOST {
            if self.has_quorum {
                let message = format!("{expired}. The group has a quorum, and serves again with a valid certificate");
                *available = Observation::new(ConditionType::AVAILABLE, false, Reason::CERTIFICATE_EXPIRED, message);
            } else {
                available.message = format!("{expired}. Also: {}", available.message);
            }
        }

        let explains_members = self.fails_probes && self.has_quorum && self.all_responded && degraded.reason == Reason::MEMBER_MISSING;
        if degraded.status != ConditionStatus::True || degraded.reason == Reason::CERTIFICATE_UNUSABLE || explains_members {
            *degraded = Observation::new(ConditionType::DEGRADED, true, Reason::CERTIFICATE_EXPIRED, expired);
        } else {
            degraded.message = format!("{expired}. Also: {}", degraded.message);
        }
    }
}

fn expiry_of(entry: &CertificateStatus) -> Expiry {
    Expiry {
        warn_at: entry.warn_at.0,
        expires_at: entry.expires_at.0,
    }
}

fn warning(observed: &Observed, entry: &CertificateStatus) -> Option<Warning> {
    let source = &entry.source;
    let is_users = observed.cluster.spec.tls.secret_name.is_some();
    let (subject, remedy) = match entry.usage {
        CertificateUsage::DataPort if is_users => (
            format!("the data port's certificate from the Secret {source}"),
            "put a renewed certificate into that Secret, or check the Certificate that should renew it",
        ),
        CertificateUsage::DataPortAuthority if is_users => (
            format!("a CA of the data port's certificate from the Secret {source}"),
            "put a certificate with a renewed chain into that Secret",
        ),
        CertificateUsage::DataPort => (
            format!("the data port's certificate from the CA in the Secret {source}"),
            OVERDUE_REMEDY,
        ),
        CertificateUsage::DataPortAuthority | CertificateUsage::Authority => (format!("the CA in the Secret {source}"), OVERDUE_REMEDY),
        CertificateUsage::Internal => (format!("the certificate in the Secret {source}"), OVERDUE_REMEDY),
        CertificateUsage::Issuer => (
            format!("the CA of the issuer {source}"),
            "add the new CA to its caBundle in auth.issuers",
        ),
        CertificateUsage::Otlp => (
            format!("the OTLP collector's CA in the Secret {source}"),
            "add the new CA to its key ca.crt",
        ),
    };
    expiry_of(entry).warning(&subject, remedy, observed.now)
}
