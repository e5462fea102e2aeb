//! The Redis types, and the kinds and media types of their records.

use kvfleet_api::record::Kind;

const MEDIA_TYPES: [(Type, &str); 4] = [
    (Type::Hash, "application/vnd.kv.hash+json"),
    (Type::Set, "application/vnd.kv.set+json"),
    (Type::SortedSet, "application/vnd.kv.zset+json"),
    (Type::Stream, "application/vnd.kv.stream+json"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Type {
    String,
    List,
    Hash,
    Set,
    SortedSet,
    Stream,
}

impl Type {
    /// The type of a record. Ignores the case and the parameters of its media type.
    pub fn of(kind: Kind, content_type: Option<&str>) -> Type {
        match (kind, content_type.and_then(|text| text.split(';').next())) {
            (Kind::List, _) => Type::List,
            (Kind::Json, Some(media)) => {
                let known = MEDIA_TYPES.iter().find(|(_, name)| name.eq_ignore_ascii_case(media.trim()));
                known.map_or(Type::String, |(value_type, _)| *value_type)
            }
            _ => Type::String,
        }
    }

    /// The reply of TYPE.
    pub fn name(self) -> &'static str {
        match self {
            Type::String => "string",
            Type::List => "list",
            Type::Hash => "hash",
            Type::Set => "set",
            Type::SortedSet => "zset",
            Type::Stream => "stream",
        }
    }

    /// The kind and the media type of a collection's record. `None` means the default media type of the kind.
    pub fn record_type(self) -> (Kind, Option<String>) {
        let media = MEDIA_TYPES.iter().find(|(value_type, _)| *value_type == self);
        media.map_or((Kind::List, None), |(_, name)| (Kind::Json, Some((*name).to_owned())))
    }
}
