//! Asks the operator for a switchover in `spec.maintenance.switchover`, and removes the request however the wait ends.

use std::time::Duration;

use kvfleet_crds::KvCluster;
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};

use super::{
    checks::check,
    handover::{Args, Handover},
};
use crate::{
    connect::Kubernetes,
    context::Context,
    error::{Error, ErrorKind, Result},
    fleet::{
        summary::{ClusterSummary, MemberSummary, ShardSummary},
        target::{Access, Target},
    },
    operations::{
        cluster::{self, ClusterApi, awaiting_operator, check_active, current_status},
        wait::{Progress, poll},
    },
    output::Output,
};

const FIELD: &str = "/spec/maintenance/switchover";
const WITHDRAW_TIMEOUT: Duration = Duration::from_secs(30);

struct Request<'a> {
    api: ClusterApi<'a>,
    /// The leadership that the request applies to.
    before: Handover,
    target: Option<&'a str>,
}

pub(super) async fn run(args: &Args, context: &Context) -> Result<Handover> {
    let kubernetes = context.kubernetes().await?;
    let output = context.output;
    let target = args.target();
    let tenant = cluster::selected_tenant(context).await?;
    let api = ClusterApi::new(
        kubernetes,
        &cluster::select(kubernetes, args.cluster.as_deref(), tenant.as_ref()).await?,
    );
    let checked = poll(output, args.timeout, async || {
        let cluster = api.get().await?;
        check_active(&cluster)?;
        match current_status(&cluster) {
            Some(status) => check(&cluster, status, args.shard, target).map(Progress::Done),
            None => Ok(Progress::Pending(awaiting_operator(&cluster))),
        }
    });
    let before = before_request(checked.await?)?;
    if target == Some(&before.primary) {
        Box::pin(confirm_primary(kubernetes, &api.get().await?, &before)).await?;
        return Ok(before);
    }
    let request = Request { api, before, target };
    let fields = json!({"maintenance": {"switchover": request.field()}});
    request.api.check_spec(&fields).await?;
    before_request(poll(output, args.timeout, async || request.prepare().await).await?)?;

    let interrupted = interruption()?;
    // The write is not interrupted, or it could arrive after the withdrawal.
    let ended = match request.submit().await {
        Err(error) if error.kind != ErrorKind::OutcomeUnknown => return Err(error),
        Err(error) => Err(error),
        Ok(()) => tokio::select! {
            ended = request.follow(args.timeout, output) => ended,
            () = interrupted => Err(Error::new(ErrorKind::OutcomeUnknown, "interrupted")),
        },
    };
    request.conclude(ended, output).await
}

/// Fails if the pods or the members contradict the primary in the status, which does not change while the operator is down.
async fn confirm_primary(kubernetes: &Kubernetes, cluster: &KvCluster, stored: &Handover) -> Result<()> {
    let target = Target {
        summary: ClusterSummary::of(cluster),
        access: Access::Kubernetes(kubernetes),
        tenant: None,
    };
    let observed = target.observed().await;

    let is_primary = |member: &MemberSummary| member.name == stored.primary && member.ready == Some(true);
    let is_confirmed = |shard: &ShardSummary| shard.primary.as_ref() == Some(&stored.primary) && shard.members.iter().any(is_primary);
    match &observed.outdated {
        Some(cause) if !observed.shards.iter().any(is_confirmed) => Err(Error::unavailable(format!(
            "cannot confirm that {} is the primary: {cause}",
            stored.primary
        ))),
        _ => Ok(()),
    }
}

/// Returns the result of a wait that precedes the request.
fn before_request<T>(progress: Progress<T>) -> Result<T> {
    match progress {
        Progress::Done(result) => Ok(result),
        Progress::Pending(state) => Err(Error::unavailable(format!(
            "timed out ({state}); no switchover was requested: check that the operator runs"
        ))),
    }
}

/// Returns a future that completes at Ctrl-C, at SIGTERM, or when the terminal closes. These signals no longer end the process.
fn interruption() -> Result<impl Future<Output = ()>> {
    let listen = |kind| signal(kind).map_err(|error| Error::other(format!("cannot listen for signals: {error}")));
    let mut interrupt = listen(SignalKind::interrupt())?;
    let mut terminate = listen(SignalKind::terminate())?;
    let mut hangup = listen(SignalKind::hangup())?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hangup.recv() => {}
        }
    })
}

/// Returns the `phase` and `message` with which the status of the KvCluster `object` reports on the request in `field`.
fn reported<'a>(object: &'a Value, field: &Value) -> Option<(&'a str, &'a str)> {
    let shards = object.pointer("/status/shards")?.as_array()?;
    let mut reports = shards.iter().filter_map(|shard| shard.get("switchover"));
    let report = reports.find(|report| report.get("request") == Some(field))?;
    Some((report.get("phase")?.as_str()?, report.get("message")?.as_str()?))
}

/// Whether the operator may still execute the request in `field`.
fn is_pending(cluster: &KvCluster, object: &Value, field: &Value) -> bool {
    let number = |name| field.get(name).and_then(Value::as_u64);
    let mut shards = cluster.status.iter().flat_map(|status| &status.shards);
    let is_in_term = shards.any(|shard| Some(shard.index.into()) == number("shard") && shard.term == number("term"));
    is_in_term && reported(object, field).is_none_or(|(phase, _)| phase == "Accepted")
}

impl Request<'_> {
    fn field(&self) -> Value {
        let shard = self.before.shard;
        let term = self.before.term;
        match self.target {
            Some(target) => json!({"shard": shard, "term": term, "to": target}),
            None => json!({"shard": shard, "term": term}),
        }
    }

    fn removal_command(&self) -> String {
        let ClusterApi { namespace, name, .. } = &self.api;
        format!(r#"kubectl patch -n {namespace} kvcluster {name} --type=merge -p '{{"spec":{{"maintenance":{{"switchover":null}}}}}}'"#)
    }

    /// Fails if another request is pending. Removes an equal one that has ended, because the operator would not repeat it.
    async fn prepare(&self) -> Result<Progress<()>> {
        let (cluster, object) = self.api.get_with_json().await?;
        self.check_no_other(&cluster, &object)?;
        if object.pointer(FIELD) == Some(&self.field()) {
            self.api.patch_maintenance(&cluster, &json!({"switchover": null})).await?;
        } else if reported(&object, &self.field()).is_none() {
            return Ok(Progress::Done(()));
        }
        Ok(Progress::Pending("waiting for the operator to clear an earlier request".to_owned()))
    }

    fn check_no_other(&self, cluster: &KvCluster, object: &Value) -> Result<()> {
        let other = object.pointer(FIELD).filter(|other| is_pending(cluster, object, other));
        other.map_or(Ok(()), |other| {
            let removal = self.removal_command();
            Err(Error::conflict(format!(
                "another switchover is pending ({other}); wait for it, or remove it: {removal}"
            )))
        })
    }

    async fn submit(&self) -> Result<()> {
        // A null removes the target of an earlier request.
        let fields = json!({"switchover": {"shard": self.before.shard, "term": self.before.term, "to": self.target}});
        let write = async |cluster: &KvCluster, object: &Value| {
            // An earlier attempt may have taken effect.
            if object.pointer(FIELD) == Some(&self.field()) {
                return Ok(Some(()));
            }
            check_active(cluster)?;
            self.check_no_other(cluster, object)?;
            Ok(self.api.patch_maintenance(cluster, &fields).await?.map(drop))
        };
        self.api.edit(write).await
    }

    /// Returns the leadership once the term of the request has ended.
    fn new_leadership(&self, cluster: &KvCluster) -> Option<Handover> {
        let shard = cluster
            .status
            .as_ref()?
            .shards
            .iter()
            .find(|shard| shard.index == self.before.shard)?;
        Some(Handover {
            shard: shard.index,
            previous_primary: self.before.primary.clone(),
            primary: shard.primary.clone()?,
            term: shard.term.filter(|term| *term > self.before.term)?,
        })
    }

    async fn follow(&self, limit: Duration, output: Output) -> Result<Handover> {
        let followed = poll(output, limit, async || {
            let (cluster, object) = self.api.get_with_json().await?;
            if let Some(handover) = self.new_leadership(&cluster) {
                return Ok(Progress::Done(handover));
            }
            match reported(&object, &self.field()) {
                Some(("Refused", reason)) => Err(Error::conflict(format!("the operator refused the switchover: {reason}"))),
                Some((_, progress)) => Ok(Progress::Pending(progress.to_owned())),
                None => Ok(Progress::Pending("waiting for the operator".to_owned())),
            }
        });
        match followed.await {
            Ok(Progress::Done(handover)) => Ok(handover),
            Ok(Progress::Pending(state)) => Err(Error::new(
                ErrorKind::OutcomeUnknown,
                format!("timed out ({state}); check that the operator runs"),
            )),
            Err(error) if error.kind == ErrorKind::ConditionFailed => Err(error),
            Err(error) => Err(Error::new(ErrorKind::OutcomeUnknown, error)),
        }
    }

    /// Removes the request, unless another has replaced it. Returns the KvCluster without it.
    async fn withdraw(&self, output: Output) -> Result<KvCluster> {
        let withdrawn = poll(output, WITHDRAW_TIMEOUT, async || {
            let (cluster, object) = self.api.get_with_json().await?;
            if object.pointer(FIELD) != Some(&self.field()) {
                return Ok(Progress::Done(cluster));
            }
            match self.api.patch_maintenance(&cluster, &json!({"switchover": null})).await {
                Ok(Some(cluster)) => Ok(Progress::Done(cluster)),
                Err(error) if error.kind != ErrorKind::OutcomeUnknown => Err(error),
                Ok(None) | Err(_) => Ok(Progress::Pending("removing the request".to_owned())),
            }
        });
        match withdrawn.await? {
            Progress::Done(cluster) => Ok(cluster),
            Progress::Pending(state) => Err(Error::unavailable(state)),
        }
    }

    /// Withdraws the request, and returns the result of the command.
    async fn conclude(&self, ended: Result<Handover>, output: Output) -> Result<Handover> {
        match (ended, self.withdraw(output).await) {
            // The request's term has ended, so it is harmless if it stays.
            (Ok(handover), _) => handover.check(self.target),
            (Err(error), Ok(cluster)) => match (self.new_leadership(&cluster), error.kind) {
                (Some(handover), _) => handover.check(self.target),
                (None, ErrorKind::ConditionFailed) => Err(Error::conflict(format!("{error}; the request is withdrawn"))),
                (None, kind) => Err(Error::new(
                    kind,
                    format!("{error}; the request is withdrawn, but a transfer that has begun may finish: see `kubectl kv status`"),
                )),
            },
            (Err(error), Err(cause)) => {
                let removal = self.removal_command();
                let message = format!("{error}; the request could not be withdrawn ({cause}), and may still be executed: run {removal}");
                Err(Error::new(ErrorKind::OutcomeUnknown, message))
            }
        }
    }
}
