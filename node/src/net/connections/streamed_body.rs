//! Wraps a response body of unknown length. Its request counts as in flight until the last chunk has been passed to hyper.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use axum::body::Body;
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};

use super::activity::ConnectionActivity;

/// Reports the end of the response to `activity` when dropped.
pub(crate) struct StreamedBody {
    body: Body,
    activity: Arc<ConnectionActivity>,
}

impl StreamedBody {
    pub(crate) fn new(body: Body, activity: Arc<ConnectionActivity>) -> Self {
        StreamedBody { body, activity }
    }
}

impl Drop for StreamedBody {
    fn drop(&mut self) {
        self.activity.response_ready();
    }
}

impl hyper::body::Body for StreamedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
