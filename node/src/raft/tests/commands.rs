//! Builders for the commands that tests propose.

use bytes::Bytes;
use kvfleet_api::tenant::{TenantConfig, TenantLimits};

use crate::state::{Command, Condition, Delete, Kind, Operation, Put, TenantId, Ttl};

/// The first tenant of a fresh group.
const TENANT: TenantId = TenantId(1);

pub(crate) fn put_tenant(name: &str, generation: u64) -> Command {
    Command::PutTenant {
        name: name.to_owned(),
        config: TenantConfig {
            uid: name.to_owned(),
            owner: format!("tests/{name}"),
            generation,
            cluster_generation: 1,
            credential_generation: 1,
            previous_credential_issued_at: None,
            limits: TenantLimits {
                max_value_size: 8 << 20,
                ..TenantLimits::default()
            },
        },
    }
}

pub(crate) fn put(key: &str, value: &str) -> Command {
    put_with_ttl(key, value, Ttl::Default)
}

pub(crate) fn put_with_ttl(key: &str, value: &str, ttl: Ttl) -> Command {
    put_if(key, value, ttl, Condition::None)
}

pub(crate) fn put_if(key: &str, value: &str, ttl: Ttl, condition: Condition) -> Command {
    Command::single(
        TENANT,
        Operation::Put(Put {
            key: key.to_owned(),
            value: Bytes::copy_from_slice(value.as_bytes()),
            kind: Kind::String,
            content_type: None,
            metadata: Vec::new(),
            ttl,
            condition,
        }),
    )
}

pub(crate) fn delete(key: &str) -> Command {
    Command::single(TENANT, delete_op(key))
}

pub(crate) fn delete_op(key: &str) -> Operation {
    Operation::Delete(Delete {
        key: key.to_owned(),
        condition: Condition::None,
    })
}
