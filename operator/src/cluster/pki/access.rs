//! Builds the access files in `<cluster>-peer-tls`: `access.json`, `data.crt`, `data.key` and `token.key`. Tracks whether members have
//! loaded them, and when they must be checked again.

use k8s_openapi::{api::core::v1::Secret, jiff::Timestamp};
use kube::{Api, ResourceExt};
use kvfleet_api::access::{self, AccessReport, AccessSettings, file};
use kvfleet_crds::{
    cluster::{AuthStatus, CertificateStatus, ServiceType, TlsMode},
    conditions::Reason,
};
use kvfleet_identity::{Pair, ServerCertificate, Signer, fingerprint};

use super::{
    issuers::{self, ResolvedIssuers},
    store::{Files, Origin, SecretManager, StoredSecret, bytes},
    tenant_secrets,
};
use crate::{
    cluster::{
        execute::refresh::PodRefresh,
        observe::{LoadedAccess, Observed},
        outcome::TlsOutcome,
        plan::tls::{self, Phase, Served, TlsInput},
    },
    error::Error,
    expiry::Renewal,
    runtime::context::Context,
};

/// The CAs of `data.crt`. Members ignore the file. It records what clients must trust after the certificate's source has changed.
const DATA_AUTHORITIES: &str = "data-ca.crt";
/// Interval between reads of the Secret in `tls.secretName`. It lacks the operator's label, so no watch covers it.
const SOURCE_POLL_SECONDS: i64 = 60;
/// Interval between checks while something is wrong.
const PROBLEM_POLL_SECONDS: i64 = 10;

/// The access files to write, and the state that holds once they are written.
pub struct AccessPlan {
    pub files: Files,
    /// The expiry of the data port's certificate.
    pub certificate: Option<CertificateStatus>,
    auth: AuthStatus,
    outcome: TlsOutcome,
    /// The time of the next check, in Unix seconds.
    due: Option<i64>,
    /// The resource version of the Secret in `tls.secretName`.
    source_version: Option<String>,
}

/// State of the access files that is kept between reconciles.
#[derive(Default)]
pub struct AccessState {
    /// The issuers in the files that were last written.
    pub auth: Option<AuthStatus>,
    /// The pods that reported other files at that time.
    pub stale_pods: Vec<String>,
    last: Option<LastCheck>,
    refresh: PodRefresh,
}

struct LastCheck {
    outcome: TlsOutcome,
    inputs: Inputs,
    /// The report of a member that has loaded the files.
    expected: AccessReport,
    /// The time of the next check, in Unix seconds.
    due: Option<i64>,
    /// The resource version of the Secret in `tls.secretName`, and the time of its next poll.
    source: Option<(String, i64)>,
}

/// The state of the cluster that the files depend on.
#[derive(PartialEq)]
struct Inputs {
    generation: Option<i64>,
    shards: usize,
    is_below_floor: bool,
}

impl SecretManager<'_> {
    /// Computes the next content of the access files from that of `peer`, the members' Secret.
    ///
    /// # Errors
    /// [`Error::Halted`] if a new cluster has no certificate, and requires TLS or has it by default. Its pods then wait for their Secret.
    pub async fn plan_access(&self, peer: &StoredSecret, token_key: Option<String>) -> Result<AccessPlan, Error> {
        let observed = self.observed;
        let served = served_in(peer);
        let spec = &observed.cluster.spec.tls;
        let mode = desired_mode(observed, (!peer.data.is_empty()).then_some(served.mode));
        let now = observed.now.as_second();
        let phase = match self.origin {
            _ if observed.defers_changes() => Phase::Paused,
            Origin::New => Phase::New,
            Origin::Running => Phase::Running,
        };
        let mut target = None;
        let mut problem = None;
        let mut source_version = None;
        let mut renewal = Renewal::Standard;
        if mode != TlsMode::Off && (phase != Phase::Paused || served.mode != TlsMode::Off) {
            let found = self.target_certificate(served.certificate.as_ref()).await?;
            source_version = found.version;
            renewal = found.renewal;
            match (found.certificate, &served.certificate) {
                (Ok(certificate), _) => target = Some(certificate),
                (Err(message), Some(_)) => problem = Some(format!("{message}. Members keep the last good certificate")),
                // Without a mode in the spec, a cluster that once served only plain HTTP would keep that mode.
                (Err(message), None) if spec.mode.is_none() || (phase == Phase::New && mode == TlsMode::Required) => {
                    let reason = Reason::CERTIFICATE_UNUSABLE;
                    return Err(Error::Halted { reason, message });
                }
                (Err(message), None) => problem = Some(message),
            }
        }
        let target_expiry = target.as_ref().map(|target| tls::first_to_expire(target).expires);
        // A usable target replaces the served certificate before that expires, so the overlap of two CAs needs no warning.
        let newest = if mode == TlsMode::Off {
            None
        } else {
            target.as_ref().or(served.certificate.as_ref())
        };
        let certificate = newest.map(|newest| self.data_port_expiry(newest, renewal));
        let plan = tls::next(&TlsInput {
            desired: mode,
            overlap: spec.ca_overlap.get().map_or(0, |overlap| overlap.as_secs().cast_signed()),
            hosts: self.client_hosts(),
            served,
            target,
            status: observed.status.tls.clone(),
            pods: mounted_pods(observed).map(|(pod, loaded)| (pod.clone(), loaded.clone())).collect(),
            tenants: tenant_secrets::state(&self.context.caches, observed),
            phase,
            now,
        });
        let stored = serde_json::from_str(&peer.text(file::SETTINGS).unwrap_or_default()).unwrap_or_default();
        let mut issuers = issuers::current(self.context, observed, &stored).await;
        if observed.stop_required.is_some() && peer.data.contains_key(file::SETTINGS) {
            issuers.limit_to(&stored);
        }
        let mut files = self.settings_file(plan.served.mode, inputs(observed).shards, &issuers);
        if let Some(served) = &plan.served.certificate {
            let Pair { certificate, key } = served.pair();
            let authorities = served.authorities().iter().map(|authority| authority.pem.as_str()).collect();
            files.extend(bytes([
                (file::DATA_CERTIFICATE, certificate),
                (file::DATA_KEY, key),
                (DATA_AUTHORITIES, authorities),
            ]));
        }
        if let Some(key) = token_key {
            files.extend(bytes([(file::TOKEN_KEY, key)]));
        }
        files.retain(|_, content| !content.0.is_empty());
        let problem = problem.map(|message| (Reason::CERTIFICATE_UNUSABLE, message));
        let retry = problem.as_ref().map(|_| now + PROBLEM_POLL_SECONDS);
        Ok(AccessPlan {
            files,
            certificate,
            auth: issuers.status,
            outcome: TlsOutcome {
                status: plan.status,
                problem,
            },
            due: [plan.due, target_expiry, retry].into_iter().flatten().min(),
            source_version,
        })
    }

    /// Builds `access.json`.
    fn settings_file(&self, mode: TlsMode, shards: usize, issuers: &ResolvedIssuers) -> Files {
        let mut settings = AccessSettings::default();
        settings.tls = tls::member_mode(mode);
        settings.shards = u32::try_from(shards).unwrap_or(u32::MAX);
        settings.kubernetes = issuers.kubernetes.clone();
        settings.issuers = issuers.oidc.clone();
        settings.previous_kubernetes.clone_from(&issuers.previous_kubernetes);
        let text = serde_json::to_string(&settings).expect("the settings have only string keys");
        bytes([(file::SETTINGS, text)])
    }
}

impl AccessState {
    /// Returns the result of the last check, unless that failed.
    pub fn outcome(&self) -> Option<TlsOutcome> {
        self.last.as_ref().map(|last| last.outcome.clone())
    }

    /// Whether a check or a poll is due, even if nothing that the operator watches has changed.
    pub fn is_due(&self, now: Timestamp) -> bool {
        let times = self
            .last
            .iter()
            .flat_map(|last| [last.due, last.source.as_ref().map(|(_, poll)| *poll)]);
        times.flatten().any(|time| time <= now.as_second())
    }

    /// Whether the last check still holds. Polls the metadata of the Secret in `tls.secretName` if that is due.
    pub async fn is_settled(&mut self, context: &Context, observed: &Observed) -> bool {
        let Some(last) = &mut self.last else { return false };
        let now = observed.now.as_second();
        if last.due.is_some_and(|due| due <= now)
            || last.inputs != inputs(observed)
            || last.outcome.status != observed.status.tls
            || stale_pods(observed, &last.expected).next().is_some()
        {
            return false;
        }
        match (&mut last.source, &observed.cluster.spec.tls.secret_name) {
            (Some((version, poll)), Some(name)) if *poll <= now => {
                *poll = now + SOURCE_POLL_SECONDS;
                let api: Api<Secret> = Api::namespaced(context.client.clone(), &observed.namespace());
                let stored = api.get_metadata(name).await;
                stored.is_ok_and(|stored| stored.resource_version().as_ref() == Some(version))
            }
            _ => true,
        }
    }

    /// Whether every responding member has the current `access.json`, and so the number of shards. `observed` is shard 0.
    pub fn is_shard_count_loaded(&self, observed: &Observed) -> bool {
        let mut responding = observed.all_members().filter(|member| member.report.is_some());
        let current = self.last.as_ref().filter(|last| last.inputs == inputs(observed));
        current.is_some_and(|last| {
            responding.all(|member| {
                member
                    .access
                    .report()
                    .is_some_and(|loaded| loaded.settings == last.expected.settings)
            })
        })
    }

    pub(super) fn reset(&mut self) {
        self.last = None;
    }

    /// Records a plan whose files are written, and triggers a refresh of the pods that have others.
    pub(super) async fn record(&mut self, context: &Context, observed: &Observed, plan: AccessPlan) {
        let expected = expected_report(&plan.files);
        let now = observed.now.as_second();
        let stale: Vec<&String> = stale_pods(observed, &expected).collect();
        let files = [&expected.settings, &expected.certificate, &expected.token_key];
        let version = files.into_iter().flatten().map(String::as_str).collect();
        self.refresh.trigger(context, observed, version, &stale).await;
        self.auth = Some(plan.auth);
        self.stale_pods = stale.iter().copied().cloned().collect();
        self.last = Some(LastCheck {
            outcome: plan.outcome,
            inputs: inputs(observed),
            due: if stale.is_empty() { plan.due } else { Some(now) },
            expected,
            source: plan.source_version.map(|version| (version, now + SOURCE_POLL_SECONDS)),
        });
    }
}

/// Returns the access files among those of the members' Secret.
pub(super) fn files_in(peer: &StoredSecret) -> Files {
    let names = [
        file::SETTINGS,
        file::DATA_CERTIFICATE,
        file::DATA_KEY,
        file::TOKEN_KEY,
        DATA_AUTHORITIES,
    ];
    let mut files = peer.data.clone();
    files.retain(|name, _| names.contains(&name.as_str()));
    files
}

/// Returns `tls.mode`, or its default. `served` is the mode in the members' Secret, if that exists.
///
/// The Secret and status each record the mode of an existing cluster, so it survives the loss of either. They differ during a change, and
/// then the stricter one counts.
fn desired_mode(observed: &Observed, served: Option<TlsMode>) -> TlsMode {
    let spec = &observed.cluster.spec;
    let for_new_cluster = match spec.service.type_ {
        ServiceType::ClusterIP => TlsMode::Optional,
        ServiceType::NodePort | ServiceType::LoadBalancer => TlsMode::Required,
    };
    let existing = served.max(observed.advertised_tls_mode());
    spec.tls.mode.or(existing).unwrap_or(for_new_cluster)
}

fn served_in(peer: &StoredSecret) -> Served {
    let [settings, chain, key, authorities] =
        [file::SETTINGS, file::DATA_CERTIFICATE, file::DATA_KEY, DATA_AUTHORITIES].map(|name| peer.text(name).unwrap_or_default());
    let mode = match serde_json::from_str::<AccessSettings>(&settings).unwrap_or_default().tls {
        access::TlsMode::Off => TlsMode::Off,
        access::TlsMode::Required => TlsMode::Required,
        _ => TlsMode::Optional,
    };
    Served {
        mode,
        certificate: ServerCertificate::from_pem(&chain, &key, &authorities).ok(),
    }
}

fn inputs(observed: &Observed) -> Inputs {
    Inputs {
        generation: observed.cluster.metadata.generation,
        shards: observed.siblings.len() + 1,
        is_below_floor: observed.stop_required.is_some(),
    }
}

/// Returns the pods of all shards that may have mounted the Secret. A pod that is scheduled later mounts its then-current content.
pub(super) fn mounted_pods(observed: &Observed) -> impl Iterator<Item = (&String, &LoadedAccess)> {
    let mounted = observed.all_members().filter(|member| {
        let pod = member.pod_info.as_ref();
        pod.is_some_and(|pod| pod.node.is_some() || pod.address.is_some())
    });
    mounted.map(|member| (&member.pod, &member.access))
}

fn expected_report(files: &Files) -> AccessReport {
    let hash = |name| files.get(name).map(|content| fingerprint(&content.0));
    let key = files
        .get(file::TOKEN_KEY)
        .and_then(|key| Signer::from_pem(str::from_utf8(&key.0).ok()?).ok());
    let mut report = AccessReport::default();
    report.settings = hash(file::SETTINGS);
    report.certificate = hash(file::DATA_CERTIFICATE);
    report.token_key = key.map(|key| key.key_id().to_owned());
    report
}

/// Returns the pods that report other files than the expected ones.
fn stale_pods<'a>(observed: &'a Observed, expected: &AccessReport) -> impl Iterator<Item = &'a String> {
    let differs = |expected: &Option<String>, loaded: &Option<String>| expected.is_some() && expected != loaded;
    mounted_pods(observed).filter_map(move |(pod, loaded)| {
        let report = loaded.report()?;
        let is_stale = differs(&expected.settings, &report.settings)
            || differs(&expected.certificate, &report.certificate)
            || differs(&expected.token_key, &report.token_key);
        is_stale.then_some(pod)
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::fixtures::observed;

    #[test]
    fn unset_mode_is_that_of_an_existing_cluster_and_encrypts_a_new_one() {
        use TlsMode::{Off, Optional, Required};

        let balancer = "service: {type: LoadBalancer}";
        let lost = json!({});
        let trust = json!({"authorityExpiresAt": "2036-01-01T00:00:00Z", "certificatesExpireAt": "2027-01-01T00:00:00Z"});
        let plain = json!({"trust": trust});
        let advertising = |mode: &str| json!({"trust": trust, "tls": {"mode": mode}});
        for (fields, served, status, expected) in [
            ("", None, &lost, Optional),
            ("tls: {dnsNames: [kv.example.org]}", None, &lost, Optional),
            ("service: {type: NodePort}", None, &lost, Required),
            (balancer, None, &lost, Required),
            ("service: {type: LoadBalancer}, tls: {mode: 'Off'}", None, &lost, Off),
            // The operator is upgraded.
            ("", Some(Off), &plain, Off),
            (balancer, Some(Off), &plain, Off),
            // The namespace is restored.
            (balancer, Some(Off), &lost, Off),
            ("", Some(Required), &lost, Required),
            ("", Some(Optional), &advertising("Off"), Optional),
            // The Secret is deleted.
            ("", None, &plain, Off),
            ("", None, &advertising("Required"), Required),
            ("", Some(Optional), &advertising("Required"), Required),
            ("tls: {mode: Optional}", Some(Required), &advertising("Required"), Optional),
        ] {
            let mut observed = observed(&format!("{{storage: {{size: 1Gi}}, {fields}}}"));
            observed.status = serde_json::from_value(status.clone()).unwrap();
            assert_eq!(desired_mode(&observed, served), expected, "{fields} {served:?} {status}");
        }
    }
}
