//! Transfers leadership through the admin ports of members that run without Kubernetes.

use kvfleet_api::admin::{MemberInfo, MemberReport};
use kvfleet_client::admin;

use super::handover::{Args, Handover};
use crate::{
    connect::{Admin, AdminMember, AdminReports},
    error::{Error, ErrorKind, Result},
    operations::wait::{Progress, poll},
    output::Output,
};

pub(super) async fn run(args: &Args, admin: &Admin, output: Output) -> Result<Handover> {
    let reports = admin.reports().await?;
    let target = args.target();
    let shard = select_shard(&reports, args)?;
    let AdminMember { address, report } = find_primary(&reports, shard)?;
    let handover = |primary: &str, term| Handover {
        shard,
        previous_primary: report.name.clone(),
        primary: primary.to_owned(),
        term,
    };
    if target == Some(&report.name) {
        return Ok(handover(&report.name, report.term));
    }
    let candidates = candidates(&reports, report, target)?;
    let client = admin.client.clone().in_shard(shard);
    let mut is_requested = false;
    let followed = poll(output, args.timeout, async || {
        if !std::mem::replace(&mut is_requested, true) {
            match Box::pin(client.transfer_leadership_to(*address, &candidates)).await {
                Err(error @ admin::Error::Refused(_)) => return Ok(Progress::Done(Err(admin.error(&error)))),
                // After a lost response, the reports show the outcome.
                transferred => transferred.map_err(|error| admin.error(&error))?,
            }
        }
        let reports = admin.reports().await?;
        let newer = reports
            .of_shard(shard)
            .map(|member| &member.report)
            .filter(|new| new.term > report.term);
        let newest = newer.filter_map(|new| Some((new.term, &new.leader.as_ref()?.name))).max();
        Ok(match newest {
            Some((term, primary)) => Progress::Done(handover(primary, term).check(target)),
            None => Progress::Pending(format!("waiting for {} to hand over", report.name)),
        })
    });
    match followed.await? {
        Progress::Done(result) => result,
        Progress::Pending(state) => Err(Error::new(
            ErrorKind::OutcomeUnknown,
            format!("timed out ({state}); the transfer may still finish: see `kubectl kv status`"),
        )),
    }
}

fn select_shard(reports: &AdminReports, args: &Args) -> Result<u32> {
    let has_target = |member: &&AdminMember| member.report.members.iter().any(|one| Some(one.name.as_str()) == args.target());
    let mut shards: Vec<u32> = reports
        .members
        .iter()
        .filter(has_target)
        .map(|member| member.report.shard)
        .collect();
    shards.dedup();
    if shards.is_empty() {
        shards.extend(reports.shards());
    }
    match (args.shard, shards.as_slice()) {
        (Some(shard), _) if reports.shards().contains(&shard) => Ok(shard),
        (Some(shard), _) => Err(Error::not_found(format!(
            "no member of shard {shard} has responded; add one with --admin"
        ))),
        (None, [only]) => Ok(*only),
        (None, _) => Err(Error::usage(format!(
            "the members are of the shards {shards:?}; choose one with --shard"
        ))),
    }
}

fn find_primary(reports: &AdminReports, shard: u32) -> Result<&AdminMember> {
    reports.primary(shard).ok_or_else(|| {
        let leader = reports.best_informed(shard).and_then(|member| member.report.leader.as_ref());
        match (leader, reports.failures.first()) {
            (Some(leader), None) => Error::usage(format!("the primary is {}: add its admin port with --admin", leader.name)),
            (Some(leader), Some(failure)) => Error::unavailable(format!("the primary {} has not responded; {failure}", leader.name)),
            (None, _) => Error::conflict(format!("shard {shard} has no primary; see `kubectl kv status`")),
        }
    })
}

/// Returns the ids of the members that can take over from `primary`.
fn candidates(reports: &AdminReports, primary: &MemberReport, target: Option<&str>) -> Result<Vec<u64>> {
    let is_candidate = |member: &&MemberInfo| member.id != primary.id && target.is_none_or(|target| target == member.name);
    let mut ids = Vec::new();
    let mut obstacles = Vec::new();
    for member in primary.members.iter().filter(is_candidate) {
        match obstacle(reports, member) {
            Some(problem) => obstacles.push(format!("{} {problem}", member.name)),
            None => ids.push(member.id),
        }
    }
    let name = &primary.name;
    match target {
        _ if !ids.is_empty() => Ok(ids),
        _ if !obstacles.is_empty() => Err(Error::conflict(format!("{name} cannot hand over: {}", obstacles.join("; ")))),
        None => Err(Error::conflict(format!("{name} is the only member of shard {}", primary.shard))),
        Some(target) => {
            let mut names: Vec<_> = primary.members.iter().map(|member| member.name.as_str()).collect();
            names.sort_unstable();
            let shard = primary.shard;
            let names = names.join(", ");
            Err(Error::not_found(format!(
                "shard {shard} has no member {target:?}; --to must be one of {names}"
            )))
        }
    }
}

fn obstacle(reports: &AdminReports, member: &MemberInfo) -> Option<&'static str> {
    let own = reports
        .members
        .iter()
        .map(|member| &member.report)
        .find(|report| report.id == member.id);
    if own.is_some_and(|own| own.fenced == Some(true)) {
        Some("is fenced")
    } else if !member.voter {
        Some("is not a voter")
    } else if own.is_some_and(|own| !own.ready) {
        Some("is not ready")
    } else if own.is_none() && !reports.failures.is_empty() {
        // The primary takes a moment to notice a dead member, and a transfer to one costs an election.
        Some("has not responded on an --admin address")
    } else {
        (!member.caught_up).then_some("is behind or unreachable")
    }
}
