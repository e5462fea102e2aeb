//! REST and Redis load with kills, moves and a backup: `make e2e SUITES=soak SIZE=full OPTIMIZE=yes`.
//!
//! This is a separate test binary because a full run takes an hour, and measures the operator. It tests behaviour over time, so it sleeps.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, missing_docs)]

use std::{
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use kvfleet_e2e::{
    bucket::{AGENT, Bucket, await_recovery_point},
    collections, manifest,
    namespace::{Namespace, TIMEOUT},
    operator,
    probe::{Probe, RunningLoad},
    process::{PodProcess, ProcessUsage},
    records::TenantSnapshot,
    trend::Trend,
    wait,
};
use kvfleet_faults::rng::{self, SeededRng};
use serde_json::{Value, json};

const CLUSTER: &str = "kvcluster/soak";
const TENANTS: [&str; 3] = ["fixed-0", "fixed-1", "moving"];
/// The member of each shard that is never killed.
const SURVIVORS: [&str; 2] = ["soak-s0-0", "soak-s1-0"];
const WARM_UP: Duration = Duration::from_secs(15 * 60);
/// Covers the start of a move's Job and its copy.
const MAX_KILL_DELAY: Duration = Duration::from_secs(8);
const SAMPLES_PER_CYCLE: usize = 4;
const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);

/// A process that is never killed, and its usage after the warm-up.
struct Monitored {
    pod: String,
    process: PodProcess,
    pid: u64,
    samples: Vec<ProcessUsage>,
}

impl Monitored {
    fn find(namespace: &str, pod: String, program: &str) -> Result<Self> {
        let process = PodProcess::find(namespace, &pod, program)?;
        let (pid, _) = process.usage()?;
        Ok(Monitored {
            pod,
            process,
            pid,
            samples: Vec::new(),
        })
    }

    fn sample(&mut self, elapsed: Duration, warm_up: Duration) -> Result<()> {
        let (pid, usage) = self.process.usage()?;
        ensure!(pid == self.pid, "{} has restarted", self.pod);
        println!("{:>4} s: {} {usage:?}", elapsed.as_secs(), self.pod);
        self.samples.extend((elapsed >= warm_up).then_some(usage));
        Ok(())
    }
}

#[test]
fn reads_are_correct_and_resources_are_level_under_kills_and_moves() -> Result<()> {
    let minutes: u64 = kvfleet_harness::cases::count(5, 60);
    let seed = rng::seed();
    println!("KVFLEET_SEED={seed}");
    let bucket = Bucket::start()?;
    let namespace = Namespace::new("soak")?;
    namespace.check(|| {
        deploy(&namespace)?;
        bucket.back_up(&namespace, "soak")?;
        soak(&namespace, Duration::from_secs(60 * minutes), &mut SeededRng::new(seed))
    });
    Ok(())
}

fn pins(moving: usize) -> Value {
    let pin = |(tenant, shard)| json!({ "tenant": tenant, "shard": shard });
    json!({ "placement": TENANTS.iter().zip([0, 1, moving]).map(pin).collect::<Vec<_>>() })
}

fn deploy(namespace: &Namespace) -> Result<()> {
    // With the smallest memory limit and a short history, the caches and files reach their bounds during the warm-up.
    let spec = json!({
        "shards": 2, "replicas": 3, "storage": { "size": "1Gi" }, "tenancy": pins(0),
        "redis": { "enabled": true, "pageAbove": format!("{}Ki", collections::PAGE_ABOVE_KIB) },
        "resources": { "requests": { "cpu": "30m" }, "limits": { "memory": "320Mi" } }, "expiry": { "historyRetention": "5m" },
    });
    namespace.apply(&manifest::resource("KvCluster", "soak", &spec))?;
    // The second shard starts only after the first has formed.
    namespace.await_field(CLUSTER, ".status.shards[1].index", "1")?;
    namespace.ready(CLUSTER)?;
    for tenant in TENANTS {
        namespace.apply(&manifest::tenant(tenant, "soak", ""))?;
        namespace.ready(&format!("tenant/{tenant}"))?;
    }
    Ok(())
}

fn soak(namespace: &Namespace, duration: Duration, rng: &mut SeededRng) -> Result<()> {
    let probe = Probe::start(namespace)?;
    let active = operator::active()?;
    let mut monitored = [
        Monitored::find(&namespace.name, SURVIVORS[0].to_owned(), "kvnode")?,
        Monitored::find(&namespace.name, SURVIVORS[1].to_owned(), "kvnode")?,
        Monitored::find(&namespace.name, namespace.field_of_pods(AGENT, ".metadata.name")?, "kvbackup")?,
        Monitored::find(operator::NAMESPACE, active.clone(), "kvfleet-operator")?,
    ];
    let mut loads = Result::<Vec<_>>::from_iter(TENANTS.map(|tenant| probe.mixed_load(tenant, rng.below(u64::MAX))))?;
    let start = Instant::now();
    let warm_up = WARM_UP.min(duration / 4);
    // Even the shortest run moves the tenant in both directions.
    for cycle in (1_usize..).take_while(|cycle| *cycle <= 2 || start.elapsed() < duration) {
        move_and_kill(namespace, cycle, rng)?;
        // A leader needs more than a follower, so all samples are taken in that role.
        for (shard, pod) in SURVIVORS.into_iter().enumerate() {
            switch_over(namespace, shard, pod)?;
        }
        for _ in 0..SAMPLES_PER_CYCLE {
            sleep(SAMPLE_INTERVAL);
            monitored
                .iter_mut()
                .try_for_each(|process| process.sample(start.elapsed(), warm_up))?;
        }
        loads.iter_mut().try_for_each(RunningLoad::ensure_running)?;
        let restarts = namespace.field_of_pods("app.kubernetes.io/name=kvnode", ".status.containerStatuses[0].restartCount")?;
        ensure!(restarts == "0 0 0 0 0 0", "a member has crashed; restarts: {restarts}");
    }
    let mut growing: Vec<&String> = Vec::new();
    for Monitored { pod, samples, .. } in &monitored {
        let trend = Trend::of(samples).context("too few samples")?;
        println!("{pod}: {trend:?}");
        growing.extend((!trend.is_level()).then_some(pod));
    }

    loads.iter_mut().for_each(RunningLoad::end);
    loads.into_iter().try_for_each(|load| load.verify().map(drop))?;
    await_recovery_point(namespace)?;
    for tenant in TENANTS {
        let snapshot = TenantSnapshot::read(namespace, "soak", tenant)?;
        collections::read_paged(&snapshot.records).context("the restore check needs the paged collections")?;
        snapshot.verify_restore(&format!("{tenant}-restored"), None)?;
    }
    if warm_up < WARM_UP {
        println!("the trends are not checked, because a run of less than an hour has no full warm-up");
    } else {
        ensure!(operator::active()? == active, "the measured operator has lost its lease");
        ensure!(
            growing.is_empty(),
            "memory or descriptors grow in {growing:?}: see the trends above"
        );
    }
    Ok(())
}

/// Moves a tenant to the other shard, and meanwhile kills a member of either shard: in two of three cycles, its leader.
fn move_and_kill(namespace: &Namespace, cycle: usize, rng: &mut SeededRng) -> Result<()> {
    let target = cycle % 2;
    let shard = rng.index(2);
    let delay = rng.between(Duration::ZERO, MAX_KILL_DELAY);
    let victim = format!("soak-s{shard}-{}", 1 + rng.below(2));
    println!("cycle {cycle}: moving to shard {target}, and killing {victim} after {delay:?}");
    if !cycle.is_multiple_of(3) {
        switch_over(namespace, shard, &victim)?;
    }
    namespace.patch(CLUSTER, &json!({ "spec": { "tenancy": pins(target) } }).to_string())?;
    sleep(delay);
    namespace.kill(&victim)?;
    // The kubelet would delay the repeated restarts of one pod by up to five minutes.
    namespace.kubectl(&["delete", "pod", &victim])?;
    wait::until_true("the move has ended, and the member is back", 3 * TIMEOUT, || {
        Ok(namespace.condition(CLUSTER, "Ready", "True")? && namespace.field("tenant/moving", ".status.shard")? == target.to_string())
    })
    .map(drop)
}

/// Requests switchovers until `pod` leads its shard.
fn switch_over(namespace: &Namespace, shard: usize, pod: &str) -> Result<()> {
    wait::until_true(&format!("{pod} leads"), TIMEOUT, || {
        let cluster = namespace.json(&["get", CLUSTER])?;
        let status = &cluster["status"]["shards"][shard];
        let request = match status["switchover"]["phase"].as_str() {
            _ if status["primary"] == pod => return Ok(true),
            Some("Accepted") => return Ok(false),
            // A result is final until its request is removed.
            Some(_) => Value::Null,
            None => json!({ "shard": shard, "term": status["term"], "to": pod }),
        };
        namespace.patch(
            CLUSTER,
            &json!({ "spec": { "maintenance": { "switchover": request } } }).to_string(),
        )?;
        Ok(false)
    })
    .map(drop)
}
