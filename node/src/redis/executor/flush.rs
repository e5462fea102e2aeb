//! FLUSHDB, FLUSHALL and a large DEL outside a transaction. They may need several writes, so the executor runs them between two rounds.

use bytes::Bytes;
use kvfleet_api::{Code, tenant::bounds};
use kvfleet_node_core::{
    app::{self, Action, Admission, App, Keys, Principal, SELF_ALIAS, Slicing, Verb, WriteOutcome},
    protocol::problem::Failure,
};
use kvfleet_node_state::state::{Condition, Delete, Operation, TenantId, Write};
use kvfleet_redis::{command::Server, escape::record_prefix, reply::Reply};

use super::{
    keyspace::lookup_key,
    overlay::scan::{database_of, page},
};
use crate::redis::job::Call;
use crate::redis::outcome::partly_applied;

/// Checks the optional SYNC or ASYNC, which make no difference here.
pub(crate) fn check_mode(arguments: &[Bytes]) -> Result<(), Reply> {
    match arguments {
        [] => Ok(()),
        [mode] if mode.eq_ignore_ascii_case(b"sync") || mode.eq_ignore_ascii_case(b"async") => Ok(()),
        _ => Err(Reply::error("ERR syntax error")),
    }
}

pub(crate) async fn flush(app: &App, principal: &Principal, database: u8, call: &Call) -> Result<Reply, Failure> {
    match call.server() {
        Some(Server::FlushAll) => delete_prefix(app, principal, String::new()).await?,
        Some(Server::FlushDb) if database > 0 => delete_prefix(app, principal, record_prefix(database, b"")).await?,
        // Database 0 has no prefix. A range delete of everything could remove a concurrent write to another database.
        Some(Server::FlushDb) => {
            let mut after = delete_page(app, principal, None).await?;
            while after.is_some() {
                after = delete_page(app, principal, after)
                    .await
                    .map_err(|Failure(cause)| partly_applied("keys", &cause))?;
            }
        }
        _ => return delete_in_parts(app, principal, database, call.arguments()).await.map(Reply::count),
    }
    Ok(Reply::OK)
}

/// Deletes nothing unless every key is authorised. Caches send such a DEL to delete by pattern.
async fn delete_in_parts(app: &App, principal: &Principal, database: u8, keys: &[Bytes]) -> Result<usize, Failure> {
    let mut admission = None;
    for key in keys {
        let key = lookup_key(database, key);
        let action = Action::new(SELF_ALIAS, Verb::Delete, Keys::One(&key), 0);
        admission = Some(app.admit_part(principal, action, app.deadline(None)?).await?);
        tokio::task::consume_budget().await;
    }
    let Some(admission) = admission else { return Ok(0) };
    let tenant = admission.tenant();
    let mut deleted = 0;
    for part in keys.chunks((tenant.config.limits.max_batch_operations as usize).clamp(1, bounds::BATCH_OPERATIONS)) {
        let keys = part.iter().map(|key| lookup_key(database, key));
        let keys = keys.filter(|key| key.len() <= bounds::LONG_KEY_LENGTH_MAX as usize).collect();
        match delete_keys(app, &admission, tenant.id, keys).await {
            Ok(count) => deleted += count,
            Err(Failure(cause)) if deleted > 0 => return Err(partly_applied("keys", &cause)),
            Err(failure) => return Err(failure),
        }
    }
    Ok(deleted)
}

async fn delete_prefix(app: &App, principal: &Principal, prefix: String) -> Result<(), Failure> {
    let deadline = app.deadline(None)?;
    let admission = app
        .admit_part(principal, Action::new(SELF_ALIAS, Verb::Delete, Keys::Prefix(&prefix), 0), deadline)
        .await?;
    app.delete_range(&admission, prefix, None, deadline).await.map(drop)
}

/// Deletes the next keys of database 0, and returns the key to continue after.
async fn delete_page(app: &App, principal: &Principal, after: Option<String>) -> Result<Option<String>, Failure> {
    let deadline = app.deadline(None)?;
    let view = app.read_barrier(deadline).await?.view;
    let admission = app
        .admit_part(principal, Action::new(SELF_ALIAS, Verb::Delete, Keys::None, 0), deadline)
        .await?;
    let tenant = view.storage_id(principal.claimed_id());
    let page = app
        .read_blocking(tenant, move || page(&view, tenant, "", after.as_deref(), usize::MAX))
        .await?;
    // If a whole page has the same first character, one range delete covers it and probably many more.
    if let Some(first) = page.keys.keys().next().and_then(|key| key.chars().next())
        && let Some(last) = page.next.as_ref().filter(|last| last.starts_with(first))
    {
        let deleted = if database_of(last) == 0 {
            delete_prefix(app, principal, first.into()).await
        } else {
            Ok(())
        };
        match deleted {
            Ok(()) => return Ok(Some(format!("{first}{}", char::MAX).max(last.clone()))),
            // Too many range deletes are pending.
            Err(Failure(problem)) if problem.code == Code::Overloaded => {}
            Err(failure) => return Err(failure),
        }
    }
    let keys = page.keys.into_keys().filter(|key| database_of(key) == 0);
    delete_keys(app, &admission, tenant, keys.collect()).await?;
    Ok(page.next)
}

/// Deletes the keys in one write, and returns how many existed.
async fn delete_keys(app: &App, admission: &Admission, tenant: TenantId, keys: Vec<String>) -> Result<usize, Failure> {
    if keys.is_empty() {
        return Ok(0);
    }
    let condition = Condition::None;
    let deletes = keys.into_iter().map(|key| Operation::Delete(Delete { key, condition }));
    let write = Write {
        all_or_nothing: true,
        ..Write::new(tenant, deletes.collect())
    };
    match app.write(admission, write, Slicing::Forbidden, app.deadline(None)?).await.rest? {
        WriteOutcome::Applied { results, .. } => Ok(results.iter().flatten().filter(|result| result.revision().is_some()).count()),
        WriteOutcome::Refused { refusal, .. } => Err(app::refused(refusal)),
    }
}
