//! Parses and validates the JSON bodies of transfer requests.

use std::collections::BTreeSet;

use kvfleet_api::{
    Code,
    access::{InvalidField, bounds, check_name},
    backup::{
        CommitRequest, CommitTarget, CopiedUser, NOTIFICATIONS_PARAMETER, StageRequest, TRANSFER_ID_BYTES, TenantSettings, TransferSelector,
    },
};

use crate::{
    admin::{failure, tenants},
    auth::{is_supported_hash, random_uuid},
    config::is_dns_label,
    protocol::{json, problem::Failure},
    state::{
        TenantId,
        accounts::{PasswordHash, User},
        transfers::{Commit, NewTenant, Target, TransferCommand, TransferName},
    },
};

/// The JSON pointer of the settings of a missing tenant.
const MISSING: &str = "/target/missing";

pub(super) fn selector(body: &[u8]) -> Result<TransferSelector, Failure> {
    let selector: TransferSelector = json::parse(body)?;
    check_names(&selector.id, selector.tenant.as_deref())?;
    Ok(selector)
}

pub(super) fn stage(body: &[u8]) -> Result<TransferCommand, Failure> {
    let StageRequest { id, tenant, bytes } = json::parse(body)?;
    check_names(&id, Some(&tenant))?;
    let name = TransferName { id, tenant };
    Ok(TransferCommand::Stage { name, bytes })
}

pub(super) fn commit(body: &[u8]) -> Result<TransferCommand, Failure> {
    let request: CommitRequest = json::parse(body)?;
    let id = request.id;
    let tenant = request.tenant;
    check_names(&id, Some(&tenant))?;
    let target = match request.target {
        CommitTarget::Existing { uid, replace } => Target::Existing { uid, replace },
        CommitTarget::Missing(settings) => Target::Missing(Box::new(new_tenant(MISSING, &tenant, *settings)?)),
    };
    Ok(TransferCommand::Commit(Box::new(Commit {
        name: TransferName { id, tenant },
        storage_id: TenantId(request.storage_id),
        newest_revision: request.newest_revision,
        target,
        summary: request.summary,
        notifications: Default::default(),
    })))
}

/// Parses the query of a commit.
pub(super) fn notifications(query: &str) -> Result<u32, Failure> {
    let value = query.strip_prefix(NOTIFICATIONS_PARAMETER).and_then(|rest| rest.strip_prefix('='));
    value.map_or(Ok(0), str::parse).map_err(|_| {
        let detail = format!("{NOTIFICATIONS_PARAMETER}: must be a whole number; send it as the backup has it");
        Failure::new(Code::InvalidParameter, detail).pointer(NOTIFICATIONS_PARAMETER)
    })
}

/// Splits `number=N` from the end of the query of a load.
pub(super) fn split_number(query: &str) -> Result<(&str, Option<u64>), Failure> {
    let (rest, last) = query.rsplit_once('&').unwrap_or(("", query));
    match last.strip_prefix("number=").map(str::parse) {
        None => Ok((query, None)),
        Some(Ok(number @ 1..)) => Ok((rest, Some(number))),
        Some(_) => Err(Failure::new(
            Code::InvalidParameter,
            "number: must be a whole number; count the loads of a stage from 1",
        )
        .pointer("number")),
    }
}

pub(super) fn check_names(id: &str, tenant: Option<&str>) -> Result<(), Failure> {
    if !(1..=TRANSFER_ID_BYTES).contains(&id.len()) || !id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
        let detail = format!("must have 1 to {TRANSFER_ID_BYTES} ASCII letters, digits and `-`");
        return Err(json::invalid("/id", &detail));
    }
    if tenant.is_some_and(|tenant| !is_dns_label(tenant)) {
        let detail = "must be a DNS label: lower-case letters, digits and `-`, at most 63 characters";
        return Err(json::invalid("/tenant", detail));
    }
    Ok(())
}

/// `at` is the JSON pointer of the settings.
pub(super) fn new_tenant(at: &str, name: &str, settings: TenantSettings) -> Result<NewTenant, Failure> {
    let invalid = |error: InvalidField| json::invalid(&format!("{at}{}", error.pointer), &error.detail);
    let TenantSettings {
        config,
        access,
        users,
        weight,
        ..
    } = settings;

    tenants::validate(name, &config, Some(&config.limits)).map_err(|Failure(problem)| {
        let pointer = format!("{at}/config{}", problem.pointer.as_deref().unwrap_or_default());
        Failure(problem).pointer(pointer)
    })?;
    access.validate().map_err(|error| invalid(error.within("/access")))?;

    if users.len() > bounds::USERS {
        return Err(invalid(InvalidField::new(
            "/users",
            format!("must have at most {} users", bounds::USERS),
        )));
    }
    let mut names = BTreeSet::new();
    for (index, user) in users.iter().enumerate() {
        check_user(user, &mut names).map_err(|error| invalid(error.within(&format!("/users/{index}"))))?;
    }

    let user = |user: CopiedUser| {
        Ok(User {
            id: random_uuid().ok_or_else(|| failure::internal("the system's random source failed; try again"))?,
            name: user.name,
            permissions: (&user.permissions).into(),
            password: PasswordHash(user.password_hash),
            created_at_ms: user.created_at_ms,
        })
    };
    Ok(NewTenant {
        config,
        access: (&access).into(),
        weight,
        users: users.into_iter().map(user).collect::<Result<_, Failure>>()?,
    })
}

/// Checks a user, and adds its name to those of the earlier users.
fn check_user(user: &CopiedUser, names: &mut BTreeSet<String>) -> Result<(), InvalidField> {
    check_name("/name", &user.name)?;
    if !names.insert(user.name.clone()) {
        return Err(InvalidField::new("/name", "must not repeat the name of another user"));
    }
    if !is_supported_hash(&user.password_hash) {
        return Err(InvalidField::new(
            "/passwordHash",
            "must be an argon2id hash of at most 64 MiB, 10 passes and 4 lanes",
        ));
    }
    user.permissions.validate().map_err(|error| error.within("/permissions"))
}
