//! Generates and loads collections. Each element is a function of its rank, so replies can be checked without a copy of the data.

use std::{fmt, time::Duration};

use anyhow::Result;
use fastrand::Rng;

use crate::{cluster::Cluster, redis_client::RedisClient};

pub(super) const ELEMENT_BYTES: usize = 26;
/// Keeps a command within the limit of 10,000 changed pages.
const ELEMENTS_PER_REQUEST: usize = 1_000;
const MAX_SCORE: u32 = 1_000_000_000;
/// Short, because the members of a debug build never count as idle.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    SortedSet,
    Hash,
    List,
    Stream,
}

/// Displays as its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Collection {
    pub kind: Kind,
    pub len: u32,
}

impl fmt::Display for Collection {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:?}-{}", self.kind, self.len)
    }
}

impl Collection {
    /// Names ascend with the rank, and are spread evenly over the range of [`random_element`].
    pub(super) fn element(self, rank: u32) -> String {
        let mut rng = Rng::with_seed(rank.into());
        let step = u64::MAX / u64::from(self.len);
        name(u64::from(rank) * step + rng.u64(..step), &mut rng)
    }

    pub(super) fn score(self, rank: u32) -> u32 {
        rank * (MAX_SCORE / self.len)
    }

    /// Returns a ZADD of a new member, whose name and score are random and independent.
    pub(super) fn random_zadd(self) -> String {
        format!("ZADD {self} {} {}", random_score(), random_element())
    }

    /// Writes a collection of `len` elements. In a hash or a sorted set, each command adds the next 1,000 names, shuffled.
    pub(super) fn load(cluster: &mut Cluster, kind: Kind, len: u32) -> Result<Self> {
        let collection = Collection { kind, len };
        eprintln!("loading {collection}");
        let mut client = connect_when_idle(cluster)?;
        let mut ranks: Vec<u32> = (0..len).collect();
        for ranks in ranks.chunks_mut(ELEMENTS_PER_REQUEST) {
            if matches!(kind, Kind::SortedSet | Kind::Hash) {
                fastrand::shuffle(ranks);
            }
            client.call(&collection.request(ranks))?;
        }

        let count = match kind {
            Kind::SortedSet => "ZCARD",
            Kind::Hash => "HLEN",
            Kind::List => "LLEN",
            Kind::Stream => "XLEN",
        };
        client.expect(&format!("{count} {collection}"), &len.to_string())?;
        Ok(collection)
    }

    fn request(self, ranks: &[u32]) -> String {
        let each = |part: &dyn Fn(u32, String) -> String| ranks.iter().map(|rank| part(*rank, self.element(*rank))).collect::<String>();
        match self.kind {
            Kind::SortedSet => format!("ZADD {self}{}", each(&|rank, member| format!(" {} {member}", self.score(rank)))),
            Kind::Hash => format!("HSET {self}{}", each(&|rank, field| format!(" {field} {rank:08}"))),
            Kind::List => format!("RPUSH {self}{}", each(&|_, element| format!(" {element}"))),
            Kind::Stream => each(&|_, value| format!("XADD {self} * field {value}\n")),
        }
    }
}

/// Waits until the members are idle, and connects to the current leader.
pub(super) fn connect_when_idle(cluster: &mut Cluster) -> Result<RedisClient> {
    if !cluster.wait_idle_for(IDLE_TIMEOUT)? {
        eprintln!("warning: the members are still busy, which affects the next result");
    }
    cluster.refresh_leader()?;
    RedisClient::connect(cluster)
}

pub(super) fn random_element() -> String {
    name(fastrand::u64(..), &mut Rng::new())
}

pub(super) fn random_score() -> u32 {
    fastrand::u32(..MAX_SCORE)
}

fn name(prefix: u64, rng: &mut Rng) -> String {
    format!("{prefix:016x}{:010x}", rng.u64(..1 << 40))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_scores_ascend_with_the_rank() {
        for len in [100, 100_000_000] {
            let set = Collection {
                kind: Kind::SortedSet,
                len,
            };
            for rank in (1..50).chain(len - 50..len) {
                assert!(set.element(rank - 1) < set.element(rank) && set.score(rank - 1) < set.score(rank));
                assert_eq!(set.element(rank).len(), ELEMENT_BYTES);
            }
        }
    }
}
