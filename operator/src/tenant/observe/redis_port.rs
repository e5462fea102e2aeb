//! Decides whether a Tenant's Secrets get the address of the Redis port.

use kvfleet_crds::{KvCluster, cluster::ShardStatus};
use serde_json::Value;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RedisPort {
    Off,
    /// Enabled, but some members have yet to restart with it.
    Pending,
    Published,
}

impl RedisPort {
    pub fn of(cluster: &KvCluster) -> Self {
        let mut shards = cluster.status.iter().flat_map(|status| &status.shards);
        if !cluster.spec.redis.enabled {
            RedisPort::Off
        } else if shards.all(is_served) {
            RedisPort::Published
        } else {
            RedisPort::Pending
        }
    }

    /// Returns why `secretTemplate.redisKeys` has no effect yet.
    pub fn obstacle(self) -> Option<&'static str> {
        match self {
            RedisPort::Off => Some("credentials.secretTemplate.redisKeys needs the Redis port: set redis.enabled in the KvCluster"),
            RedisPort::Pending => {
                Some("credentials.secretTemplate.redisKeys waits until every member serves the Redis port: see the KvCluster's status")
            }
            RedisPort::Published => None,
        }
    }
}

fn is_served(shard: &ShardStatus) -> bool {
    // A new shard has no good template yet, and its members start with the current spec.
    let Some(template) = shard.rollout.as_ref().and_then(|rollout| rollout.last_good.as_ref()) else {
        return true;
    };
    let fields: Value = serde_json::from_str(&template.fields).unwrap_or_default();
    fields.pointer("/redis/enabled") == Some(&Value::Bool(true))
}
