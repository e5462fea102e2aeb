//! A program written against the Rust crates of release 0.3.0. It must compile against today's crates as it is: do not edit it.
//!
//! Usage: `PROGRAM ENDPOINT TOKEN ADMIN_ADDRESS CERTS_DIRECTORY CLUSTER_ID`, for a member that has the tenant `acme`.

use std::{path::Path, time::Duration};

use kvfleet_api::{
    access::{Grant, Holder, TenantAccess, TenantReport},
    admin::{DiskStats, MemberInfo},
    tenant::Weight,
    usage::RetainedBytes,
};
use kvfleet_client::{
    admin::{AdminClient, AdminTls},
    data::{
        Ack, AuditEntry, BatchResponse, BuildError, Caller, Client, ClientBuilder, CounterValue, CreatedToken, ExportOptions,
        ExportedRecord, GetManyResponse, GetOptions, Listing, NewToken, NewUser, OnConflict, Operation, OperationResult, PageOptions,
        Permissions, Rule, Scope, TokenInfo, Transaction, TransactionResponse, UserInfo, UserUpdate,
    },
};
use kvfleet_identity::Signer;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const TIMEOUT: Duration = Duration::from_secs(60);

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
    let missing: Option<BuildError> = ClientBuilder::from_secret(Path::new(certs).join("absent")).err();
    assert!(missing.is_some());
    records(&Client::builder(endpoint).token(token).build()?.with_retries(TIMEOUT)).await?;

    let started = std::time::Instant::now();
    while admin.members(address).await?.level < Some(6) {
        assert!(started.elapsed() < TIMEOUT, "the feature level does not rise");
        std::thread::sleep(Duration::from_millis(50));
    }
    let member = admin.members(address).await?;
    let (info, disk): (&MemberInfo, Option<DiskStats>) = (&member.members[0], member.disk);
    assert!(info.voter && disk.is_some());
    assert!(admin.access(address).await?.is_some_and(|access| access.errors.is_empty()));

    let mut config = admin.tenant_report(address, "acme").await?.ok_or("acme is absent")?.status.config;
    config.uid = "uid-1".to_owned();
    let access = TenantAccess::new(vec![Grant::new("admin", Holder::Token, Permissions::admin())]);
    admin.put_tenant_with_access(address, "team", &config, &access).await?;
    config.generation += 1;
    let weight = Weight::new(3).ok_or("3 is not a weight")?;
    let report: TenantReport = admin.put_tenant_with_weight(address, "team", &config, &access, weight).await?;
    assert!(report.weight == weight && report.access == access && admin.tenant_reports(address).await?.len() == 2);
    let claims = report.grant_claims(cluster, 0, "admin").ok_or("the grant is absent")?;
    let token = Signer::from_pem(&String::from_utf8(read("jwt.pem")?)?)?.sign(&claims);
    let endpoint = endpoint.replace("/acme", "/team");
    accounts(&endpoint, &Client::new(&endpoint, &token)?.with_retries(TIMEOUT)).await
}

async fn records(client: &Client) -> Result {
    for _ in 0..2 {
        let CounterValue { value, revision: _ } = client.with_idempotency_key("first").add("count", 5).await?;
        assert_eq!(value, 5);
    }
    let BatchResponse { results, .. } = client.batch_non_atomic(&[Operation::create("count", "2")]).await?;
    assert!(matches!(results[..], [OperationResult { status: 409, .. }]));
    let transaction = Transaction {
        checks: Vec::new(),
        then: vec![Operation::put("text", "one")],
        otherwise: Vec::new(),
    };
    let TransactionResponse { succeeded, .. } = client.transaction(&transaction).await?;
    let GetManyResponse { items, left, revision: _ } = client.get_many(&["count", "text"], &GetOptions::default()).await?;
    assert!(succeeded && items.len() == 2 && left.is_empty());

    let mut export = client.export_records(ExportOptions::default());
    let ExportedRecord { record, timestamp, .. } = export.next_with_timestamp().await?.ok_or("the export is empty")?;
    assert!(record == items[0] && timestamp.is_none() && export.last_key() == Some("count"));
    let mut import = client.import_records(OnConflict::Skip);
    import.copy(&mut export).await?;
    assert_eq!((import.progress().imported, import.finish().await?.skipped), (0, 1));
    assert_eq!(client.usage().await?.tombstones, RetainedBytes { used: 0 });
    Ok(())
}

async fn accounts(endpoint: &str, admin: &Client) -> Result {
    let rights = Permissions::rules([Rule::new([Scope::Read], "a/"), Rule::read_write("b/")]);
    let page = PageOptions::default().with_limit(1);
    let new = NewToken::new("ci", rights.clone()).with_ttl(Duration::from_secs(3_600));
    let CreatedToken { info, token, .. } = admin.create_token(&new).await?;
    let holder = Client::new(endpoint, token.expose())?;
    let Caller { subject, permissions, .. } = holder.caller().await?;
    assert!(subject == format!("token:{}", info.id) && permissions == rights);
    let tokens: Listing<TokenInfo> = admin.list_tokens(&page).await?;
    assert_eq!(tokens.items[0].name, "ci");
    admin.revoke_token(&info.id, Ack::All).await?;
    assert!(holder.caller().await.is_err());
    admin.revoke_all_tokens(Ack::Quorum).await?;

    let UserInfo { username, .. } = admin.register_user(&NewUser::new("ada", "correct horse", rights)).await?;
    let update = UserUpdate::default().with_password("battery staple");
    let update = update.with_permissions(Permissions::admin());
    admin.update_user(&username, &update, Ack::Quorum).await?;
    let session = Client::builder(endpoint).build()?.login("ada", "battery staple").await?;
    assert!(session.renew_token().await?);
    assert_eq!(session.list_users(&page).await?.items[0].username, "ada");
    session.logout().await?;
    admin.delete_user("ada", Ack::Quorum).await?;
    let Listing::<AuditEntry> { items, cursor, .. } = admin.audit(&page).await?;
    assert_eq!(items[0].action, "user.delete");
    let next = admin.audit(&page.with_cursor(cursor.ok_or("no cursor")?)).await?;
    assert_eq!(next.items[0].action, "session.logout");
    Ok(())
}
