//! The source's counters of the commands that can hide changes from its notifications.

use super::endpoint::Endpoint;
use crate::error::Result;

#[derive(PartialEq, Eq)]
pub struct Statistics {
    /// Calls that replace whole databases.
    pub flushes: u64,
    /// Calls that may turn notifications off, or reset these counters.
    pub reconfigurations: [Option<String>; 2],
    /// The CONFIG calls of other clients in Redis 6 and kvfleet, which do not count GET and SET separately.
    pub config_calls: Option<u64>,
}

impl Statistics {
    pub fn read(source: &mut Endpoint<'_>) -> Result<Self> {
        let info = source.info("commandstats")?;
        let line = |name: &str| info.get(&format!("cmdstat_{name}")).cloned();
        let calls = |name: &str| line(name)?.strip_prefix("calls=")?.split(',').next()?.parse::<u64>().ok();
        Ok(Statistics {
            flushes: ["flushdb", "flushall", "swapdb"].into_iter().filter_map(calls).sum(),
            reconfigurations: ["config|set", "config|resetstat"].map(line),
            config_calls: calls("config")
                .filter(|_| source.is_before_7 || source.is_kvfleet)
                .map(|calls| calls.wrapping_sub(source.config_calls)),
        })
    }
}
