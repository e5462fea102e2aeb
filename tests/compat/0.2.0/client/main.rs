//! A program written against the Rust crates of release 0.2.0. It must compile against today's crates as it is: do not edit it.
//!
//! Usage: `PROGRAM ENDPOINT TOKEN ADMIN_ADDRESS CERTS_DIRECTORY CLUSTER_ID`, for a member that has the tenant `acme`.

use std::{collections::BTreeMap, net::SocketAddr, path::Path, time::Duration};

use kvfleet_api::{
    Code, Problem,
    admin::{
        ChangeKind, ChangeStage, DiskRoom, Fenced, LevelRange, MemberReport, MemberStanding, MemberState, MembershipChange, Role, Settings,
        SettingsStatus,
    },
    error::Outcome,
    range::RangeLeft,
    tenant::{Access, DeleteMode, Eviction, RateLimit, TenantConfig, TenantLimits, TenantState, TenantStatus},
    token::Claims,
    usage::{Gauge, Kept},
};
use kvfleet_client::{
    TlsError,
    admin::{self, AdminClient, AdminTls},
    data::{
        self, Ack, AddOptions, BatchAnswer, Change, ChangedList, ChangesOptions, Check, Client, Consistency, Counted, DeleteOptions, Done,
        End, ExportOptions, GetOptions, Imported, Item, ListOptions, OnConflict, Operation, Page, Patch, Patched, PutOptions,
        RangeDeletion, Record, ScanOptions, Several, Transaction, TransactionAnswer, Usage, Whoami, Written,
    },
};
use kvfleet_identity::{Authority, IssueError, MaterialError, Pair, Signer};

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
    let (admin, address) = (AdminClient::new(&tls, cluster)?.in_shard(0), address.parse()?);
    let client = Client::new(endpoint, token)?.repeating(Duration::from_secs(60));
    operations(&client).await?;
    records(&client).await?;
    members(&admin, address).await?;
    settings(&admin, address).await?;

    let signer = Signer::from_pem(&String::from_utf8(read("jwt.pem")?)?)?;
    for (name, limits) in [("named", named_limits()), ("unnamed", TenantLimits::default())] {
        let status = tenant(&admin, address, name, limits).await?;
        let token = signer.sign(&Claims {
            iss: cluster.clone(),
            sub: status.name,
            tid: status.id,
            scope: "read".to_owned(),
            r#gen: 1,
            iat: status.credential_issued_at,
            exp: None,
            shard: 0,
        });
        let usage = Client::new(&endpoint.replace("/acme", &format!("/{name}")), &token)?
            .usage()
            .await?;
        let limits = status.config.limits;
        let wanted = Usage {
            storage: Gauge {
                used: 0,
                provisioned: limits.quota_storage,
            },
            keys: Gauge {
                used: 0,
                provisioned: limits.quota_keys,
            },
            history: Kept { used: 0 },
            tombstones: Kept { used: 0 },
            limits,
        };
        assert_eq!(usage, wanted);
        admin.delete_tenant(address, name, "uid-1", DeleteMode::Delete).await?;
    }

    let without_key = AdminTls {
        key_pem: Vec::new(),
        ..tls
    };
    assert_eq!(admin_failure(&AdminClient::new(&without_key, cluster).unwrap_err()), "tls.key");
    match Authority::load(Pair {
        certificate: String::new(),
        key: String::new(),
    }) {
        Err(IssueError::Authority(_)) => Ok(()),
        Ok(_) | Err(IssueError::Name { name: _, source: _ } | IssueError::Mismatch | IssueError::Sign(_)) => {
            Err("an empty CA was read".into())
        }
    }
}

async fn operations(client: &Client) -> Result {
    let (ttl, if_revision, timestamp, ack) = (None, None, None, Ack::Quorum);
    let options = AddOptions {
        min: Some(0),
        max: Some(9),
        ttl,
        if_revision,
        timestamp,
        ack,
    };
    let Counted { value, revision } = client.once("first").add_with("o/count", 5, &options).await?;
    assert_eq!(value, 5);
    let options = ListOptions {
        end: End::Head,
        ttl,
        if_revision,
        timestamp,
        ack,
    };
    let ChangedList {
        count,
        revision: _,
        values: _,
        meta: _,
    } = client.push_with("o/list", &["x", "y"], &options).await?;
    assert_eq!((count, client.pop("o/list").await?.as_deref()), (2, Some("x")));

    let batch = [Operation::put("o/put", "1"), Operation::create("o/count", "2")];
    let BatchAnswer {
        revision: _,
        results,
        updated,
    } = client.batch_of_each(&batch).await?;
    let Done {
        key: _,
        status,
        revision: _,
        code,
        detail: _,
        value: _,
        count: _,
        values: _,
    } = results[1].clone();
    assert!(updated == ["o/put"] && status == 409 && code.is_some_and(is_key_exists));
    let transaction = Transaction {
        checks: vec![Check::revision("o/count", revision)],
        then: vec![Operation::add("o/count", 1)],
        otherwise: Vec::new(),
    };
    let TransactionAnswer {
        succeeded,
        revision: _,
        results,
    } = client.transaction(&transaction).await?;
    assert_eq!((succeeded, results[0].value.as_deref()), (true, Some("6")));

    let mut changes = client.changes(ChangesOptions {
        since: Some(revision),
        prefix: Some("o/put".to_owned()),
        initial: false,
    });
    let Change {
        kind,
        key,
        revision: _,
        time: _,
        item: _,
    } = changes.next().await?;
    assert_eq!((kind.as_str(), key.as_str()), ("put", "o/put"));

    let mut export = client.export_records(ExportOptions {
        prefix: Some("o/".to_owned()),
        start_after: None,
        read: GetOptions::default(),
    });
    let mut import = client.import_records(OnConflict::Skip);
    while let Some(record) = export.next().await? {
        import.add(record).await?;
    }
    let Imported {
        imported,
        skipped,
        revision: _,
    } = import.finish().await?;
    assert_eq!((imported, skipped), (0, 3));

    let RangeDeletion { deleted, revision } = client.delete_range("o/").await?;
    assert_eq!(deleted, Some(3));
    assert_eq!(
        client.left_to_delete(revision.ok_or("no revision")?).await?,
        RangeLeft { left: 0, more: false }
    );
    Ok(())
}

async fn records(client: &Client) -> Result {
    let options = PutOptions {
        ttl: Some(Duration::from_secs(3_600)),
        content_type: Some("text/plain".to_owned()),
        meta: BTreeMap::from([("owner".to_owned(), "shop".to_owned())]),
        if_revision: None,
        timestamp: None,
        ack: Ack::All,
    };
    let Written { revision, created } = client.put("r", "one", &options).await?;
    let read = GetOptions {
        consistency: Consistency::Bounded(Duration::from_secs(60)),
        min_revision: Some(revision),
    };
    let Item {
        value,
        content_type: _,
        revision: _,
        staleness,
    } = client.get_with("r", &read).await?.ok_or("the record is absent")?;
    assert!(created && value == "one");
    match read.consistency {
        Consistency::Bounded(bound) => assert!(staleness.is_some_and(|staleness| staleness <= bound)),
        Consistency::Linearizable | Consistency::Leader | Consistency::Any => unreachable!(),
    }

    let Patched { revision, record } = client.patch("r", &Patch::Value("two".into()), &options).await?;
    let scan = ScanOptions {
        prefix: Some("r".to_owned()),
        start: None,
        end: None,
        start_after: None,
        reverse: false,
        limit: Some(5),
        max_bytes: None,
        keys_only: false,
        delimiter: None,
        cursor: None,
        read,
    };
    let Page {
        items,
        prefixes: _,
        cursor: _,
        revision: _,
    } = client.scan(&scan).await?;
    let Several {
        items: by_key,
        left: _,
        revision: _,
    } = client.get_many(&["r"], &read).await?;
    assert!(items == by_key && items == Vec::from_iter(record));
    let Record {
        key: _,
        kind: _,
        value,
        content_type: _,
        revision: found,
        create_revision: _,
        created_at: _,
        updated_at: _,
        expires_at: _,
        meta,
        count: _,
    } = items[0].clone();
    assert_eq!((value, found, &meta), (Some("two".into()), revision, &options.meta));

    let error = client.create("r", "three", &PutOptions::default()).await.unwrap_err();
    match error.outcome() {
        Outcome::NotApplied => {}
        Outcome::Unknown => return Err(error.into()),
    }
    match error {
        data::Error::Refused(problem) => {
            let Problem {
                kind: _,
                title: _,
                status,
                code,
                detail: _,
                retryable,
                trace_id: _,
                current_revision,
                current_timestamp: _,
                oldest_revision: _,
                limit: _,
                pointer: _,
                outcome: _,
            } = *problem;
            assert!(is_key_exists(code) && status == 409 && !retryable && current_revision == Some(revision));
        }
        data::Error::Endpoint(_)
        | data::Error::Unexpected { status: _, body: _ }
        | data::Error::BrokenOff
        | data::Error::Tls(_)
        | data::Error::Transport(_) => return Err(error.into()),
    }

    assert!(
        client
            .delete_with(
                "r",
                &DeleteOptions {
                    timestamp: None,
                    ack: Ack::All
                }
            )
            .await?
    );
    assert!(!client.delete_with("r", &Default::default()).await?);
    let Whoami {
        cluster: _,
        tenant,
        scope: _,
        expires_at: _,
    } = client.whoami().await?;
    assert_eq!((tenant.as_str(), client.usage().await?.keys.used), ("acme", 0));
    Ok(())
}

async fn members(admin: &AdminClient, address: SocketAddr) -> Result {
    admin.put_fenced(address, Fenced { fenced: false }).await?;
    let MemberReport {
        cluster_id: _,
        shard: _,
        id,
        name: _,
        version: _,
        format: _,
        state,
        reason: _,
        role,
        ready: _,
        fenced,
        term: _,
        leader: _,
        last_log_index: _,
        last_log_term: _,
        trust: _,
        applied_index: _,
        applied_revision: _,
        members,
        change,
        level,
        level_held_by: _,
        supported_levels: LevelRange { lowest, highest },
        storage_used: _,
        disk,
        tenants: _,
    } = admin.members(address).await?;
    assert!(fenced == Some(false) && level.is_some_and(|level| (lowest..=highest).contains(&level)));
    assert!(disk.is_some_and(|DiskRoom { size, room }| room < size));
    let MemberStanding {
        id: listed,
        name: _,
        peer: _,
        voter,
        role: _,
        lag: _,
        lag_bytes: _,
        caught_up: _,
        heard_ms: _,
        clock_skew_ms: _,
    } = members[0].clone();
    assert!(listed == id && voter);
    match state {
        MemberState::Member => {}
        MemberState::Blank | MemberState::Removed | MemberState::Draining | MemberState::Quarantined => panic!("{state:?}"),
    }
    match role {
        Some(Role::Primary) => {}
        Some(Role::Follower | Role::Learner) | None => panic!("{role:?}"),
    }
    match change {
        None => {}
        Some(MembershipChange {
            kind: ChangeKind::AddLearner | ChangeKind::Promote | ChangeKind::Remove | ChangeKind::Replace,
            id: _,
            replaces: _,
            since_ms: _,
            stage: ChangeStage::Adding | ChangeStage::CatchingUp | ChangeStage::Committing,
            entries_behind: _,
            bytes_behind: _,
        }) => panic!("a change of the members is running"),
    }
    assert_eq!(admin_failure(&admin.release(address).await.unwrap_err()), "conflict");
    Ok(())
}

async fn settings(admin: &AdminClient, address: SocketAddr) -> Result {
    let wanted = Settings {
        generation: 3,
        log_level: "info".to_owned(),
        sweep_interval_ms: 500,
        scan_items: 7,
        scan_bytes: 4_096,
        request_timeout_ms: 30_000,
        max_request_timeout_ms: 60_000,
        hold_level: true,
        idempotency_retention_ms: 60_000,
        tombstone_retention_ms: 60_000,
        history_retention_ms: 60_000,
        long_poll_ms: 1_000,
    };
    let SettingsStatus { revision, settings } = admin.put_settings(address, &wanted).await?;
    assert_eq!(settings, wanted);
    assert_eq!(admin.settings(address).await?, SettingsStatus { revision, settings });
    Ok(())
}

fn named_limits() -> TenantLimits {
    TenantLimits {
        quota_storage: 4_096,
        quota_keys: 10,
        max_key_length: 32,
        max_value_size: 1_024,
        max_metadata_size: 64,
        ttl_default_ms: Some(60_000),
        ttl_max_ms: None,
        access: Access::ReadOnly,
        max_list_length: 5,
        max_batch_size: 2_048,
        max_batch_operations: 6,
        rate_limit: RateLimit {
            requests_per_second: 50,
            burst: 70,
            bytes_per_second: Some(1 << 20),
        },
        eviction: Eviction::LeastRecentlyUsed,
        max_feeds: 7,
    }
}

async fn tenant(admin: &AdminClient, address: SocketAddr, name: &str, limits: TenantLimits) -> Result<TenantStatus> {
    let config = TenantConfig {
        uid: "uid-1".to_owned(),
        owner: format!("apps/{name}"),
        generation: 1,
        cluster_generation: 1,
        credential_generation: 1,
        previous_credential_issued_at: None,
        limits,
    };
    let status = admin.put_tenant(address, name, &config).await?;
    let TenantStatus {
        name: _,
        id: _,
        state,
        revision: _,
        config: stored,
        credential_issued_at: _,
        usage: _,
    } = &status;
    assert_eq!(stored, &config);
    match (state, stored.limits.access, stored.limits.eviction) {
        (TenantState::Active, Access::ReadWrite | Access::ReadOnly, Eviction::Reject | Eviction::LeastRecentlyUsed) => {}
        (TenantState::Released, _, _) | (_, Access::Suspended, _) => panic!("{status:?}"),
    }
    assert_eq!(admin.tenant(address, name).await?.as_ref(), Some(&status));
    assert!(admin.tenants(address).await?.contains(&status));
    Ok(status)
}

fn admin_failure(error: &admin::Error) -> &'static str {
    match error {
        admin::Error::Refused(problem) => problem.code.as_str(),
        admin::Error::Transport { address: _, source } if source.is::<std::io::Error>() => "io",
        admin::Error::Transport { .. } => "transport",
        admin::Error::Fenced => "fenced",
        admin::Error::Tls(TlsError::Material(MaterialError::Pem { file, wanted: _ })) => file,
        admin::Error::Tls(TlsError::Material(MaterialError::Mismatch(_) | MaterialError::Authority(_))) => "tls",
        admin::Error::Unexpected {
            address: _,
            status: _,
            body: _,
        } => "unexpected",
    }
}

fn is_key_exists(code: Code) -> bool {
    match code {
        Code::KeyExists => true,
        Code::InvalidKey
        | Code::InvalidTtl
        | Code::InvalidCursor
        | Code::InvalidBody
        | Code::InvalidParameter
        | Code::TimestampInFuture
        | Code::TokenMissing
        | Code::TokenInvalid
        | Code::TokenExpired
        | Code::TenantForbidden
        | Code::ScopeMissing
        | Code::StorageQuotaExceeded
        | Code::KeyCountExceeded
        | Code::TenantSuspended
        | Code::TenantReadOnly
        | Code::KeyNotFound
        | Code::RouteNotFound
        | Code::MethodNotAllowed
        | Code::RequestTimeout
        | Code::StaleTimestamp
        | Code::KindMismatch
        | Code::OutOfBounds
        | Code::Conflict
        | Code::TenantNameTaken
        | Code::RevisionCompacted
        | Code::PreconditionFailed
        | Code::ValueTooLarge
        | Code::BatchTooLarge
        | Code::RequestTooLarge
        | Code::UnsupportedMediaType
        | Code::UnsupportedPatch
        | Code::IdempotencyMismatch
        | Code::RateLimited
        | Code::TooManyFeeds
        | Code::Internal
        | Code::NotYetSupported
        | Code::NoLeader
        | Code::Draining
        | Code::Quarantined
        | Code::Overloaded
        | Code::TooStale
        | Code::DeadlineExceeded
        | Code::InsufficientStorage => false,
    }
}
