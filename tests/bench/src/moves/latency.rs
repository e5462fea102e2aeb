//! Compares the median latency of two tenants of shard 1, of which one has moved there from shard 0, through the same members.

use std::time::Duration;

use anyhow::Result;

use super::testbed::{TENANT, Testbed};
use crate::{compare::Ratio, kvfleet::OTHER, load::LoadMode, request::Operation, workload::median};

const RECORDS: usize = 1_000;
const ROUND: LoadMode = LoadMode::Timed {
    warm_up: Duration::from_millis(50),
    duration: Duration::from_millis(400),
};

/// Returns the tenants of each shard. Only a request through the third shard could take two hops.
pub(super) fn tenants() -> [Vec<String>; 3] {
    [vec![TENANT.to_owned()], vec![OTHER.to_owned()], Vec::new()]
}

pub(super) fn run(testbed: &Testbed, rounds: u32) -> Result<()> {
    testbed.each_key(TENANT, 0, Operation::Puts, RECORDS)?;
    testbed.each_key(OTHER, 1, Operation::Puts, RECORDS)?;
    testbed.mover(1)?.finish()?;
    for (label, operation) in [("gets", Operation::Gets), ("puts", Operation::Puts)] {
        for (path, shard) in [("its shard", 1), ("its first shard", 0), ("a third shard", 2)] {
            let p50 = |tenant| {
                let stats = testbed.load(shard, testbed.template(tenant, operation, RECORDS)?, 1, ROUND)?;
                anyhow::Ok(stats.latencies.quantile_ms(0.5))
            };
            // The first requests open the connections between the shards.
            p50(TENANT)?;
            let pairs = (0..rounds).map(|_| Ok((p50(TENANT)?, p50(OTHER)?))).collect::<Result<Vec<_>>>()?;
            let baseline = median(pairs.iter().map(|(_, baseline)| *baseline).collect());
            let ratio = Ratio::from_pairs(pairs.into_iter());
            println!("p50 of a moved tenant's {label} through {path}: {ratio} of an unmoved tenant's {baseline:.3} ms");
        }
    }
    Ok(())
}
