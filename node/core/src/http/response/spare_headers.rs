//! Reuses the header map of a finished request for the thread's next response. hyper reuses that of a response for the next request.

use std::cell::Cell;

use axum::http::HeaderMap;

/// A map with a larger capacity is freed, because each connection would otherwise come to hold one.
const MAX_CAPACITY: usize = 24;

thread_local! {
    static SPARE: Cell<Option<HeaderMap>> = const { Cell::new(None) };
}

/// Returns an empty map.
pub(in crate::http) fn take() -> HeaderMap {
    SPARE.take().unwrap_or_default()
}

pub(in crate::http) fn recycle(mut headers: HeaderMap) {
    if headers.capacity() <= MAX_CAPACITY {
        headers.clear();
        SPARE.set(Some(headers));
    }
}
