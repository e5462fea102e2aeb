//! Builders for the commands that tests propose.

use kvfleet_api::tenant::TenantConfig;

use crate::{
    fixtures::{config, limits, new_put},
    state::{Command, Condition, Delete, Operation, Put, TenantId, Ttl},
};

/// The first tenant of a fresh group.
const TENANT: TenantId = TenantId(1);

pub(crate) fn put_tenant(name: &str, generation: u64) -> Command {
    Command::PutTenant {
        name: name.to_owned(),
        config: TenantConfig {
            owner: format!("tests/{name}"),
            generation,
            ..config(name, limits(|limits| limits.max_value_size = 8 << 20))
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
            ttl,
            condition,
            ..new_put(key, value)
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
