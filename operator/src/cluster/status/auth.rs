//! Adds the token issuers and the rotation of the signing key to the conditions. Every other reason takes precedence.

use kvfleet_crds::{
    cluster::{IssuerStatus, KUBERNETES_ISSUER},
    conditions::{ConditionType, Observation, Reason, is_true},
};

use crate::cluster::observe::Observed;
use crate::cluster::outcome::{AuthOutcome, Outcome};

pub(super) struct AuthState {
    /// The reason and the message for Progressing.
    step: Option<(Reason, String)>,
    /// The message for Degraded.
    problem: Option<String>,
}

impl AuthState {
    pub(super) fn of(observed: &Observed, outcome: &Outcome) -> Self {
        let trust = outcome.trust.as_ref().or(observed.status.trust.as_ref());
        let key = if observed.shard == 0 {
            trust.and_then(|trust| trust.signing_key.as_ref())
        } else {
            None
        };
        // The overlap lasts a day and needs no work, so the cluster is Ready meanwhile.
        let rotation = key
            .filter(|key| key.previous_valid_until.is_none())
            .and_then(|key| key.rotation.clone());
        let was_ready = is_true(
            &observed.status.conditions,
            ConditionType::READY,
            observed.cluster.metadata.generation,
        );
        // A key that an issuer changes later is no change of the spec, and must not make the cluster unready.
        let applying = if was_ready {
            None
        } else {
            outcome.auth.as_ref().and_then(pending_work)
        };
        AuthState {
            step: rotation
                .map(|message| (Reason::ROTATING_SIGNING_KEY, message))
                .or(applying.map(|message| (Reason::APPLYING, message))),
            problem: outcome.auth.as_ref().and_then(problem),
        }
    }

    pub(super) fn amend(&self, progressing: &mut Observation, degraded: &mut Observation) {
        if progressing.reason == Reason::CONVERGED
            && let Some((reason, message)) = &self.step
        {
            *progressing = Observation::new(ConditionType::PROGRESSING, true, *reason, message);
        }
        if degraded.reason == Reason::HEALTHY
            && let Some(message) = &self.problem
        {
            *degraded = Observation::new(ConditionType::DEGRADED, true, Reason::ISSUER_UNREACHABLE, message);
        }
    }
}

fn pending_work(auth: &AuthOutcome) -> Option<String> {
    let is_pending = |issuer: &&IssuerStatus| issuer.name != KUBERNETES_ISSUER && issuer.keys == 0 && issuer.error.is_none();
    match auth.status.issuers.iter().find(is_pending) {
        Some(issuer) => Some(format!("fetching the keys of the issuer {}", issuer.name)),
        None => auth
            .stale_pods
            .first()
            .map(|pod| format!("waiting for {pod} to load its access files")),
    }
}

fn problem(auth: &AuthOutcome) -> Option<String> {
    let needed = |issuer: &&IssuerStatus| issuer.name != KUBERNETES_ISSUER || auth.needs_kubernetes;
    let describe = |issuer: &IssuerStatus| {
        let effect = match issuer.keys {
            0 => "Its tokens are rejected",
            _ => "Members keep its last good keys",
        };
        Some(format!("issuer {}: {}. {effect}", issuer.name, issuer.error.as_ref()?))
    };
    let problems: Vec<String> = auth.status.issuers.iter().filter(needed).filter_map(describe).collect();
    (!problems.is_empty()).then(|| problems.join("; "))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn error_of_kubernetes_degrades_only_a_cluster_that_needs_it() {
        let issuers = json!([
            { "name": "kubernetes", "audience": "a", "keys": 0, "error": "denied" },
            { "name": "corp", "audience": "a", "keys": 1 },
        ]);
        let mut auth = AuthOutcome {
            status: serde_json::from_value(json!({ "issuers": issuers })).unwrap(),
            needs_kubernetes: false,
            stale_pods: Vec::new(),
        };
        assert_eq!((problem(&auth), pending_work(&auth)), (None, None));
        auth.status.issuers[1].error = Some("timeout".to_owned());
        assert_eq!(problem(&auth).unwrap(), "issuer corp: timeout. Members keep its last good keys");
        auth.needs_kubernetes = true;
        assert!(
            problem(&auth)
                .unwrap()
                .starts_with("issuer kubernetes: denied. Its tokens are rejected; ")
        );
    }
}
