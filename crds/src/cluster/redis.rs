//! `spec.redis`: the Redis protocol.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{quantity::Quantity, rules};

/// The Redis protocol.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Redis {
    /// Whether members serve Redis clients on port 6379, and each Secret with a token has `redisUrl`. Default false.
    ///
    /// The port shares `service`, `tls` and `networkPolicy.dataFrom` with the data port.
    pub enabled: bool,

    /// Whether Redis clients may run Lua scripts, which most libraries for locks and rate limits need. Default true.
    pub scripts: bool,

    /// The size above which a hash, set or sorted set is stored in pages, from 1 to 8Mi. Default 8Ki.
    ///
    /// A change to a paged collection writes a few pages, not the whole value. Its change feed events may omit the value. If this field is
    /// set, HSCAN, SSCAN and ZSCAN return a collection above it in parts.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-kubernetes-validations" = rules::quantity("redis.pageAbove", "1", "8Mi")))]
    pub page_above: Option<Quantity>,

    /// Patterns of the keys in which a queue's workers record themselves and their jobs, such as `rq:worker*`. Default: those of Celery
    /// and RQ.
    ///
    /// A command, transaction or script that changes such a key may exceed its tenant's quota by half, so that a full queue loses no job.
    /// A list replaces the default.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32), inner(length(max = 128)), extend("x-kubernetes-validations" = rules::rule(
        "self.all(pattern, pattern.matches('^[-!#-&(-+.-:<-~]+$'))",
        "redis.workerKeys must hold one pattern per item, in ASCII without spaces, commas, quotes or semicolons: write ? for those",
    )))]
    pub worker_keys: Option<Vec<String>>,
}

impl Default for Redis {
    fn default() -> Self {
        Redis {
            enabled: false,
            scripts: true,
            page_above: None,
            worker_keys: None,
        }
    }
}
