//! The table of the data port's endpoints. It defines the route labels of metrics, the `Allow` header and the OpenAPI document.

use crate::{error::Code, path};

/// One endpoint: a method on a path.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    /// The HTTP method. Every GET also serves HEAD, without the body.
    pub method: &'static str,
    /// A path template from [`path`].
    pub path: &'static str,
    /// The OpenAPI operation id, which generated clients use as a name.
    pub id: &'static str,
    /// A one-line description.
    pub summary: &'static str,
    /// The accepted query parameters.
    pub query: &'static [Parameter],
    /// The accepted headers, in addition to those that every endpoint accepts.
    pub headers: &'static [Parameter],
    /// The request body.
    pub body: Body,
    /// The successful responses.
    pub answers: &'static [Response],
    /// The possible errors, in addition to `COMMON_ERRORS`.
    pub errors: &'static [Code],
}

/// A query parameter or a header.
#[derive(Clone, Copy, Debug)]
pub struct Parameter {
    /// The name on the wire.
    pub name: &'static str,
    /// A description, including the format and the default.
    pub about: &'static str,
    /// The type of the value.
    pub form: ParameterType,
}

/// The type of a parameter's value.
#[derive(Clone, Copy, Debug)]
pub enum ParameterType {
    /// A string.
    Text,
    /// A string. The parameter may be repeated.
    Texts,
    /// A non-negative integer.
    Number,
    /// `true` or `false`.
    Flag,
    /// One of these strings.
    OneOf(&'static [&'static str]),
}

/// The type of a request body.
#[derive(Clone, Copy, Debug)]
pub enum Body {
    /// No body.
    None,
    /// A raw value of any media type.
    Value,
    /// JSON of this schema.
    Json(&'static str),
    /// A new value, a JSON merge patch or a JSON patch.
    Patch,
    /// NDJSON, one record per line.
    Lines,
}

/// A successful response.
#[derive(Clone, Copy, Debug)]
pub struct Response {
    /// The HTTP status.
    pub status: u16,
    /// A description of the case in which it is returned.
    pub about: &'static str,
    /// The response body.
    pub body: ResponseBody,
}

/// The type of a response body.
#[derive(Clone, Copy, Debug)]
pub enum ResponseBody {
    /// No body.
    Nothing,
    /// The value as it was written, or its envelope.
    Value,
    /// JSON of this schema.
    Json(&'static str),
    /// Markdown.
    Page,
    /// An HTML page, or a file that it loads.
    Html,
    /// NDJSON, one record per line.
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
    about: "The key is encoded in base64url. Use this for keys that a proxy would alter.",
    form: ParameterType::OneOf(&["base64url"]),
};
const CONSISTENCY: Parameter = Parameter {
    name: "consistency",
    about: "The consistency level of the read. Defaults to linearizable.",
    form: ParameterType::OneOf(&["linearizable", "leader", "bounded", "any"]),
};
const MAX_STALENESS: Parameter = text(
    "max_staleness",
    "With consistency=bounded: the maximum age of the member's data, such as 500ms or 5s. Defaults to 5s.",
);
const MIN_REVISION: Parameter = number(
    "min_revision",
    "The read must see this revision of the shard or a later one. Use it to read your own writes.",
);
const TTL: Parameter = text(
    "ttl",
    "The record's time to live: seconds, or a duration such as 90s, 1.5h or 7d. 0 means no expiry.",
);
const EXPIRES_AT: Parameter = text(
    "expires_at",
    "The record's expiry time, in RFC 3339 or Unix milliseconds. An alternative to ttl.",
);
const TIMESTAMP: Parameter = text(
    "timestamp",
    "The client's time of the write, in RFC 3339 or Unix milliseconds (not seconds). Rejected if the key has a later timestamp.",
);
const ACK: Parameter = Parameter {
    name: "ack",
    about: "Acknowledge the write once a majority has it on disk (quorum), or once every voter has also applied it (all).",
    form: ParameterType::OneOf(&["quorum", "all"]),
};
const IF_MATCH: Parameter = text("If-Match", "The record must have one of these entity tags, or exist (*).");
const IF_NONE_MATCH: Parameter = text(
    "If-None-Match",
    "A read returns 304 and a write 412 if the record has one of these entity tags, or exists (*).",
);
const IF_REVISION: Parameter = number(
    "KV-If-Revision",
    "The record must have this revision, or be absent if it is 0. For proxies that weaken entity tags.",
);
const KIND: Parameter = Parameter {
    name: "KV-Kind",
    about: "The kind of the value. By default it is derived from the media type.",
    form: ParameterType::OneOf(&["string", "json", "bytes", "counter", "list"]),
};

const METADATA: Parameter = text(
    "KV-Metadata",
    "Metadata as a JSON object of strings. It passes proxies that drop KV-Meta-* headers with _ or . in their names.",
);

const PREFER: Parameter = Parameter {
    name: "Prefer",
    about: "Whether the response to a write contains the record. By default it does for PATCH, but not for PUT and POST.",
    form: ParameterType::OneOf(&["return=representation", "return=minimal"]),
};

const IDEMPOTENCY_KEY: Parameter = text(
    "Idempotency-Key",
    "1 to 255 characters in quotes. A retry with the same key returns the first response and changes nothing.",
);

const MAX_BYTES: Parameter = number("max_bytes", "Maximum page size in bytes, up to 8388608.");

const READ_PARAMS: [Parameter; 3] = [CONSISTENCY, MAX_STALENESS, MIN_REVISION];
const TOO_STALE: Code = Code::TooStale;
const QUOTA_ERRORS: [Code; 2] = [Code::StorageQuotaExceeded, Code::KeyCountExceeded];

/// Errors of a write with a timestamp.
const TIMESTAMP_ERRORS: [Code; 2] = [Code::StaleTimestamp, Code::TimestampInFuture];

/// Errors of a batch or a transaction, including those of its operations.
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

/// Errors that any endpoint may return.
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

/// All endpoints, in the order of the OpenAPI document.
pub const CALLS: &[Call] = &[
    Call {
        method: "GET",
        path: path::KEY,
        id: "getKey",
        summary: "Read a record: its value as it was written, or its envelope with view=item.",
        query: &[
            Parameter {
                name: "view",
                about: "Return only the value, or the record with its revisions and times.",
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
                about: "The record still matches the entity tag in If-None-Match.",
                body: ResponseBody::Nothing,
            },
        ],
        errors: &[Code::InvalidKey, Code::KeyNotFound, Code::PreconditionFailed, TOO_STALE],
    },
    Call {
        method: "PUT",
        path: path::KEY,
        id: "putKey",
        summary: "Create or replace a record.",
        query: &[TTL, EXPIRES_AT, TIMESTAMP, ACK, KEY_ENCODING],
        headers: &[KIND, METADATA, IF_MATCH, IF_NONE_MATCH, IF_REVISION, PREFER],
        body: Body::Value,
        answers: &[
            Response {
                status: 200,
                about: "The record was replaced, and the request had Prefer: return=representation.",
                body: ResponseBody::Json("Item"),
            },
            Response {
                status: 201,
                about: "The record was created. With Prefer: return=representation, the body is the record, as with 200.",
                body: ResponseBody::Nothing,
            },
            Response {
                status: 204,
                about: "The record was replaced.",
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
        summary: "Update the value, metadata or expiry of an existing record. A JSON value accepts merge patches and JSON patches. A body of \
             any other media type, including application/json, replaces the whole value.",
        query: &[TTL, EXPIRES_AT, TIMESTAMP, ACK, KEY_ENCODING],
        headers: &[KIND, METADATA, IF_MATCH, IF_REVISION, PREFER, IDEMPOTENCY_KEY],
        body: Body::Patch,
        answers: &[
            Response {
                status: 200,
                about: "The updated record.",
                body: ResponseBody::Json("Item"),
            },
            Response {
                status: 204,
                about: "The record was updated. The request had Prefer: return=minimal, or the record could not be read back in time.",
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
        summary: "Delete a record. KV-Existed reports whether it existed.",
        query: &[TIMESTAMP, ACK, KEY_ENCODING],
        headers: &[IF_MATCH, IF_REVISION],
        body: Body::None,
        answers: &[Response {
            status: 204,
            about: "The record was deleted or did not exist.",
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
        summary: "List a page of records in bytewise key order, count them, or read the records named by several key parameters.",
        query: &[
            text("prefix", "Only keys with this prefix."),
            text("start", "The start of the key range, inclusive."),
            text("end", "The end of the key range, exclusive."),
            text("start_after", "Start after this key."),
            flag("reverse", "List in descending key order."),
            number("limit", "Maximum number of records in a page, up to 1000."),
            MAX_BYTES,
            flag("keys_only", "Omit values and metadata."),
            text(
                "delimiter",
                "Group keys that contain this after the prefix into prefixes, up to and including its first occurrence.",
            ),
            flag(
                "count",
                "Return only the number of records. If the response has a cursor, continue and add up the counts.",
            ),
            text("cursor", "The cursor of the previous page."),
            Parameter {
                name: "key",
                about: "If repeated: read these keys from one snapshot. Can be combined with max_bytes, key_encoding and consistency.",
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
            about: "The page or the count, with a cursor if there is more.",
            body: ResponseBody::Json("Listing"),
        }],
        // The last two apply when a single `key=` reads one record.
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
        summary: "Create a record from an envelope, if the key does not exist.",
        query: &[TIMESTAMP, ACK],
        headers: &[PREFER, IDEMPOTENCY_KEY],
        body: Body::Json("Operation"),
        answers: &[Response {
            status: 201,
            about: "The record was created, and Location has its URL. With Prefer: return=representation, the body is its envelope.",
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
        summary: "Add to a counter, creating it if it does not exist.",
        query: &[TIMESTAMP, ACK, KEY_ENCODING],
        headers: &[IF_MATCH, IF_REVISION, IDEMPOTENCY_KEY],
        body: Body::Json("Add"),
        answers: &[Response {
            status: 200,
            about: "The counter's new value.",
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
        summary: "Push or pop elements at either end of a list. A push creates the list if it does not exist.",
        query: &[TIMESTAMP, ACK, KEY_ENCODING],
        headers: &[IF_MATCH, IF_REVISION, IDEMPOTENCY_KEY],
        body: Body::Json("ListChange"),
        answers: &[
            Response {
                status: 200,
                about: "The updated list without its elements: its length, and the popped elements.",
                body: ResponseBody::Json("ChangedList"),
            },
            Response {
                status: 201,
                about: "The list was created. The body is the same as with 200.",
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
        summary: "Execute several operations in one write: all or none, or with \"atomic\": false each one that can succeed.",
        query: &[ACK],
        headers: &[IDEMPOTENCY_KEY],
        body: Body::Json("Batch"),
        answers: &[
            Response {
                status: 200,
                about: "All operations succeeded.",
                body: ResponseBody::Json("BatchAnswer"),
            },
            Response {
                status: 207,
                about: "Some operations succeeded. Each result has its own status.",
                body: ResponseBody::Json("BatchAnswer"),
            },
        ],
        errors: BATCH_ERRORS,
    },
    Call {
        method: "POST",
        path: path::BATCH_GET,
        id: "batchGet",
        summary: "Read several records by key from one snapshot. Needs only the read scope.",
        query: &[MAX_BYTES, READ_PARAMS[0], READ_PARAMS[1], READ_PARAMS[2]],
        headers: &[],
        body: Body::Json("Keys"),
        answers: &[Response {
            status: 200,
            about: "The records that exist, in the order of the keys. Keys that did not fit in the page are listed in left.",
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
        summary: "Evaluate conditions, and atomically execute one of two lists of operations.",
        query: &[ACK],
        headers: &[IDEMPOTENCY_KEY],
        body: Body::Json("Transaction"),
        answers: &[Response {
            status: 200,
            about: "The branch that was executed, and its results.",
            body: ResponseBody::Json("TransactionAnswer"),
        }],
        errors: BATCH_ERRORS,
    },
    Call {
        method: "DELETE",
        path: path::KEYS,
        id: "deleteKeys",
        summary: "Delete all records whose keys have a prefix. With key, delete one record like deleteKey.",
        query: &[
            text(
                "prefix",
                "Only keys with this prefix. An empty prefix matches all keys and requires all=true.",
            ),
            flag("all", "Confirms deleting every record of the tenant. Only with an empty prefix."),
            flag("dry_run", "Only count the records that would be deleted."),
            ACK,
            text("key", "Delete this one record. An alternative to prefix."),
            Parameter {
                about: "Only with key. The client's time of the deletion, as in deleteKey.",
                ..TIMESTAMP
            },
            KEY_ENCODING,
        ],
        headers: &[],
        body: Body::None,
        answers: &[
            Response {
                status: 200,
                about: "The records were deleted, or with dry_run counted.",
                body: ResponseBody::Json("RangeDeleted"),
            },
            Response {
                status: 202,
                about: "More than 1000 records were deleted. Their space is freed and their events are sent later; poll progress.",
                body: ResponseBody::Json("RangeDeleted"),
            },
            Response {
                status: 204,
                about: "With key: the record was deleted or did not exist.",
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
        summary: "Get the progress of a range delete. Its records are already invisible.",
        query: &READ_PARAMS,
        headers: &[],
        body: Body::None,
        answers: &[Response {
            status: 200,
            about: "The number of records left to remove, or 0 if the deletion is complete.",
            body: ResponseBody::Json("RangeLeft"),
        }],
        errors: &[Code::RouteNotFound, TOO_STALE],
    },
    Call {
        method: "GET",
        path: path::CHANGES,
        id: "followChanges",
        summary: "Follow every change exactly once and in order: as a JSON long poll, or as a stream of NDJSON or server-sent events.",
        query: &[
            number("since", "Return changes after this revision. Defaults to future changes only."),
            text(
                "since_time",
                "Return changes from this time on, in RFC 3339 or Unix milliseconds. An alternative to since.",
            ),
            text("prefix", "Only changes of keys with this prefix."),
            flag("initial", "Streams only: send all current records before the changes."),
            number("limit", "JSON only: maximum number of changes in a response, up to 1000."),
            number("max_bytes", "JSON only: maximum response size in bytes, up to 8388608."),
            text(
                "timeout",
                "JSON only: the time to wait for a change. The KvCluster sets the default and maximum (30s unless configured).",
            ),
        ],
        headers: &[text(
            "Last-Event-ID",
            "Server-sent events only: the last revision received. Takes precedence over since.",
        )],
        body: Body::None,
        answers: &[Response {
            status: 200,
            about: "The changes, and the revision to resume from. A stream with Accept: application/x-ndjson or text/event-stream.",
            body: ResponseBody::Json("Changes"),
        }],
        errors: &[Code::RevisionCompacted, Code::TooManyFeeds, TOO_STALE],
    },
    Call {
        method: "GET",
        path: path::EXPORT,
        id: "exportRecords",
        summary: "Export all records as NDJSON in key order. The last line reports whether the export is complete.",
        query: &[
            text("prefix", "Only keys with this prefix."),
            text("start_after", "Start after this key, to resume an interrupted export."),
            READ_PARAMS[0],
            READ_PARAMS[1],
            READ_PARAMS[2],
        ],
        headers: &[],
        body: Body::None,
        answers: &[Response {
            status: 200,
            about: "The records, in the format that importRecords accepts.",
            body: ResponseBody::Lines,
        }],
        errors: &[TOO_STALE],
    },
    Call {
        method: "POST",
        path: path::IMPORT,
        id: "importRecords",
        summary: "Import records from NDJSON in the format of an export.",
        query: &[Parameter {
            name: "on_conflict",
            about: "The action for a key that already exists. Defaults to overwrite.",
            form: ParameterType::OneOf(&["overwrite", "skip", "fail"]),
        }],
        headers: &[],
        body: Body::Lines,
        answers: &[Response {
            status: 200,
            about: "The numbers of imported and skipped records.",
            body: ResponseBody::Json("Imported"),
        }],
        errors: BATCH_ERRORS,
    },
    Call {
        method: "GET",
        path: path::USAGE,
        id: "getUsage",
        summary: "Get the tenant's usage and limits.",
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
        summary: "Get the token's cluster, tenant and scopes.",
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
        summary: "Get this OpenAPI document. Needs no token.",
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
        summary: "Get the explanation and the remedy for an error code. Needs no token.",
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
        summary: "Browse and try this API in Swagger UI, starting at index.html. Needs no token.",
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

/// Returns the `Allow` header for a path. GET implies HEAD.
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
