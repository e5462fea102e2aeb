//! `spec.redis`: the Redis protocol.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The Redis protocol.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Redis {
    /// Whether members serve Redis clients on port 6379, and each Secret with a token has `redisUrl`. Default false.
    ///
    /// The port shares `service`, `tls` and `networkPolicy.dataFrom` with the data port. It needs members of 0.4.0 or newer.
    pub enabled: bool,

    /// Whether Redis clients may run Lua scripts, which most libraries for locks and rate limits need. Default true.
    pub scripts: bool,
}

impl Default for Redis {
    fn default() -> Self {
        Redis {
            enabled: false,
            scripts: true,
        }
    }
}
