//! Measures the latency of one tenant while another exceeds its rate limit.

use std::{thread, time::Duration};

use anyhow::{Result, anyhow};

use super::{NeighbourOptions, light_load, print_stats, tenant_load};
use crate::{
    cluster::Cluster,
    kvfleet::{GREEDY, GREEDY_RATE},
    load::{self, LoadMode},
    request::{Operation, Template},
    workload,
};

/// The greedy tenant starts earlier, because its token bucket starts full and admits its first requests.
const HEAD_START: Duration = Duration::from_secs(4);

pub(super) fn run(cluster: &mut Cluster, options: &NeighbourOptions) -> Result<()> {
    workload::fill(cluster, 10_000)?;
    cluster.wait_idle()?;
    let duration = options.duration();
    for operation in [Operation::Gets, Operation::Puts] {
        let title = operation.title();
        print_stats(
            &format!("{title}, alone"),
            &light_load(cluster, operation, options, duration)?,
            duration,
        );
        let mode = LoadMode::Timed {
            warm_up: HEAD_START,
            duration,
        };
        let greedy = tenant_load(cluster, GREEDY, mode, |tenant| Template::kvfleet(Operation::Puts, tenant, 10_000))?;
        let greedy = thread::spawn(move || load::run(&greedy, || Ok(())));
        thread::sleep(HEAD_START);
        print_stats(
            &format!("{title}, while another tenant exceeds its {GREEDY_RATE}/s"),
            &light_load(cluster, operation, options, duration)?,
            duration,
        );
        let (stats, ..) = greedy.join().map_err(|_| anyhow!("the greedy load panicked"))??;
        print_stats("  the greedy tenant", &stats, duration);
        if !stats.errors.contains_key("429") {
            println!("  it never reached its rate limit: this machine is too slow or too busy for this comparison");
        }
        cluster.wait_idle()?;
    }
    Ok(())
}
