//! The names of a repository's objects. They carry everything that listing, resuming and pruning need, so those need no key and read no
//! object.

use std::fmt;

use kvfleet_api::{
    backup::{Begin, Position},
    moves::Origin,
};

use super::notes::Note;

/// The directory of a timeline with the markers of damage.
pub const DAMAGE_DIRECTORY: &str = "damaged";
const EXTENSION: &str = ".ndjson.zst";
const ENCRYPTED_EXTENSION: &str = ".ndjson.zst.age";

/// The history of one shard as one writer copied it. Within a timeline, a revision identifies one change.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Timeline {
    pub cluster: String,
    pub shard: u32,
    /// Unix milliseconds.
    pub started_ms: u64,
    /// Must satisfy [`is_writer`].
    pub writer: String,
}

/// Whether `text` may be the writer of a timeline.
pub fn is_writer(text: &str) -> bool {
    (1..=63).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

impl Timeline {
    pub(crate) fn parse(cluster: &str, shard: u32, directory: &str) -> Option<Self> {
        let (started_ms, writer) = directory.split_once('-')?;
        let timeline = Timeline {
            cluster: cluster.to_owned(),
            shard,
            started_ms: started_ms.parse().ok()?,
            writer: writer.to_owned(),
        };
        (is_writer(writer) && timeline.directory() == directory).then_some(timeline)
    }

    /// Returns the name of its directory within the shard's.
    pub fn directory(&self) -> String {
        format!("{:013}-{}", self.started_ms, self.writer)
    }

    /// Parses a full name, if it is one of this timeline.
    pub fn object(&self, name: &str) -> Option<Object> {
        Object::parse(name.strip_prefix(&format!("{self}/"))?)
    }

    /// Returns the full name of an object of this timeline.
    pub fn name(&self, object: &Object) -> String {
        format!("{self}/{object}")
    }
}

impl fmt::Display for Timeline {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}/{}/{:013}-{}", self.cluster, self.shard, self.started_ms, self.writer)
    }
}

/// A tenant and its storage id. A restore gives a tenant a new storage id, and therefore a new directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TenantKey {
    pub name: String,
    pub id: u32,
}

impl TenantKey {
    /// Returns the identity of a tenant that was created with this storage id.
    pub fn implied_origin(&self, shard: u32) -> Origin {
        let id = self.id;
        let moves = 0;
        Origin { shard, id, moves }
    }
}

/// The part of the name that all objects of an increment share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct IncrementId {
    pub from: Position,
    pub to: Position,
    /// The time of a recovery point. Unix milliseconds.
    pub read_at_ms: u64,
    /// Separates the objects of two writers.
    pub nonce: u32,
}

impl IncrementId {
    pub fn new(begin: &Begin, nonce: u32) -> Self {
        IncrementId {
            from: begin.from,
            to: begin.to,
            read_at_ms: begin.read_at_ms,
            nonce,
        }
    }
}

/// The name of a full copy's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FullId {
    /// The view of the first page.
    pub from: Position,
    pub nonce: u32,
}

/// The mark in the name of an increment's last part.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ending {
    /// The entries come from this view, which is later than `to`.
    Cut(Position),
    Point,
    /// A recovery point with fingerprints.
    Checked,
}

/// A position and the time at which it was read, in Unix milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Moment {
    pub position: Position,
    pub time_ms: u64,
}

/// An object of an increment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum IncrementFile {
    Part {
        number: u32,
        last: Option<Ending>,
        encrypted: bool,
    },
    /// The increment does not cover this storage id.
    Without(u32),
}

/// An object of a full copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FullFile {
    Part {
        number: u32,
        encrypted: bool,
    },
    /// Completes the copy. The moment is that of the last page.
    Manifest(Moment),
    /// A drill has restored the recovery point of this moment from the copy.
    Verified(Moment),
    /// The manifest was pruned at this time.
    Retired(u64),
}

/// The reason why a storage id has no further changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EndCause {
    /// No tenant has the name any longer.
    Deleted,
    /// The name has another storage id now.
    Replaced,
    /// The records continue under a storage id of another shard.
    Moved,
}

/// An object of a timeline. Its `Display` form is its name within the timeline's directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Object {
    /// Belongs to an increment of the whole shard, or of one tenant.
    Increment(Option<TenantKey>, IncrementId, IncrementFile),
    Full(TenantKey, FullId, FullFile),
    /// The moment has the last position at which the storage id is known to have existed, and the time at which it was found missing.
    /// Must be written before any increment of the shard that lacks the id.
    End(TenantKey, EndCause, Moment),
    /// Revokes the ends up to this moment.
    Exists(TenantKey, Moment),
    /// A move created the storage id at this time.
    Arrived(TenantKey, u64),
    /// The identity of the tenant, unless it is [`TenantKey::implied_origin`].
    Origin(TenantKey, Origin),
    Note(Note),
    /// A reader has found this object corrupt or missing.
    Damaged(Box<Object>),
    /// At this time, a reader has found damage that it cannot attribute to an object.
    Gap(u64),
}

impl Object {
    /// Returns `None` for any name that this version would not write, so that such objects are never read or pruned.
    pub fn parse(name: &str) -> Option<Self> {
        let segments: Vec<&str> = name.split('/').collect();
        let object = match segments.as_slice() {
            ["notes", file] => Object::Note(Note::parse(file)?),
            [DAMAGE_DIRECTORY, file] => Object::Gap(file.strip_prefix("gap_")?.parse().ok()?),
            [DAMAGE_DIRECTORY, "changes" | "tenants", ..] => Object::Damaged(Box::new(Object::parse(name.split_once('/')?.1)?)),
            ["changes", file] => parse_increment(None, file)?,
            ["tenants", tenant, "changes", file] => parse_increment(Some(parse_tenant(tenant)?), file)?,
            ["tenants", tenant, "full", full, file] => {
                let (from, nonce) = full.split_once('_')?;
                let from = parse_position(from)?;
                let nonce = u32::from_str_radix(nonce, 16).ok()?;
                Object::Full(parse_tenant(tenant)?, FullId { from, nonce }, parse_full_file(file)?)
            }
            ["tenants", tenant, file] => {
                let tenant = parse_tenant(tenant)?;
                let (kind, moment) = file.split_once('_')?;
                match kind {
                    "deleted" => Object::End(tenant, EndCause::Deleted, parse_moment(moment)?),
                    "replaced" => Object::End(tenant, EndCause::Replaced, parse_moment(moment)?),
                    "moved" => Object::End(tenant, EndCause::Moved, parse_moment(moment)?),
                    "arrived" => Object::Arrived(tenant, moment.parse().ok()?),
                    "origin" => Object::Origin(tenant, parse_origin(moment)?),
                    "exists" => Object::Exists(tenant, parse_moment(moment)?),
                    _ => return None,
                }
            }
            _ => return None,
        };
        (object.to_string() == name).then_some(object)
    }
}

/// Returns the name that a part's first line has: the object's name up to the part number. The rest is not known when that line is written.
pub(super) fn stem(name: &str) -> &str {
    let file = name.rfind('/').map_or(0, |slash| slash + 1);
    let end = name.get(file..).and_then(|file_name| file_name.find('.'));
    end.and_then(|end| name.get(..file + end)).unwrap_or(name)
}

pub(super) fn is_encrypted(name: &str) -> bool {
    name.ends_with(ENCRYPTED_EXTENSION)
}

fn parse_tenant(text: &str) -> Option<TenantKey> {
    let (name, id) = text.rsplit_once('.')?;
    let name = name.to_owned();
    let id = id.parse().ok()?;
    Some(TenantKey { name, id })
}

fn parse_origin(text: &str) -> Option<Origin> {
    let [shard, id, moves] = text.split('_').collect::<Vec<_>>().try_into().ok()?;
    Some(Origin {
        shard: shard.parse().ok()?,
        id: id.parse().ok()?,
        moves: moves.parse().ok()?,
    })
}

fn parse_position(text: &str) -> Option<Position> {
    let (revision, time_ms) = text.split_once('-')?;
    let revision = revision.parse().ok()?;
    let time_ms = time_ms.parse().ok()?;
    Some(Position { revision, time_ms })
}

fn parse_moment(text: &str) -> Option<Moment> {
    let (position, time_ms) = text.split_once('_')?;
    let position = parse_position(position)?;
    let time_ms = time_ms.parse().ok()?;
    Some(Moment { position, time_ms })
}

fn strip_extension(file: &str) -> Option<(&str, bool)> {
    let encrypted = file.strip_suffix(ENCRYPTED_EXTENSION).map(|rest| (rest, true));
    encrypted.or_else(|| Some((file.strip_suffix(EXTENSION)?, false)))
}

fn parse_increment(tenant: Option<TenantKey>, name: &str) -> Option<Object> {
    let [from, to, read_at_ms, nonce, file] = name.split('_').collect::<Vec<_>>().try_into().ok()?;
    let id = IncrementId {
        from: parse_position(from)?,
        to: parse_position(to)?,
        read_at_ms: read_at_ms.parse().ok()?,
        nonce: u32::from_str_radix(nonce, 16).ok()?,
    };
    if let Some(omitted) = file.strip_prefix("without-") {
        return Some(Object::Increment(tenant, id, IncrementFile::Without(omitted.parse().ok()?)));
    }
    let (part, encrypted) = strip_extension(file)?;
    let (number, last) = match part.split_once('.') {
        None => (part, None),
        Some((number, "point")) => (number, Some(Ending::Point)),
        Some((number, "checked")) => (number, Some(Ending::Checked)),
        Some((number, mark)) => (number, Some(Ending::Cut(parse_position(mark.strip_prefix("cut-")?)?))),
    };
    let number = number.parse().ok()?;
    Some(Object::Increment(tenant, id, IncrementFile::Part { number, last, encrypted }))
}

fn parse_full_file(file: &str) -> Option<FullFile> {
    match file.split_once('_') {
        Some(("manifest", moment)) => parse_moment(moment.strip_suffix(".json")?).map(FullFile::Manifest),
        Some(("verified", moment)) => parse_moment(moment).map(FullFile::Verified),
        Some(("retired", time_ms)) => time_ms.parse().ok().map(FullFile::Retired),
        _ => {
            let (number, encrypted) = strip_extension(file)?;
            let number = number.parse().ok()?;
            Some(FullFile::Part { number, encrypted })
        }
    }
}

/// Numbers have a fixed width, so that names sort in the order of their positions.
fn position(position: Position) -> String {
    format!("{:016}-{:013}", position.revision, position.time_ms)
}

pub(super) fn extension(encrypted: bool) -> &'static str {
    if encrypted { ENCRYPTED_EXTENSION } else { EXTENSION }
}

impl fmt::Display for Moment {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}_{:013}", position(self.position), self.time_ms)
    }
}

impl fmt::Display for TenantKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}.{}", self.name, self.id)
    }
}

impl fmt::Display for Object {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Object::Increment(tenant, id, file) => {
                if let Some(tenant) = tenant {
                    write!(out, "tenants/{tenant}/")?;
                }
                let from = position(id.from);
                let to = position(id.to);
                write!(out, "changes/{from}_{to}_{:013}_{:08x}_", id.read_at_ms, id.nonce)?;
                match *file {
                    IncrementFile::Without(omitted) => write!(out, "without-{omitted}"),
                    IncrementFile::Part { number, last, encrypted } => {
                        let mark = match last {
                            None => String::new(),
                            Some(Ending::Cut(view)) => format!(".cut-{}", position(view)),
                            Some(Ending::Point) => ".point".to_owned(),
                            Some(Ending::Checked) => ".checked".to_owned(),
                        };
                        write!(out, "{number:06}{mark}{}", extension(encrypted))
                    }
                }
            }

            Object::Full(tenant, id, file) => {
                write!(out, "tenants/{tenant}/full/{}_{:08x}/", position(id.from), id.nonce)?;
                match *file {
                    FullFile::Part { number, encrypted } => write!(out, "{number:06}{}", extension(encrypted)),
                    FullFile::Manifest(moment) => write!(out, "manifest_{moment}.json"),
                    FullFile::Verified(moment) => write!(out, "verified_{moment}"),
                    FullFile::Retired(time_ms) => write!(out, "retired_{time_ms:013}"),
                }
            }

            Object::Exists(tenant, moment) => write!(out, "tenants/{tenant}/exists_{moment}"),
            Object::Origin(tenant, Origin { shard, id, moves }) => write!(out, "tenants/{tenant}/origin_{shard}_{id}_{moves}"),

            Object::Note(note) => write!(out, "notes/{note}"),
            Object::Damaged(object) => write!(out, "{DAMAGE_DIRECTORY}/{object}"),
            Object::Gap(time_ms) => write!(out, "{DAMAGE_DIRECTORY}/gap_{time_ms:013}"),

            Object::End(tenant, EndCause::Deleted, moment) => write!(out, "tenants/{tenant}/deleted_{moment}"),
            Object::End(tenant, EndCause::Replaced, moment) => write!(out, "tenants/{tenant}/replaced_{moment}"),
            Object::End(tenant, EndCause::Moved, moment) => write!(out, "tenants/{tenant}/moved_{moment}"),
            Object::Arrived(tenant, time_ms) => write!(out, "tenants/{tenant}/arrived_{time_ms:013}"),
        }
    }
}
