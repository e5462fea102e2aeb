//! One namespace in which a test acts as a user, and waits. Every wait fails at once on a violation, or when the operator has ended.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::{
    expected::converged,
    fixed_point::FixedPoint,
    fleet::Fleet,
    objects::{CLUSTER, Json, Kind, POD, TENANT},
    sizes::size,
    world::site::{PROD, Shared, Site},
};

/// How long nothing must change in a namespace that is at rest.
const QUIET: Duration = Duration::from_secs(1);

pub struct Run<'a> {
    pub fleet: &'a Fleet,
    pub namespace: String,
    pub site: Shared,
}

impl<'a> Run<'a> {
    pub async fn new(fleet: &'a Fleet, number: u64) -> Result<Self> {
        let namespace = format!("run-{number:04}");
        let object = json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": namespace } });
        fleet.plane.rest.create(&object).await?;
        Ok(Run {
            fleet,
            site: fleet.world.site(&namespace),
            namespace,
        })
    }

    /// With a cluster of three and the Tenant `acme`, converged.
    pub async fn serving(fleet: &'a Fleet, number: u64) -> Result<Self> {
        let run = Run::new(fleet, number).await?;
        run.create_cluster().await?;
        run.create_tenant("acme", "Delete").await?;
        run.until(&converged).await?;
        Ok(run)
    }

    pub async fn create_cluster(&self) -> Result<()> {
        self.create(CLUSTER, PROD, json!({ "storage": { "size": "1Gi" } })).await
    }

    pub async fn create_tenant(&self, name: &str, policy: &str) -> Result<()> {
        self.create(TENANT, name, json!({ "clusterRef": { "name": PROD }, "deletionPolicy": policy }))
            .await
    }

    /// Like every write here it returns when the world has seen it: no later wait is met by what was before.
    pub async fn create(&self, kind: Kind, name: &str, spec: Value) -> Result<()> {
        let metadata = json!({ "name": name, "namespace": self.namespace });
        let object = json!({ "apiVersion": kind.version, "kind": kind.name, "metadata": metadata, "spec": spec });
        self.until_seen(kind, &self.fleet.plane.rest.create(&object).await?).await
    }

    pub async fn edit(&self, kind: Kind, name: &str, change: &Value) -> Result<()> {
        self.until_seen(kind, &self.fleet.plane.rest.merge(&kind.path(&self.namespace, name), change).await?)
            .await
    }

    pub async fn edit_cluster(&self, spec: Value) -> Result<()> {
        self.edit(CLUSTER, PROD, &json!({ "spec": spec })).await
    }

    pub async fn delete(&self, kind: Kind, name: &str) -> Result<()> {
        let object = self.get(kind, name)?;
        self.site.send_modify(|site| {
            site.given_up.insert(object.uid().to_owned());
            if object["spec"]["deletionPolicy"] == "Delete" {
                site.erasable.insert(object.uid().to_owned());
            }
        });
        let options = json!({ "preconditions": { "uid": object.uid() } });
        match self
            .fleet
            .plane
            .rest
            .call("DELETE", &kind.path(&self.namespace, name), &options)
            .await
        {
            // The operator was quicker.
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => {}
            other => drop(other?),
        }
        self.until_so("the deletion is seen", &|site| {
            site.current(kind, &object).is_none_or(Json::is_deleted)
        })
        .await
    }

    pub fn get(&self, kind: Kind, name: &str) -> Result<Value> {
        self.site
            .borrow()
            .get(kind, name)
            .cloned()
            .with_context(|| format!("there is no {} {name}", kind.name))
    }

    /// What the test does next may take away all objects of this kind that are there now.
    pub fn give_up(&self, kind: Kind) {
        self.site.send_modify(|site| {
            let uids: Vec<String> = site.all(kind).map(|object| object.uid().to_owned()).collect();
            site.given_up.extend(uids);
        });
    }

    /// What it converges to and stays at.
    pub async fn fixed_point(&self, goal: fn(&Site) -> Result<()>) -> Result<FixedPoint> {
        for _ in 0..60 {
            self.until(&goal).await?;
            if timeout(QUIET, self.site.subscribe().changed()).await.is_err() {
                return Ok(FixedPoint::of(&self.site.borrow(), &self.namespace));
            }
        }
        bail!("it does not come to rest\n{}", self.report())
    }

    pub async fn until_at(&self, goal: fn(&Site) -> Result<()>, point: &FixedPoint) -> Result<()> {
        self.until(&|site| goal(site).and_then(|()| FixedPoint::of(site, &self.namespace).is(point)))
            .await
    }

    pub async fn until_so(&self, what: &str, holds: &dyn Fn(&Site) -> bool) -> Result<()> {
        self.until(&|site| holds(site).then_some(()).with_context(|| format!("not so: {what}")))
            .await
    }

    pub async fn until(&self, goal: &dyn Fn(&Site) -> Result<()>) -> Result<()> {
        let deadline = Instant::now() + Duration::from_secs(size("KVFLEET_PATIENCE_SECONDS", 300));
        let mut changes = self.site.subscribe();
        loop {
            let violations = changes.borrow_and_update().violations.clone();
            ensure!(violations.is_empty(), "{violations:#?}\n{}", self.report());
            ensure!(
                !self.fleet.operator.has_ended_by_itself(),
                "the operator has ended\n{}",
                self.report()
            );
            let Err(lack) = goal(&changes.borrow()) else { return Ok(()) };
            ensure!(Instant::now() < deadline, "waited in vain: {lack}\n{}", self.report());
            let _ = timeout(QUIET, changes.changed()).await;
            // Changes come in bursts, and one look does for each.
            sleep(Duration::from_millis(2)).await;
        }
    }

    /// The messages of the events with this reason.
    pub async fn events(&self, reason: &str) -> Result<Vec<String>> {
        let path = format!("/api/v1/namespaces/{}/events?fieldSelector=reason%3D{reason}", self.namespace);
        let events = self.fleet.plane.rest.call("GET", &path, &Value::Null).await?;
        Ok(events.items("/items").map(|event| event.text("/message").to_owned()).collect())
    }

    pub async fn until_event(&self, reason: &str, words: &str) -> Result<()> {
        let deadline = Instant::now() + Duration::from_secs(size("KVFLEET_PATIENCE_SECONDS", 300));
        loop {
            let events = self.events(reason).await?;
            if events.iter().any(|message| message.contains(words)) {
                return Ok(());
            }
            ensure!(Instant::now() < deadline, "no event {reason} says `{words}`: {events:#?}");
            sleep(Duration::from_millis(100)).await;
        }
    }

    async fn until_seen(&self, kind: Kind, written: &Value) -> Result<()> {
        let version = |object: &Value| object.number("/metadata/resourceVersion");
        let is_seen = |site: &Site| site.get(kind, written.name()).is_some_and(|seen| version(seen) >= version(written));
        self.until_so("the write is seen", &is_seen).await
    }

    fn report(&self) -> String {
        let site = self.site.borrow();
        let mut lines = vec![format!("in {}:", self.namespace)];
        for object in site
            .all(CLUSTER)
            .chain(site.all(TENANT).filter(|tenant| !tenant.is_ready()).take(3))
            .chain(site.all(POD))
        {
            let told = |condition: &Value| {
                ["/type", "/status", "/reason", "/message"]
                    .map(|field| condition.text(field))
                    .join(" ")
            };
            let conditions: Vec<_> = object.items("/status/conditions").map(told).collect();
            lines.push(format!("{}, generation {}: {conditions:?}", object.name(), object.generation()));
        }
        for (id, member) in site.groups.values().flat_map(|group| &group.members) {
            lines.push(format!(
                "member {id} {}: voter {}, caught up {}",
                member.name, member.voter, member.caught_up
            ));
        }
        let refused = self.fleet.proxy.refused.lock().unwrap();
        lines.extend(
            refused
                .iter()
                .filter(|line| line.contains(&self.namespace) || !line.contains("/namespaces/"))
                .cloned(),
        );
        lines.push(self.fleet.operator.log_of(&self.namespace));
        lines.join("\n")
    }
}
