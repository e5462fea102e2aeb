//! Moves a tenant back and forth between two shards, with clients on all members. In each move, the mover or a leader is killed after one
//! of the steps.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use kvfleet_api::moves::MoveState;
use kvfleet_client::data::{Client, ScanOptions};
use kvfleet_faults::{
    harness,
    history::{KeyMode, Load, OpMix, Recorder, Workload, record_reads},
    rng::{self, SeededRng},
};
use kvfleet_harness::{
    cases,
    cluster::{Binary, Cluster, Port},
    mover::STEPS,
    shards::Shards,
    wait::{self, Progress, TIMEOUT},
};

#[derive(Clone, Copy, Debug)]
enum Victim {
    Mover,
    SourceLeader,
    TargetLeader,
}

const VICTIMS: [Victim; 3] = [Victim::Mover, Victim::SourceLeader, Victim::TargetLeader];
/// The lengths are coprime, so this many consecutive moves have every pair of victim and step.
const MOVES_PER_HISTORY: usize = VICTIMS.len() * STEPS.len();
const MEMBERS: [usize; 6] = [0, 1, 2, 3, 4, 5];
/// Longer than a freeze, so that a write that waits has a known outcome.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The reasons for a blocked move that a kill or an overloaded machine explains.
const TRANSIENT_REASONS: [&str; 4] = ["ClusterUnavailable", "HistoryLost", "WritesTooFast", "ClockSkew"];
const MAX_BLOCKED_ATTEMPTS: usize = 5;

#[test]
fn moves_with_kills_are_linearizable() {
    let moves: usize = cases::count(3, 6);
    harness::run_shared(async {
        // Each history has its own tenant, so that the copies stay small.
        let names: Vec<_> = (0..moves.div_ceil(MOVES_PER_HISTORY))
            .map(|number| format!("tenant-{number}"))
            .collect();
        let tenants = [0, 1].map(|shard| names.iter().skip(shard).step_by(2).cloned().collect());
        let mut shards = Shards::start(Cluster::builder(3), &tenants, Binary::built("kvbackup")?.path).await?;
        println!("logs in {}", shards.cluster.directory.path().display());
        shards.cluster.directory.disable_cleanup(true);
        for (number, seed) in rng::rounds("history", names.len()).enumerate() {
            let mut run = Run {
                shards: &mut shards,
                tenant: &names[number],
                source: number as u32 % 2,
                rng: SeededRng::new(seed),
                recorder: Recorder::default(),
            };
            run.history(seed as usize, MOVES_PER_HISTORY.min(moves - number * MOVES_PER_HISTORY))
                .await?;
        }
        shards
            .cluster
            .directory
            .disable_cleanup(std::env::var_os("KVFLEET_KEEP_LOGS").is_some());
        Ok(())
    });
}

struct Run<'a> {
    shards: &'a mut Shards,
    tenant: &'a str,
    /// The shard that has the tenant before the current move.
    source: u32,
    rng: SeededRng,
    recorder: Recorder,
}

impl Run<'_> {
    async fn history(&mut self, first_case: usize, moves: usize) -> Result<()> {
        let mixed = Workload {
            members: &MEMBERS,
            clients: 1,
            ..Workload::mixed("history")
        };
        // Nothing overwrites these keys, so every lost write is detected.
        let unique = Workload {
            members: &[1, 5],
            mix: OpMix::WRITES,
            keys: KeyMode::Unique,
            ..mixed
        };
        let start = |workload| Load::start_with(|member| self.client(member), workload, &self.rng, &self.recorder);
        // The delay bounds the growth of the tenant, and leaves CPU time for the mover.
        let mut loads = [start(&mixed)?, start(&unique)?].map(|load| load.with_delay_ms(5));
        let clients = MEMBERS.into_iter().map(|member| self.client(member)).collect::<Result<_>>()?;
        let progress = Arc::new(Progress::default());
        let mut counter = tokio::spawn(count_with_replays(clients, self.rng.clone(), Arc::clone(&progress)));
        let mut wait_for_clients = async || {
            for load in &mut loads {
                load.wait_for(20).await?;
            }
            tokio::select! {
                counted = progress.wait_for(3) => counted,
                failed = &mut counter => failed?.map(drop),
            }
        };
        wait_for_clients().await?;
        for (count, case) in (1..).zip(first_case..).take(moves) {
            let victim = VICTIMS[case % VICTIMS.len()];
            let step = STEPS[case % STEPS.len()];
            println!(
                "{:>6} ms: move {count} from shard {}, {victim:?} killed after {step}",
                self.recorder.now() / 1_000_000,
                self.source
            );
            self.move_with_kill(victim, step).await?;
            self.check_placement(count).await?;
            self.source = 1 - self.source;
            wait_for_clients().await?;
        }
        progress.stop();
        for load in loads {
            load.stop().await?;
        }
        let increments = counter.await??;
        self.shards.cluster.ensure_all_running()?;
        for member in MEMBERS {
            self.read_all(member).await?;
        }
        harness::verify_history(&self.recorder, &format!("{moves} moves, {increments} replayed increments"));
        Ok(())
    }

    /// Returns a client with the tenant's first token.
    fn client(&self, member: usize) -> Result<Client> {
        let cluster = &self.shards.cluster;
        cluster.client_with(self.tenant, &cluster.group.token(self.tenant)?, member, REQUEST_TIMEOUT)
    }

    /// The mover is not paused, so the kill races with its next request.
    async fn move_with_kill(&mut self, victim: Victim, step: &str) -> Result<()> {
        let leader = match victim {
            Victim::Mover => None,
            Victim::SourceLeader => Some(self.shards.cluster.shard_leader(self.source)?),
            Victim::TargetLeader => Some(self.shards.cluster.shard_leader(1 - self.source)?),
        };
        let to = format!("--to={}", 1 - self.source);
        let wait_for_thaw = self.rng.percent(50);
        let arguments = [self.tenant, &to, ["--linger=0s", "--linger=200ms"][self.rng.index(2)]];
        let mut mover = retry_blocked(|| {
            let mut mover = self.shards.mover(&arguments)?;
            mover.wait_for(step).map(|()| mover)
        })?;
        if let Some(leader) = leader {
            self.shards.cluster.member(leader).kill()?;
            self.shards.cluster.start_member(leader)?;
        } else {
            if let Some(later) = mover.kill()? {
                println!("  the mover had reached {later}");
            }
            if wait_for_thaw {
                self.wait_for_writes_or_leave().await?;
            }
            mover = self.shards.mover(&arguments)?;
        }
        let mut running = Some(mover);
        retry_blocked(|| running.take().map_or_else(|| self.shards.mover(&arguments), Ok)?.finish())?;
        leader.map_or(Ok(()), |leader| self.shards.cluster.member(leader).wait_ready())
    }

    /// A tenant that has not left must accept writes without a mover. They outdate a stage that is already sealed.
    async fn wait_for_writes_or_leave(&self) -> Result<()> {
        let since = self.recorder.now();
        wait::until(TIMEOUT, async || {
            let mut departures = self.moves(self.source).await?.into_iter().filter_map(|state| state.departure);
            let has_left = departures.any(|departure| departure.left.is_some());
            ensure!(
                has_left || self.recorder.written_since(since, &MEMBERS) >= 10,
                "the tenant stays frozen"
            );
            Ok(())
        })
        .await
    }

    async fn moves(&self, shard: u32) -> Result<Vec<MoveState>> {
        Ok(self.shards.admin.moves(self.shards.address(shard, Port::Admin)?).await?.moves)
    }

    /// Checks that only the target has the tenant, and that nothing remains of the move.
    async fn check_placement(&self, count: u64) -> Result<()> {
        for shard in [0, 1] {
            let address = self.shards.address(shard, Port::Admin)?;
            let (moves, report) = wait::until(TIMEOUT, async || {
                Ok((self.moves(shard).await?, self.shards.admin.tenant(address, self.tenant).await?))
            })
            .await?;
            assert_eq!(moves, [], "shard {shard}");
            let found = report.map(|report| report.origin.map_or(0, |origin| origin.moves));
            assert_eq!(
                found,
                (shard != self.source).then_some(count),
                "the tenant's moves on shard {shard}"
            );
        }
        Ok(())
    }

    async fn read_all(&self, member: usize) -> Result<()> {
        let client = self.client(member)?.with_retries(TIMEOUT);
        let invoked = self.recorder.now();
        let mut values = Vec::new();
        let mut options = ScanOptions {
            limit: Some(1_000),
            ..ScanOptions::default()
        };
        loop {
            let page = client.scan(&options).await?;
            for record in page.items {
                let value = String::from_utf8(record.value.context("a record without a value")?.to_vec())?;
                values.push((record.key, (value, record.revision)));
            }
            options.cursor = page.cursor;
            if options.cursor.is_none() {
                return record_reads(&self.recorder, member, invoked, &values.into_iter().collect());
            }
        }
    }
}

/// Runs a blocked mover again, as a user would.
fn retry_blocked<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    for _ in 1..MAX_BLOCKED_ATTEMPTS {
        match attempt() {
            Err(error) if TRANSIENT_REASONS.iter().any(|reason| error.to_string().contains(reason)) => println!("  {error}"),
            result => return result,
        }
    }
    attempt()
}

/// Increments a counter through random members, and returns its last value. The request with idempotency key N must always return N.
///
/// Each new request is followed by the previous one and by an older one, so the last request before a freeze is replayed after it.
async fn count_with_replays(members: Vec<Client>, mut rng: SeededRng, progress: Arc<Progress>) -> Result<i64> {
    let mut count = 0;
    while progress.is_running() {
        count += 1;
        for key in [count, count - 1, count - rng.below(100) as i64].map(|key| key.max(1)) {
            let value = loop {
                let member = &members[rng.index(members.len())];
                match member.with_idempotency_key(&key.to_string()).add("counter", 1).await {
                    Err(error) if error.is_retryable() => tokio::time::sleep(wait::POLL_INTERVAL).await,
                    result => break result.with_context(|| format!("increment {key}"))?.value,
                }
            };
            assert_eq!(value, key, "an increment was lost or applied twice");
        }
        progress.record();
    }
    Ok(count)
}
