//! The `Impersonate-*` headers of a user. The kube crate can add them too, but rejects non-ASCII names, which kubectl sends.

use hyper::header::{HeaderName, HeaderValue};
use percent_encoding::percent_encode_byte;

use crate::connect::kubeconfig::{non_empty, schema::User};

/// The punctuation that a header's name may contain, except for `%`, which starts an escape.
const NAME_PUNCTUATION: &[u8] = b"!#$&'*+-.^_`|~";

/// Returns `None` if a value has a control character.
pub(super) fn headers(user: &User) -> Option<Vec<(HeaderName, HeaderValue)>> {
    let mut fields = Vec::new();
    fields.extend(non_empty(&user.as_user).map(|name| ("user".to_owned(), name)));
    fields.extend(non_empty(&user.as_uid).map(|uid| ("uid".to_owned(), uid)));
    fields.extend(user.as_groups.iter().map(|group| ("group".to_owned(), group.as_str())));
    for (key, values) in &user.as_extra {
        fields.extend(values.iter().map(|value| (format!("extra-{}", escape(key)), value.as_str())));
    }
    let header = |(suffix, value): (String, &str)| {
        let name = HeaderName::try_from(format!("impersonate-{suffix}")).ok()?;
        Some((name, HeaderValue::from_bytes(value.as_bytes()).ok()?))
    };
    fields.into_iter().map(header).collect()
}

fn escape(key: &str) -> String {
    let mut escaped = String::new();
    for byte in key.bytes() {
        if byte.is_ascii_alphanumeric() || NAME_PUNCTUATION.contains(&byte) {
            escaped.push(char::from(byte));
        } else {
            escaped.push_str(percent_encode_byte(byte));
        }
    }
    escaped
}
