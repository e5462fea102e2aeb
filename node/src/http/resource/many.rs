//! `GET /keys?key=a&key=b` and `POST /batch/get`: many records by their keys, all as of one moment.

use std::sync::Arc;

use axum::response::Response;
use kvfleet_api::tenant::bounds::{BATCH_BYTES, BATCH_OPERATIONS};
use serde::Deserialize;

use super::scan::most_bytes;
use crate::{
    app::{Action, Counts, Keys, Listing, Principal, Reading, Verb, batch_too_large},
    http::{
        reply::{
            item::Part,
            page::{FRAME, Form, Measure, Page, Rest},
        },
        request::{
            body::Received,
            call::Call,
            headers, key, kind,
            operations::{List, check_key},
        },
    },
    limits::fair_share::Share,
    protocol::{json, problem::Failure},
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Sent {
    keys: List<String>,
}

/// What is asked for.
struct Asked {
    keys: Vec<String>,
    /// What a large body holds of the tenant's memory.
    held: Option<Share>,
    /// The most bytes of records.
    bytes: u64,
    reading: Reading,
}

/// With the keys in the query.
pub(in crate::http) async fn keys(call: &mut Call, tenant: String) -> Result<Response, Failure> {
    let principal = call.principal()?;
    let mut query = call.query()?;
    let keys = key::all(&mut query)?;
    let (bytes, reading) = (most_bytes(call, &mut query)?, call.reading(&mut query)?);
    query.finish()?;
    headers::check(call.headers(), &[], &[])?;
    let asked = Asked {
        keys,
        held: None,
        bytes,
        reading,
    };
    get(call, &principal, &tenant, asked).await
}

/// With the keys in the body.
pub(in crate::http) async fn batch(call: &mut Call, tenant: String) -> Result<Response, Failure> {
    let principal = call.principal()?;
    let mut query = call.query()?;
    let bytes = most_bytes(call, &mut query)?;
    let reading = Reading {
        // It is counted before its body is read.
        counts: Counts::Part,
        ..call.reading(&mut query)?
    };
    query.finish()?;
    headers::check(call.headers(), &[], &[])?;
    kind::check_json(call.headers())?;
    let action = Action::new(&tenant, Verb::List, Keys::None, 0);
    let admission = call.port.app.admit(&principal, action, call.deadline()?).await?;
    let memory = call.port.app.memory(&admission);
    let Received { value, share } = call
        .upload
        .read(BATCH_BYTES, Some(memory), || batch_too_large("bytes", BATCH_BYTES))
        .await?;
    let value = json::to_utf8(value)?;
    let Sent { keys } = json::parse(&value)?;
    // From here on its share covers the keys and the answer.
    drop(value);
    let keys = keys.all(BATCH_OPERATIONS as u64).map_err(|_| too_many())?;
    for (number, key) in keys.iter().enumerate() {
        check_key(key, &format!("/keys/{number}"))?;
    }
    let asked = Asked {
        keys,
        held: share,
        bytes,
        reading,
    };
    get(call, &principal, &tenant, asked).await
}

async fn get(call: &mut Call, principal: &Principal, tenant: &str, asked: Asked) -> Result<Response, Failure> {
    let Asked {
        keys,
        held,
        bytes,
        reading,
    } = asked;
    if keys.len() > BATCH_OPERATIONS {
        return Err(too_many());
    }
    let deadline = call.deadline()?;
    let form = Form {
        bytes,
        measure: Measure::Json,
        // The keys, and once more those that are left: in JSON a character may take six bytes.
        beside: FRAME + keys.iter().map(|key| 32 + 7 * key.len() as u64).sum::<u64>(),
        part: Part::Whole,
    };
    let keys: Arc<[String]> = keys.into();
    let (place, memory) = ((tenant, Arc::clone(&keys)), (form.bytes + form.beside, held));
    let begin = move |now_ms, share| Page::new(form, now_ms, share);
    let listing = call.port.app.get_many(principal, place, memory, reading, deadline, begin).await?;
    let Listing { page, next, seen } = listing;
    call.saw(&seen);
    let left = next.and_then(|looked_at| keys.get(looked_at..));
    Ok(page.response(&left.map_or(Rest::None, Rest::Left), seen.revision))
}

fn too_many() -> Failure {
    batch_too_large("keys", BATCH_OPERATIONS as u64)
}
