//! Calls the client method that a step names, and converts its response to JSON.

use anyhow::{Context, Result, bail, ensure};
use kvfleet_client::data::{
    AddOptions, Change, ChangedList, ChangesOptions, Client, DeleteOptions, Imported, LockGuard, NewToken, NewUser, OnConflict, Patched,
    Record, Transaction, UserUpdate, Written,
};
use serde_json::{Value as Json, json};

use crate::{
    arguments::StepArgs,
    held::Held,
    runner::{Sessions, TIMEOUT},
};

/// Executes the call `name` and returns its response in the scenarios' JSON form.
pub async fn call(client: &Client, name: &str, args: &mut StepArgs, held: &Held) -> Result<Json> {
    Ok(match name {
        "put" => {
            let key = args.key();
            let value = args.bytes();
            let options = args.options();
            written_json(client.put(&key, value, &options).await?)
        }
        "create" => {
            let key = args.key();
            let value = args.value().context("a value")?;
            let options = args.options();
            written_json(client.create(&key, value, &options).await?)
        }
        "update" => {
            let key = args.key();
            let value = args.bytes();
            let options = args.options();
            patched_json(&client.update(&key, value, &options).await?)
        }
        "patch" => {
            let key = args.key();
            let patch = args.patch();
            let options = args.options();
            patched_json(&client.patch(&key, &patch, &options).await?)
        }
        "get" => {
            let key = args.key();
            let options = args.read();
            let item = client.get_with(&key, &options).await?;
            item.map_or(Json::Null, |item| {
                let staleness = item.staleness.map(|age| age.as_secs_f64());
                json!({"value": value_json(&item.value), "content_type": item.content_type, "revision": item.revision, "staleness": staleness})
            })
        }
        "delete" => {
            let key = args.key();
            let timestamp = args.take("timestamp");
            let ack = args.ack();
            client.delete_with(&key, DeleteOptions { timestamp, ack }).await?.into()
        }
        "add" => {
            let key = args.key();
            let amount = args.take("amount").context("an amount")?;
            let options = AddOptions {
                min: args.take("min"),
                max: args.take("max"),
                ttl: args.duration("ttl"),
                if_revision: args.take("if_revision"),
                timestamp: args.take("timestamp"),
                ack: args.ack(),
            };
            let counted = client.add_with(&key, amount, &options).await?;
            json!({"value": counted.value, "revision": counted.revision})
        }
        "push" => {
            let key = args.key();
            let values = args.take::<Vec<String>>("values").context("values")?;
            let values: Vec<_> = values.iter().map(String::as_str).collect();
            list_json(&client.push_with(&key, &values, &args.list()).await?)
        }
        "pop" => {
            let key = args.key();
            let count = args.take("count").unwrap_or(1);
            list_json(&client.pop_with(&key, count, &args.list()).await?)
        }
        "delete_range" => delete_range(client, args).await?,
        "left_to_delete" => {
            let pending = client.left_to_delete(args.take("revision").context("a revision")?).await?;
            json!({"left": pending.left, "more": pending.more})
        }
        "changes" => changes(client, args).await?,
        "watch" => watch(client, args).await?,
        "mirror" => {
            let state = held.next_state(client, args.text("prefix")).await?;
            json!({"items": Vec::from_iter(state.records().map(record)), "revision": state.revision()})
        }
        "lock" => json!({"fencing_number": held.lock(client, args).await?.fencing_number()}),
        "unlock" => unlock(&held.guard(&args.key())).await?,
        "lock_and_unlock" => unlock(&*held.lock(client, args).await?).await?,
        "get_many" => {
            let keys = args.take::<Vec<String>>("keys").context("keys")?;
            let options = args.read();
            let result = client.get_many(&keys, &options).await?;
            json!({"items": records(&result.items), "left": result.left, "revision": result.revision})
        }
        "scan" => {
            let page = client.scan(&args.scan()).await?;
            json!({"items": records(&page.items), "prefixes": page.prefixes, "cursor": page.cursor, "revision": page.revision})
        }
        "count" => client.count(&args.scan()).await?.into(),
        "batch" => json!(client.batch_if(&args.checks(held), &args.operations("operations")).await?),
        "batch_of_each" => json!(client.batch_non_atomic(&args.operations("operations")).await?),
        "transaction" => {
            let checks = args.checks(held);
            let then = args.operations("then");
            let otherwise = args.operations("otherwise");
            json!(client.transaction(&Transaction { checks, then, otherwise }).await?)
        }
        "export_records" => {
            let mut export = client.export_records(args.export());
            let mut items = Vec::new();
            while let Some(next) = export.next().await? {
                ensure!(
                    export.revision() >= Some(next.revision),
                    "{next:?} came after {:?}",
                    export.revision()
                );
                items.push(record(&next));
            }
            items.into()
        }
        "import_records" => json!(import(client, args).await?),
        "usage" => json!(client.usage().await?),
        "whoami" => json!(client.whoami().await?),
        other => account_call(client, other, args).await?,
    })
}

/// Like [`call`], for tokens, users and sessions.
async fn account_call(client: &Client, name: &str, args: &mut StepArgs) -> Result<Json> {
    Ok(match name {
        "caller" => json!(client.whoami().await?),
        "create_token" => {
            let mut token = NewToken::new(args.text("name"), args.permissions().unwrap_or_default());
            if let Some(ttl) = args.duration("ttl") {
                token = token.with_ttl(ttl);
            }
            json!(client.create_token(&token).await?)
        }
        "list_tokens" => json!(client.list_tokens(&args.page()).await?),
        "revoke_token" => json!(client.revoke_token(&args.text("id"), args.ack()).await?),
        "revoke_all_tokens" => json!(client.revoke_all_tokens(args.ack()).await?),
        "register_user" => {
            let user = NewUser::new(args.text("username"), args.text("password"), args.permissions().unwrap_or_default());
            json!(client.register_user(&user).await?)
        }
        "list_users" => json!(client.list_users(&args.page()).await?),
        "update_user" => {
            let mut update = UserUpdate::default();
            update.password = args.take("password");
            update.current_password = args.take("current_password");
            update.permissions = args.permissions();
            json!(client.update_user(&args.text("username"), &update, args.ack()).await?)
        }
        "delete_user" => json!(client.delete_user(&args.text("username"), args.ack()).await?),
        "audit" => json!(client.audit(&args.page()).await?),
        "renew_token" => client.renew_token().await?.into(),
        "logout" => json!(client.logout().await?),
        other => panic!("the Rust client has no call `{other}`"),
    })
}

pub async fn login(client: &Client, args: &mut StepArgs, sessions: &mut Sessions) -> Result<Json> {
    let username = args.text("username");
    let session = client.login(&username, args.text("password")).await?;
    sessions.insert(username, session);
    Ok(Json::Null)
}

/// Returns whether the lock was still held.
async fn unlock(guard: &LockGuard) -> Result<Json> {
    let was_held = guard.is_held();
    guard.release().await?;
    Ok(was_held.into())
}

/// Imports the listed records, or those of an export.
async fn import(client: &Client, args: &mut StepArgs) -> Result<Imported> {
    let mut import = client.import_records(match args.take::<String>("on_conflict").as_deref() {
        None | Some("overwrite") => OnConflict::Overwrite,
        Some("skip") => OnConflict::Skip,
        Some("fail") => OnConflict::Fail,
        Some(other) => bail!("on_conflict: {other}"),
    });
    if let Some(exported) = args.take("exported") {
        import.copy(&mut client.export_records(StepArgs(exported).export())).await?;
    }
    import.add_all(args.operations("records")).await?;
    Ok(import.finish().await?)
}

async fn delete_range(client: &Client, args: &mut StepArgs) -> Result<Json> {
    let prefix: String = args.take("prefix").context("a prefix")?;
    if args.take("dry_run").unwrap_or_default() {
        return Ok(json!({"would_delete": client.would_delete(&prefix).await?}));
    }
    let result = if prefix.is_empty() && args.take("all").unwrap_or_default() {
        client.delete_all().await?
    } else {
        client.delete_range(&prefix).await?
    };
    Ok(json!({"deleted": result.deleted, "revision": result.revision}))
}

/// Returns the first `take` changes.
async fn changes(client: &Client, args: &mut StepArgs) -> Result<Json> {
    let count: usize = args.take("take").context("the number of changes to take")?;
    let options = ChangesOptions {
        since: args.take("since"),
        prefix: args.take("prefix"),
        initial: args.take("initial").unwrap_or_default(),
    };
    let mut changes = match args.take::<String>("key") {
        Some(key) => client.key_changes(&key, options),
        None => client.changes(options),
    };
    let mut items = Vec::new();
    while items.len() < count {
        let next = tokio::time::timeout(TIMEOUT, changes.next()).await;
        items.push(change(&next.with_context(|| format!("no change follows {items:?}"))??));
    }
    Ok(items.into())
}

/// Returns the first `take` states of a key.
async fn watch(client: &Client, args: &mut StepArgs) -> Result<Json> {
    let count: usize = args.take("take").context("the number of states to take")?;
    let mut watch = client.watch(&args.key());
    let mut states = Vec::new();
    while states.len() < count {
        let next = tokio::time::timeout(TIMEOUT, watch.next()).await;
        let state = next.with_context(|| format!("no state follows {states:?}"))??;
        states.push(json!({"revision": state.revision, "item": state.record.as_ref().map(record)}));
    }
    Ok(states.into())
}

fn change(change: &Change) -> Json {
    let item = change.item.as_ref().map(record);
    json!({"kind": change.kind, "key": change.key, "revision": change.revision, "time": change.time, "item": item, "value_omitted": change.value_omitted})
}

fn list_json(list: &ChangedList) -> Json {
    json!({"count": list.count, "revision": list.revision, "values": list.values, "meta": list.meta})
}

fn written_json(written: Written) -> Json {
    json!({"revision": written.revision, "created": written.created})
}

fn patched_json(patched: &Patched) -> Json {
    json!({"revision": patched.revision, "record": patched.record.as_ref().map(record)})
}

fn records(records: &[Record]) -> Vec<Json> {
    records.iter().map(record).collect()
}

fn record(record: &Record) -> Json {
    json!({
        "key": record.key, "kind": record.kind, "value": record.value.as_deref().map(value_json), "revision": record.revision,
        "create_revision": record.create_revision, "created_at": record.created_at, "updated_at": record.updated_at,
        "expires_at": record.expires_at, "meta": record.meta, "content_type": record.content_type,
        "count": record.count,
    })
}

/// Returns a string for UTF-8, and a byte array otherwise.
fn value_json(value: &[u8]) -> Json {
    std::str::from_utf8(value).map_or_else(|_| json!({ "bytes": value }), Json::from)
}
