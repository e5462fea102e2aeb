//! The calls of the data port, in one table: what routes are counted under, what `Allow` says, and what the OpenAPI document describes.

use crate::{error::Code, path};

/// One call.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    /// GET, PUT, …; a HEAD answers as its GET without the body.
    pub method: &'static str,
    /// Its path, a template of [`path`].
    pub path: &'static str,
    /// A name for generated clients.
    pub id: &'static str,
    /// What it does, in a line.
    pub summary: &'static str,
    /// What its query may say.
    pub query: &'static [Parameter],
    /// Which headers it obeys, beside those that every call does.
    pub headers: &'static [Parameter],
    /// What it takes.
    pub body: Body,
    /// What it answers when it succeeds.
    pub answers: &'static [Response],
    /// What it may be refused for, beside what every call may.
    pub errors: &'static [Code],
}

/// A member of a query, or a header.
#[derive(Clone, Copy, Debug)]
pub struct Parameter {
    /// As it is sent.
    pub name: &'static str,
    /// What it means, with its form and its default.
    pub about: &'static str,
    /// What values look like.
    pub form: ParameterType,
}

/// What a value looks like.
#[derive(Clone, Copy, Debug)]
pub enum ParameterType {
    /// Any text.
    Text,
    /// Any text, and the parameter may be given several times.
    Texts,
    /// A whole number from 0 on.
    Number,
    /// `true` or `false`.
    Flag,
    /// One of these.
    OneOf(&'static [&'static str]),
}

/// What a call takes.
#[derive(Clone, Copy, Debug)]
pub enum Body {
    /// Nothing.
    None,
    /// A value of any media type, as it is.
    Value,
    /// JSON of this schema.
    Json(&'static str),
    /// A patch: a value, a merge patch or a list of steps.
    Patch,
    /// A line of JSON for each record.
    Lines,
}

/// A successful answer.
#[derive(Clone, Copy, Debug)]
pub struct Response {
    /// The status.
    pub status: u16,
    /// When it comes.
    pub about: &'static str,
    /// What it carries.
    pub body: ResponseBody,
}

/// What an answer carries.
#[derive(Clone, Copy, Debug)]
pub enum ResponseBody {
    /// Nothing.
    Nothing,
    /// The value as it was written, or its envelope.
    Value,
    /// JSON of this schema.
    Json(&'static str),
    /// Markdown.
    Page,
    /// A page for a browser, or a part of it.
    Html,
    /// A line of JSON for each record.
    Lines,
}

const fn text(name: &'static str, about: &'static str) -> Parameter {
    Parameter {
        name,
        about,
        form: ParameterType::Text,
    }
}

const fn number(name: &'static str, about: &'static str) -> Parameter {
    Parameter {
        name,
        about,
        form: ParameterType::Number,
    }
}

const fn flag(name: &'static str, about: &'static str) -> Parameter {
    Parameter {
        name,
        about,
        form: ParameterType::Flag,
    }
}

const KEY_ENCODING: Parameter = Parameter {
    name: "key_encoding",
    about: "The key is base64url: for keys that a proxy would change.",
    form: ParameterType::OneOf(&["base64url"]),
};
const CONSISTENCY: Parameter = Parameter {
    name: "consistency",
    about: "How fresh the answer must be; linearizable unless said.",
    form: ParameterType::OneOf(&["linearizable", "leader", "bounded", "any"]),
};
const MAX_STALENESS: Parameter = text(
    "max_staleness",
    "With consistency=bounded: how old what the member has may be, as 500ms or 5s; 5s unless said.",
);
const MIN_REVISION: Parameter = number(
    "min_revision",
    "The answer must have this revision of the shard or a later one: that of a write of one's own, say.",
);
const TTL: Parameter = text(
    "ttl",
    "How long the record lives: seconds, or a duration such as 90s, 1.5h or 7d; 0 = it never expires.",
);
const EXPIRES_AT: Parameter = text(
    "expires_at",
    "When the record expires, RFC 3339 or Unix milliseconds; in place of ttl.",
);
const TIMESTAMP: Parameter = text(
    "timestamp",
    "When the write happened by the client's clock, RFC 3339 or Unix milliseconds (not seconds): refused if something later is there.",
);
const ACK: Parameter = Parameter {
    name: "ack",
    about: "When the write is answered: when a majority has it on disk, or when every voting member has applied it, too.",
    form: ParameterType::OneOf(&["quorum", "all"]),
};
const IF_MATCH: Parameter = text("If-Match", "The record must have one of these entity tags, or be there (*).");
const IF_NONE_MATCH: Parameter = text(
    "If-None-Match",
    "A read is 304, and a write 412, if the record has one of these entity tags, or is there (*).",
);
const IF_REVISION: Parameter = number(
    "KV-If-Revision",
    "The record must have this revision; 0 = it must be absent. For proxies that weaken entity tags.",
);
const KIND: Parameter = Parameter {
    name: "KV-Kind",
    about: "The kind of the value; unless said, by its media type.",
    form: ParameterType::OneOf(&["string", "json", "bytes", "counter", "list"]),
};

const METADATA: Parameter = text(
    "KV-Metadata",
    "Metadata as a JSON object of strings. It passes proxies that drop KV-Meta-* headers with _ or . in their names.",
);

const PREFER: Parameter = Parameter {
    name: "Prefer",
    about: "Whether a write answers with the record. PATCH does unless it is told not to, PUT and POST do not.",
    form: ParameterType::OneOf(&["return=representation", "return=minimal"]),
};

const IDEMPOTENCY_KEY: Parameter = text(
    "Idempotency-Key",
    "1 to 255 characters in quotes: sent again with the same key, the request gets the first answer and changes nothing.",
);

const MAX_BYTES: Parameter = number("max_bytes", "Bytes of a page: at most 8388608.");

const READ_PARAMS: [Parameter; 3] = [CONSISTENCY, MAX_STALENESS, MIN_REVISION];
const TOO_STALE: Code = Code::TooStale;
const QUOTA_ERRORS: [Code; 2] = [Code::StorageQuotaExceeded, Code::KeyCountExceeded];

/// What a write with a timestamp may be refused for.
const TIMESTAMP_ERRORS: [Code; 2] = [Code::StaleTimestamp, Code::TimestampInFuture];

/// What a batch or a transaction may be refused for: all that its operations may.
const BATCH_ERRORS: &[Code] = &[
    Code::InvalidKey,
    Code::InvalidTtl,
    Code::InvalidBody,
    QUOTA_ERRORS[0],
    QUOTA_ERRORS[1],
    Code::TenantReadOnly,
    Code::KeyNotFound,
    Code::KeyExists,
    TIMESTAMP_ERRORS[0],
    TIMESTAMP_ERRORS[1],
    Code::KindMismatch,
    Code::OutOfBounds,
    Code::PreconditionFailed,
    Code::ValueTooLarge,
    Code::BatchTooLarge,
    Code::UnsupportedMediaType,
    Code::IdempotencyMismatch,
    Code::InsufficientStorage,
    Code::NotYetSupported,
];

/// What any call may be refused for.
pub const COMMON_ERRORS: &[Code] = &[
    Code::InvalidParameter,
    Code::TokenMissing,
    Code::TokenInvalid,
    Code::TokenExpired,
    Code::TenantForbidden,
    Code::ScopeMissing,
    Code::TenantSuspended,
    Code::RequestTimeout,
    Code::RequestTooLarge,
    Code::RateLimited,
    Code::Internal,
    Code::NoLeader,
    Code::Draining,
    Code::Overloaded,
    Code::DeadlineExceeded,
];

/// All of them, in the order of the document.
pub const CALLS: &[Call] = &[
    Call {
        method: "GET",
        path: path::KEY,
        id: "getKey",
        summary: "Read a record: the value as it was written, or with view=item its envelope.",
        query: &[
            Parameter {
                name: "view",
                about: "The value alone, or the record with its revisions and times.",
                form: ParameterType::OneOf(&["value", "item"]),
            },
            READ_PARAMS[0],
            READ_PARAMS[1],
            READ_PARAMS[2],
            KEY_ENCODING,
        ],
        headers: &[IF_MATCH, IF_NONE_MATCH],
        body: Body::None,
        answers: &[
            Response {
                status: 200,
                about: "The record.",
                body: ResponseBody::Value,
            },
            Response {
                status: 304,
                about: "It still has the entity tag of If-None-Match.",
                body: ResponseBody::Nothing,
            },
        ],
        errors: &[Code::InvalidKey, Code::KeyNotFound, Code::PreconditionFailed, TOO_STALE],
    },
    Call {
        method: "PUT",
        path: path::KEY,
        id: "putKey",
        summary: "Write a record, whatever is there.",
        query: &[TTL, EXPIRES_AT, TIMESTAMP, ACK, KEY_ENCODING],
        headers: &[KIND, METADATA, IF_MATCH, IF_NONE_MATCH, IF_REVISION, PREFER],
        body: Body::Value,
        answers: &[
            Response {
                status: 200,
                about: "It took the place of another, and was preferred with the answer.",
                body: ResponseBody::Json("Item"),
            },
            Response {
                status: 201,
                about: "It was absent before. With Prefer: return=representation the body is the record, as with 200.",
                body: ResponseBody::Nothing,
            },
            Response {
                status: 204,
                about: "It took the place of another.",
                body: ResponseBody::Nothing,
            },
        ],
        errors: &[
            Code::InvalidKey,
            Code::InvalidTtl,
            Code::InvalidBody,
            QUOTA_ERRORS[0],
            QUOTA_ERRORS[1],
            Code::TenantReadOnly,
            Code::PreconditionFailed,
            TIMESTAMP_ERRORS[0],
            TIMESTAMP_ERRORS[1],
            Code::ValueTooLarge,
            Code::UnsupportedMediaType,
            Code::InsufficientStorage,
            Code::NotYetSupported,
        ],
    },
    Call {
        method: "PATCH",
        path: path::KEY,
        id: "patchKey",
        summary: "Change a record that is there: its value, its metadata, its end. A JSON value takes merge patches and JSON patches; \
                  a body of any other media type, also application/json, replaces the whole value.",
        query: &[TTL, EXPIRES_AT, TIMESTAMP, ACK, KEY_ENCODING],
        headers: &[KIND, METADATA, IF_MATCH, IF_REVISION, PREFER, IDEMPOTENCY_KEY],
        body: Body::Patch,
        answers: &[
            Response {
                status: 200,
                about: "The record as it is now.",
                body: ResponseBody::Json("Item"),
            },
            Response {
                status: 204,
                about: "It was changed, and was not preferred with the answer, or could not be read again in time.",
                body: ResponseBody::Nothing,
            },
        ],
        errors: &[
            Code::InvalidKey,
            Code::InvalidTtl,
            Code::InvalidBody,
            QUOTA_ERRORS[0],
            Code::TenantReadOnly,
            Code::KeyNotFound,
            Code::KindMismatch,
            Code::PreconditionFailed,
            TIMESTAMP_ERRORS[0],
            TIMESTAMP_ERRORS[1],
            Code::ValueTooLarge,
            Code::Conflict,
            Code::UnsupportedPatch,
            Code::IdempotencyMismatch,
            Code::InsufficientStorage,
            Code::NotYetSupported,
        ],
    },
    Call {
        method: "DELETE",
        path: path::KEY,
        id: "deleteKey",
        summary: "Delete a record; KV-Existed says whether it was there.",
        query: &[TIMESTAMP, ACK, KEY_ENCODING],
        headers: &[IF_MATCH, IF_REVISION],
        body: Body::None,
        answers: &[Response {
            status: 204,
            about: "It is absent now.",
            body: ResponseBody::Nothing,
        }],
        errors: &[
            Code::InvalidKey,
            Code::TenantReadOnly,
            Code::PreconditionFailed,
            TIMESTAMP_ERRORS[0],
            TIMESTAMP_ERRORS[1],
            Code::NotYetSupported,
        ],
    },
    Call {
        method: "GET",
        path: path::KEYS,
        id: "listKeys",
        summary: "A page of records in bytewise order of their keys; their number; or, with several key=, those records.",
        query: &[
            text("prefix", "Only keys that begin so."),
            text("start", "From this key on."),
            text("end", "Up to this key, without it."),
            text("start_after", "From behind this key on."),
            flag("reverse", "The last key first."),
            number("limit", "Records of a page: at most 1000."),
            MAX_BYTES,
            flag("keys_only", "Neither values nor metadata."),
            text(
                "delimiter",
                "Keys that have it after the prefix are shown as one member of prefixes, up to its first place.",
            ),
            flag(
                "count",
                "Only how many records there are. With a cursor it is a part: add up those of all answers.",
            ),
            text("cursor", "From where the page before ended."),
            Parameter {
                name: "key",
                about: "Given at least twice: the records of these keys, as of one moment. Goes with max_bytes, key_encoding, consistency.",
                form: ParameterType::Texts,
            },
            KEY_ENCODING,
            READ_PARAMS[0],
            READ_PARAMS[1],
            READ_PARAMS[2],
        ],
        headers: &[],
        body: Body::None,
        answers: &[Response {
            status: 200,
            about: "The page, or the count; with a cursor when there is more.",
            body: ResponseBody::Json("Listing"),
        }],
        // The last two: of one record, which one `key=` alone asks for.
        errors: &[
            Code::InvalidKey,
            Code::InvalidCursor,
            Code::BatchTooLarge,
            TOO_STALE,
            Code::KeyNotFound,
            Code::PreconditionFailed,
        ],
    },
    Call {
        method: "POST",
        path: path::KEYS,
        id: "createKey",
        summary: "Make a record from an envelope, where there is none.",
        query: &[TIMESTAMP, ACK],
        headers: &[PREFER, IDEMPOTENCY_KEY],
        body: Body::Json("Operation"),
        answers: &[Response {
            status: 201,
            about: "It was made; Location says where it is. With Prefer: return=representation the body is its envelope.",
            body: ResponseBody::Nothing,
        }],
        errors: &[
            Code::InvalidKey,
            Code::InvalidTtl,
            Code::InvalidBody,
            QUOTA_ERRORS[0],
            QUOTA_ERRORS[1],
            Code::TenantReadOnly,
            Code::KeyExists,
            TIMESTAMP_ERRORS[0],
            TIMESTAMP_ERRORS[1],
            Code::ValueTooLarge,
            Code::UnsupportedMediaType,
            Code::IdempotencyMismatch,
            Code::InsufficientStorage,
            Code::NotYetSupported,
        ],
    },
    Call {
        method: "POST",
        path: path::COUNTER,
        id: "addToCounter",
        summary: "Add to a counter; it is made where there is none.",
        query: &[TIMESTAMP, ACK, KEY_ENCODING],
        headers: &[IF_MATCH, IF_REVISION, IDEMPOTENCY_KEY],
        body: Body::Json("Add"),
        answers: &[Response {
            status: 200,
            about: "What the counter has now.",
            body: ResponseBody::Json("Done"),
        }],
        errors: &[
            Code::InvalidKey,
            Code::InvalidTtl,
            Code::InvalidBody,
            QUOTA_ERRORS[0],
            QUOTA_ERRORS[1],
            Code::TenantReadOnly,
            Code::KindMismatch,
            Code::OutOfBounds,
            Code::PreconditionFailed,
            TIMESTAMP_ERRORS[0],
            TIMESTAMP_ERRORS[1],
            Code::UnsupportedMediaType,
            Code::IdempotencyMismatch,
            Code::InsufficientStorage,
            Code::NotYetSupported,
        ],
    },
    Call {
        method: "POST",
        path: path::LIST,
        id: "changeList",
        summary: "Add elements to a list, at either end, or take some off; push makes the list where there is none.",
        query: &[TIMESTAMP, ACK, KEY_ENCODING],
        headers: &[IF_MATCH, IF_REVISION, IDEMPOTENCY_KEY],
        body: Body::Json("ListChange"),
        answers: &[
            Response {
                status: 200,
                about: "The list as it is now, without its elements: their number, and those that were taken off.",
                body: ResponseBody::Json("ChangedList"),
            },
            Response {
                status: 201,
                about: "The same of a list that was made.",
                body: ResponseBody::Json("ChangedList"),
            },
        ],
        errors: &[
            Code::InvalidKey,
            Code::InvalidTtl,
            Code::InvalidBody,
            QUOTA_ERRORS[0],
            QUOTA_ERRORS[1],
            Code::TenantReadOnly,
            Code::KeyNotFound,
            Code::KindMismatch,
            Code::PreconditionFailed,
            TIMESTAMP_ERRORS[0],
            TIMESTAMP_ERRORS[1],
            Code::ValueTooLarge,
            Code::BatchTooLarge,
            Code::UnsupportedMediaType,
            Code::IdempotencyMismatch,
            Code::InsufficientStorage,
            Code::NotYetSupported,
        ],
    },
    Call {
        method: "POST",
        path: path::BATCH,
        id: "batch",
        summary: "Do many operations in one write: all or none, or with \"atomic\": false each that can be done.",
        query: &[ACK],
        headers: &[IDEMPOTENCY_KEY],
        body: Body::Json("Batch"),
        answers: &[
            Response {
                status: 200,
                about: "All was done.",
                body: ResponseBody::Json("BatchAnswer"),
            },
            Response {
                status: 207,
                about: "Some was done; each result has its status.",
                body: ResponseBody::Json("BatchAnswer"),
            },
        ],
        errors: BATCH_ERRORS,
    },
    Call {
        method: "POST",
        path: path::BATCH_GET,
        id: "batchGet",
        summary: "Read many records by their keys, all as of one moment. Needs the scope read only.",
        query: &[MAX_BYTES, READ_PARAMS[0], READ_PARAMS[1], READ_PARAMS[2]],
        headers: &[],
        body: Body::Json("Keys"),
        answers: &[Response {
            status: 200,
            about: "Those that are there, in the order of the keys; left names the keys that the page had no room for.",
            body: ResponseBody::Json("Page"),
        }],
        errors: &[
            Code::InvalidKey,
            Code::InvalidBody,
            Code::BatchTooLarge,
            Code::UnsupportedMediaType,
            TOO_STALE,
        ],
    },
    Call {
        method: "POST",
        path: path::TRANSACTION,
        id: "transaction",
        summary: "Do one of two lists of operations as a whole, by what is there.",
        query: &[ACK],
        headers: &[IDEMPOTENCY_KEY],
        body: Body::Json("Transaction"),
        answers: &[Response {
            status: 200,
            about: "Which list was done, and what became of it.",
            body: ResponseBody::Json("TransactionAnswer"),
        }],
        errors: BATCH_ERRORS,
    },
    Call {
        method: "DELETE",
        path: path::KEYS,
        id: "deleteKeys",
        summary: "Delete all records whose keys begin with a prefix; with key= one record, as the call for it does.",
        query: &[
            text("prefix", "Only keys that begin so. Empty: all keys, which needs all=true."),
            flag("all", "Yes, delete every record of the tenant. Only with an empty prefix."),
            flag("dry_run", "Only count the records that would be deleted."),
            ACK,
            text("key", "In place of prefix: one record."),
            Parameter {
                about: "With key: as of the call for one record.",
                ..TIMESTAMP
            },
            KEY_ENCODING,
        ],
        headers: &[],
        body: Body::None,
        answers: &[
            Response {
                status: 200,
                about: "They are deleted; or, with dry_run, counted.",
                body: ResponseBody::Json("RangeDeleted"),
            },
            Response {
                status: 202,
                about: "They are absent from now on. There are more than 1000: their bytes and events follow, and progress says how many are left.",
                body: ResponseBody::Json("RangeDeleted"),
            },
            Response {
                status: 204,
                about: "With key: the record is absent now.",
                body: ResponseBody::Nothing,
            },
        ],
        errors: &[
            Code::InvalidKey,
            Code::TenantReadOnly,
            TIMESTAMP_ERRORS[0],
            TIMESTAMP_ERRORS[1],
            Code::NotYetSupported,
        ],
    },
    Call {
        method: "GET",
        path: path::DELETION,
        id: "getDeletion",
        summary: "What a range delete has left to remove; its records are absent already.",
        query: &READ_PARAMS,
        headers: &[],
        body: Body::None,
        answers: &[Response {
            status: 200,
            about: "How many records are left; 0 when it is finished.",
            body: ResponseBody::Json("RangeLeft"),
        }],
        errors: &[Code::RouteNotFound, TOO_STALE],
    },
    Call {
        method: "GET",
        path: path::CHANGES,
        id: "followChanges",
        summary: "Every change of the records, once and in order: as JSON as soon as there is one, or as a stream of lines or of server-sent events.",
        query: &[
            number("since", "Changes after this revision; unless said, those to come."),
            text(
                "since_time",
                "Changes from this moment on, RFC 3339 or Unix milliseconds; in place of since.",
            ),
            text("prefix", "Only of keys that begin so."),
            flag("initial", "A stream only: first every record as it is, then changes."),
            number("limit", "JSON only: changes of an answer, at most 1000."),
            number("max_bytes", "JSON only: bytes of an answer, at most 8388608."),
            text(
                "timeout",
                "JSON only: how long to wait for a change, at most as the KvCluster says (30s), and so long unless said.",
            ),
        ],
        headers: &[text(
            "Last-Event-ID",
            "Server-sent events only: the last revision that came; it wins over since.",
        )],
        body: Body::None,
        answers: &[Response {
            status: 200,
            about: "The changes, and the revision to go on from. With Accept: application/x-ndjson or text/event-stream, a stream of them.",
            body: ResponseBody::Json("Changes"),
        }],
        errors: &[Code::RevisionCompacted, Code::TooManyFeeds, TOO_STALE],
    },
    Call {
        method: "GET",
        path: path::EXPORT,
        id: "exportRecords",
        summary: "All records, a line of JSON each, in the order of their keys. The last line says whether that was all.",
        query: &[
            text("prefix", "Only keys that begin so."),
            text("start_after", "From behind this key on: where an export that broke off had come."),
            READ_PARAMS[0],
            READ_PARAMS[1],
            READ_PARAMS[2],
        ],
        headers: &[],
        body: Body::None,
        answers: &[Response {
            status: 200,
            about: "The records, as importRecords takes them.",
            body: ResponseBody::Lines,
        }],
        errors: &[TOO_STALE],
    },
    Call {
        method: "POST",
        path: path::IMPORT,
        id: "importRecords",
        summary: "Write records from lines of JSON, as an export has them.",
        query: &[Parameter {
            name: "on_conflict",
            about: "What is done about a key that is there: overwrite unless said.",
            form: ParameterType::OneOf(&["overwrite", "skip", "fail"]),
        }],
        headers: &[],
        body: Body::Lines,
        answers: &[Response {
            status: 200,
            about: "How many were written, and how many left out.",
            body: ResponseBody::Json("Imported"),
        }],
        errors: BATCH_ERRORS,
    },
    Call {
        method: "GET",
        path: path::USAGE,
        id: "getUsage",
        summary: "What the tenant uses, and its limits.",
        query: &READ_PARAMS,
        headers: &[],
        body: Body::None,
        answers: &[Response {
            status: 200,
            about: "The usage.",
            body: ResponseBody::Json("Usage"),
        }],
        errors: &[TOO_STALE],
    },
    Call {
        method: "GET",
        path: path::WHOAMI,
        id: "whoami",
        summary: "What the token is good for.",
        query: &[],
        headers: &[],
        body: Body::None,
        answers: &[Response {
            status: 200,
            about: "Cluster, tenant and scopes.",
            body: ResponseBody::Json("Whoami"),
        }],
        errors: &[],
    },
    Call {
        method: "GET",
        path: path::OPENAPI,
        id: "getOpenApi",
        summary: "This document. Needs no token.",
        query: &[],
        headers: &[],
        body: Body::None,
        answers: &[Response {
            status: 200,
            about: "OpenAPI 3.1.",
            body: ResponseBody::Json("Document"),
        }],
        errors: &[],
    },
    Call {
        method: "GET",
        path: path::ERROR,
        id: "getErrorPage",
        summary: "What an error code means, and what to do. Needs no token.",
        query: &[],
        headers: &[],
        body: Body::None,
        answers: &[Response {
            status: 200,
            about: "The page.",
            body: ResponseBody::Page,
        }],
        errors: &[Code::RouteNotFound],
    },
    Call {
        method: "GET",
        path: path::SWAGGER,
        id: "getSwagger",
        summary: "This document in a browser, to read and to try: index.html. Needs no token.",
        query: &[],
        headers: &[],
        body: Body::None,
        answers: &[Response {
            status: 200,
            about: "The page, or a file that it loads.",
            body: ResponseBody::Html,
        }],
        errors: &[Code::RouteNotFound],
    },
];

/// The value of `Allow` for a path: its methods, each GET with its HEAD.
pub fn allow(path: &str) -> String {
    let methods = CALLS.iter().filter(|call| call.path == path).map(|call| call.method);
    let with_head = methods.map(|method| if method == "GET" { "GET, HEAD" } else { method });
    with_head.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allow_lists_the_methods_of_a_path() {
        assert_eq!(allow(path::KEY), "GET, HEAD, PUT, PATCH, DELETE");
        assert_eq!(allow(path::BATCH), "POST");
    }

    #[test]
    fn operation_ids_are_unique() {
        let mut ids: Vec<_> = CALLS.iter().map(|call| call.id).collect();
        ids.sort_unstable();
        ids.dedup();
        assert_eq!(ids.len(), CALLS.len());
    }
}
