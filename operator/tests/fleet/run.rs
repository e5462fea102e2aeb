//! A namespace in which a test acts as a user and waits for results. A wait fails immediately on an invariant violation or if the operator
//! has exited.

pub mod namespace_restore;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use tokio::{
    sync::Mutex,
    time::{sleep, timeout},
};

use crate::{
    convergence::converged,
    fixed_point::FixedPoint,
    harness::{Fleet, write_gate::WriteGate},
    objects::{CLUSTER, JsonExt, ObjectKind, POD, RestClient, TENANT},
    params::wait_timeout,
    simulator::state::{PROD, SharedState, SimState},
};

/// Time without changes after which a namespace counts as settled.
const SETTLE_TIME: Duration = Duration::from_secs(1);

pub struct TestRun<'a> {
    pub fleet: &'a Fleet,
    pub rest: &'a RestClient,
    pub namespace: String,
    pub state: SharedState,
    pub gate: Arc<WriteGate>,
    /// Keeps the test's writes out of a concurrent restore of the namespace.
    turn: Mutex<()>,
}

impl<'a> TestRun<'a> {
    pub async fn new(fleet: &'a Fleet, number: u64) -> Result<Self> {
        let namespace = format!("run-{number:04}");
        let object = json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": namespace } });
        fleet.plane.rest.create(&object).await?;
        Ok(TestRun {
            fleet,
            rest: &fleet.plane.rest,
            state: fleet.simulator.namespace_state(&namespace),
            gate: fleet.crash_points.gates.of(&namespace),
            turn: Mutex::default(),
            namespace,
        })
    }

    /// Creates a namespace with a three-member cluster, and waits until it has converged and settled.
    pub async fn with_cluster(fleet: &'a Fleet, number: u64) -> Result<Self> {
        let run = TestRun::new(fleet, number).await?;
        run.create_cluster().await?;
        run.fixed_point(converged).await?;
        Ok(run)
    }

    /// Creates a namespace with a three-member cluster and the Tenant `acme`, and waits for convergence.
    pub async fn with_tenant(fleet: &'a Fleet, number: u64) -> Result<Self> {
        let run = TestRun::new(fleet, number).await?;
        run.create_cluster().await?;
        run.create_tenant("acme", "Delete").await?;
        run.wait_until(&converged).await?;
        Ok(run)
    }

    pub async fn create_cluster(&self) -> Result<()> {
        self.create(CLUSTER, PROD, json!({ "storage": { "size": "1Gi" } })).await
    }

    pub async fn create_tenant(&self, name: &str, policy: &str) -> Result<()> {
        self.create(TENANT, name, json!({ "clusterRef": { "name": PROD }, "deletionPolicy": policy }))
            .await
    }

    /// Creates an object. Like every write here, it returns once the simulator has observed the write, so that older state cannot satisfy a
    /// later wait.
    pub async fn create(&self, kind: ObjectKind, name: &str, spec: Value) -> Result<()> {
        let metadata = json!({ "name": name, "namespace": self.namespace });
        let object = json!({ "apiVersion": kind.version, "kind": kind.name, "metadata": metadata, "spec": spec });
        let _turn = self.turn.lock().await;
        self.gate.record(&format!("the creation of {} {name}", kind.name), &[]);
        self.wait_for_write(kind, &self.rest.create(&object).await?).await
    }

    pub async fn edit(&self, kind: ObjectKind, name: &str, change: &Value) -> Result<()> {
        let _turn = self.turn.lock().await;
        self.gate.record(&format!("the edit {change} of {} {name}", kind.name), &[]);
        self.wait_for_write(kind, &self.rest.merge(&kind.path(&self.namespace, name), change).await?)
            .await
    }

    pub async fn edit_cluster(&self, spec: Value) -> Result<()> {
        self.edit(CLUSTER, PROD, &json!({ "spec": spec })).await
    }

    /// Edits the spec of the Tenant `acme`.
    pub async fn edit_tenant(&self, spec: Value) -> Result<()> {
        self.edit(TENANT, "acme", &json!({ "spec": spec })).await
    }

    pub async fn delete_cluster(&self) -> Result<()> {
        self.allow_deletion(POD);
        self.delete(CLUSTER, PROD).await
    }

    /// Deletes an object without its dependents.
    pub async fn orphan(&self, kind: ObjectKind, name: &str) -> Result<()> {
        self.allow_deletion(kind);
        let options = json!({ "propagationPolicy": "Orphan" });
        self.rest.call("DELETE", &kind.path(&self.namespace, name), &options).await?;
        self.wait_for("the object is deleted", &|state| state.get(kind, name).is_none())
            .await
    }

    pub async fn delete(&self, kind: ObjectKind, name: &str) -> Result<()> {
        let _turn = self.turn.lock().await;
        self.gate.record(&format!("the deletion of {} {name}", kind.name), &[]);
        let object = self.get(kind, name)?;
        self.state.send_modify(|state| {
            state.deletable.insert(object.uid().to_owned());
            if object["spec"]["deletionPolicy"] == "Delete" {
                state.erasable.insert(object.uid().to_owned());
                state
                    .erasable
                    .extend(object.at("/status/predecessorUid").as_str().map(str::to_owned));
            }
        });
        let options = json!({ "preconditions": { "uid": object.uid() } });
        match self.rest.call("DELETE", &kind.path(&self.namespace, name), &options).await {
            // The operator deleted it first.
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => {}
            other => drop(other?),
        }
        self.wait_for("the deletion is observed", &|state| {
            state.current(kind, &object).is_none_or(JsonExt::is_deleted)
        })
        .await
    }

    /// Waits until a concurrent write of the test has been observed.
    pub async fn finish_write(&self) {
        drop(self.turn.lock().await);
    }

    pub fn get(&self, kind: ObjectKind, name: &str) -> Result<Value> {
        self.state
            .borrow()
            .get(kind, name)
            .cloned()
            .with_context(|| format!("there is no {} {name}", kind.name))
    }

    /// Allows all current objects of this kind to be deleted without a violation.
    pub fn allow_deletion(&self, kind: ObjectKind) {
        self.state.send_modify(|state| {
            let uids: Vec<String> = state.all(kind).map(|object| object.uid().to_owned()).collect();
            state.deletable.extend(uids);
        });
    }

    /// Waits until `target` holds and nothing changes for `SETTLE_TIME`, and returns a snapshot of that state.
    pub async fn fixed_point(&self, target: fn(&SimState) -> Result<()>) -> Result<FixedPoint> {
        for _ in 0..60 {
            self.wait_until(&target).await?;
            if timeout(SETTLE_TIME, self.state.subscribe().changed()).await.is_err() {
                return Ok(FixedPoint::capture(&self.state.borrow(), &self.namespace));
            }
        }
        bail!("the namespace does not settle\n{}", self.diagnostics())
    }

    pub async fn wait_for_fixed_point(&self, target: fn(&SimState) -> Result<()>, point: &FixedPoint) -> Result<()> {
        self.wait_until(&|state| target(state).and_then(|()| FixedPoint::capture(state, &self.namespace).ensure_equals(point)))
            .await
    }

    pub async fn wait_for(&self, description: &str, predicate: &dyn Fn(&SimState) -> bool) -> Result<()> {
        self.wait_until(&|state| predicate(state).then_some(()).with_context(|| format!("expected: {description}")))
            .await
    }

    pub async fn wait_until(&self, target: &dyn Fn(&SimState) -> Result<()>) -> Result<()> {
        let start = Instant::now();
        let limit = wait_timeout();
        let mut deadline = start + limit;
        let mut operator = self.fleet.operator.pid();
        let mut changes = self.state.subscribe();
        loop {
            // Concurrent runs share the operator, so a kill at another run's write delays this one too.
            if std::mem::replace(&mut operator, self.fleet.operator.pid()) != operator {
                deadline = (Instant::now() + limit).min(start + 3 * limit);
            }
            // A workflow has a finite number of steps, and each restore has its own timeout.
            if changes.borrow().is_restoring {
                deadline = Instant::now() + limit;
            }
            let violations = changes.borrow_and_update().violations.clone();
            ensure!(violations.is_empty(), "{violations:#?}\n{}", self.diagnostics());
            ensure!(!self.fleet.operator.has_exited(), "the operator has exited\n{}", self.diagnostics());
            let check = |state: &SimState| {
                ensure!(!state.is_restoring, "the namespace is being restored");
                target(state)
            };
            let Err(error) = check(&changes.borrow()) else { return Ok(()) };
            ensure!(Instant::now() < deadline, "timed out: {error}\n{}", self.diagnostics());
            let _ = timeout(SETTLE_TIME, changes.changed()).await;
            // Changes come in bursts, and one check per burst is enough.
            sleep(Duration::from_millis(2)).await;
        }
    }

    /// Waits until the condition has `reason` and its message contains `fragment`.
    pub async fn wait_for_condition(&self, kind: ObjectKind, name: &str, type_: &str, reason: &str, fragment: &str) -> Result<()> {
        let matches = |own: &Value| own["type"] == type_ && own["reason"] == reason && own.text("/message").contains(fragment);
        self.wait_until(&|state| {
            let status = &state.get(kind, name).context("the object is missing")?["status"];
            ensure!(
                status.items("/conditions").any(matches),
                "{name} is not {type_} {reason} ({fragment}): {status}"
            );
            Ok(())
        })
        .await
    }

    pub async fn wait_for_degraded(&self, reason: &str, fragment: &str) -> Result<()> {
        self.wait_for_condition(CLUSTER, PROD, "Degraded", reason, fragment).await
    }

    /// Waits until any condition of the Tenant has `reason`.
    pub async fn wait_for_reason(&self, tenant: &str, reason: &str) -> Result<()> {
        let is_reported = |state: &SimState| state.get(TENANT, tenant).is_some_and(|tenant| tenant.has_reason(reason));
        self.wait_for(&format!("{tenant} reports {reason}"), &is_reported).await
    }

    /// Waits until the members store this value for the tenant.
    pub async fn wait_for_stored(&self, tenant: &str, field: &str, value: Value) -> Result<()> {
        let is_stored = |state: &SimState| *state.stored_tenant(tenant).at(field) == value;
        self.wait_for(&format!("{tenant} has {field} {value}"), &is_stored).await
    }

    /// Returns the messages of the events with this reason.
    pub async fn events(&self, reason: &str) -> Result<Vec<String>> {
        let path = format!("/api/v1/namespaces/{}/events?fieldSelector=reason%3D{reason}", self.namespace);
        let events = self.rest.call("GET", &path, &Value::Null).await?;
        Ok(events.items("/items").map(|event| event.text("/message").to_owned()).collect())
    }

    pub async fn wait_for_event(&self, reason: &str, fragment: &str) -> Result<()> {
        let deadline = Instant::now() + wait_timeout();
        loop {
            let events = self.events(reason).await?;
            if events.iter().any(|message| message.contains(fragment)) {
                return Ok(());
            }
            ensure!(
                Instant::now() < deadline,
                "timed out: no {reason} event contains `{fragment}`: {events:#?}"
            );
            sleep(Duration::from_millis(100)).await;
        }
    }

    async fn wait_for_write(&self, kind: ObjectKind, written: &Value) -> Result<()> {
        let version = |object: &Value| object.number("/metadata/resourceVersion");
        let is_observed = |state: &SimState| {
            state
                .get(kind, written.name())
                .is_some_and(|observed| version(observed) >= version(written))
        };
        self.wait_for("the write is observed", &is_observed).await
    }

    fn diagnostics(&self) -> String {
        let state = self.state.borrow();
        let mut lines = vec![format!("in {}:", self.namespace)];
        for object in state
            .all(CLUSTER)
            .chain(state.all(TENANT).filter(|tenant| !tenant.is_ready()).take(3))
            .chain(state.all(POD))
        {
            let describe = |condition: &Value| {
                ["/type", "/status", "/reason", "/message"]
                    .map(|field| condition.text(field))
                    .join(" ")
            };
            let conditions: Vec<_> = object.items("/status/conditions").map(describe).collect();
            lines.push(format!("{}, generation {}: {conditions:?}", object.name(), object.generation()));
        }
        for (id, member) in state.groups.values().flat_map(|group| &group.members) {
            lines.push(format!(
                "member {id} {}: voter {}, caught up {}",
                member.name, member.voter, member.caught_up
            ));
        }
        let rejections = self.fleet.proxy.rejections.lock().unwrap();
        lines.extend(
            rejections
                .iter()
                .filter(|line| line.contains(&self.namespace) || !line.contains("/namespaces/"))
                .cloned(),
        );
        lines.push(self.fleet.operator.log_of(&self.namespace));
        lines.join("\n")
    }
}
