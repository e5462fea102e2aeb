//! Generates and loads collections. Each element is a function of its rank, so replies can be checked without a copy of the data.

use std::{
    fmt,
    time::{Duration, Instant},
};

use anyhow::Result;
use fastrand::Rng;

use crate::redis_client::RedisClient;

pub(super) const ELEMENT_BYTES: usize = 26;
/// Keeps a command within the limit of 10,000 changed pages.
const ELEMENTS_PER_REQUEST: usize = 1_000;
const MAX_SCORE: u32 = 1_000_000_000;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    SortedSet,
    Hash,
    List,
    Stream,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(super) enum Order {
    /// Each command adds the next 1,000 names, shuffled.
    Ranges,
    /// Each command adds 1,000 names from the whole range, so it rewrites many more pages.
    Random,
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

    /// Writes all elements, and returns the time spent in requests.
    pub(super) fn load(self, client: &mut RedisClient, order: Order) -> Result<Duration> {
        let mut ranks: Vec<u32> = (0..self.len).collect();
        match (self.kind, order) {
            (Kind::List | Kind::Stream, _) => {}
            (_, Order::Ranges) => ranks.chunks_mut(ELEMENTS_PER_REQUEST).for_each(fastrand::shuffle),
            (_, Order::Random) => fastrand::shuffle(&mut ranks),
        }
        let mut elapsed = Duration::ZERO;
        let mut report_at = PROGRESS_INTERVAL;
        for (number, ranks) in ranks.chunks(ELEMENTS_PER_REQUEST).enumerate() {
            if elapsed > report_at {
                eprintln!("{self}: {} elements after {elapsed:.0?}", number * ELEMENTS_PER_REQUEST);
                report_at += PROGRESS_INTERVAL;
            }
            let request = self.request(ranks);
            let started = Instant::now();
            client.call(&request)?;
            elapsed += started.elapsed();
        }
        let count = match self.kind {
            Kind::SortedSet => "ZCARD",
            Kind::Hash => "HLEN",
            Kind::List => "LLEN",
            Kind::Stream => "XLEN",
        };
        client.expect(&format!("{count} {self}"), &self.len.to_string())?;
        eprintln!("{self}: loaded in {elapsed:.1?}");
        Ok(elapsed)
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
