//! The rules that name a member's CPU, stalls, disk, memory or network.

use std::collections::BTreeMap;

use kvfleet_api::activity::PeerLatency;

use super::{
    evidence::{Level, MemberEvidence, ShardEvidence},
    tenants::Culprit,
    verdict::{Cause, Diagnosis},
};
use crate::{
    fleet::page::{micros, millicores, percent},
    output,
};

/// Ordinary load reaches a CPU limit below this.
const SMALL_LIMIT_MILLIS: u64 = 500;

const MIN_SAMPLES: u64 = 5;
/// The median flush of a disk that is also [`OUTLIER_FACTOR`] times slower than another member's. Network disks take a few milliseconds.
const SLOW_FLUSH_US: u64 = 10_000;
/// The median flush that is too slow even if all members have it.
const VERY_SLOW_FLUSH_US: u64 = 20_000;
/// The 99th percentile of a disk that stalls now and then.
const STALLED_FLUSH_US: u64 = 100_000;
const HANGING_FLUSH_US: u64 = 1_000_000;
const OUTLIER_FACTOR: u64 = 4;

/// The median round trip of a slow link. One between zones takes 1 to 2 ms.
const SLOW_ROUND_TRIP_US: u64 = 10_000;
/// The fastest round trip of a slow link. Load and a lack of CPU time delay many probes, but not all.
const SLOW_FASTEST_ROUND_TRIP_US: u64 = 5_000;
const UNSTEADY_ROUND_TRIP_US: u64 = 25_000;
const MIN_LOST_PROBES: u64 = 3;

const HEAVY_DISK_READ_BYTES_PER_SECOND: f64 = 2.0 * 1_048_576.0;

/// Names the members that reach their CPU limit.
pub fn cpu_limit(shard: &ShardEvidence<'_>) -> Option<Diagnosis> {
    let throttled = delaying(shard, MemberEvidence::is_throttled)?;
    let visible = throttled.iter().filter(|member| member.reaches_visible_limit());
    let Some(worst) = visible.max_by(|a, b| a.throttled_share().total_cmp(&b.throttled_share())) else {
        return parent_cpu_limit(&throttled);
    };
    let limit = worst
        .signals
        .cpu_limit_millis
        .map(|millis| format!(" of {millis}m"))
        .unwrap_or_default();
    let diagnosis = Diagnosis::new(
        Cause::CpuLimit,
        format!("the CPU limit{limit} throttles {}", label(&throttled)),
        format!("{} reaches it in {} of its periods", worst.name, percent(worst.throttled_share())),
        "Raise or remove the limit, spec.resources.limits.cpu",
    );
    Some(blame(diagnosis, &throttled))
}

fn parent_cpu_limit(throttled: &[&MemberEvidence<'_>]) -> Option<Diagnosis> {
    let worst = throttled.iter().max_by_key(|member| member.signals.cpu_throttled_us)?;
    let diagnosis = Diagnosis::new(
        Cause::CpuLimit,
        format!("the CPU limit of a parent cgroup throttles {}", label(throttled)),
        format!("it stops {} on {:.1} CPUs on average", worst.name, worst.cpus_stopped_by_parent()),
        "Raise or remove the CPU limit of the pod, or of the container or slice in which the member runs",
    );
    Some(blame(diagnosis, throttled))
}

pub fn has_small_limit(shard: &ShardEvidence<'_>) -> bool {
    let throttled = shard.members.iter().filter(|member| member.reaches_visible_limit());
    throttled
        .filter_map(|member| member.signals.cpu_limit_millis)
        .any(|millis| millis < SMALL_LIMIT_MILLIS)
}

/// Names the members that wait for a CPU although they are below their limit.
pub fn node_cpu(shard: &ShardEvidence<'_>) -> Option<Diagnosis> {
    if shard.level() < Level::High {
        return None;
    }
    let starved = delaying(shard, MemberEvidence::is_starved)?;
    let worst = starved.iter().max_by(|a, b| a.waiting_threads().total_cmp(&b.waiting_threads()))?;
    let diagnosis = Diagnosis::new(
        Cause::NodeCpu,
        format!("CPU time is short on the node of {}", label(&starved)),
        format!(
            "{} gets {} of CPU, while {:.1} of its threads wait for one",
            worst.name,
            millicores(worst.cores()),
            worst.waiting_threads()
        ),
        "Raise spec.resources.requests.cpu, move other workloads off the node, or add a shard",
    );
    Some(blame(diagnosis, &starved))
}

/// Names the members that stall although they have CPU time. An idle one counts too, because the requests that it forwards are not measured.
pub fn stalls(shard: &ShardEvidence<'_>) -> Option<Diagnosis> {
    let stalling: Vec<_> = shard.members.iter().filter(|member| member.has_unexplained_stalls()).collect();
    let worst = stalling.iter().max_by_key(|member| member.signals.stalled_us)?;
    let average_us = worst.signals.stalled_us.checked_div(worst.signals.stalls)?;
    let diagnosis = Diagnosis::new(
        Cause::Stall,
        format!("stalls of {}", label(&stalling)),
        format!(
            "the clients of {} have waited for {} of {} on average",
            worst.name,
            output::count(worst.signals.stalls, "stall"),
            micros(average_us)
        ),
        "Check its node for swapping, memory pressure and pauses of the virtual machine",
    );
    Some(blame(diagnosis, &stalling))
}

/// Names a disk that hangs, or that is much slower than another member's. All members write the same log, so load does not explain that.
pub fn unequal_disk(shard: &ShardEvidence<'_>, culprits: &[Culprit<'_>]) -> Option<Diagnosis> {
    if let Some(member) = shard
        .members
        .iter()
        .find(|member| member.signals.pending_flush_us >= HANGING_FLUSH_US)
    {
        let diagnosis = Diagnosis::new(
            Cause::Disk,
            format!("the disk of {} hangs", label(&[member])),
            format!("a flush has been waiting for {}", micros(member.signals.pending_flush_us)),
            "Check its volume and its node",
        );
        return Some(blame(diagnosis, &[member]));
    }

    // Large writes make the comparison unreliable for a follower, which flushes several of them at once, and for the slowest flushes.
    let has_large_writes = culprits.iter().any(|culprit| culprit.cause == Cause::LargeWrites);
    let slow = delaying(shard, |member| {
        if has_large_writes {
            member.is_leader && has_slower_median(shard, member)
        } else {
            has_slower_median(shard, member) || has_stalls(shard, member)
        }
    })?;
    disk(shard, &slow)
}

/// Names the disks that are slow without a faster one to compare with.
pub fn slow_disks(shard: &ShardEvidence<'_>) -> Option<Diagnosis> {
    let slow = delaying(shard, |member| {
        has_reliable_flushes(member) && member.signals.flush.p50_us >= VERY_SLOW_FLUSH_US
    })?;
    disk(shard, &slow)
}

/// The flushes of a throttled or stalling member include the time for which it does not run.
fn has_reliable_flushes(member: &MemberEvidence<'_>) -> bool {
    member.signals.flush.count >= MIN_SAMPLES && !member.is_throttled() && !member.is_stalling()
}

fn flushing<'a>(shard: &'a ShardEvidence<'a>) -> impl Iterator<Item = &'a MemberEvidence<'a>> {
    shard.members.iter().filter(|member| member.signals.flush.count >= MIN_SAMPLES)
}

fn has_slower_median(shard: &ShardEvidence<'_>, member: &MemberEvidence<'_>) -> bool {
    let own_us = member.signals.flush.p50_us;
    let threshold_us = if member.is_starved() { VERY_SLOW_FLUSH_US } else { SLOW_FLUSH_US };
    let is_outlier = flushing(shard).any(|other| other.signals.flush.p50_us <= own_us / OUTLIER_FACTOR);
    has_reliable_flushes(member) && own_us >= threshold_us && is_outlier
}

fn has_stalls(shard: &ShardEvidence<'_>, member: &MemberEvidence<'_>) -> bool {
    let own_us = member.signals.flush.p99_us;
    let is_outlier = flushing(shard).any(|other| other.signals.flush.p99_us <= own_us / OUTLIER_FACTOR);
    has_reliable_flushes(member) && !member.is_starved() && member.level() == Level::High && own_us >= STALLED_FLUSH_US && is_outlier
}

fn disk(shard: &ShardEvidence<'_>, slow: &[&MemberEvidence<'_>]) -> Option<Diagnosis> {
    let worst = slow.iter().max_by_key(|member| member.signals.flush.p50_us)?;
    let flush = worst.signals.flush;
    let mut evidence = format!("the median flush takes {} (p99 {})", micros(flush.p50_us), micros(flush.p99_us));

    let others = flushing(shard).filter(|member| slow.iter().all(|one| one.name != member.name));
    let fastest = others.min_by_key(|member| member.signals.flush.p50_us);
    if let Some(fastest) = fastest {
        evidence += &format!(", against {} on {}", micros(fastest.signals.flush.p50_us), fastest.name);
    }

    let remedy = match (slow, fastest) {
        ([only], Some(_)) if only.is_leader => format!("Switch over with {}, and check that volume and its node", failover(shard)),
        ([_], Some(_)) => "Only requests to this member wait for it. Check its volume and its node".to_owned(),
        _ => "Check the volumes and their I/O limits, or use a faster StorageClass".to_owned(),
    };
    let diagnosis = Diagnosis::new(Cause::Disk, format!("slow disk on {}", label(slow)), evidence, remedy);
    Some(blame(diagnosis, slow))
}

/// Names the members that keep reading the disk because their data does not fit in memory.
pub fn memory(shard: &ShardEvidence<'_>) -> Option<Diagnosis> {
    let memory = |member: &MemberEvidence<'_>| member.signals.memory_limit_bytes.or(member.signals.machine_memory_bytes);
    let read_rate = |member: &MemberEvidence<'_>| member.signals.disk_read_bytes as f64 / member.seconds;
    let reading = delaying(shard, |member| {
        memory(member).is_some_and(|bytes| member.signals.data_bytes > bytes) && read_rate(member) >= HEAVY_DISK_READ_BYTES_PER_SECOND
    })?;

    let worst = reading.iter().max_by(|a, b| read_rate(a).total_cmp(&read_rate(b)))?;
    let diagnosis = Diagnosis::new(
        Cause::Memory,
        format!("the data does not fit in the memory of {}", label(&reading)),
        format!(
            "{} has {} of data and {} of memory, and reads {}/s from its disk",
            worst.name,
            output::bytes(worst.signals.data_bytes),
            output::bytes(memory(worst)?),
            output::bytes(read_rate(worst) as u64)
        ),
        "Raise spec.resources.limits.memory, or move tenants to another shard",
    );
    Some(blame(diagnosis, &reading))
}

/// The link between the leader and a follower.
struct Link<'a> {
    leader: &'a str,
    follower: &'a str,
    probes: &'a PeerLatency,
}

/// Returns the leader's measurements, and a follower's own for a link that the leader has not reported.
fn links<'a>(shard: &'a ShardEvidence<'a>) -> impl Iterator<Item = Link<'a>> {
    let mut by_follower = BTreeMap::new();
    for member in &shard.members {
        for probes in &member.signals.peers {
            let peer = probes.member.as_str();
            if member.is_leader {
                let link = Link {
                    leader: member.name,
                    follower: peer,
                    probes,
                };
                by_follower.insert(peer, link);
            } else if shard.leader().is_none() {
                let link = Link {
                    leader: peer,
                    follower: member.name,
                    probes,
                };
                by_follower.insert(member.name, link);
            }
        }
    }
    by_follower.into_values()
}

impl Link<'_> {
    fn is_slow(&self) -> bool {
        let round_trip = self.probes.round_trip;
        round_trip.count >= MIN_SAMPLES && round_trip.p50_us >= SLOW_ROUND_TRIP_US && self.probes.fastest_us >= SLOW_FASTEST_ROUND_TRIP_US
    }
}

/// Names the links on which every round trip is slow.
pub fn slow_links(shard: &ShardEvidence<'_>) -> Option<Diagnosis> {
    network(shard, &links(shard).filter(Link::is_slow).collect::<Vec<_>>())
}

/// Names the links that delay or lose many probes, although both ends run and have enough CPU time.
pub fn unsteady_links(shard: &ShardEvidence<'_>) -> Option<Diagnosis> {
    if shard.level() < Level::High {
        return None;
    }
    let is_responsive = |name| {
        shard
            .member(name)
            .is_some_and(|member| !member.is_throttled() && !member.is_starved())
    };
    // The probes of a member that has just restarted or taken over were lost for that reason.
    let is_stable = shard.members.iter().all(|member| member.signals.leader_changes == 0);
    let is_unsteady = |link: &Link<'_>| {
        let round_trip = link.probes.round_trip;
        let is_delayed = round_trip.count >= MIN_SAMPLES && round_trip.p50_us >= UNSTEADY_ROUND_TRIP_US;
        is_delayed || (is_stable && link.probes.failures >= MIN_LOST_PROBES)
    };
    let unsteady = links(shard).filter(|link| is_responsive(link.leader) && is_responsive(link.follower) && is_unsteady(link));
    network(shard, &unsteady.collect::<Vec<_>>())
}

fn network(shard: &ShardEvidence<'_>, slow: &[Link<'_>]) -> Option<Diagnosis> {
    let worst = slow.iter().max_by_key(|link| link.probes.round_trip.p50_us)?;
    let followers: Vec<_> = slow.iter().map(|link| link.follower).collect();
    if !shard.is_delayed_by(&followers) {
        return None;
    }

    let probes = worst.probes;
    let mut facts = Vec::new();
    if probes.round_trip.count > 0 {
        let median = micros(probes.round_trip.p50_us);
        facts.push(format!(
            "the median round trip takes {median}, the fastest {}",
            micros(probes.fastest_us)
        ));
    }
    if probes.failures > 0 {
        facts.push(format!("{} lost", output::count(probes.failures, "probe")));
    }

    let remedy = if let [follower] = followers.as_slice() {
        format!("Check the node and the zone of {follower}")
    } else {
        format!(
            "Check the node and the zone of {}. If the other members are close to each other, switch over with {}",
            worst.leader,
            failover(shard)
        )
    };
    let summary = format!("slow network between {} (primary) and {}", worst.leader, followers.join(", "));
    let mut diagnosis = Diagnosis::new(Cause::Network, summary, facts.join(", "), remedy);
    diagnosis.members = [worst.leader].into_iter().chain(followers).map(str::to_owned).collect();
    Some(diagnosis)
}

/// Describes the slow disks and links of a shard whose requests they do not delay, and the stalls that are over.
pub fn harmless_faults(shard: &ShardEvidence<'_>) -> Vec<String> {
    let disks = shard
        .members
        .iter()
        .filter(|member| !member.is_leader && has_slower_median(shard, member));
    let disks = disks.map(|member| format!("a flush on {} takes {}", member.name, micros(member.signals.flush.p50_us)));
    let slow_links = links(shard).filter(Link::is_slow).map(|link| {
        let median = micros(link.probes.round_trip.p50_us);
        format!("a round trip between {} and {} takes {median}", link.leader, link.follower)
    });
    disks.chain(slow_links).chain(shard.stalls()).collect()
}

/// Returns the members that have a fault, if that fault delays requests.
fn delaying<'s, 'a>(shard: &'s ShardEvidence<'a>, has_fault: impl Fn(&MemberEvidence<'a>) -> bool) -> Option<Vec<&'s MemberEvidence<'a>>> {
    let faulty: Vec<_> = shard.members.iter().filter(|member| has_fault(member)).collect();
    let names: Vec<_> = faulty.iter().map(|member| member.name).collect();
    (!faulty.is_empty() && shard.is_delayed_by(&names)).then_some(faulty)
}

fn blame(mut diagnosis: Diagnosis, members: &[&MemberEvidence<'_>]) -> Diagnosis {
    diagnosis.members = members.iter().map(|member| member.name.to_owned()).collect();
    diagnosis
}

fn label(members: &[&MemberEvidence<'_>]) -> String {
    let name = |member: &&MemberEvidence<'_>| format!("{}{}", member.name, if member.is_leader { " (primary)" } else { "" });
    members.iter().map(name).collect::<Vec<_>>().join(", ")
}

fn failover(shard: &ShardEvidence<'_>) -> String {
    format!("`kubectl kv failover --shard {}`", shard.index)
}
