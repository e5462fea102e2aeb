//! The fixed list of edits, and the steps of their dialogs. The server keeps no state between steps: the form holds the draft.

mod dialog;
mod draft;

use kvfleet_api::{Code, header};
use kvfleet_client::data::{self, Client};
use maud::Html;
use reqwest::Method;
use serde::{Deserialize, Serialize};

use self::draft::{Draft, Layout, Stored};
use super::{
    data::Data,
    route::{KeyQuery, Route, TenantPage, TenantRef},
    view::{escaped, json},
};
use crate::{
    connect::{TenantConnection, send},
    error::{Error, Result},
    output::count,
};

#[derive(Deserialize)]
pub struct EditRequest {
    /// The page on which the dialog was opened. It names the tenant, the prefix and the key.
    url: String,
    #[serde(flatten)]
    action: Action,
}

#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "kebab-case")]
enum Action {
    OpenCreate,
    Create(NewKey),
    OpenEdit,
    /// Returns from the review to the editor.
    Resume(Draft),
    Format(Draft),
    Compact(Draft),
    Review(Draft),
    Save(Draft),
    OpenTtl,
    SetTtl {
        revision: String,
        ttl: String,
    },
    RemoveTtl {
        revision: String,
    },
    OpenDelete,
    Delete {
        revision: String,
    },
    OpenDeleteRange,
    DeleteRange {
        confirmation: String,
    },
}

#[derive(Deserialize)]
struct NewKey {
    key: String,
    value: String,
    /// `text`, `json` or `hex`.
    kind: String,
    ttl: String,
}

#[derive(Serialize)]
#[serde(untagged)]
pub enum Reply {
    Dialog { dialog: String },
    Done { notice: String, location: String },
}

impl From<Html> for Reply {
    fn from(markup: Html) -> Self {
        let dialog = markup.into_string();
        Reply::Dialog { dialog }
    }
}

struct Editor<'a> {
    data: &'a Data,
    tenant: TenantRef,
    query: KeyQuery,
}

pub async fn perform(data: &Data, request: EditRequest) -> Result<Reply> {
    let Some(Route::Tenant(tenant, TenantPage::Keys(query))) = Route::parse(&request.url) else {
        return Err(Error::usage("url must be a page of the key browser"));
    };
    let editor = Editor { data, tenant, query };
    match request.action {
        Action::OpenCreate => Ok(dialog::create(editor.query.folder_of(&editor.query.prefix)).into()),
        Action::Create(new) => editor.create(new).await,
        Action::OpenEdit => Ok(dialog::edit(editor.key()?, &Draft::of(&editor.current().await?)?).into()),
        Action::Resume(draft) => Ok(dialog::edit(editor.key()?, &draft).into()),
        Action::Format(draft) => editor.reformat(draft, Layout::Indented).await,
        Action::Compact(draft) => editor.reformat(draft, Layout::Compact).await,
        Action::Review(draft) => editor.review(draft, editor.current().await?).await,
        Action::Save(draft) => editor.save(draft).await,
        Action::OpenTtl => Ok(dialog::ttl(editor.key()?, &editor.summary().await?).into()),
        Action::SetTtl { revision, ttl } => editor.set_ttl(&revision, Some(ttl.trim())).await,
        Action::RemoveTtl { revision } => editor.set_ttl(&revision, None).await,
        Action::OpenDelete => Ok(dialog::delete(editor.key()?, &editor.summary().await?).into()),
        Action::Delete { revision } => editor.delete(&revision).await,
        Action::OpenDeleteRange => editor.open_delete_range().await,
        Action::DeleteRange { confirmation } => editor.delete_range(&confirmation).await,
    }
}

fn is_conflict(error: &Error) -> bool {
    error.has_code(Code::PreconditionFailed)
}

fn entity_tag(revision: &str) -> Result<String> {
    let revision: u64 = revision.parse().map_err(|_| Error::usage("revision must be a number"))?;
    Ok(format!("\"{revision}\""))
}

/// Runs work that may take a second, such as a diff, off the async threads.
async fn compute<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(Error::other)?
}

impl Editor<'_> {
    fn key(&self) -> Result<&str> {
        self.query.key.as_deref().ok_or_else(|| Error::usage("select a key first"))
    }

    fn prefix(&self) -> Result<&str> {
        let prefix = Some(self.query.prefix.as_str()).filter(|prefix| !prefix.is_empty());
        prefix.ok_or_else(|| Error::usage("the prefix is empty; to delete all keys, run `kubectl kv del --all`"))
    }

    /// The connection must outlive the client.
    async fn connect(&self) -> Result<(TenantConnection, Client)> {
        let connection = self.data.connection(&self.tenant).await?;
        let client = connection.client().await?;
        Ok((connection, client))
    }

    async fn current(&self) -> Result<Stored> {
        self.read(Method::GET).await
    }

    /// Like `current`, but the value may be left out. HEAD is only the fallback, because its errors have no problem document.
    async fn summary(&self) -> Result<Stored> {
        match self.current().await {
            Err(error) if error.is_large_collection() => self.read(Method::HEAD).await,
            result => result,
        }
    }

    async fn read(&self, method: Method) -> Result<Stored> {
        let (connection, _) = self.connect().await?;
        let request = connection.request(method, "keys").await?.query(&[("key", self.key()?)]);
        let response = send(request).await.map_err(|error| match error {
            error if error.is_missing_key() => Error::not_found("the key has been deleted or has expired; nothing was written"),
            error => error,
        })?;
        let text = |name| response.headers().get(name).and_then(|value| value.to_str().ok());
        let revision = text("etag").and_then(|tag| tag.trim_start_matches("W/").trim_matches('"').parse().ok());
        let (revision, kind) = revision
            .zip(text(header::KIND))
            .ok_or_else(|| Error::other("the response lacks ETag or KV-Kind"))?;
        let kind = kind.to_owned();
        let expires_at = text(header::EXPIRES).map(str::to_owned);
        let length = text("content-length").and_then(|length| length.parse().ok());
        let value = response.bytes().await?;
        Ok(Stored {
            size: length.unwrap_or(value.len() as u64),
            value,
            kind,
            revision,
            expires_at,
        })
    }

    fn done(&self, notice: String, query: KeyQuery) -> Reply {
        self.data.notify_record_change();
        let location = self.tenant.keys_url(query);
        Reply::Done { notice, location }
    }

    async fn create(&self, new: NewKey) -> Result<Reply> {
        let (value, media_type) = match new.kind.as_str() {
            "text" => (new.value.into_bytes(), "text/plain; charset=utf-8"),
            "json" => {
                json::validate(&new.value)?;
                (new.value.into_bytes(), "application/json")
            }
            "hex" => (draft::parse_hex(&new.value)?, "application/octet-stream"),
            _ => return Err(Error::usage("kind must be text, json or hex")),
        };
        if new.key.is_empty() {
            return Err(Error::usage("the key is empty; enter a name"));
        }
        let (connection, _) = self.connect().await?;
        let ttl = Some(("ttl", new.ttl.trim())).filter(|(_, ttl)| !ttl.is_empty());
        let request = connection.request(Method::PUT, "keys").await?.query(&[("key", &new.key)]);
        let request = request.query(ttl.as_slice()).header("if-none-match", "*");
        match send(request.header("content-type", media_type).body(value)).await {
            Err(error) if is_conflict(&error) => Err(Error::conflict(
                "this key already exists; choose another name, or edit the existing key",
            )),
            Err(error) => Err(Error::of_write(error)),
            Ok(_) => {
                let query = self.query.at(self.query.folder_of(&new.key)).select(Some(&new.key));
                Ok(self.done(format!("Created {}", escaped(&new.key)), query))
            }
        }
    }

    async fn reformat(&self, draft: Draft, layout: Layout) -> Result<Reply> {
        let draft = compute(move || draft.with_layout(layout)).await?;
        Ok(dialog::edit(self.key()?, &draft).into())
    }

    /// Shows the difference to the current value. If that is not the draft's revision, the dialog reports the conflict.
    async fn review(&self, draft: Draft, current: Stored) -> Result<Reply> {
        let key = self.key()?.to_owned();
        compute(move || dialog::review(&key, &draft, &current).map(Reply::from)).await
    }

    async fn save(&self, draft: Draft) -> Result<Reply> {
        let key = self.key()?;
        let current = self.current().await?;
        if !draft.may_replace(&current) {
            return self.review(draft, current).await;
        }
        let edited = draft.clone();
        let original = current.value.clone();
        let value = compute(move || edited.to_bytes(&original)).await?;
        let (connection, _) = self.connect().await?;
        // A PATCH keeps the expiry, the metadata and the media type.
        let request = connection.request(Method::PATCH, "keys").await?.query(&[("key", key)]);
        let request = request.header("if-match", format!("\"{}\"", current.revision));
        match send(request.header(header::KIND, current.kind).body(value)).await {
            Ok(_) => Ok(self.done(format!("Saved {}", escaped(key)), self.query.clone())),
            Err(error) if is_conflict(&error) => self.review(draft, self.current().await?).await,
            Err(error) => Err(Error::of_write(error)),
        }
    }

    /// `None` removes the expiry.
    async fn set_ttl(&self, revision: &str, ttl: Option<&str>) -> Result<Reply> {
        // A member reads zero as no expiry, although the user may mean at once.
        if ttl.is_some_and(|ttl| !ttl.contains(|digit| matches!(digit, '1'..='9'))) {
            return Err(Error::usage(
                "the TTL must be a duration of at least 1s; enter one such as 90s, 12h or 7d",
            ));
        }
        let key = self.key()?;
        let (connection, _) = self.connect().await?;
        let request = connection.request(Method::PATCH, "keys").await?;
        let request = request
            .query(&[("key", key), ("ttl", ttl.unwrap_or("0"))])
            .header("prefer", "return=minimal");
        match send(request.header("if-match", entity_tag(revision)?)).await {
            Err(error) if is_conflict(&error) => Err(Error::conflict(
                "the key has changed or expired since this dialog opened, and nothing was written; cancel, and check the key",
            )),
            Err(error) => Err(Error::of_write(error)),
            Ok(_) => {
                let verb = if ttl.is_some() { "Set" } else { "Removed" };
                Ok(self.done(format!("{verb} the TTL of {}", escaped(key)), self.query.clone()))
            }
        }
    }

    async fn delete(&self, revision: &str) -> Result<Reply> {
        let key = self.key()?;
        let (connection, _) = self.connect().await?;
        let request = connection.request(Method::DELETE, "keys").await?.query(&[("key", key)]);
        match send(request.header("if-match", entity_tag(revision)?)).await {
            Err(error) if is_conflict(&error) => Err(Error::conflict(
                "the key has changed since this dialog opened, and was not deleted; cancel, and check its new value",
            )),
            Err(error) => Err(Error::of_write(error)),
            Ok(_) => Ok(self.done(format!("Deleted {}", escaped(key)), self.query.select(None))),
        }
    }

    async fn open_delete_range(&self) -> Result<Reply> {
        let prefix = self.prefix()?;
        let (connection, client) = self.connect().await?;
        let all = data::ScanOptions {
            prefix: Some(prefix.to_owned()),
            ..data::ScanOptions::default()
        };
        let first = data::ScanOptions {
            limit: Some(dialog::LISTED_KEYS),
            keys_only: true,
            ..all.clone()
        };
        let (total, first) = tokio::try_join!(client.count(&all), client.scan(&first))?;
        Ok(dialog::delete_range(&connection.label(), prefix, total, &first.items).into())
    }

    async fn delete_range(&self, confirmation: &str) -> Result<Reply> {
        let prefix = self.prefix()?;
        if confirmation != escaped(prefix) {
            return Err(Error::usage("the text differs from the prefix; nothing was deleted"));
        }
        let (_connection, client) = self.connect().await?;
        let deletion = client.delete_range(prefix).await.map_err(Error::of_write)?;
        let keys = deletion
            .deleted
            .map_or_else(|| "all keys".to_owned(), |deleted| count(deleted, "key"));
        let parent = self.query.folder_of(prefix.strip_suffix(&self.query.delimiter).unwrap_or(prefix));
        Ok(self.done(format!("Deleted {keys} with the prefix {}", escaped(prefix)), self.query.at(parent)))
    }
}
