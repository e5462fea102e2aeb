//! Classifies the errors of a store. The client exposes the status of a response only in its message.

use crate::error::{Reason, describe};

/// Servers differ in the status that they give to bad credentials.
const DENIALS: &[&str] = &[
    "AuthorizationHeaderMalformed",
    "ExpiredToken",
    "InvalidAuthenticationInfo",
    "InvalidToken",
    "UserNotFound",
    "Permission denied",
    "Read-only file system",
];
const FULL: &[&str] = &[
    "No space left",
    "uota exceeded",
    "QuotaExceeded",
    "quota is reached",
    "StorageFull",
    "507 Insufficient",
];
const STATUS_PREFIX: &str = "non-2xx status code: ";
/// Azure deletes through a batch request, which succeeds. Each deletion in it has a status and a sentence, but no error code.
const BATCH_FAILURE: &str = "Bulk delete request failed";
const BATCH_STATUS_PREFIX: &str = "(code: ";
/// Azure's immutability policies and legal holds, and Google's retention policies and holds.
const LOCKS: &[&str] = &[
    "BlobImmutable",
    "blob is immutable",
    "RetentionPolicyNotMet",
    "ObjectUnderActiveHold",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    Denied,
    /// The store protects the object from deletion.
    Locked,
    Full,
    NoBucket,
    /// The server's certificate is marked as a CA's, which is the default of `openssl req -x509`.
    CaAsServer,
    Certificate,
    /// Repeating the request cannot help. Holds the status.
    Rejected(u16),
    /// The server was reached, but failed or did not respond in time.
    Overloaded,
    Network,
}

impl Cause {
    pub(super) fn of(error: &object_store::Error) -> Self {
        let text = describe(error);
        let (text, status) = response(&text);
        let mentions = |words: &[&str]| words.iter().any(|word| text.contains(word));
        match (error, status) {
            _ if mentions(FULL) => Cause::Full,
            _ if mentions(LOCKS) => Cause::Locked,
            (object_store::Error::PermissionDenied { .. } | object_store::Error::Unauthenticated { .. }, _) | (_, Some(401 | 403)) => {
                Cause::Denied
            }
            _ if mentions(DENIALS) => Cause::Denied,
            _ if mentions(&["NoSuchBucket", "ContainerNotFound"]) => Cause::NoBucket,
            (object_store::Error::NotFound { .. }, _) => Cause::Rejected(404),
            (_, Some(408 | 429 | 500 | 502..)) => Cause::Overloaded,
            _ if mentions(&["RequestTimeout", "IncompleteBody", "OperationAborted"]) => Cause::Overloaded,
            (_, Some(status)) => Cause::Rejected(status),
            _ if mentions(&["redirect without LOCATION"]) => Cause::Rejected(301),
            _ if mentions(&["CaUsedAsEndEntity"]) => Cause::CaAsServer,
            _ if mentions(&["certificate"]) => Cause::Certificate,
            _ if mentions(&["timed out", "connection closed", "reset by peer", "body"]) && !mentions(&["(Connect)"]) => Cause::Overloaded,
            _ => Cause::Network,
        }
    }

    pub(super) fn reason(self) -> Reason {
        match self {
            Cause::Denied | Cause::Locked => Reason::AccessDenied,
            _ => Reason::RepositoryUnreachable,
        }
    }

    pub(super) fn bucket_remedy(self) -> &'static str {
        match self {
            Cause::Denied => "check the credentials, the region and the bucket's policy, which may require server-side encryption",
            Cause::Locked => "the object is locked: make --retention longer than the bucket's retention policy, or release the hold",
            Cause::Full => "the repository is full: enlarge it, or free space with `kvbackup prune --now` and a shorter --retention",
            Cause::NoBucket => "the bucket does not exist: create it, or correct its name",
            Cause::CaAsServer => {
                "the server's certificate is marked as a CA: create it again with `-addext basicConstraints=critical,CA:FALSE` and a \
                 subjectAltName, and put it into the CA bundle"
            }
            Cause::Certificate => "check the endpoint and its CA bundle (--s3-ca-file, or caBundle)",
            Cause::Rejected(_) => "check the endpoint, the region and the bucket's settings",
            Cause::Overloaded => "check the state of the service",
            Cause::Network => "check the endpoint, the region, the proxy and the network",
        }
    }

    pub(super) fn directory_remedy(self) -> &'static str {
        match self {
            Cause::Denied => {
                "check the directory's owner and mode; with SELinux, all pods that mount it need the same seLinuxOptions.level"
            }
            Cause::Full => self.bucket_remedy(),
            _ => "check the directory and its volume",
        }
    }
}

/// Returns the cause in an error's text, and the status. Omits the request's URL or key, which has names that users choose.
fn response(text: &str) -> (&str, Option<u16>) {
    let parse = |status: &str| status.get(..3)?.parse().ok();
    if text.contains(BATCH_FAILURE)
        && let Some((start, status)) = text.rsplit_once(BATCH_STATUS_PREFIX)
    {
        return (start.rsplit_once(": ").map_or(start, |(_, cause)| cause), parse(status));
    }
    let cause = text.split_once(" - ").map_or(text, |(_, cause)| cause);
    (cause, cause.split_once(STATUS_PREFIX).and_then(|(_, status)| parse(status)))
}

/// Shortens an error of the store. Of an error document only the code and message remain, because the rest may quote the request's
/// session token.
pub(super) fn summarize(cause: &str) -> String {
    let element = |name: &str| Some(cause.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    let summary = match element("Code") {
        Some(code) => format!("{code} ({})", element("Message").unwrap_or("no message").replace("&#34;", "\"")),
        // The client puts its URL, which may have a signature, before the cause.
        None => {
            let split = cause.split_once(" - HTTP error: ").or_else(|| cause.split_once(STATUS_PREFIX));
            split.map_or(cause, |(_, cause)| cause).to_owned()
        }
    };
    let letters = summary.chars().map(|letter| if letter.is_control() { ' ' } else { letter });
    letters.take(600).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_document_is_reduced_to_its_code_and_message() {
        let cause = "403: <Error><Code>SignatureDoesNotMatch</Code><Message>Check\nthe key</Message><CanonicalRequest>token</Cano";
        assert_eq!(summarize(cause), "SignatureDoesNotMatch (Check the key)");
    }
}
