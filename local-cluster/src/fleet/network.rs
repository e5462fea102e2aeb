//! A network of its own for each fleet: every member in a network namespace, joined by a bridge in one more.
//!
//! The test stands outside, on the bridge's address `.1`, and reaches every member whatever is cut between them: so a member that is cut off
//! from the others can still be asked. Cuts are nft rules at the receiving member, by sender, so that each direction can be cut alone.

use std::{
    net::Ipv4Addr,
    sync::{Mutex, PoisonError},
};

use anyhow::{Context, Result, bail};

use super::tool;

/// Held while a network is created: its subnet looks free until an interface has an address in it.
static CREATION: Mutex<()> = Mutex::new(());

/// Namespaces and bridge; gone when dropped.
#[derive(Debug)]
pub struct Network {
    name: String,
    subnet: [u8; 3],
    members: usize,
}

impl Network {
    /// Makes a network for `members` members. `name` is part of the namespaces' names, at most 11 characters.
    ///
    /// # Errors
    /// When the caller is not root, or `ip` or `nft` fail.
    pub(super) fn new(name: &str, members: usize) -> Result<Self> {
        let _creating = CREATION.lock().unwrap_or_else(PoisonError::into_inner);
        let network = Network {
            name: name.to_owned(),
            subnet: free_subnet()?,
            members,
        };
        // From here on the drop takes away what was made.
        network.create().context("a network for the fleet (this needs root)")?;
        Ok(network)
    }

    fn create(&self) -> Result<()> {
        let hub = self.hub();
        let host_link = self.host_link();
        let ip = |line: String| tool::run("ip", &line.split(' ').collect::<Vec<_>>());
        // Not `ip -n`: it copies the mount namespace, and the copy would keep another fleet's volume mounted across a power cut.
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

    /// The address of a member.
    pub fn address(&self, index: usize) -> Ipv4Addr {
        let [a, b, c] = self.subnet;
        Ipv4Addr::new(a, b, c, u8::try_from(index).unwrap_or(200) + 11)
    }

    /// The network namespace of a member, as a path for `nsenter --net=`.
    pub(super) fn namespace_path(&self, index: usize) -> String {
        format!("/run/netns/{}", self.namespace(index))
    }

    /// Drops every packet on the way from one member to another, in that direction.
    ///
    /// # Errors
    /// When `nft` fails.
    pub fn block(&self, from: usize, to: usize) -> Result<()> {
        self.nft(to, &format!("add element ip cut senders {{ {} }}", self.address(from)))
    }

    /// Drops every packet between a member and all others, both ways.
    ///
    /// # Errors
    /// When `nft` fails.
    pub fn isolate(&self, index: usize) -> Result<()> {
        for other in (0..self.members).filter(|other| *other != index) {
            self.block(index, other)?;
            self.block(other, index)?;
        }
        Ok(())
    }

    /// Lets every packet through again.
    ///
    /// # Errors
    /// When `nft` fails.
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
        // The veth pairs go with the namespaces.
        let names = (0..self.members).map(|index| self.namespace(index)).chain([self.hub()]);
        for name in names.filter(|name| std::path::Path::new("/run/netns").join(name).exists()) {
            tool::run_or_warn("ip", &["netns", "delete", &name]);
        }
    }
}

/// A /24 of 10.0.0.0/8 that no interface of this machine is in.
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
