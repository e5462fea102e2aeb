//! A program written against the Rust crates of release 0.1.0.
//!
//! Usage: `PROGRAM ENDPOINT TOKEN ADMIN_ADDRESS CERTS_DIRECTORY CLUSTER_ID`, for a member that has the tenant `acme`.
//!
//! The feature `edited` is on when it is compiled against today's crates. It marks every line that such a program must change, because
//! 0.2.0 changed the type (docs/adr/0047). Do not add to these lines.

use std::{net::SocketAddr, path::Path, time::Duration};

use kvfleet_api::{
    Code, Problem,
    admin::{ChangeKind, ChangeStage, MemberAddress, MemberReport, MemberState, Role, Settings, SettingsStatus},
    error::Outcome,
    tenant::{Access, DeleteMode, TenantConfig, TenantLimits, TenantState, TenantStatus, bounds},
    usage::{Gauge, Usage, Used},
};
use kvfleet_client::{
    TlsError,
    admin::{self, AdminClient, AdminTls},
    data::{self, Ack, Client, Consistency, GetOptions, Item, PutOptions, Written},
};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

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
    let (client, admin, address) = (Client::new(endpoint, token)?, AdminClient::new(&tls, cluster)?, address.parse()?);
    records(&client).await?;
    members(&admin, address).await?;
    tenants(&admin, address, &client).await?;
    settings(&admin, address).await?;

    let unreachable = AdminClient::new(&tls, "another-cluster")?.members(address).await.unwrap_err();
    assert_eq!(admin_failure(&unreachable), "transport");
    let without_key = AdminTls {
        key_pem: Vec::new(),
        ..tls
    };
    assert_eq!(admin_failure(&AdminClient::new(&without_key, cluster).unwrap_err()), "tls.key");
    assert_eq!(data_failure(&Client::new("nowhere", token).unwrap_err()), "endpoint");
    Ok(())
}

async fn records(client: &Client) -> Result {
    let options = PutOptions {
        ttl: Some(Duration::from_secs(3_600)),
        content_type: Some("text/plain".to_owned()),
        if_revision: Some(0),
        ack: Ack::All,
        #[cfg(feature = "edited")]
        meta: Default::default(),
        #[cfg(feature = "edited")]
        timestamp: None,
    };
    let Written { revision, created } = client.put("a/b c", "one", &options).await?;
    assert!(created);
    for consistency in [Consistency::Linearizable, Consistency::Leader, bounded(), Consistency::Any] {
        let min_revision = Some(revision);
        let item = client.get_with("a/b c", &GetOptions { consistency, min_revision }).await?;
        let Item {
            value,
            content_type,
            revision: found,
            staleness,
        } = item.ok_or("the record is absent")?;
        assert_eq!(
            (&value[..], content_type.as_deref(), found),
            (&b"one"[..], Some("text/plain"), revision)
        );
        match consistency {
            Consistency::Linearizable | Consistency::Leader => assert_eq!(staleness, None),
            Consistency::Bounded(_) | Consistency::Any => assert!(staleness.is_some()),
        }
    }

    let error = client.put("a/b c", "two", &options).await.unwrap_err();
    assert_eq!(data_failure(&error), "precondition-failed");
    match (error.outcome(), error) {
        (Outcome::NotApplied, data::Error::Refused(problem)) => {
            let Problem {
                code, current_revision, ..
            } = *problem;
            assert_eq!((code, current_revision), (Code::PreconditionFailed, Some(revision)));
        }
        (Outcome::NotApplied | Outcome::Unknown, error) => return Err(error.into()),
    }

    let Usage { keys, limits, .. } = client.usage().await?;
    let provisioned = bounds::QUOTA_KEYS_DEFAULT;
    assert_eq!((keys, limits.max_key_length), (Gauge { used: 1, provisioned }, 512));
    assert!(client.delete_with("a/b c", Ack::All).await?);
    assert!(!client.delete("a/b c").await?);
    assert_eq!(client.get("a/b c").await?, None);
    Ok(())
}

fn bounded() -> Consistency {
    #[cfg(not(feature = "edited"))]
    return Consistency::Bounded(Some(Duration::from_secs(60)));
    #[cfg(feature = "edited")]
    return Consistency::Bounded(Duration::from_secs(60));
}

async fn members(admin: &AdminClient, address: SocketAddr) -> Result {
    let MemberReport {
        id,
        state,
        role,
        leader,
        members,
        change,
        ..
    } = admin.members(address).await?;
    match state {
        MemberState::Member => {}
        MemberState::Blank | MemberState::Removed | MemberState::Draining | MemberState::Quarantined => panic!("{state:?}"),
    }
    match role {
        Some(Role::Primary) => {}
        Some(Role::Follower | Role::Learner) | None => panic!("{role:?}"),
    }
    match change.map(|change| (change.kind, change.stage)) {
        None => {}
        Some((
            ChangeKind::AddLearner | ChangeKind::Promote | ChangeKind::Remove | ChangeKind::Replace,
            ChangeStage::Adding | ChangeStage::CatchingUp | ChangeStage::Committing,
        )) => panic!("a change of the members is running"),
    }
    let own = MemberAddress {
        id,
        name: "a".to_owned(),
        peer: members[0].peer.clone(),
        voter: true,
    };
    assert_eq!(leader, Some(own));
    assert_eq!(admin_failure(&admin.release(address).await.unwrap_err()), "conflict");
    Ok(())
}

async fn tenants(admin: &AdminClient, address: SocketAddr, acme: &Client) -> Result {
    #[cfg(not(feature = "edited"))]
    let limits = TenantLimits {
        quota_storage: 4_096,
        quota_keys: 10,
        max_key_length: 32,
        max_value_size: 1_024,
        max_metadata_size: 64,
        ttl_default_ms: Some(60_000),
        ttl_max_ms: None,
        access: Access::ReadOnly,
    };
    #[cfg(feature = "edited")]
    let limits = TenantLimits {
        quota_storage: 4_096,
        quota_keys: 10,
        max_key_length: 32,
        max_value_size: 1_024,
        max_metadata_size: 64,
        ttl_default_ms: Some(60_000),
        ttl_max_ms: None,
        access: Access::ReadOnly,
        ..Default::default()
    };
    let wanted = TenantConfig {
        uid: "uid-1".to_owned(),
        owner: "apps/shop".to_owned(),
        generation: 1,
        cluster_generation: 1,
        credential_generation: 1,
        limits,
        #[cfg(feature = "edited")]
        previous_credential_issued_at: None,
    };
    let status = admin.put_tenant(address, "shop", &wanted).await?;
    assert_eq!(admin.tenant(address, "shop").await?.as_ref(), Some(&status));
    assert!(admin.tenants(address).await?.contains(&status));
    let TenantStatus {
        name,
        id: _,
        state,
        revision: _,
        config,
        credential_issued_at: _,
        usage,
    } = status;
    assert_eq!((name.as_str(), &config, usage), ("shop", &wanted, Used { storage: 0, keys: 0 }));
    match (state, config.limits.access) {
        (TenantState::Active, Access::ReadOnly) => {}
        (TenantState::Active | TenantState::Released, Access::ReadWrite | Access::ReadOnly | Access::Suspended) => panic!("{state:?}"),
    }
    for mode in [DeleteMode::Release, DeleteMode::Delete] {
        admin.delete_tenant(address, "shop", "uid-1", mode).await?;
    }
    assert_eq!(admin.tenant(address, "shop").await?, None);

    let mut config = admin.tenant(address, "acme").await?.ok_or("acme is absent")?.config;
    config.limits = TenantLimits::default();
    config.limits.quota_keys = 77;
    admin.put_tenant(address, "acme", &config).await?;
    assert_eq!(acme.usage().await?.limits, config.limits);
    Ok(())
}

async fn settings(admin: &AdminClient, address: SocketAddr) -> Result {
    let wanted = Settings {
        generation: 3,
        scan_items: 7,
        ..Settings::default()
    };
    let SettingsStatus { revision, settings } = admin.put_settings(address, &wanted).await?;
    assert_eq!(settings, wanted);
    assert_eq!(admin.settings(address).await?, SettingsStatus { revision, settings });
    Ok(())
}

fn data_failure(error: &data::Error) -> &'static str {
    match error {
        data::Error::Endpoint(_) => "endpoint",
        data::Error::Refused(problem) => problem.code.as_str(),
        data::Error::Unexpected { status: _, body: _ } => "unexpected",
        data::Error::Tls(error) => tls_failure(error),
        data::Error::Transport(error) if error.is_timeout() => "timeout",
        data::Error::Transport(_) => "transport",
        #[cfg(feature = "edited")]
        _ => "other",
    }
}

fn admin_failure(error: &admin::Error) -> &'static str {
    match error {
        admin::Error::Refused(problem) => problem.code.as_str(),
        admin::Error::Transport { address: _, source: _ } => "transport",
        admin::Error::Tls(error) => tls_failure(error),
        admin::Error::Unexpected { .. } => "unexpected",
        #[cfg(feature = "edited")]
        _ => "other",
    }
}

fn tls_failure(error: &TlsError) -> &'static str {
    match error {
        #[cfg(not(feature = "edited"))]
        TlsError::Pem { what, reason: _ } => what,
        #[cfg(not(feature = "edited"))]
        TlsError::Rustls(_) | TlsError::Client(_) => "other",
        #[cfg(feature = "edited")]
        TlsError::Material(kvfleet_identity::MaterialError::Pem { file, .. }) => file,
        #[cfg(feature = "edited")]
        TlsError::Material(_) => "other",
    }
}
