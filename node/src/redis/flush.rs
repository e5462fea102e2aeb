//! FLUSHDB and FLUSHALL outside a transaction. They may need several writes, so the executor runs them between two rounds.

use bytes::Bytes;
use kvfleet_api::{Code, error::Outcome};
use kvfleet_redis::{escape::record_prefix, reply::Reply};

use super::overlay::scan::{database_of, page};
use crate::{
    app::{self, Action, App, Keys, Principal, SELF_ALIAS, Slicing, Verb, WriteOutcome},
    protocol::problem::Failure,
    state::{Condition, Delete, Operation, Write},
};

/// Checks the optional SYNC or ASYNC, which make no difference here.
pub(super) fn check_mode(arguments: &[Bytes]) -> Result<(), Reply> {
    match arguments {
        [] => Ok(()),
        [mode] if mode.eq_ignore_ascii_case(b"sync") || mode.eq_ignore_ascii_case(b"async") => Ok(()),
        _ => Err(Reply::error("ERR syntax error")),
    }
}

/// Deletes the keys of one database, or of all.
pub(super) async fn flush(app: &App, principal: &Principal, database: Option<u8>) -> Result<(), Failure> {
    if database != Some(0) {
        return delete_prefix(app, principal, record_prefix(database.unwrap_or(0), b"")).await;
    }
    // Database 0 has no prefix. A range delete of everything could remove a concurrent write to another database.
    let mut after = delete_page(app, principal, None).await?;
    while after.is_some() {
        after = delete_page(app, principal, after).await.map_err(partly_applied)?;
    }
    Ok(())
}

pub(super) fn partly_applied(Failure(cause): Failure) -> Failure {
    let detail = format!(
        "only some of the keys may have been deleted; send the command again. The cause: {}",
        cause.detail
    );
    Failure::new(Code::DeadlineExceeded, detail).outcome(Outcome::Unknown)
}

async fn delete_prefix(app: &App, principal: &Principal, prefix: String) -> Result<(), Failure> {
    let deadline = app.deadline(None)?;
    let admission = app
        .admit_part(principal, Action::new(SELF_ALIAS, Verb::Delete, Keys::Prefix(&prefix), 0), deadline)
        .await?;
    app.delete_range(&admission, prefix, deadline).await.map(drop)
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
    let deletes: Vec<_> = keys
        .map(|key| {
            Operation::Delete(Delete {
                key,
                condition: Condition::None,
            })
        })
        .collect();
    if !deletes.is_empty() {
        let write = Write {
            all_or_nothing: true,
            ..Write::new(tenant, deletes)
        };
        if let WriteOutcome::Refused { refusal, .. } = app.write(&admission, write, Slicing::Forbidden, deadline).await.rest? {
            return Err(app::refused(refusal));
        }
    }
    Ok(page.next)
}
