//! A private network per cluster: one network namespace per member, connected by a bridge in another namespace.
//!
//! The test process has the address `.1` on the bridge and can reach every member, even a partitioned one. Partitions are nft rules on the
//! receiving member that match the sender, so each direction can be blocked separately.

use std::net::Ipv4Addr;

use anyhow::{Context, Result, bail};
use kvfleet_sync::locked::Locked;

use super::tool;

/// Held while a network is created, because its subnet appears free until an interface has an address in it.
static CREATION: Locked<()> = Locked::new(());

/// The namespaces and the bridge, which are removed on drop.
#[derive(Debug)]
pub struct Network {
    name: String,
    subnet: [u8; 3],
    members: usize,
}

impl Network {
    /// Creates a network for `members` members. `name` is the prefix of the namespace and interface names, and has at most 11 characters.
    /// Requires root.
    pub(super) fn new(name: &str, members: usize) -> Result<Self> {
        let _creating = CREATION.lock();
        let network = Network {
            name: name.to_owned(),
            subnet: free_subnet()?,
            members,
        };
        // If this fails halfway, `Drop` removes what was created.
        network.create().context("cannot create the cluster's network (requires root)")?;
        Ok(network)
    }

    fn create(&self) -> Result<()> {
        let hub = self.hub();
        let host_link = self.host_link();
        let ip = |line: String| tool::run("ip", &line.split(' ').collect::<Vec<_>>());
        // Avoid `ip -n`: it copies the mount namespace, and the copy would keep another cluster's volume mounted across a power cut.
        let ip_in = |namespace: &str, line: &str| {
            let line = format!("--net=/run/netns/{namespace} ip {line}");
            tool::run("nsenter", &line.split(' ').collect::<Vec<_>>())
        };
        ip(format!("netns add {hub}"))?;
        ip_in(&hub, "link add bridge type bridge")?;
        ip_in(&hub, "link set bridge up")?;
        ip(format!("link add {host_link} type veth peer name outside netns {hub}"))?;
        ip_in(&hub, "link set outside master bridge up")?;
        let [a, b, c] = self.subnet;
        ip(format!("addr add {a}.{b}.{c}.1/24 dev {host_link}"))?;
        ip(format!("link set {host_link} up"))?;
        for index in 0..self.members {
            let namespace = self.namespace(index);
            ip(format!("netns add {namespace}"))?;
            ip_in(&namespace, &format!("link add eth0 type veth peer name member{index} netns {hub}"))?;
            ip_in(&hub, &format!("link set member{index} master bridge up"))?;
            ip_in(&namespace, &format!("addr add {}/24 dev eth0", self.address(index)))?;
            ip_in(&namespace, "link set eth0 up")?;
            ip_in(&namespace, "link set lo up")?;
            self.nft(index, "add table ip cut")?;
            self.nft(index, "add set ip cut senders { type ipv4_addr; }")?;
            self.nft(index, "add chain ip cut input { type filter hook input priority 0; }")?;
            self.nft(index, "add rule ip cut input ip saddr @senders drop")?;
        }
        Ok(())
    }

    pub fn address(&self, index: usize) -> Ipv4Addr {
        let [a, b, c] = self.subnet;
        Ipv4Addr::new(a, b, c, u8::try_from(index).unwrap_or(200) + 11)
    }

    /// Returns the path of a member's network namespace, for `nsenter --net=`.
    pub(super) fn namespace_path(&self, index: usize) -> String {
        format!("/run/netns/{}", self.namespace(index))
    }

    /// Drops all packets from one member to another, in that direction only.
    pub fn block(&self, from: usize, to: usize) -> Result<()> {
        self.nft(to, &format!("add element ip cut senders {{ {} }}", self.address(from)))
    }

    /// Drops all packets between a member and the others, in both directions.
    pub fn isolate(&self, index: usize) -> Result<()> {
        for other in (0..self.members).filter(|other| *other != index) {
            self.block(index, other)?;
            self.block(other, index)?;
        }
        Ok(())
    }

    /// Removes all partitions.
    pub fn heal(&self) -> Result<()> {
        (0..self.members).try_for_each(|index| self.nft(index, "flush set ip cut senders"))
    }

    fn nft(&self, index: usize, rule: &str) -> Result<()> {
        let net = format!("--net={}", self.namespace_path(index));
        tool::run("nsenter", &[&net, "nft", rule]).map(drop)
    }

    fn hub(&self) -> String {
        format!("{}hub", self.name)
    }

    fn host_link(&self) -> String {
        format!("{}out", self.name)
    }

    fn namespace(&self, index: usize) -> String {
        format!("{}m{index}", self.name)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // Deleting a namespace also deletes its veth pairs.
        let names = (0..self.members).map(|index| self.namespace(index)).chain([self.hub()]);
        for name in names.filter(|name| std::path::Path::new("/run/netns").join(name).exists()) {
            tool::run_or_warn("ip", &["netns", "delete", &name]);
        }
    }
}

/// Finds a /24 in 10.0.0.0/8 that no interface of this machine uses.
fn free_subnet() -> Result<[u8; 3]> {
    let addresses = tool::run("ip", &["-4", "-oneline", "address"])?;
    let first = std::process::id() % 250;
    for step in 0..250_u32 {
        for second in [201_u8, 202, 203] {
            let third = u8::try_from((first + step) % 250).unwrap_or(0);
            if !addresses.contains(&format!(" 10.{second}.{third}.")) {
                return Ok([10, second, third]);
            }
        }
    }
    bail!("no free network between 10.201.0.0 and 10.203.249.0")
}
