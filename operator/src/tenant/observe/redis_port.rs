//! Decides whether a Tenant's Secrets get the address of the Redis port.

use kvfleet_crds::{KvCluster, cluster::ShardStatus, names::LEVEL_REDIS};
use serde_json::Value;

use super::input::ReconcileInput;
use crate::error::Error;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RedisPort {
    Off,
    /// Enabled, but some members have yet to restart with it, or to reach its feature level.
    Pending,
    Published,
}

impl RedisPort {
    pub fn of(cluster: &KvCluster) -> Self {
        let mut shards = cluster.status.iter().flat_map(|status| &status.shards);
        if !cluster.spec.redis.enabled {
            RedisPort::Off
        } else if shards.all(|shard| is_served(cluster, shard)) {
            RedisPort::Published
        } else {
            RedisPort::Pending
        }
    }

    /// Like [`RedisPort::of`], but an address stays published while the port is enabled. Operator 0.4.0 wrote it before the rollout, and
    /// an upgrade must change no Secret.
    pub async fn for_tenant(input: &ReconcileInput<'_>, cluster: &KvCluster) -> Result<Self, Error> {
        let port = RedisPort::of(cluster);
        if port != RedisPort::Pending {
            return Ok(port);
        }
        let status = input.tenant.status.clone().unwrap_or_default();
        let mut written: Vec<_> = status.grants.into_iter().filter_map(|grant| grant.secret_name).collect();
        written.extend(status.credentials_secret);
        for name in written {
            let data = input.read_secret(&name).await?.and_then(|secret| secret.data).unwrap_or_default();
            if data.contains_key("redisUrl") || data.contains_key("host") {
                return Ok(RedisPort::Published);
            }
        }
        Ok(port)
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

fn is_served(cluster: &KvCluster, shard: &ShardStatus) -> bool {
    // A new shard has no good template yet, and its members start with the current spec.
    let Some(template) = shard.rollout.as_ref().and_then(|rollout| rollout.last_good.as_ref()) else {
        return true;
    };
    let fields: Value = serde_json::from_str(&template.fields).unwrap_or_default();
    // A group raises its level at once, and status may lag behind that.
    let reachable = if cluster.spec.maintenance.hold_level {
        None
    } else {
        shard.supported_level
    };
    fields.pointer("/redis/enabled") == Some(&Value::Bool(true)) && shard.level.max(reachable) >= Some(LEVEL_REDIS)
}
