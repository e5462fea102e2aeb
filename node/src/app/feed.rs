//! The changes of a tenant's records, as they come. In: who calls, from where on. Out: changes in the order of their revisions, until the feed
//! ends with the reason. Absent: how they are kept (`history`), and how they look on the wire.
//!
//! A feed reads what this member has applied. It reports "no changes" only while the member is in contact with a leader.
//!
//! It is pulled: nothing is made ready for a client that has no room for it, and an open feed on which nothing happens holds its place and a
//! few hundred bytes. Access is asked for again before anything is handed out, on a view that is at least as new as the changes, and every
//! few seconds. What an idle feed does not need is boxed: it would carry the room for it.

use std::{sync::Arc, time::Duration};

use kvfleet_api::Code;
use tokio::time::Instant;

use super::{
    admission::{Action, Admission, Keys, Principal, Verb, admit},
    blocking::{blocking, look, place},
    failure,
    memory::{FREE_BYTES, Memory, wait},
    read::AHEAD,
    shared::App,
};
use crate::{
    changefeed::{Follower, Full, Gone, Limits, Page, Recent},
    limits::{fair_share::Share, rate::Way},
    protocol::problem::Failure,
    raft::{Begin, Lacking, ReadError},
    state::{Change, Changes, ValuePlace},
    storage::StoreError,
};

/// How often an idle feed is asked whether it may still be open.
const ASK: Duration = Duration::from_secs(5);
/// How long one look at files may take.
const LOOK: Duration = Duration::from_secs(10);
/// Staleness of the member's state at which a feed without changes ends.
const MAX_STALENESS: Duration = Duration::from_secs(5);
/// Lower bound of that limit in election timeouts, so that an ordinary election ends no feed.
const MAX_STALENESS_ELECTIONS: u32 = 3;

/// Where a feed begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Since {
    /// With the next change.
    Now,
    /// After this revision.
    Revision(u64),
    /// At this moment, Unix milliseconds.
    Time(u64),
}

/// An open feed.
pub struct Feed {
    app: App,
    principal: Principal,
    /// As in the path.
    tenant: String,
    admission: Admission,
    prefix: Arc<str>,
    follower: Follower,
    through: u64,
    /// Its place among the requests that wait.
    _waits: Share,
}

/// Some changes, and the memory for the answer that has them.
pub struct Handed {
    /// In the order of their revisions.
    pub changes: Vec<Change>,
    /// What they take in the answer, at most.
    pub bytes: u64,
    /// For what they are written into; none where it is small.
    pub share: Option<Share>,
}

impl App {
    /// Follows the changes of those of a tenant's records whose keys begin so.
    ///
    /// # Errors
    /// Those of [`App::admit`]; `revision-compacted`; `too-stale` when this member has not reached the revision; `too-many-feeds`.
    pub async fn follow(
        &self,
        principal: &Principal,
        tenant: &str,
        prefix: &str,
        since: Since,
        deadline: Instant,
    ) -> Result<Feed, Failure> {
        let admission = self.let_in(principal, action(tenant), deadline).await?;
        // It is answered from what this member has.
        self.count(&admission, Way::Local)?;
        let id = admission.tenant().id;
        if let Since::Revision(revision) = since {
            self.catch_up(revision, deadline).await?;
        }
        let waits = wait(&self.waiting, id)?;
        let most = usize::try_from(admission.tenant().config.limits.max_feeds).unwrap_or(usize::MAX);
        let follower = self.feeds.follow(id, most).map_err(|Full { limit }| too_many(limit))?;
        let through = match since {
            Since::Now => follower.end(),
            Since::Revision(revision) => revision,
            Since::Time(moment) => {
                let files = follower.files();
                let found = blocking(&self.lanes.scans, id, deadline, move || Ok(files.before(moment))).await?;
                match found {
                    Ok(revision) => revision,
                    Err(gone) => {
                        let lacking = Lacking {
                            tenant: id,
                            prefix: "".into(),
                            begin: Begin::Moment(moment),
                            limits: Limits { changes: 1, bytes: 0 },
                        };
                        let told = Box::pin(self.ask_others(lacking, deadline)).await?;
                        told.ok_or_else(|| compacted(gone, "the changes since that moment"))?.after
                    }
                }
            }
        };
        Ok(Feed {
            app: self.clone(),
            principal: principal.clone(),
            tenant: tenant.to_owned(),
            admission,
            prefix: prefix.into(),
            follower,
            through,
            _waits: waits,
        })
    }

    /// What this member lacks, if another one has it. Few ask at a time: a member that was just replaced lacks everything.
    async fn ask_others(&self, lacking: Lacking, deadline: Instant) -> Result<Option<Changes>, Failure> {
        let _place = place(&self.lanes.elsewhere, lacking.tenant, deadline).await?;
        Ok(self.group.changes_elsewhere(&lacking, deadline).await)
    }

    /// Another member may have been ahead when it told the revision.
    async fn catch_up(&self, revision: u64, deadline: Instant) -> Result<(), Failure> {
        let applied = self.views.peek().revision();
        if revision <= applied {
            return Ok(());
        }
        if revision > applied.saturating_add(AHEAD) {
            return Err(not_there(revision, applied));
        }
        match self.group.wait_revision(revision, deadline).await {
            Err(ReadError::Deadline) => Err(not_there(revision, self.views.peek().revision())),
            other => other.map_err(Failure::from),
        }
    }
}

impl Feed {
    /// All changes up to this revision have been handed out.
    pub fn through(&self) -> u64 {
        self.through
    }

    /// By which it was let in.
    pub fn admission(&self) -> &Admission {
        &self.admission
    }

    /// Checks that the feed can serve its first page, without consuming it.
    ///
    /// # Errors
    /// As [`Feed::next`].
    pub async fn probe(&mut self) -> Result<(), Failure> {
        let through = self.through;
        self.page(Limits { changes: 1, bytes: 0 }, Instant::now()).await?;
        self.through = through;
        Ok(())
    }

    /// The next changes, as soon as there are some; none when there are none until then. `length` is how many bytes one takes in the answer;
    /// all together take no more than the limit, unless the first alone does.
    ///
    /// # Errors
    /// Why the feed has ended: `revision-compacted`, `draining`, `no-leader`, what [`App::admit`] says, `overloaded` when there is no memory for
    /// an answer.
    pub async fn next(&mut self, limits: Limits, until: Instant, length: impl Fn(&Change) -> u64) -> Result<Handed, Failure> {
        let mut share: Option<Share> = None;
        loop {
            let Page { mut changes, through, .. } = self.page(limits, until).await?;
            let (mut bytes, mut events) = (0, 0);
            let fitting = changes.iter().take_while(|change| {
                let more = length(change);
                events += change.events();
                let fits = bytes == 0 || (bytes + more <= limits.bytes && events <= limits.changes);
                bytes += if fits { more } else { 0 };
                fits
            });
            let fitting = fitting.count();
            let through = if fitting < changes.len() {
                changes.truncate(fitting);
                changes.last().map_or(self.through, |last| last.revision)
            } else {
                through
            };
            if bytes > FREE_BYTES && !share.as_mut().is_some_and(|share| share.try_grow(bytes)) {
                let memory = Memory::new(&self.app.memory, &self.app.waiting, self.admission.tenant().id);
                share = memory.try_take(bytes);
                if share.is_none() {
                    // Who waits for memory holds none: the changes are read again when there is room for them.
                    drop(changes);
                    share = Some(Box::pin(memory.take(bytes, Instant::now() + LOOK)).await?);
                    continue;
                }
            }
            self.through = through;
            return Ok(Handed { changes, bytes, share });
        }
    }

    /// The same without memory for the answer. Nothing counts as handed out.
    async fn page(&mut self, limits: Limits, until: Instant) -> Result<Page, Failure> {
        loop {
            let page = match self.follower.recent(&self.prefix, self.through, limits) {
                Recent::Page(page) => page,
                Recent::Behind => Box::pin(self.read_files(limits)).await?,
                Recent::Closed => return Err(closed()),
            };
            // After the look: a view is published before the changes that led to it.
            self.ask()?;
            if !page.changes.is_empty() {
                return Box::pin(self.with_values(page, limits)).await;
            }
            self.through = page.through;
            let now = Instant::now();
            if page.is_last || now >= until {
                self.check_staleness()?;
            }
            if now >= until {
                return Ok(page);
            }
            if page.is_last {
                let _ = tokio::time::timeout_at(until.min(now + ASK), self.follower.news()).await;
            }
        }
    }

    /// Whether the caller may still see the tenant's records.
    fn ask(&self) -> Result<(), Failure> {
        admit(&self.app.views.peek(), &self.principal, &action(&self.tenant)).map(drop)
    }

    /// Fails on a member that cannot know whether there are newer changes.
    fn check_staleness(&self) -> Result<(), Failure> {
        let group = &self.app.group;
        let age = group.local_read()?.age.unwrap_or_default();
        if age <= MAX_STALENESS.max(group.election_timeout() * MAX_STALENESS_ELECTIONS) {
            return Ok(());
        }
        let detail = format!(
            "this member was last in sync with a leader {} s ago and may lack newer changes; continue at another member",
            age.as_secs()
        );
        Err(Failure::new(Code::NoLeader, detail))
    }

    async fn read_files(&self, limits: Limits) -> Result<Page, Failure> {
        let deadline = Instant::now() + LOOK;
        let place = place(&self.app.lanes.scans, self.admission.tenant().id, deadline).await?;
        let (files, prefix, through) = (self.follower.files(), Arc::clone(&self.prefix), self.through);
        let read = look(place, deadline, move |wanted| {
            Ok::<_, StoreError>(Some(files.read(&prefix, through, limits, &|| wanted.is_wanted())))
        });
        match read.await? {
            Ok(page) => Ok(page),
            Err(gone) => self.read_elsewhere(limits, gone).await,
        }
    }

    /// A page of another member, until this one has what follows.
    async fn read_elsewhere(&self, limits: Limits, gone: Gone) -> Result<Page, Failure> {
        let lacking = Lacking {
            tenant: self.admission.tenant().id,
            prefix: Arc::clone(&self.prefix),
            begin: Begin::After(self.through),
            limits,
        };
        let end = self.follower.end();
        let told = self.app.ask_others(lacking, Instant::now() + LOOK).await?;
        let told = told
            .map(|changes| Page::told(changes, end))
            .filter(|page| page.through > self.through);
        told.ok_or_else(|| compacted(gone, &format!("the changes after revision {}", self.through)))
    }

    /// A put that changed only metadata or the end of a record has left its large value where it was. It is there still, unless another one
    /// has taken its place since.
    async fn with_values(&self, mut page: Page, limits: Limits) -> Result<Page, Failure> {
        let tenant = self.admission.tenant().id;
        let mut bytes = 0;
        let mut whole = 0;
        for change in &mut page.changes {
            if let Some(wanted) = change.left_value() {
                if whole > 0 && bytes + length_of(&wanted) > limits.bytes {
                    break;
                }
                let (view, key) = (self.app.latest(), Arc::clone(&change.key));
                // As of the beginning of time nothing has expired.
                let deadline = Instant::now() + LOOK;
                let found = blocking(&self.app.lanes.points, tenant, deadline, move || view.get(tenant, &key, 0)).await?;
                change.value = found.filter(|record| record.header.value == wanted).map(|record| record.value);
            }
            bytes += change.bytes();
            whole += 1;
        }
        if whole < page.changes.len() {
            page.changes.truncate(whole);
            page.through = page.changes.last().map_or(self.through, |last| last.revision);
        }
        Ok(page)
    }
}

fn length_of(value: &ValuePlace) -> u64 {
    match value {
        ValuePlace::Inline(value) => value.len() as u64,
        ValuePlace::Apart { length, .. } => *length,
        // They are not filled in.
        ValuePlace::List(_) => 0,
    }
}

fn action(tenant: &str) -> Action<'_> {
    Action::new(tenant, Verb::List, Keys::None, 0)
}

fn compacted(gone: Gone, what: &str) -> Failure {
    failure::compacted(gone.oldest, what)
}

fn closed() -> Failure {
    Failure::new(
        Code::Draining,
        "the member is shutting down; go on at another one, from the last revision that you have",
    )
}

fn too_many(limit: usize) -> Failure {
    let detail = format!(
        "the tenant has {limit} requests for changes open at this member, and may have no more: close some, let programs share one, or raise \
         spec.limits.maxFeeds"
    );
    Failure::new(Code::TooManyFeeds, detail).limit(limit as u64)
}

fn not_there(wanted: u64, applied: u64) -> Failure {
    Failure::new(
        Code::TooStale,
        format!(
            "this member has applied revision {applied} and not yet {wanted}, after which the changes are to begin: try again or try another member, \
             and check the number (a revision of another cluster, perhaps)"
        ),
    )
}
