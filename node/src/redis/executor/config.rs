//! CONFIG, which shows the tenant's settings under the names that Redis has for them.

use bytes::Bytes;
use kvfleet_node_core::metering::slow_log;
use kvfleet_redis::{
    command::{help, unknown_command},
    escape::DATABASES,
    glob,
    keyspace::{Error, Keyspace},
    reply::Reply,
};

use super::{info::eviction_policy, keyspace::Context};
use crate::redis::{advice, job::Call};

const NOTIFICATIONS: &str = "notify-keyspace-events";

impl Context<'_> {
    pub(crate) fn config(&mut self, call: &Call) -> Result<Reply, Error> {
        match call.subcommand() {
            ("GET", patterns) => self.get_settings(patterns),
            ("SET", settings) => self.change_settings(call, settings),
            _ => Ok(help("CONFIG")),
        }
    }

    fn get_settings(&mut self, patterns: &[Bytes]) -> Result<Reply, Error> {
        let limits = &self.overlay.tenant.config.limits;
        let mut settings = vec![
            ("appendfsync", "always".to_owned()),
            ("appendonly", "yes".to_owned()),
            ("cluster-enabled", "no".to_owned()),
            ("databases", DATABASES.to_string()),
            ("maxmemory", limits.quota_storage.to_string()),
            ("maxmemory-policy", eviction_policy(&self.overlay.tenant).to_owned()),
            ("proto-max-bulk-len", limits.max_value_size.to_string()),
            ("save", String::new()),
            ("slowlog-log-slower-than", slow_log::SLOW_THRESHOLD.as_micros().to_string()),
            ("slowlog-max-len", slow_log::MAX_ENTRIES.to_string()),
            ("timeout", "0".to_owned()),
            (NOTIFICATIONS, self.notification_flags()),
        ];
        let mut found = Vec::new();
        for pattern in patterns {
            self.spend(pattern.len())?;
            let lowercase = glob::check_pattern(pattern)?.to_ascii_lowercase();
            for (name, value) in settings.extract_if(.., |(name, _)| glob::matches(&lowercase, name.as_bytes())) {
                // A name keeps the client's spelling.
                let name = if lowercase == name.as_bytes() {
                    pattern.clone()
                } else {
                    name.into()
                };
                found.push((Reply::Bulk(name), Reply::bulk(value)));
            }
        }
        Ok(Reply::Map(found))
    }

    fn change_settings(&mut self, call: &Call, settings: &[Bytes]) -> Result<Reply, Error> {
        match settings.as_chunks() {
            (_, [_, ..]) => Err(Error::syntax()),
            // Clients that can do without CONFIG SET expect the error of a server that has disabled it.
            (pairs, _) if pairs.iter().any(|[name, _]| !name.eq_ignore_ascii_case(NOTIFICATIONS.as_bytes())) => {
                let remedy = "It changes only notify-keyspace-events. Change the Tenant or the KvCluster.";
                advice::log(self.principal.claimed_name(), "CONFIG SET", remedy);
                Err(Error::Reply(unknown_command(&call.words)))
            }
            ([[_, flags]], _) => self.set_notification_flags(flags).map(|()| Reply::OK),
            _ => Err(Error::new(format_args!(
                "CONFIG SET failed (possibly related to argument '{NOTIFICATIONS}') - duplicate parameter"
            ))),
        }
    }
}
