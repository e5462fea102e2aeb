//! How often a cluster is looked at while no watch tells of a change (docs/adr/0032).
//!
//! In: how many clusters there are, and for how long nothing has moved. Out: pauses. A small fleet is followed closely; a large one costs
//! about as much as a middling one. Absent: what a look does.

use std::time::Duration;

/// While something moves.
const URGENT: Duration = Duration::from_millis(200);
const SHORTEST_POLL: Duration = Duration::from_secs(2);
/// Below the time for which a connection to a member is kept open, and well below the 30 s within which a lost quorum is named.
const LONGEST_POLL: Duration = Duration::from_secs(8);
const POLLS_PER_SECOND: u32 = 100;
const SHORTEST_REST: Duration = Duration::from_secs(8);
const LONGEST_REST: Duration = Duration::from_secs(120);
const FULL_LOOKS_PER_SECOND: u32 = 4;

/// The pace of a fleet.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// Between two questions to a group.
    pub poll: Duration,
    /// Between two full looks at a calm cluster.
    pub rest: Duration,
}

impl Pace {
    pub fn of(clusters: usize) -> Self {
        let one_each_second = Duration::from_secs(clusters as u64);
        Pace {
            poll: (one_each_second / POLLS_PER_SECOND).clamp(SHORTEST_POLL, LONGEST_POLL),
            rest: (one_each_second / FULL_LOOKS_PER_SECOND).clamp(SHORTEST_REST, LONGEST_REST),
        }
    }

    /// The pause of a cluster that has waited for the same thing for `age`: the wait becomes a tenth longer at most.
    pub fn waiting(self, age: Duration) -> Duration {
        (age / 10).clamp(URGENT, self.poll)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::outcome::GRACE;

    #[test]
    fn a_wait_backs_off_with_its_age_and_no_fleet_is_too_large_to_name_a_lost_quorum() {
        let pauses = [0, 10, 3_600].map(|age| Pace::of(500).waiting(Duration::from_secs(age)).as_millis());
        assert_eq!(pauses, [200, 1_000, 5_000]);
        assert!(Pace::of(100_000).poll * 2 + GRACE < Duration::from_secs(30));
    }
}
