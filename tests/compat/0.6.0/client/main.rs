//! A program written against the Rust crates of release 0.6.0. It must compile against today's crates as it is: do not edit it.
//!
//! Usage: `PROGRAM ENDPOINT TOKEN ADMIN_ADDRESS CERTS_DIRECTORY CLUSTER_ID`, for a member that has the tenant `acme`.

use std::{collections::BTreeSet, net::SocketAddr, path::Path, time::Duration};

use kvfleet_api::{
    admin::{MemberReport, Scrubbed},
    backup::{
        CONSENT_VARIABLE, JobConsent, LEVEL_RESTORE_NOTES, NoteRequest, RESTORE_NOTE_BYTES, StandbyListing, StandbyRequest, StandbyState,
        StandbyStep, TenantDetails,
    },
    path::admin::{SCRUB, STANDBY, TRANSFERS_NOTE},
    tenant::Access,
};
use kvfleet_client::{
    admin::{AdminClient, AdminTls},
    data::{
        Client, Error,
        raw::{Backoff, send},
    },
};
use serde_json::{Value, from_value, json};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::main]
async fn main() -> Result {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [endpoint, token, address, certs, cluster] = arguments.as_slice() else {
        return Err("usage: PROGRAM ENDPOINT TOKEN ADMIN_ADDRESS CERTS_DIRECTORY CLUSTER_ID".into());
    };
    kvfleet_identity::crypto_provider()
        .install_default()
        .map_err(|_| "a provider is installed already")?;
    let read = |name| std::fs::read(Path::new(certs).join(name));
    let tls = AdminTls {
        ca_pem: read("ca.crt")?,
        cert_pem: read("operator.crt")?,
        key_pem: read("operator.key")?,
    };
    let admin = AdminClient::new(&tls, cluster)?;
    let address = address.parse()?;

    let mut backoff = Backoff::new(TIMEOUT);
    while admin.members(address).await?.level < Some(LEVEL_RESTORE_NOTES) {
        assert!(backoff.wait().await, "the feature level does not rise");
    }
    rewrite_warning(admin.members(address).await?);

    let client = Client::new(endpoint, token)?.with_retries(TIMEOUT);
    assert_eq!(client.add("visits", 1).await?.value, 1);
    let quoted = Client::new(endpoint, &format!("“{token}”"))?;
    assert!(
        quoted
            .add("visits", 1)
            .await
            .is_err_and(|error| matches!(error, Error::Refused(problem) if problem.status == 401))
    );

    let mut config = admin.tenant_report(address, "acme").await?.ok_or("acme is absent")?.status.config;
    assert!(!TenantDetails::new(&config, None).read_only);
    config.limits.access = Access::ReadOnly;
    assert!(TenantDetails::new(&config, None).read_only);

    let port = AdminPort::new(&tls, address)?;
    notes(&port).await?;
    standby_state(&port).await?;
    let scrubbed: Scrubbed = from_value(port.post(SCRUB, Value::Null).await?)?;
    assert!(scrubbed.clean && scrubbed.corrected_at_ms == Scrubbed::default().corrected_at_ms);
    Ok(())
}

/// Sends the requests for which `AdminClient` has no method.
struct AdminPort {
    http: reqwest::Client,
    address: SocketAddr,
}

impl AdminPort {
    fn new(tls: &AdminTls, address: SocketAddr) -> Result<Self> {
        let http = reqwest::Client::builder()
            .no_proxy()
            .tls_certs_only([reqwest::Certificate::from_pem(&tls.ca_pem)?])
            // A member's certificate names its cluster, not its address.
            .tls_danger_accept_invalid_hostnames(true)
            .identity(reqwest::Identity::from_pem(&[&tls.cert_pem[..], &tls.key_pem].concat())?)
            .build()?;
        Ok(AdminPort { http, address })
    }

    async fn post(&self, path: &str, body: Value) -> Result<Value> {
        let mut request = self.http.post(format!("https://{}{path}", self.address));
        if !body.is_null() {
            request = request.json(&body);
        }
        Ok(send(request).await?.json().await?)
    }
}

fn rewrite_warning(mut report: MemberReport) {
    assert_eq!(report.rewrite_warning(), None);
    report.reason = Some(MemberReport::COLLECTIONS_REWRITTEN.to_owned());
    assert!(report.rewrite_warning().is_some_and(|warning| warning.contains(&report.name)));
}

/// Stores a consent in a note, which then never changes.
async fn notes(port: &AdminPort) -> Result {
    let mut consent = JobConsent::default();
    consent.id = "uid-1".to_owned();
    consent.job = "0".to_owned();
    consent.expires_ms = 1_000;
    consent.confirmed = true;
    assert_eq!(json!(consent)["expiresMs"], 1_000);
    let text = serde_json::to_string(&consent)?;

    let note = async |name: &str, text: Option<String>| {
        let request = NoteRequest::new("undo".to_owned(), name.to_owned(), text);
        assert!(request.id == "undo" && request.name == name);
        let stored = port.post(TRANSFERS_NOTE, json!(request)).await?;
        Result::Ok(from_value::<Option<String>>(stored)?)
    };
    assert_eq!(note(CONSENT_VARIABLE, None).await?, None);
    assert_eq!(note(CONSENT_VARIABLE, Some(text.clone())).await?, Some(text));
    let stored = note(CONSENT_VARIABLE, Some("another".to_owned())).await?;
    assert_eq!(serde_json::from_str::<JobConsent>(&stored.ok_or("the note is gone")?)?, consent);

    let longest = "x".repeat(RESTORE_NOTE_BYTES - "n".len());
    assert_eq!(note("n", Some(longest.clone())).await?, Some(longest));
    Ok(())
}

async fn standby_state(port: &AdminPort) -> Result {
    let request = StandbyRequest {
        id: "dr".to_owned(),
        step: StandbyStep::List,
    };
    let state: StandbyState = from_value(port.post(STANDBY, json!(request)).await?)?;
    assert!(state.listing.stages.is_empty() && state.atomic.is_empty());

    let atomic = StandbyState::new(state.listing.clone(), BTreeSet::from([7]));
    assert_eq!(json!(atomic)["atomic"], json!([7]));
    assert_eq!(from_value::<StandbyListing>(json!(atomic))?, state.listing);
    Ok(())
}
