//! The memory and CPU limits of a container. They require root.

use anyhow::Result;

use super::{cgroup::MemoryCgroup, cleanup, tool};
use crate::cluster::Member;

/// Limits a member of a plain cluster to `bytes` of memory and one CPU, as a container does. Drop the cgroup after the process.
pub fn confine(member: &mut Member, bytes: u64, cpu: usize) -> Result<MemoryCgroup> {
    cleanup::remove_orphan_cgroups();
    let cgroup = MemoryCgroup::new(&format!("{}{:x}-{}", cleanup::PREFIX, std::process::id(), member.name), bytes)?;
    let taskset = ["taskset", "--cpu-list", &cpu.to_string()].map(str::to_owned);
    member.wrapper = [&tool::kill_with_parent()[..], &cgroup.wrapper(), &taskset].concat();
    Ok(cgroup)
}
