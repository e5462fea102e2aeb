//! The trace id of a request: taken from `traceparent` (W3C Trace Context), or generated on demand.

use std::sync::OnceLock;

use axum::http::{HeaderMap, HeaderName, HeaderValue};

use crate::{protocol::trace_id, telemetry::otlp::SpanIds};

/// The id is generated at most once, and only if it is needed.
pub(in crate::http) struct TraceContext {
    id: OnceLock<String>,
    /// The caller's span, if the trace is sampled.
    pub(in crate::http) caller: Option<SpanIds>,
}

impl TraceContext {
    pub(in crate::http) fn from_headers(headers: &HeaderMap) -> Self {
        let cell = OnceLock::new();
        let parsed = headers
            .get(const { HeaderName::from_static("traceparent") })
            .and_then(|value| value.to_str().ok())
            .and_then(parse);
        let caller = parsed.and_then(|(id, parent)| {
            // Cannot fail: the cell is new.
            let _ = cell.set(id.to_owned());
            let span = trace_id::random_id();
            parent.map(|parent| SpanIds { parent, span })
        });
        TraceContext { id: cell, caller }
    }

    /// The trace id: 32 hexadecimal digits.
    pub(in crate::http) fn id(&self) -> &str {
        self.id.get_or_init(trace_id::new_trace_id)
    }

    /// The `traceparent` of the response: this trace, and the request's own span.
    pub(in crate::http) fn traceparent(&self) -> HeaderValue {
        let mut parent = String::with_capacity(55);
        parent.push_str("00-");
        match self.id.get() {
            Some(id) => parent.push_str(id),
            // Nothing has read the id, and nothing will after this, so it need not be stored.
            None => {
                trace_id::push_random_hex(&mut parent);
                trace_id::push_random_hex(&mut parent);
            }
        }
        match self.caller {
            Some(SpanIds { span, .. }) => parent.push_str(&format!("-{span:016x}-01")),
            None => {
                parent.push('-');
                trace_id::push_random_hex(&mut parent);
                parent.push_str("-00");
            }
        }
        HeaderValue::try_from(parent).unwrap_or(HeaderValue::from_static("00"))
    }
}

/// Parses a header of version 00, or of a later version that starts with the same fields. Returns the trace id and, if the trace is
/// sampled, the parent span id.
fn parse(header: &str) -> Option<(&str, Option<u64>)> {
    let mut fields = header.split('-');
    let version = fields.next()?;
    let trace = fields.next()?;
    let parent = fields.next()?;
    let flags = fields.next()?;
    let hex = |text: &str, length: usize| text.len() == length && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    let zero = |text: &str| text.bytes().all(|byte| byte == b'0');
    let well_formed = hex(version, 2) && version != "ff" && hex(trace, 32) && hex(parent, 16) && hex(flags, 2);
    let is_sampled = || u8::from_str_radix(flags, 16).is_ok_and(|flags| flags & 1 == 1);
    (well_formed && !zero(trace) && !zero(parent)).then(|| {
        let parent = if is_sampled() { u64::from_str_radix(parent, 16).ok() } else { None };
        (trace, parent)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_traceparent_is_ignored() {
        let trace = "4bf92f3577b34da6a3ce929d0e0e4736";
        let good = format!("00-{trace}-00f067aa0ba902b7-01");
        assert_eq!(parse(&good), Some((trace, Some(0x00f0_67aa_0ba9_02b7))));
        assert_eq!(parse(&good.replace("-01", "-02")), Some((trace, None)), "not sampled");
        for bad in [
            "",
            "00",
            "00-4bf92f-00f067aa0ba902b7-01",
            "ff-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01",
            "00-00000000000000000000000000000000-00f067aa0ba902b7-01",
            "00-4BF92F3577B34DA6A3CE929D0E0E4736-00f067aa0ba902b7-01",
        ] {
            assert_eq!(parse(bad), None, "{bad}");
        }
    }
}
