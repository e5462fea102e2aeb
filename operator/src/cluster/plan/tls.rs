//! Plans changes of the data port's TLS mode and certificate, so that a client that follows its Tenant's Secret never fails.
//!
//! Both kinds of change have three steps:
//!
//! - Mode: members serve both protocols; the new mode is advertised; after clients have followed, members serve only that mode.
//! - CA: both CAs are advertised; after `caOverlap`, members serve the new certificate; the old CA is dropped.
//!
//! The members' Secret holds what is served, and `status.tls` what is advertised. A plan is safe if only its Secret is written, so a change
//! resumes after any crash.

use std::cmp::Reverse;

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kvfleet_api::access;
use kvfleet_crds::{
    cluster::{TlsMode, TlsStatus},
    names::PORT_DATA,
};
use kvfleet_identity::{Certificate, ServerCertificate, fingerprint};

use crate::cluster::observe::LoadedAccess;

/// Maximum time for clients to follow a new mode. The kubelet updates a mounted Secret within 90 s.
const MODE_OVERLAP_SECONDS: i64 = 120;
/// Members switch certificates at least this long before theirs expires.
const EXPIRY_MARGIN_SECONDS: i64 = 300;
/// Bounds the advertised CAs, which accumulate if the CA keeps changing while a member does not respond.
const MAX_BUNDLE: usize = 64;

/// The TLS settings in the members' Secret.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Served {
    pub mode: TlsMode,
    pub certificate: Option<ServerCertificate>,
}

/// The state of the Tenants' Secrets, compared with `status.tls`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TenantSecrets {
    /// The cluster has no tenants, and so no clients.
    None,
    Current,
    /// The Secret of this Tenant has older values.
    Outdated(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// No pod has been started, so there is nobody to wait for.
    New,
    Running,
    /// Certificates are renewed, but the mode stays.
    Paused,
}

pub struct TlsInput {
    pub desired: TlsMode,
    /// `tls.caOverlap`, in seconds.
    pub overlap: i64,
    /// The host names that may be advertised, best first.
    pub hosts: Vec<String>,
    pub served: Served,
    /// The certificate to serve. `None` if there is no usable one.
    pub target: Option<ServerCertificate>,
    /// The stored `status.tls`.
    pub status: Option<TlsStatus>,
    /// The pods that may have mounted the Secret.
    pub pods: Vec<(String, LoadedAccess)>,
    pub tenants: TenantSecrets,
    pub phase: Phase,
    /// Unix seconds.
    pub now: i64,
}

/// The next state. `served` must be written before `status`.
#[derive(Default)]
pub struct TlsPlan {
    pub served: Served,
    pub status: Option<TlsStatus>,
    /// The time at which to plan again, in Unix seconds. `None` if nothing is waiting.
    pub due: Option<i64>,
}

pub fn next(input: &TlsInput) -> TlsPlan {
    if input.desired == TlsMode::Off && input.served.mode == TlsMode::Off && input.status.is_none() {
        return TlsPlan::default();
    }
    let before = input.status.clone().unwrap_or_default();
    let since = match (&before.advertised_at, &input.tenants) {
        (Some(since), _) => Some(since.0.as_second()),
        (None, TenantSecrets::Outdated(_)) => None,
        (None, TenantSecrets::None | TenantSecrets::Current) => Some(input.now),
    };
    let mode_time = since.map(|since| match input.tenants {
        TenantSecrets::None => since,
        _ => since + input.overlap.min(MODE_OVERLAP_SECONDS),
    });
    let mode = served_mode(input, before.mode, mode_time);
    let has_tls_clients = match (input.phase, before.mode, input.served.mode) {
        (Phase::New, ..) | (_, TlsMode::Off, TlsMode::Off) => false,
        // TLS may have been advertised until recently.
        (_, TlsMode::Off, TlsMode::Optional) => mode_time.is_none_or(|time| input.now < time),
        _ => true,
    };
    let (certificate, pending) = match (&input.served.certificate, &input.target) {
        _ if mode == TlsMode::Off => (None, None),
        (Some(own), Some(target)) if has_tls_clients && own != target => match switch_time(input, &before, since, own, target) {
            time if time <= input.now => (Some(target), None),
            time => (Some(own), Some((target, time))),
        },
        (own, target) => (target.as_ref().or(own.as_ref()), None),
    };
    let served = Served {
        mode,
        certificate: certificate.cloned(),
    };

    let mut status = advertise(input, &before, &served, pending.map(|(target, _)| target));
    let is_advertised = (status.mode, &status.ca_bundle, &status.endpoint) == (before.mode, &before.ca_bundle, &before.endpoint);
    status.advertised_at = if is_advertised { since.map(time) } else { None };
    status.expires_at = certificate.map(|own| time(first_to_expire(own).expires));
    let is_changing = before.step.is_some() || served != input.served || status.mode != input.desired;
    let waiting = if input.phase == Phase::Paused && (mode != input.desired || status.mode != input.desired) {
        Some((format!("the change of tls.mode to {:?}", input.desired), None))
    } else if certificate.is_none() && input.desired != TlsMode::Off {
        Some(("waiting for a usable certificate".to_owned(), None))
    } else if is_changing && let Some(pods) = lagging_pods(input, &served) {
        Some((
            format!("members are loading mode {mode:?} and its files: waiting for {pods}"),
            Some(input.now),
        ))
    } else if status.advertised_at.is_none() {
        let step = match &input.tenants {
            TenantSecrets::Outdated(tenant) => format!("the Tenants' Secrets are being updated: waiting for {tenant}"),
            TenantSecrets::None | TenantSecrets::Current => "the Tenants' Secrets are being updated".to_owned(),
        };
        Some((step, Some(input.now)))
    } else if mode != input.desired
        && let Some(at) = mode_time
    {
        let step = format!(
            "clients are following their Secrets: members change to mode {:?} at {}",
            input.desired,
            time(at).0
        );
        Some((step, Some(at)))
    } else {
        status.overlap_ends_at = pending.map(|(_, at)| time(at));
        pending.map(|(_, at)| {
            let step = format!(
                "clients are following their Secrets: members change to the new certificate at {}",
                time(at).0
            );
            (step, Some(at))
        })
    };
    let (step, due) = waiting.unzip();
    status.step = step;
    TlsPlan {
        status: Some(status).filter(|status| mode != TlsMode::Off || status.step.is_some()),
        served,
        due: due.flatten(),
    }
}

/// Returns the mode for the members' Secret. `mode_time` is the time by which clients have followed the advertised mode.
fn served_mode(input: &TlsInput, advertised: TlsMode, mode_time: Option<i64>) -> TlsMode {
    let has_certificate = input.target.is_some() || input.served.certificate.is_some();
    let have_followed = advertised == input.desired && mode_time.is_some_and(|time| time <= input.now);
    match input.phase {
        // The Secret may have been deleted, so status counts too.
        Phase::Paused if input.served.mode == TlsMode::Off => advertised,
        Phase::Paused => input.served.mode,
        _ if !has_certificate && input.desired == TlsMode::Off => TlsMode::Off,
        _ if !has_certificate => advertised,
        Phase::New => input.desired,
        Phase::Running if input.served.mode == input.desired || have_followed => input.desired,
        Phase::Running => TlsMode::Optional,
    }
}

/// Returns the time at which members change from `own` to `target`.
fn switch_time(input: &TlsInput, before: &TlsStatus, since: Option<i64>, own: &ServerCertificate, target: &ServerCertificate) -> i64 {
    let only_gains_authorities = own.authorities().is_empty() && own.leaf() == target.leaf();
    let is_trusted = only_gains_authorities || target.verify(&issuers(own, input.now), input.now).is_ok();
    let keeps_host = host_of(before).is_none_or(|host| target.covers(host) || !own.covers(host));
    if (is_trusted && keeps_host) || own.check(input.now).is_err() {
        return input.now;
    }
    let both = advertise(input, before, &input.served, Some(target));
    let is_published = both.ca_bundle == before.ca_bundle && both.endpoint == before.endpoint;
    let published = if is_published { since } else { None };
    let latest = first_to_expire(own).expires - EXPIRY_MARGIN_SECONDS;
    published.map_or(latest, |since| latest.min(since + input.overlap))
}

/// Returns the mode, the CAs and the endpoint for clients, given the members' Secret and the certificate that will replace its own.
fn advertise(input: &TlsInput, before: &TlsStatus, served: &Served, pending: Option<&ServerCertificate>) -> TlsStatus {
    let all_have_loaded = lagging_pods(input, served).is_none();
    let mode = match (served.mode, input.phase) {
        (TlsMode::Off | TlsMode::Required, _) | (_, Phase::New) => served.mode,
        (TlsMode::Optional, Phase::Running) if all_have_loaded && served.certificate.is_some() => input.desired,
        (TlsMode::Optional, _) => before.mode,
    };
    let own = match &served.certificate {
        _ if mode == TlsMode::Off => return TlsStatus::default(),
        Some(own) => own,
        None => {
            return TlsStatus {
                mode,
                overlap_ends_at: None,
                ..before.clone()
            };
        }
    };
    let mut bundle = match pending {
        Some(target) => [anchors(own), target.authorities()].concat(),
        None => own.authorities().to_vec(),
    };
    if !all_have_loaded {
        let previous = Certificate::all_in(before.ca_bundle.as_deref().unwrap_or_default());
        let previous: Vec<Certificate> = previous.filter(|old| !bundle.contains(old)).collect();
        bundle.extend(previous);
    }
    bundle.truncate(MAX_BUNDLE);
    bundle.sort();
    bundle.dedup();

    let hosts = || input.hosts.iter().map(String::as_str).filter(|host| !host.starts_with('*'));
    // A member that lags may serve a certificate that covers only the previous host.
    let previous = if all_have_loaded { None } else { host_of(before) };
    let covered = || previous.into_iter().chain(hosts()).filter(|host| own.covers(host));
    let shared = covered().find(|host| pending.is_none_or(|target| target.covers(host)));
    let host = shared.or_else(|| covered().next()).or(host_of(before)).or_else(|| hosts().next());
    TlsStatus {
        mode,
        ca_bundle: (!bundle.is_empty()).then(|| bundle.iter().map(|authority| authority.pem.as_str()).collect()),
        endpoint: host.map(|host| format!("https://{host}:{PORT_DATA}")),
        ..TlsStatus::default()
    }
}

/// Returns the certificates that make a client accept `certificate`. One that 0.3.0 stored may have no CA. The end of its chain then
/// stands in, because a client with a `ca.crt` ignores its system's CAs.
fn anchors(certificate: &ServerCertificate) -> &[Certificate] {
    match certificate.authorities() {
        [] => std::slice::from_ref(certificate.top()),
        authorities => authorities,
    }
}

/// Returns those of a certificate's CAs that its chain leads to. Every client trusts one of them already.
fn issuers(certificate: &ServerCertificate, now: i64) -> Vec<Certificate> {
    let is_issuer = |authority: &&Certificate| certificate.verify(std::slice::from_ref(authority), now).is_ok();
    certificate.authorities().iter().filter(is_issuer).cloned().collect()
}

/// Returns the certificate whose expiry ends the validity of the chain: the server's own, an intermediate or a CA. A certificate that
/// the chain does not need, such as an old cross-signed root, is skipped.
pub fn first_to_expire(certificate: &ServerCertificate) -> Certificate {
    let leaf = certificate.leaf();
    let mut candidates: Vec<Certificate> = Certificate::all_in(&certificate.pair().certificate).collect();
    candidates.extend_from_slice(certificate.authorities());
    candidates.retain(|candidate| candidate.expires <= leaf.expires);
    candidates.sort_by_key(|candidate| Reverse(candidate.expires));

    let is_valid_until = |candidate: &Certificate| certificate.check(candidate.expires - 1).is_ok();
    candidates.into_iter().find(is_valid_until).unwrap_or_else(|| leaf.clone())
}

/// Names the pods that are not known to serve `served`. Lists only the first seven, so that the message stays short with many shards.
fn lagging_pods(input: &TlsInput, served: &Served) -> Option<String> {
    if input.pods.is_empty() {
        return Some("the pods to start".to_owned());
    }
    let certificate = served
        .certificate
        .as_ref()
        .map(|own| fingerprint(own.pair().certificate.as_bytes()));
    let describe = |(pod, loaded): &(String, LoadedAccess)| match loaded {
        LoadedAccess::Files(report)
            if report.tls == member_mode(served.mode) && (certificate.is_none() || report.certificate == certificate) =>
        {
            None
        }
        LoadedAccess::Files(report) => Some(
            report
                .errors
                .first()
                .map_or_else(|| pod.clone(), |error| format!("{pod} ({error})")),
        ),
        LoadedAccess::Unknown => Some(format!("{pod} (does not respond)")),
    };
    let pods: Vec<String> = input.pods.iter().filter_map(describe).take(7).collect();
    (!pods.is_empty()).then(|| pods.join(", "))
}

/// Converts a mode of the spec to that of `access.json`.
pub fn member_mode(mode: TlsMode) -> access::TlsMode {
    match mode {
        TlsMode::Off => access::TlsMode::Off,
        TlsMode::Optional => access::TlsMode::Optional,
        TlsMode::Required => access::TlsMode::Required,
    }
}

fn host_of(status: &TlsStatus) -> Option<&str> {
    Some(status.endpoint.as_ref()?.strip_prefix("https://")?.rsplit_once(':')?.0)
}

fn time(seconds: i64) -> Time {
    Time(Timestamp::from_second(seconds).unwrap_or(Timestamp::MAX))
}

#[cfg(test)]
mod tests;
