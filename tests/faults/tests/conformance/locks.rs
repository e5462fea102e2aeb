//! Tests of the Rust client's lock.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use kvfleet_api::Code;
use kvfleet_client::data::{Client, Error, LockGuard, LockLoss, LockOptions, Operation, PutOptions};
use kvfleet_faults::harness;
use kvfleet_harness::{cluster::Port, wait};
use serde_json::{Value as Json, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    time::timeout,
};

use crate::runner::{Member, Route, TIMEOUT};

/// Options of a lock that neither expires nor is renewed during a test.
fn lasting(holder: &str) -> LockOptions {
    LockOptions::default().with_holder(holder).with_ttl(Duration::from_secs(3_600))
}

fn brief() -> LockOptions {
    LockOptions::default().with_ttl(Duration::from_secs(2))
}

async fn acquire(client: &Client, options: &LockOptions) -> Result<LockGuard> {
    Ok(timeout(TIMEOUT, client.lock("lock", options)).await??)
}

/// A proxy that loses the responses to as many PUT and PATCH requests as `losses` says. The member executes them.
struct LossyProxy {
    client: Client,
    counts: Arc<Counts>,
}

#[derive(Default)]
struct Counts {
    losses: AtomicUsize,
    writes: AtomicUsize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Loss {
    Close,
    Hang,
}

impl LossyProxy {
    async fn start(member: &Member, loss: Loss) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let endpoint = format!("http://{}/api/v1/tenants/acme", listener.local_addr()?);
        let client = Client::new(&endpoint, &member.cluster.group.token("acme")?)?;
        let target = member.cluster.address(0, Port::Data);
        let counts = Arc::new(Counts::default());
        counts.losses.store(1, SeqCst);

        let shared = Arc::clone(&counts);
        tokio::spawn(async move {
            while let Ok((connection, _)) = listener.accept().await {
                tokio::spawn(relay(connection, target, Arc::clone(&shared), loss));
            }
        });
        Ok(LossyProxy { client, counts })
    }
}

async fn relay(mut client: TcpStream, target: SocketAddr, counts: Arc<Counts>, loss: Loss) -> Result<()> {
    let mut member = TcpStream::connect(target).await?;
    let mut request = vec![0; 4_096];
    let mut response = vec![0; 4_096];
    let mut is_write = false;
    loop {
        tokio::select! {
            length = client.read(&mut request) => {
                let bytes = &request[..length?];
                ensure!(!bytes.is_empty(), "the client has closed the connection");
                if bytes.starts_with(b"PUT ") || bytes.starts_with(b"PATCH ") {
                    is_write = true;
                    counts.writes.fetch_add(1, SeqCst);
                }
                member.write_all(bytes).await?;
            }
            length = member.read(&mut response) => {
                let bytes = &response[..length?];
                ensure!(!bytes.is_empty(), "the member has closed the connection");
                if std::mem::take(&mut is_write) && counts.losses.try_update(SeqCst, SeqCst, |left| left.checked_sub(1)).is_ok() {
                    break;
                }
                client.write_all(bytes).await?;
            }
        }
    }

    if loss == Loss::Hang {
        client.read_to_end(&mut request).await?;
    }
    Ok(())
}

#[test]
fn lock_has_one_holder_and_rising_fencing_numbers() {
    harness::run(async {
        let member = Member::start(Route::Direct)?;
        let client = member.client("acme").await?;
        let first = acquire(&client, &lasting("ann")).await?;
        let item = client.get("lock").await?.context("the record")?;
        let stored: Json = serde_json::from_slice(&item.value)?;
        assert_eq!((item.revision, &stored["holder"]), (first.fencing_number(), &json!("ann")));
        ensure!(client.try_lock("lock", &lasting("ann")).await?.is_none());
        ensure!(member.client("team").await?.try_lock("lock", &lasting("bob")).await?.is_some());

        // Each holder appends its number by a read and a write, which only the lock makes atomic.
        let contend = async || -> Result<()> {
            for _ in 0..3 {
                let guard = acquire(&client, &lasting("bob")).await?;
                let mut log = client.get("log").await?.map_or_else(Vec::new, |item| item.value.to_vec());
                log.extend(guard.fencing_number().to_be_bytes());
                client.put("log", log, &PutOptions::default()).await?;
                guard.release().await?;
            }
            Ok(())
        };
        tokio::try_join!(contend(), contend(), contend(), async { Ok(first.release().await?) })?;
        let log = client.get("log").await?.context("the log")?.value;
        assert_eq!(log.len(), 9 * 8);
        ensure!(log.chunks(8).is_sorted_by(|earlier, later| earlier < later));
        assert_eq!((first.is_held(), first.lost().await), (false, LockLoss::Released));

        // Zero must not give a lock that never expires.
        let refused = client.try_lock("lock", &brief().with_ttl(Duration::ZERO)).await;
        ensure!(matches!(refused, Err(Error::Refused(problem)) if problem.code == Code::InvalidTtl));
        Ok(())
    });
}

#[test]
fn replaced_lock_is_lost_and_its_release_keeps_the_new_record() {
    harness::run(async {
        let member = Member::start(Route::Direct)?;
        let client = member.client("acme").await?;
        // A holder notices the removal at its next renewal.
        let options = LockOptions::default().with_ttl(Duration::from_secs(6));
        let first = acquire(&client, &options).await?;
        client.delete("lock").await?;
        let second = acquire(&client, &options).await?;
        assert_eq!(timeout(TIMEOUT, first.lost()).await?, LockLoss::Removed);

        first.release().await?;
        first.release().await?;
        client.batch_if(&[second.condition()], &[Operation::delete("absent")]).await?;
        ensure!(second.is_held() && !first.is_held());

        client.put("lock", "another format", &PutOptions::default()).await?;
        assert_eq!(timeout(TIMEOUT, second.lost()).await?, LockLoss::Removed);
        ensure!(client.try_lock("lock", &brief()).await?.is_none());
        Ok(())
    });
}

#[test]
fn lock_is_lost_while_its_renewal_hangs_and_a_dropped_guard_expires() {
    harness::run(async {
        let mut member = Member::start(Route::Direct)?;
        let client = member.client("acme").await?;
        let guard = acquire(&client, &brief()).await?;
        member.cluster.member(0).signal("STOP")?;
        let loss = timeout(TIMEOUT, guard.lost()).await;
        member.cluster.member(0).signal("CONT")?;
        assert_eq!(loss?, LockLoss::NotRenewed);

        drop(acquire(&client, &brief()).await?);
        let last = acquire(&client, &lasting("bob")).await?;
        ensure!(last.fencing_number() > guard.fencing_number() && !guard.is_held());
        Ok(())
    });
}

#[test]
fn lock_is_renewed_despite_lost_responses() {
    harness::run(async {
        let member = Member::start(Route::Direct)?;
        let client = member.client("acme").await?;
        client.get("lock").await?;
        let proxy = LossyProxy::start(&member, Loss::Close).await?;
        let guard = acquire(&proxy.client, &LockOptions::default().with_ttl(Duration::from_secs(6))).await?;
        assert_eq!(proxy.counts.losses.swap(1, SeqCst), 0);

        // The first renewal loses its response and is repeated. Two more renewals then outlast the deadline of the acquisition.
        let mut watch = client.watch("lock");
        let mut revision = 0;
        while revision < guard.fencing_number() + 4 {
            revision = timeout(TIMEOUT, watch.next()).await??.record.context("the record")?.revision;
        }
        ensure!(guard.is_held() && proxy.counts.losses.load(SeqCst) == 0);

        guard.release().await?;
        assert_eq!(client.get("lock").await?, None);
        Ok(())
    });
}

#[test]
fn cancelled_acquisition_removes_its_record() {
    harness::run(async {
        let member = Member::start(Route::Direct)?;
        let client = member.client("acme").await?;
        let proxy = LossyProxy::start(&member, Loss::Hang).await?;
        let options = lasting("ann");

        // The acquisition is polled only until its record exists, so it cannot complete.
        let mut acquisition = Box::pin(proxy.client.lock("lock", &options));
        wait::until(TIMEOUT, async || {
            if client.get("lock").await?.is_some() {
                return Ok(());
            }
            assert!(futures::poll!(&mut acquisition).is_pending());
            anyhow::bail!("no record")
        })
        .await?;
        drop(acquisition);

        acquire(&client, &lasting("bob")).await?.release().await?;
        Ok(())
    });
}

#[test]
fn waiters_of_one_client_take_turns_without_competing() {
    const WAITERS: usize = 20;
    harness::run(async {
        let member = Member::start(Route::Direct)?;
        member.client("acme").await?.get("lock").await?;
        let proxy = LossyProxy::start(&member, Loss::Close).await?;
        let take_turn = async |_| anyhow::Ok(acquire(&proxy.client, &lasting("ann")).await?.release().await?);
        futures::future::try_join_all((0..WAITERS).map(take_turn)).await?;

        // Each waiter finds the lock taken at most once.
        let writes = proxy.counts.writes.load(SeqCst);
        assert!(writes <= 2 * WAITERS, "{writes} writes");
        Ok(())
    });
}

#[test]
fn lock_waits_for_room_in_the_key_quota() {
    harness::run(async {
        let member = Member::start(Route::Direct)?;
        let client = member.client("small").await?;
        for number in 0..3 {
            client.put(&number.to_string(), "", &PutOptions::default()).await?;
        }
        let refused = client.try_lock("lock", &brief()).await;
        ensure!(matches!(refused, Err(Error::Refused(problem)) if problem.code == Code::KeyCountExceeded));

        let options = lasting("ann");
        let mut waiting = Box::pin(acquire(&client, &options));
        ensure!(
            timeout(Duration::from_millis(500), &mut waiting).await.is_err(),
            "the lock has given up"
        );
        client.delete("0").await?;
        ensure!(waiting.await?.is_held());
        Ok(())
    });
}
