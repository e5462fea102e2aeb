//! Stores a full copy of a tenant, page by page.

use std::time::Duration;

use kvfleet_api::backup::{Begin, FullRequest};

use super::{
    limits::{SMALL_STREAM_BYTES, SizeClass},
    session::Session,
    ticks::Tick,
};
use crate::{
    error::Result,
    members::{CopyStream, RequestResult, Shard},
    repository::{
        FullWriter,
        names::{Moment, TenantKey},
    },
};

/// A page is buffered, so that it can be read again from another member. One that a large record makes longer than this is streamed
/// instead, and its failure ends the copy.
const PAGE_BUFFER_BYTES: usize = 6 << 20;
const PAGE_ATTEMPTS: u32 = 5;
/// A copy that has stored pages outlasts a restart of its members.
const LATER_PAGE_RETRY_TIMEOUT: Duration = Duration::from_secs(120);

/// The start of a page, and the stream with the rest.
struct Page {
    head: Vec<u8>,
    rest: CopyStream,
    is_buffered: bool,
}

/// Returns false if the copy is no longer needed, or cannot start now.
pub(super) async fn copy(session: &Session, id: u32) -> Result<bool> {
    let Some(mut class) = session.with_tenant(id, |tenant| SizeClass::of(tenant.stream_bytes)) else {
        return Ok(false);
    };
    loop {
        let _slot = session.context.limits.fulls(class).acquire().await;
        if !session.progress().is_healthy {
            return Ok(false);
        }
        let is_small = class == SizeClass::Small;
        let limit = if is_small { 2 * SMALL_STREAM_BYTES } else { PAGE_BUFFER_BYTES };
        match read_page(&session.shard, &FullRequest { tenant: id, after: None }, limit).await? {
            None => return Ok(false),
            // The tenant has grown since it was listed.
            Some(page) if is_small && !page.is_buffered => class = SizeClass::Medium,
            Some(page) => return store(session, id, page).await,
        }
    }
}

async fn store(session: &Session, id: u32, page: Page) -> Result<bool> {
    let first = page.rest.begin().clone();
    session.verify_history(&first).await?;
    let started = session.with_tenant(id, |tenant| {
        tenant.start_full(first.view);
        (tenant.key.clone(), tenant.generation())
    });
    let Some((key, generation)) = started else { return Ok(false) };
    let recipients = &session.context.options.recipients;
    let mut writer = FullWriter::new(&session.repository, &session.timeline, recipients, &key, &first)?;
    let result = Box::pin(write_pages(session, &mut writer, &key, generation, page)).await;
    // The parts of a first copy stay, because they show that the tenant exists, and since when. Pruning deletes any that remain.
    if result != Ok(true)
        && session.with_tenant(id, |tenant| tenant.point.is_some()) == Some(true)
        && let Err(error) = writer.discard().await
    {
        tracing::warn!("the parts of an incomplete copy of the tenant {} remain: {error}", key.name);
    }
    result
}

async fn write_pages(session: &Session, writer: &mut FullWriter, key: &TenantKey, generation: u64, mut page: Page) -> Result<bool> {
    let id = key.id;
    let shard = session.shard.with_retry_timeout(LATER_PAGE_RETRY_TIMEOUT);
    let mut total_bytes = 0;
    let last = loop {
        let (begin, bytes, after) = write_page(writer, page).await?;
        total_bytes += bytes;
        session.context.limits.throttle(bytes).await;
        if session.with_tenant(id, |tenant| tenant.generation()) != Some(generation) {
            return Ok(false);
        }
        if after.is_none() {
            break begin;
        }
        session.with_tenant(id, |tenant| tenant.full_problem.hide());
        let Some(next) = read_page(&shard, &FullRequest { tenant: id, after }, PAGE_BUFFER_BYTES).await? else {
            return Ok(false);
        };
        page = next;
        session.verify_history(page.rest.begin()).await?;
    };
    writer.finish(&last).await?;
    let position = last.view;
    let time_ms = last.read_at_ms;
    session.with_tenant(id, |tenant| {
        tenant.complete_full(generation, Moment { position, time_ms }, Tick::now())
    });
    session.context.board().record_full(time_ms);
    tracing::info!(bytes = total_bytes, "stored a full copy of the tenant {}", key.name);
    Ok(true)
}

/// Returns the page's `begin` line, its size, and the `after` of the next page.
async fn write_page(writer: &mut FullWriter, page: Page) -> Result<(Begin, u64, Option<String>)> {
    let Page {
        head,
        mut rest,
        is_buffered,
    } = page;
    let mut bytes = head.len();
    writer.write(&head).await?;
    drop(head);
    while !is_buffered && let Some(chunk) = rest.next().await? {
        bytes += chunk.len();
        writer.write(&chunk).await?;
    }
    Ok((rest.begin().clone(), bytes as u64, rest.end().and_then(|end| end.next.clone())))
}

/// Returns `None` if the storage id no longer exists.
async fn read_page(shard: &Shard, request: &FullRequest, limit: usize) -> Result<Option<Page>> {
    let mut attempt = 1;
    loop {
        let stream = match shard.full(request).await {
            Err(failed) if failed.is_not_found() => return Ok(None),
            result => result?,
        };
        match buffer(stream, limit).await {
            Err(_) if attempt < PAGE_ATTEMPTS => attempt += 1,
            result => return Ok(Some(result?)),
        }
    }
}

async fn buffer(mut rest: CopyStream, limit: usize) -> RequestResult<Page> {
    let mut head = Vec::new();
    let mut is_buffered = false;
    while !is_buffered && head.len() < limit {
        match rest.next().await? {
            Some(chunk) => head.extend_from_slice(&chunk),
            None => is_buffered = true,
        }
    }
    Ok(Page { head, rest, is_buffered })
}
