//! A program written against the Rust crates of release 0.4.0. It must compile against today's crates as it is: do not edit it.
//!
//! Usage: `PROGRAM ENDPOINT TOKEN ADMIN_ADDRESS CERTS_DIRECTORY CLUSTER_ID`, for a member that has the tenant `acme`.

use std::{
    net::SocketAddr,
    path::Path,
    time::{Duration, UNIX_EPOCH},
};

use kvfleet_api::{
    access::{AccessSettings, Grant, Holder, Issuer, IssuerKeySet, LEVEL_CLAIMS, Permissions, PreviousIssuer, RequiredClaim, TenantAccess},
    backup::{AgentReport, AgentStatus, ClusterPeriod, RestoreReport, RestoreStatus, TenantDetails},
    export::{CountCheck, Line, end_line, not_null},
    moves::{Arrival, Departure, Freeze, LEVEL_MOVES, Left, MAX_FREEZE_MS, MoveRequest, MoveState, MoveStep, ShardMoves, conflict},
};
use kvfleet_client::{
    admin::{self, AdminClient, AdminTls},
    data::{
        self, Client,
        raw::{Backoff, ExportError, ExportLines, send},
    },
};
use kvfleet_identity::{Authority, ExternalKeys, ExternalTokenError, ServerCertificate, ServerCertificateError, Signer};
use serde_json::{Value, json};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const TIMEOUT: Duration = Duration::from_secs(60);
const ISSUER: &str = "https://id.example.org";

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
    assert!(backoff.delay() < TIMEOUT && backoff.remaining() <= TIMEOUT);
    while admin.members(address).await?.level < Some(LEVEL_MOVES.max(LEVEL_CLAIMS)) {
        assert!(backoff.wait().await, "the feature level does not rise");
    }

    raw_export(endpoint, token).await?;
    let external_token = issuer_keys(&admin, address, Path::new(certs)).await?;
    grant_with_claims(&admin, address).await?;
    let team = Client::new(&endpoint.replace("/acme", "/team"), &external_token)?;
    assert_eq!(team.with_retries(TIMEOUT).add("count", 1).await?.value, 1);
    departure(&admin, address).await?;
    arrival(&admin, address).await?;
    backup_reports()?;
    certificate_roots(cluster)
}

async fn raw_export(endpoint: &str, token: &str) -> Result {
    Client::new(endpoint, token)?.with_retries(TIMEOUT).add("count", 5).await?;
    // The client may have installed the provider already.
    _ = rustls::crypto::ring::default_provider().install_default();
    let http = reqwest::Client::builder().no_proxy().build()?;
    let request = || http.get(format!("{endpoint}/export"));
    assert!(matches!(send(request()).await, Err(data::Error::Refused(_))));
    let mut lines = ExportLines::default();
    lines.push(b"{\"key\":\"interrupted");
    lines.restart();
    lines.push(&send(request().bearer_auth(token)).await?.bytes().await?);
    let first = lines.next_line()?.ok_or("the export is empty")?;
    assert!(lines.next_line()?.is_none() && lines.is_complete() && lines.last_key() == Some("count"));
    let record: Line<'_, Value, bool, u64> = serde_json::from_slice(&first)?;
    assert!(record.has_record_fields() && record.end_field().is_none());
    assert_eq!(not_null(record.value).map(|value| value.get()), Some(r#""5""#));

    let text = end_line(2, 9);
    let end: Line<'_, Value, bool, u64> = serde_json::from_str(&text)?;
    assert!(!end.is_interrupted() && end.check_count(1) == CountCheck::Differs(2));
    let mut lines = ExportLines::default();
    lines.push(text.as_bytes());
    assert!(matches!(lines.next_line(), Err(ExportError::CountMismatch(2, 0))));
    Ok(())
}

/// Configures an issuer and replaces its key. Returns a token that is signed with the new key.
async fn issuer_keys(admin: &AdminClient, address: SocketAddr, certs: &Path) -> Result<String> {
    let old_jwks = json!(Signer::from_pem(&Signer::generate()?)?.published());
    let signer = Signer::from_pem(&Signer::generate()?)?;
    let now = UNIX_EPOCH.elapsed()?.as_secs();
    let token = signer.sign(&json!({ "iss": ISSUER, "client_id": "kv", "sub": "ci", "job": { "ref": "main" }, "exp": now + 3_600 }));
    let verify = |keys: &ExternalKeys| keys.verify_with_claim(&token, ISSUER, "client_id", "kv", now);
    let keys = ExternalKeys::from_jwks(&json!(signer.published()))?;
    assert!(keys.allows("EdDSA") && !ExternalKeys::names_issuer("id.example.org", ISSUER));
    assert!(verify(&keys).is_ok_and(|verified| verified.key == keys.to_jwks()["keys"][0]));
    assert_eq!(verify(&ExternalKeys::from_jwks(&old_jwks)?), Err(ExternalTokenError::UNKNOWN_KEY));

    let mut settings = AccessSettings::default();
    settings.kubernetes = Some(Issuer::new("kubernetes", "https://new.example.org", "kv", old_jwks.clone()));
    settings.previous_kubernetes = vec![PreviousIssuer::new("https://old.example.org", now + 3_600)];
    settings.issuers = vec![Issuer::new("corp", ISSUER, "kv", old_jwks)];
    settings.issuers[0].audience_claim = Some("client_id".to_owned());
    std::fs::write(certs.join("access.new"), serde_json::to_vec(&settings)?)?;
    std::fs::rename(certs.join("access.new"), certs.join("access.json"))?;
    assert!(admin.access(address).await?.is_some_and(|access| access.errors.is_empty()));
    let key_set = IssuerKeySet::new("corp", ISSUER, keys.to_jwks());
    admin.put_issuer_keys(address, &key_set).await?;
    assert_eq!(admin.outdated_issuers(address).await?, Vec::<String>::new());
    Ok(token)
}

/// Creates the tenant `team`.
async fn grant_with_claims(admin: &AdminClient, address: SocketAddr) -> Result {
    let mut config = admin.tenant_report(address, "acme").await?.ok_or("acme is absent")?.status.config;
    config.uid = "uid-1".to_owned();
    let others = [RequiredClaim::new("job.ref", "main")];
    let holder = Holder::oidc("corp".to_owned(), RequiredClaim::new("sub", "ci"), others);
    assert!(matches!(&holder, Holder::OidcClaims { issuer: _, claims } if claims[1].value == "main"));
    let access = TenantAccess::new(vec![Grant::new("ci", holder, Permissions::admin())]);
    let report = admin.put_tenant_with_access(address, "team", &config, &access).await?;
    assert!(report.access.has_several_claims() && report.origin.is_none() && report.departure.is_none());
    assert_eq!(TenantDetails::new(&config, None).quota_keys, config.limits.quota_keys);
    Ok(())
}

fn move_request(tenant: &str, step: MoveStep) -> MoveRequest {
    MoveRequest {
        id: format!("move-of-{tenant}"),
        tenant: tenant.to_owned(),
        step,
    }
}

/// Runs the steps of a move's source.
async fn departure(admin: &AdminClient, address: SocketAddr) -> Result {
    let run = async |step| admin.move_step(address, &move_request("team", step)).await;
    let MoveState { storage_id, keys, .. } = run(MoveStep::Begin { to: 1 }).await?;
    let duration_ms = MAX_FREEZE_MS;
    let frozen = run(MoveStep::Freeze { storage_id, duration_ms }).await?;
    let Departure { id: _, to, freeze, left } = frozen.departure.ok_or("no departure")?;
    assert_eq!((keys, to, left), (1, 1, None));
    let Freeze { id, until_ms } = freeze.ok_or("no freeze")?;
    let state = run(MoveStep::Leave { freeze: id }).await?;
    let Left { freeze, at_ms, .. } = state.departure.as_ref().and_then(|departure| departure.left).ok_or("not left")?;
    assert!(freeze == id && at_ms <= until_ms);
    let ShardMoves { shard, tenants, moves, .. } = admin.moves(address).await?;
    assert_eq!((shard, tenants, moves), (0, 2, vec![state]));
    let Err(admin::Error::Refused(problem)) = run(MoveStep::Cancel).await else {
        return Err("the cancellation was not refused".into());
    };
    assert_eq!(json!(problem)["pointer"], conflict::WRONG_PHASE);
    run(MoveStep::Finish).await?;
    assert!(admin.tenant_report(address, "team").await?.is_none());
    Ok(())
}

/// Stages a move on its target, and drops it.
async fn arrival(admin: &AdminClient, address: SocketAddr) -> Result {
    let run = async |step| admin.move_step(address, &move_request("guest", step)).await;
    let staged = run(MoveStep::Stage { from: 1, bytes: 0 }).await?;
    assert_eq!(staged.arrival, Some(Arrival { from: 1, sealed: None }));
    run(MoveStep::Drop).await?;
    assert_eq!(run(MoveStep::Read).await?.arrival, None);
    Ok(())
}

/// The extended reports can be read as the types that they extend.
fn backup_reports() -> Result {
    let period = ClusterPeriod {
        cluster_id: "earlier".to_owned(),
        from_ms: 1,
        to_ms: 2,
    };
    let agent = AgentReport::new(AgentStatus::default(), None, Some(vec![period]));
    assert_eq!(json!(agent)["earlierClusters"][0]["toMs"], 2);
    assert_eq!(serde_json::from_value::<AgentStatus>(json!(agent))?, *agent);
    let restore = RestoreStatus::new(RestoreReport::default(), vec!["a warning".to_owned()]);
    assert_eq!(serde_json::from_value::<RestoreReport>(json!(restore))?, *restore);
    Ok(())
}

fn certificate_roots(cluster: &str) -> Result {
    let authority = Authority::create(cluster, None)?;
    let leaf = authority.issue(format!("kvfleet://{cluster}/member"), &["localhost".to_owned()], None)?;
    let now = i64::try_from(UNIX_EPOCH.elapsed()?.as_secs())?;
    let complete = |chain: &str| ServerCertificate::from_pem(chain, &leaf.key, "")?.with_roots(&[], now);
    assert_eq!(complete(&leaf.certificate).err(), Some(ServerCertificateError::NoAuthority));
    let chain = format!("{}{}", leaf.certificate, authority.pair().certificate);
    assert_eq!(complete(&chain)?.authorities().len(), 1);
    Ok(())
}
