//! Chooses the issuers and keys that go into the members' `access.json`, and describes them for status.
//!
//! The stored file is the only durable copy of the last good keys. They are used while there are no fresh ones, as after a restart.

use kvfleet_api::access::{AccessSettings, Issuer, PreviousIssuer};
use kvfleet_crds::{
    KvCluster,
    cluster::{AuthStatus, IssuerStatus, KUBERNETES_ISSUER, OidcIssuer},
};
use serde_json::Value;

use crate::{
    cluster::observe::Observed,
    runtime::{
        context::Context,
        issuers::{Fetched, Source, discovery::parse_keys},
        key::key,
    },
};

/// The longest lifetime of a token that members accept.
const PREVIOUS_ISSUER_SECONDS: u64 = 24 * 3_600;
const MAX_PREVIOUS_ISSUERS: usize = 4;

/// The issuers of one cluster. An issuer without keys appears only in `status`.
#[derive(Debug)]
pub struct ResolvedIssuers {
    pub kubernetes: Option<Issuer>,
    pub previous_kubernetes: Vec<PreviousIssuer>,
    pub oidc: Vec<Issuer>,
    pub status: AuthStatus,
}

impl ResolvedIssuers {
    /// Keeps earlier URLs of Kubernetes valid for as long as their tokens last. `now` is in Unix seconds.
    fn keep_previous(&mut self, stored: &AccessSettings, now: u64) {
        let Some(current) = &self.kubernetes else { return };
        let last = stored
            .kubernetes
            .iter()
            .map(|last| PreviousIssuer::new(&last.url, now + PREVIOUS_ISSUER_SECONDS));
        let all = last.chain(stored.previous_kubernetes.iter().cloned());
        let valid = all.filter(|previous| previous.url != current.url && now < previous.valid_until);
        self.previous_kubernetes = valid.take(MAX_PREVIOUS_ISSUERS).collect();
    }

    /// Withholds the issuers that `stored` lacks. A member below the floor may reject the whole file because of one of them.
    pub fn limit_to(&mut self, stored: &AccessSettings) {
        let is_new = |issuer: &mut Issuer| {
            let mut known = stored.kubernetes.iter().chain(&stored.issuers);
            !known.any(|known| known.name == issuer.name && known.audience_claim == issuer.audience_claim)
        };
        self.previous_kubernetes
            .retain(|previous| stored.previous_kubernetes.contains(previous));
        for issuer in self.oidc.extract_if(.., is_new).chain(self.kubernetes.take_if(is_new)) {
            if let Some(status) = self.status.issuers.iter_mut().find(|status| status.name == issuer.name) {
                status.keys = 0;
            }
        }
    }
}

/// Returns the cluster's issuers with the latest keys. `stored` is the current content of `access.json`.
pub(super) async fn current(context: &Context, observed: &Observed, stored: &AccessSettings) -> ResolvedIssuers {
    context.issuers.wait_for_kubernetes().await;
    let fetched = |source| context.issuers.get(&observed.key(), source);
    let mut issuers = resolve(&observed.cluster, stored, observed.status.auth.as_ref(), fetched);
    issuers.keep_previous(stored, observed.now.as_second().cast_unsigned());
    issuers
}

/// Whether an accepted Tenant of the cluster has a grant for a ServiceAccount.
pub fn uses_service_accounts(context: &Context, observed: &Observed) -> bool {
    context.caches.tenants(&observed.key()).iter().any(|tenant| {
        let is_placed = tenant.status.as_ref().is_some_and(|status| status.applied_revision.is_some());
        is_placed && tenant.spec.grants.iter().any(|grant| grant.service_account.is_some())
    })
}

/// Combines the results of `fetched` with the `stored` settings and the `previous` status.
fn resolve(
    cluster: &KvCluster,
    stored: &AccessSettings,
    previous: Option<&AuthStatus>,
    fetched: impl Fn(Source) -> Fetched,
) -> ResolvedIssuers {
    let mut status = AuthStatus::default();
    // Adds an issuer to status, and returns it with its fetched keys, or else with the stored ones.
    let mut choose = |name: &str, url: Option<&String>, audience: &str, fetched: Fetched, stored: Option<&Issuer>| {
        let is_pending = fetched == Fetched::default();
        let last_good = || stored.and_then(|stored| parse_keys(&stored.url, stored.jwks.to_string().as_bytes()).ok());
        let keys = fetched.keys.as_deref().cloned().or_else(last_good);
        let url = url.or(keys.as_ref().map(|keys| &keys.url)).cloned();

        // Until the first fetch has ended, status keeps the previous error.
        let mut before = previous.iter().flat_map(|previous| &previous.issuers);
        let before = before.find(|before| is_pending && before.name == name && before.url == url);
        let count = keys.as_ref().and_then(|keys| keys.jwks.get("keys")).and_then(Value::as_array);
        status.issuers.push(IssuerStatus {
            name: name.to_owned(),
            url,
            audience: audience.to_owned(),
            keys: count.map_or(0, |keys| u32::try_from(keys.len()).unwrap_or(u32::MAX)),
            error: fetched.error.or_else(|| before?.error.clone()),
        });
        keys.map(|keys| Issuer::new(name, keys.url, audience, keys.jwks))
    };

    let (namespace, name) = key(cluster);
    let audience = format!("kvfleet/{namespace}/{name}");
    let kubernetes = choose(
        KUBERNETES_ISSUER,
        None,
        &audience,
        fetched(Source::Kubernetes),
        stored.kubernetes.as_ref(),
    );

    let oidc = cluster.spec.auth.issuers.iter().filter_map(|issuer| {
        let stored = stored.issuers.iter().find(|stored| stored.url == issuer.url);
        let current = Source::of(issuer).map_or_else(|| inline_keys(issuer), &fetched);
        let mut chosen = choose(&issuer.name, Some(&issuer.url), &issuer.audience, current, stored)?;
        chosen.audience_claim = issuer.audience_claim.clone().filter(|claim| claim != "aud");
        Some(chosen)
    });

    ResolvedIssuers {
        kubernetes,
        previous_kubernetes: Vec::new(),
        oidc: oidc.collect(),
        status,
    }
}

fn inline_keys(issuer: &OidcIssuer) -> Fetched {
    match parse_keys(&issuer.url, issuer.jwks.as_deref().unwrap_or_default().as_bytes()) {
        Ok(keys) => Fetched {
            keys: Some(keys.into()),
            error: None,
        },
        Err(error) => Fetched {
            keys: None,
            error: Some(format!("correct jwks: {error}")),
        },
    }
}

#[cfg(test)]
mod tests {
    use kvfleet_identity::Signer;
    use serde_json::json;

    use super::*;
    use crate::runtime::issuers::discovery::IssuerKeys;

    const URL: &str = "https://id.example.org";

    fn new_jwks() -> Value {
        json!(Signer::from_pem(&Signer::generate().unwrap()).unwrap().published())
    }

    fn cluster(issuers: Value) -> KvCluster {
        let spec = json!({ "storage": { "size": "1Gi" }, "auth": { "issuers": issuers } });
        serde_json::from_value(json!({ "metadata": { "namespace": "apps", "name": "prod" }, "spec": spec })).unwrap()
    }

    fn corp(url: &str) -> KvCluster {
        cluster(json!([{ "name": "corp", "url": url, "audience": "kvfleet" }]))
    }

    fn stored() -> AccessSettings {
        let mut settings = AccessSettings::default();
        settings.kubernetes = Some(Issuer::new("kubernetes", "https://kubernetes", "kvfleet/apps/prod", new_jwks()));
        settings.issuers = vec![Issuer::new("corp", URL, "kvfleet", new_jwks())];
        settings
    }

    fn failing(_: Source) -> Fetched {
        Fetched {
            keys: None,
            error: Some("timeout".to_owned()),
        }
    }

    #[test]
    fn last_good_keys_and_status_survive_a_failure_and_a_restart() {
        let stored = stored();
        let failed = resolve(&corp(URL), &stored, None, failing);
        assert_eq!((&failed.kubernetes, &failed.oidc), (&stored.kubernetes, &stored.issuers));
        assert!(
            failed
                .status
                .issuers
                .iter()
                .all(|issuer| issuer.keys == 1 && issuer.error.is_some())
        );
        let restarted = resolve(&corp(URL), &stored, Some(&failed.status), |_| Fetched::default());
        assert_eq!((&restarted.oidc, &restarted.status), (&stored.issuers, &failed.status));

        let url = URL.to_owned();
        let jwks = new_jwks();
        let keys = Some(IssuerKeys { url, jwks: jwks.clone() }.into());
        let fresh = Fetched { keys, error: None };
        let recovered = resolve(&corp(URL), &stored, Some(&failed.status), |_| fresh.clone());
        assert_eq!((&recovered.oidc[0].jwks, &recovered.status.issuers[1].error), (&jwks, &None));
    }

    #[test]
    fn previous_issuer_of_kubernetes_stays_for_a_day() {
        let mut stored = stored();
        let old = || vec![PreviousIssuer::new("https://kubernetes", 86_500)];
        for (url, now, expected) in [
            ("https://kubernetes", 0, Vec::new()),
            ("https://new", 100, old()),
            ("https://new", 86_499, old()),
            ("https://new", 86_500, Vec::new()),
        ] {
            let keys = Some(
                IssuerKeys {
                    url: url.to_owned(),
                    jwks: new_jwks(),
                }
                .into(),
            );
            let mut resolved = resolve(&corp(URL), &stored, None, |_| Fetched {
                keys: keys.clone(),
                error: None,
            });
            resolved.keep_previous(&stored, now);
            assert_eq!(resolved.previous_kubernetes, expected, "{now}");
            stored.kubernetes = resolved.kubernetes;
            stored.previous_kubernetes = resolved.previous_kubernetes;
        }
    }

    #[test]
    fn cluster_below_the_floor_gets_new_keys_but_no_new_issuer() {
        let jwks = new_jwks();
        let cluster = cluster(json!([
            { "name": "corp", "url": URL, "audience": "kvfleet", "jwks": jwks.to_string() },
            { "name": "machines", "url": URL, "audience": "b", "audienceClaim": "client_id" },
        ]));
        let stored = stored();
        let mut resolved = resolve(&cluster, &stored, None, |_| Fetched::default());
        resolved.previous_kubernetes = vec![PreviousIssuer::new("https://old", 1)];
        resolved.limit_to(&stored);
        assert_eq!(resolved.oidc, [Issuer::new("corp", URL, "kvfleet", jwks)]);
        assert_eq!((resolved.kubernetes, resolved.previous_kubernetes), (stored.kubernetes, Vec::new()));
        let keys: Vec<u32> = resolved.status.issuers.iter().map(|issuer| issuer.keys).collect();
        assert_eq!(keys, [1, 1, 0]);
    }

    #[test]
    fn keys_are_dropped_with_their_issuer_or_its_url() {
        for cluster in [corp("https://other.example.org"), cluster(json!([]))] {
            let resolved = resolve(&cluster, &stored(), None, failing);
            assert_eq!(resolved.oidc, []);
            assert!(resolved.status.issuers[1..].iter().all(|issuer| issuer.keys == 0));
        }
    }

    #[test]
    fn inline_keys_are_not_fetched_and_bad_ones_keep_the_last_good() {
        let stored = stored();
        let jwks = new_jwks();
        let with = |text: String| {
            let cluster = cluster(json!([{ "name": "corp", "url": URL, "audience": "kvfleet", "jwks": text }]));
            resolve(&cluster, &stored, None, |source| {
                assert_eq!(source, Source::Kubernetes);
                Fetched::default()
            })
        };
        assert_eq!(with(format!("\u{feff}{jwks:#}\r\n")).oidc[0].jwks, jwks);
        let bad = with("{".to_owned());
        assert_eq!(bad.oidc, stored.issuers);
        assert!(bad.status.issuers[1].error.as_ref().unwrap().starts_with("correct jwks"));
    }
}
