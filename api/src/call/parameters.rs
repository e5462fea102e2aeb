//! Query parameters and headers that several endpoints share.

use super::types::{Parameter, ParameterType};

pub(super) const fn text(name: &'static str, about: &'static str) -> Parameter {
    Parameter {
        name,
        about,
        form: ParameterType::Text,
    }
}

pub(super) const fn number(name: &'static str, about: &'static str) -> Parameter {
    Parameter {
        name,
        about,
        form: ParameterType::Number,
    }
}

pub(super) const fn flag(name: &'static str, about: &'static str) -> Parameter {
    Parameter {
        name,
        about,
        form: ParameterType::Flag,
    }
}

pub(super) const KEY_ENCODING: Parameter = Parameter {
    name: "key_encoding",
    about: "The key is encoded in base64url. Use this for keys that a proxy would alter.",
    form: ParameterType::OneOf(&["base64url"]),
};

pub(super) const CONSISTENCY: Parameter = Parameter {
    name: "consistency",
    about: "The consistency level of the read. Defaults to the tenant's level, which is linearizable unless it has chosen leader.",
    form: ParameterType::OneOf(&["linearizable", "leader", "bounded", "any"]),
};

pub(super) const MAX_STALENESS: Parameter = text(
    "max_staleness",
    "With consistency=bounded: the maximum age of the member's data, such as 500ms or 5s. Defaults to 5s.",
);

pub(super) const MIN_REVISION: Parameter = number(
    "min_revision",
    "The read must see this revision of the shard or a later one. Use it to read your own writes.",
);

pub(super) const TTL: Parameter = text(
    "ttl",
    "The record's time to live: seconds, or a duration such as 90s, 1.5h or 7d. 0 means no expiry.",
);

pub(super) const EXPIRES_AT: Parameter = text(
    "expires_at",
    "The record's expiry time, in RFC 3339 or Unix milliseconds. An alternative to ttl.",
);

pub(super) const TIMESTAMP: Parameter = text(
    "timestamp",
    "The client's time of the write, in RFC 3339 or Unix milliseconds (not seconds). Rejected if the key has a later timestamp.",
);

pub(super) const ACK: Parameter = Parameter {
    name: "ack",
    about: "Acknowledge the write once a majority has it on disk (quorum), or once every voter has also applied it (all).",
    form: ParameterType::OneOf(&["quorum", "all"]),
};

pub(super) const IF_MATCH: Parameter = text("If-Match", "The record must have one of these entity tags, or exist (*).");

pub(super) const IF_NONE_MATCH: Parameter = text(
    "If-None-Match",
    "A read returns 304 and a write 412 if the record has one of these entity tags, or exists (*).",
);

pub(super) const IF_REVISION: Parameter = number(
    "KV-If-Revision",
    "The record must have this revision, or be absent if it is 0. For proxies that weaken entity tags.",
);

pub(super) const KIND: Parameter = Parameter {
    name: "KV-Kind",
    about: "The kind of the value. By default it is derived from the media type.",
    form: ParameterType::OneOf(&["string", "json", "bytes", "counter", "list"]),
};

pub(super) const METADATA: Parameter = text(
    "KV-Metadata",
    "Metadata as a JSON object of strings. Use this if a proxy drops KV-Meta-* headers with _ or . in their names.",
);

pub(super) const PREFER: Parameter = Parameter {
    name: "Prefer",
    about: "Whether the response to a write contains the record. By default it does for PATCH, but not for PUT and POST.",
    form: ParameterType::OneOf(&["return=representation", "return=minimal"]),
};

pub(super) const IDEMPOTENCY_KEY: Parameter = text(
    "Idempotency-Key",
    "1 to 255 characters in quotes. A retry with the same key returns the first response and changes nothing.",
);

pub(super) const SEQUENCE: Parameter = number(
    "KV-Sequence",
    "Numbers the requests that reuse one Idempotency-Key, from 1. A higher number is a new request, and a lower one is rejected.",
);

pub(super) const TENANT: Parameter = text(
    "tenant",
    "The tenant's name. Required for ServiceAccount and OIDC tokens, which name none.",
);

pub(super) const MAX_BYTES: Parameter = number("max_bytes", "Maximum page size in bytes, up to 8388608.");

pub(super) const REVISION: Parameter = number(
    "revision",
    "To continue an export or a read of several keys: the revision of the first response. Fails if a remaining record has changed.",
);

pub(super) const READ_PARAMS: [Parameter; 3] = [CONSISTENCY, MAX_STALENESS, MIN_REVISION];
