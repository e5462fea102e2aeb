//! Builds response header values in a buffer of the thread, which is reused once they have been sent.

use std::cell::RefCell;

use axum::http::HeaderValue;
use bytes::BytesMut;

/// Fits the values of a typical response. It is small, because a value that is still in use keeps its whole buffer in memory.
const BUFFER_BYTES: usize = 512;

thread_local! {
    static BUFFER: RefCell<BytesMut> = RefCell::new(BytesMut::new());
}

/// Joins `parts`. Returns `None` if they contain a control character.
pub(crate) fn try_concat(parts: &[&str]) -> Option<HeaderValue> {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    let bytes = BUFFER.with_borrow_mut(|buffer| {
        if !buffer.try_reclaim(length) {
            *buffer = BytesMut::with_capacity(length.max(BUFFER_BYTES));
        }
        parts.iter().for_each(|part| buffer.extend_from_slice(part.as_bytes()));
        buffer.split().freeze()
    });
    HeaderValue::from_maybe_shared(bytes).ok()
}

/// Joins `parts` that are known to be printable.
pub(crate) fn concat(parts: &[&str]) -> HeaderValue {
    try_concat(parts).unwrap_or(const { HeaderValue::from_static("") })
}

pub(crate) fn number(number: u64) -> HeaderValue {
    concat(&[itoa::Buffer::new().format(number)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_keep_their_bytes_while_the_buffer_is_reused() {
        let text = |length: usize| length.to_string().repeat(length);
        let all = (0..BUFFER_BYTES).map(|length| (length, concat(&["a", &text(length)])));
        let kept: Vec<_> = all.filter(|(length, _)| length % 7 == 0).collect();
        assert_eq!(try_concat(&["a", "\r\n"]), None);
        assert_eq!(number(u64::MAX), "18446744073709551615");
        for (length, value) in kept {
            assert_eq!(value, format!("a{}", text(length)));
        }
    }
}
