//! A program written against the Rust crates of release 0.5.0. It must compile against today's crates as it is: do not edit it.
//!
//! Usage: `PROGRAM ENDPOINT TOKEN ADMIN_ADDRESS CERTS_DIRECTORY CLUSTER_ID`, for a member that has the tenant `acme`.

use std::{net::SocketAddr, path::Path, time::Duration};

use kvfleet_api::{
    access::{Grant, Holder, LEVEL_PASSWORDS, PasswordHmac, Permissions, TenantAccess},
    backup::{
        FingerprintRequest, LEVEL_STANDBY, MAX_STANDBY_LAG_MS, Promotion, RestoreReport, RestoreStatus, Seal, SealRequest,
        SealedFingerprint, SealedStage, StandbyListing, StandbyReport, StandbyRequest, StandbyStep, StandbyTenant, Transfer,
    },
    export::{
        Line,
        parts::{MAX_WHOLE_BYTES, Shape},
    },
    tenant::{LEVEL_LONG_KEYS, TenantConfig, TenantLimits, TenantState, bounds},
};
use kvfleet_client::{
    admin::{AdminClient, AdminTls},
    data::{
        Client, ExportOptions, OnConflict,
        raw::{Backoff, ExportLine, ExportLines, send},
    },
};
use kvfleet_identity::password::{self, CheckedPassword};
use serde_json::{Value, from_value, json};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const TIMEOUT: Duration = Duration::from_secs(60);
const PASSWORD: &str = "team_0123456789abcdef0123456789abcdef";

#[tokio::main]
async fn main() -> Result {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [endpoint, token, address, certs, cluster] = arguments.as_slice() else {
        return Err("usage: PROGRAM ENDPOINT TOKEN ADMIN_ADDRESS CERTS_DIRECTORY CLUSTER_ID".into());
    };
    let read = |name| std::fs::read(Path::new(certs).join(name));
    let tls = AdminTls {
        ca_pem: read("ca.crt")?,
        cert_pem: read("operator.crt")?,
        key_pem: read("operator.key")?,
    };
    let (admin, address) = (AdminClient::new(&tls, cluster)?, address.parse()?);
    let mut backoff = Backoff::new(TIMEOUT);
    while admin.members(address).await?.level < Some(LEVEL_STANDBY.max(LEVEL_PASSWORDS).max(LEVEL_LONG_KEYS)) {
        assert!(backoff.wait().await, "the feature level does not rise");
    }
    assert!(!admin.members(address).await?.needs_restart());
    // The client may have installed the provider already.
    _ = rustls::crypto::ring::default_provider().install_default();

    let config = grant_with_password(&admin, address).await?;
    let team = Client::new(&endpoint.replace("/acme", "/team"), PASSWORD)?.with_retries(TIMEOUT);
    let longest_key = "k".repeat(bounds::key_bytes(config.limits.max_key_length).try_into()?);
    assert_eq!(team.add(&longest_key, 1).await?.value, 1);
    collection_in_parts(endpoint, token).await?;
    standby(&tls, address, &config).await?;
    assert!(admin.tenant_report(address, "promoted").await?.is_some());
    standby_report()
}

/// Creates the tenant `team`, and returns its configuration.
async fn grant_with_password(admin: &AdminClient, address: SocketAddr) -> Result<TenantConfig> {
    let mut config = admin.tenant_report(address, "acme").await?.ok_or("acme is absent")?.status.config;
    config.uid = "uid-1".to_owned();
    config.limits = TenantLimits::default_with_redis();
    let CheckedPassword { hash, has_prefix } = password::check("team", PASSWORD).ok_or(password::REQUIREMENTS)?;
    assert!(has_prefix && password::is_candidate(PASSWORD) && password::prefix(PASSWORD) == Some("team"));
    assert_eq!(PasswordHmac(hash.0), password::hash("team", PASSWORD));
    let access = TenantAccess::new(vec![Grant::new("app", Holder::Password(hash), Permissions::admin())]);
    let report = admin.put_tenant_with_access(address, "team", &config, &access).await?;
    assert!(report.access.has_passwords() && report.access.without_passwords().grants.is_empty());
    Ok(config)
}

/// Imports a list that is too large for one line, and exports it.
async fn collection_in_parts(endpoint: &str, token: &str) -> Result {
    let client = Client::new(endpoint, token)?.with_retries(TIMEOUT);
    let elements = (0..=MAX_WHOLE_BYTES / 50_000).map(|number| format!("{number:05}").repeat(10_000));
    let list = serde_json::to_vec(&elements.collect::<Vec<_>>())?;
    client.add("jobs", 1).await?;
    let first_record = async || client.export_records(ExportOptions::default()).next().await;
    let mut record = first_record().await?.ok_or("the export is empty")?;
    (record.kind, record.content_type, record.value) = ("list".to_owned(), None, Some(list.clone().into()));
    let mut import = client.import_records(OnConflict::Overwrite);
    import.add(record).await?;
    assert_eq!(import.finish().await?.imported, 1);
    assert!(
        first_record()
            .await?
            .and_then(|record| record.value)
            .is_some_and(|value| value == list)
    );

    let request = reqwest::Client::builder().no_proxy().build()?.get(format!("{endpoint}/export"));
    let mut lines = ExportLines::default();
    lines.push(&send(request.bearer_auth(token)).await?.bytes().await?);
    let mut parts = Vec::new();
    while let Some(ExportLine::Part(text) | ExportLine::Record(text)) = lines.next_line_or_part()? {
        let line: Line<'_, Value, bool, u64> = serde_json::from_slice(&text)?;
        match line.as_part()? {
            Some(_) => parts.push(line.value.ok_or("a part has no value")?.get().to_owned()),
            None => assert_eq!(line.parts, Some(parts.len().try_into()?)),
        }
    }
    assert!(lines.is_complete() && Shape::of("list", None).and_then(|shape| shape.join(parts)) == Some(list));
    Ok(())
}

/// Seals two empty stages. Commits one, and drops the other.
async fn standby(tls: &AdminTls, address: SocketAddr, config: &TenantConfig) -> Result {
    let http = reqwest::Client::builder()
        .no_proxy()
        .tls_certs_only([reqwest::Certificate::from_pem(&tls.ca_pem)?])
        // A member's certificate names its cluster, not its address.
        .tls_danger_accept_invalid_hostnames(true)
        .identity(reqwest::Identity::from_pem(&[&tls.cert_pem[..], &tls.key_pem].concat())?)
        .build()?;
    let post = async |path: &str, body: Value| -> Result<Value> {
        let request = http.post(format!("https://{address}/admin/transfers/{path}"));
        Ok(send(request.json(&body)).await?.json().await?)
    };
    let run = async |step| post("standby", json!(StandbyRequest { id: "dr".to_owned(), step })).await;
    let sealed = Seal {
        round: 7,
        point_ms: 1_000,
        newest_revision: 5,
        ranges: Vec::new(),
        tombstones_from_ms: 0,
        notifications: 0,
        note: "a note".to_owned(),
    };
    for name in ["promoted", "dropped"] {
        let Transfer { tenant, storage_id, .. } = from_value(post("stage", json!({ "id": "dr", "tenant": name, "bytes": 0 })).await?)?;
        let request = SealRequest {
            tenant,
            storage_id,
            continues: None,
            entries: 0,
            seal: sealed.clone(),
            settings: Some(from_value(json!({ "state": TenantState::Active, "config": config }))?),
        };
        assert_eq!(from_value::<Vec<Transfer>>(run(StandbyStep::Seal(vec![request])).await?)?.len(), 1);
        let request = FingerprintRequest {
            tenant: storage_id,
            outlive_ms: 1 << 50,
        };
        let SealedFingerprint { value: _, seal } = from_value(run(StandbyStep::Fingerprint(request)).await?)?;
        assert_eq!(seal, sealed);
    }
    for stage in from_value::<StandbyListing>(run(StandbyStep::List).await?)?.stages {
        let SealedStage {
            id,
            tenant,
            storage_id,
            round,
            seal,
            bytes,
            keys,
        } = stage;
        assert_eq!((id.as_str(), &seal, bytes, keys), ("dr", &sealed, 0, 0));
        let step = match tenant.as_str() {
            "promoted" => StandbyStep::Commit {
                tenant,
                storage_id,
                round,
                warning: "a warning".to_owned(),
            },
            _ => StandbyStep::Drop { tenant, storage_id },
        };
        run(step).await?;
    }
    let StandbyListing { stages, promoted } = from_value(run(StandbyStep::List).await?)?;
    let (
        [],
        [
            Promotion {
                tenant,
                summary,
                warning,
                note,
            },
        ],
    ) = (&stages[..], &promoted[..])
    else {
        return Err(format!("unexpected stages and promotions: {stages:?}, {promoted:?}").into());
    };
    assert!(tenant == "promoted" && summary.point_ms == 1_000 && warning == "a warning" && *note == sealed.note);
    Ok(())
}

fn standby_report() -> Result {
    let mut tenant = StandbyTenant::default();
    tenant.point_ms = Some(MAX_STANDBY_LAG_MS);
    let mut report = StandbyReport::default();
    report.tenants.push(tenant);
    let mut status = RestoreStatus::new(RestoreReport::default(), Vec::new());
    status.standby = Some(report);
    assert_eq!(json!(status)["standby"]["tenants"][0]["pointMs"], MAX_STANDBY_LAG_MS);
    assert_eq!(from_value::<RestoreReport>(json!(status))?, *status);
    Ok(())
}
