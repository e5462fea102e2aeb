//! Fuzz targets for the parsers of untrusted input on the data port (`crate::fuzzing`).

use axum::{
    body::Body,
    http::{HeaderMap, HeaderName, HeaderValue, Uri},
};
use bytes::Bytes;
use serde_json::{Value, value::RawValue};

use super::{
    body::RequestBody,
    canonical,
    coding::Coding,
    condition, cursor,
    decoder::{CHUNK_BYTES, Decoder},
    expiry, headers, key,
    kind::{self, DeclaredKind},
    lines::LineReader,
    metadata,
    operations::{BoundedList, RawAdd, RawCheck, RawListChange, RawOperation, import_line::ImportLine},
    patch::{Patch, PatchStep},
    prefer::PreferReturn,
    query::Query,
    trace::TraceContext,
};
use crate::{
    app::TenantMemory,
    http::route::{Resource, Route},
    limits::fair_share::SharePool,
    protocol::{json, problem::Failure, time},
    state::{Command, Condition, Operation, Proposal, ScanPosition, ScanRange, TenantId, Ttl, each_element},
};

pub(crate) const PARSERS: &[(&str, fn(&[u8]))] = &[
    ("head", head),
    ("cursor", cursor),
    ("operations", operations),
    ("patch", patch),
    ("value", value),
    ("compressed", compressed),
    ("lines", lines),
];

const NOW_MS: u64 = 1_800_000_000_000;

/// Input: the request target on the first line, and a header on each further line.
fn head(bytes: &[u8]) {
    let mut lines = bytes.split(|byte| *byte == b'\n');
    let Ok(target) = Uri::try_from(lines.next().unwrap_or_default()) else {
        return;
    };
    let headers: HeaderMap = lines.filter_map(header).collect();

    if let Some(key) = key_of(&target) {
        assert!(!key.is_empty() && !key.contains('\0'));
        let location = Uri::try_from(key::location("acme", &key).as_bytes()).unwrap();
        assert_eq!(key_of(&location).as_ref(), Some(&key), "{location} is another record");
    }

    if let Ok(mut query) = Query::parse(target.query()) {
        let _ = (query.number("limit"), query.flag("reverse"));
        match expiry::from_query(&mut query, || NOW_MS) {
            Ok(Ttl::Until(time_ms)) => assert!(time_ms > NOW_MS),
            Ok(Ttl::For(length)) => assert!(length >= 1_000),
            Ok(Ttl::At(_)) => panic!("only Redis commands set an expiry that may be in the past"),
            Ok(Ttl::Default | Ttl::Never) | Err(_) => {}
        }
        let _ = (key::parse_all(&mut query), query.finish());
    }

    if let Ok(sent) = metadata::from_headers(&headers) {
        let mut emitted = HeaderMap::new();
        metadata::to_headers(&sent, &mut emitted);
        assert_eq!(
            metadata::from_headers(&emitted).as_ref().ok(),
            Some(&sent),
            "metadata does not round-trip"
        );
        let exported = sent.iter().cloned().collect();
        assert_eq!(
            metadata::from_body(Some(exported), "").ok(),
            Some(sent),
            "an import rejects exported metadata"
        );
    }

    if let Ok(Condition::Revision(revision)) = condition::for_write(&headers).map(|conditions| conditions.single) {
        assert_ne!(revision, 0, "no record has revision 0");
    }
    let _ = condition::ReadConditions::parse(&headers).map(|conditions| conditions.evaluate(42));
    if let Ok(DeclaredKind {
        content_type: Some(text), ..
    }) = DeclaredKind::parse(&headers)
    {
        assert!(kind::is_media_type(&text), "an import rejects an exported media type");
    }

    let _ = (headers::check(&headers, &[], &[]), PreferReturn::parse(&headers));
    let _ = (Coding::for_request(&headers), Coding::for_response(&headers));
    assert_eq!(TraceContext::from_headers(&headers).traceparent().len(), 55);
}

fn header(line: &[u8]) -> Option<(HeaderName, HeaderValue)> {
    let colon = line.iter().position(|byte| *byte == b':')?;
    let name = HeaderName::from_bytes(&line[..colon]).ok()?;
    Some((name, HeaderValue::from_bytes(line[colon + 1..].trim_ascii()).ok()?))
}

/// The key of the single record that a request target names.
fn key_of(target: &Uri) -> Option<String> {
    let mut query = Query::parse(target.query()).ok()?;
    match Route::parse(target.path()).ok()?.resource {
        Resource::Key(raw) => key::parse(Some(raw), &mut query).ok(),
        Resource::Keys => key::parse(None, &mut query).ok(),
        _ => None,
    }
}

/// Input, one per line: a cursor, the tenant, prefix, start, end and delimiter (empty if unset), and the last key.
fn cursor(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    let mut lines = text.split('\n');
    let mut line = || lines.next().unwrap_or_default();
    let sent = line();
    let tenant = line();
    let mut optional = || Some(line().to_owned()).filter(|text| !text.is_empty());
    let range = ScanRange {
        prefix: optional(),
        start: optional(),
        end: optional(),
        delimiter: optional(),
        ..ScanRange::default()
    };
    if let Ok(position) = cursor::decode(tenant, &range, sent) {
        assert_eq!(
            cursor::encode(tenant, &range, &position),
            sent,
            "two cursors encode the same position"
        );
    }
    let position = ScanPosition::Key(line().to_owned());
    let encoded = cursor::encode(tenant, &range, &position);
    assert_eq!(cursor::decode(tenant, &range, &encoded).ok(), Some(position));
    assert!(
        cursor::decode(&format!("{tenant}x"), &range, &encoded).is_err(),
        "the cursor is accepted for another tenant"
    );
    let reversed = ScanRange { reverse: true, ..range };
    assert!(
        cursor::decode(tenant, &reversed, &encoded).is_err(),
        "the cursor is accepted for another scan"
    );
}

/// Input: the JSON body of any write request.
fn operations(bytes: &[u8]) {
    let body = Bytes::copy_from_slice(bytes);
    for form in canonical::forms(bytes) {
        assert!(serde_json::from_str::<&RawValue>(&form).is_ok(), "a canonical form is JSON");
    }
    if let Ok(list) = json::parse::<BoundedList<RawOperation<'_>>>(&body) {
        for sent in list.into_vec(1_000).into_iter().flatten() {
            check_round_trip(sent.into_operation(&body, "/ops/0", NOW_MS));
        }
    }
    if let Ok(sent) = json::parse::<ImportLine<'_>>(&body)
        && let Ok(false) = sent.is_end()
        && let Some(operation) = sent.into_operation(&body, NOW_MS).transpose()
    {
        check_round_trip(operation);
    }
    let key = || "k".to_owned();
    if let Ok(sent) = json::parse::<RawListChange<'_>>(&body) {
        check_round_trip(sent.into_operation(&body, key(), Condition::None, NOW_MS));
    }
    if let Ok(sent) = json::parse::<RawAdd<'_>>(&body) {
        check_round_trip(sent.into_operation(key(), Condition::None, NOW_MS));
    }
    let _ = json::parse::<RawCheck>(&body).map(|sent| sent.into_check("/if/0"));
}

/// Checks that a parsed operation survives the log encoding, so that every member applies the same one.
fn check_round_trip(operation: Result<Operation, Failure>) {
    if let Ok(operation) = operation {
        let proposal = Proposal {
            time_ms: NOW_MS,
            command: Command::single(TenantId(1), operation),
        };
        assert_eq!(Proposal::decode(&proposal.encode()).as_ref(), Ok(&proposal));
    }
}

/// Input: a JSON value, a NUL, and a patch.
fn patch(bytes: &[u8]) {
    let Some((value, patch)) = std::str::from_utf8(bytes).ok().and_then(|text| text.split_once('\0')) else {
        return;
    };
    if kind::check(kvfleet_api::record::Kind::Json, value.as_bytes()).is_err() {
        return;
    }
    let parsed = |text: &str| serde_json::from_str::<Value>(text).ok();
    if let Ok(steps) = json::parse::<Vec<PatchStep<'_>>>(patch.as_bytes())
        && let Ok(patched) = Patch::Json(steps).apply(value)
    {
        assert!(serde_json::from_str::<&RawValue>(&patched).is_ok(), "invalid JSON: {patched}");
    }
    if let Ok(merge) = json::parse::<&RawValue>(patch.as_bytes())
        && let Ok(patched) = Patch::Merge(merge).apply(value)
    {
        assert!(serde_json::from_str::<&RawValue>(&patched).is_ok(), "invalid JSON: {patched}");
        if let (Some(value), Some(patch)) = (parsed(value), parsed(patch)) {
            assert_eq!(parsed(&patched), Some(reference_merge(value, patch)), "RFC 7396");
        }
    }
}

/// The `MergePatch` algorithm of RFC 7396.
fn reference_merge(target: Value, patch: Value) -> Value {
    let Value::Object(patch) = patch else { return patch };
    let mut members = match target {
        Value::Object(members) => members,
        _ => serde_json::Map::new(),
    };
    for (name, change) in patch {
        let old = members.remove(&name).unwrap_or_default();
        if !change.is_null() {
            members.insert(name, reference_merge(old, change));
        }
    }
    members.into()
}

/// Input: a value of any kind, which is also parsed as a time.
fn value(bytes: &[u8]) {
    for kind in kind::valid_kinds(bytes) {
        if kind == kvfleet_api::record::Kind::List {
            let mut elements = Vec::new();
            each_element(bytes, |element| elements.push(element.to_owned())).unwrap();
            assert_eq!(serde_json::from_slice::<Vec<String>>(bytes).ok(), Some(elements));
        }
    }
    if let Ok(text) = std::str::from_utf8(bytes)
        && let Some(time_ms) = time::parse(text)
    {
        assert_eq!(time::parse(&time::format(time_ms)), Some(time_ms));
    }
}

/// Input: one byte that selects the coding, then a compressed body.
fn compressed(bytes: &[u8]) {
    let Some((coding, bytes)) = bytes.split_first() else { return };
    let coding = if coding % 2 == 0 { Coding::Gzip } else { Coding::Zstd };
    let mut decoder = Decoder::new(coding).unwrap();
    let mut input = Bytes::copy_from_slice(bytes);
    // Stop early, as a body's limit would: a few bytes may expand to gigabytes.
    for _ in 0..4 {
        match decoder.next(&mut input) {
            Ok(Some(chunk)) => assert!(chunk.len() <= CHUNK_BYTES && !chunk.is_empty()),
            Ok(None) => {
                let _ = decoder.finish();
                return;
            }
            Err(_) => return,
        }
    }
}

/// Input: one byte that selects the chunk size, then a body of lines.
fn lines(bytes: &[u8]) {
    const MAX_LINE_BYTES: u64 = 256;
    let Some((part, bytes)) = bytes.split_first() else { return };
    let parts: Vec<_> = bytes
        .chunks(usize::from(*part) + 1)
        .map(|part| Ok::<_, std::io::Error>(Bytes::copy_from_slice(part)))
        .collect();
    let mut transcoder = kvfleet_units::encoding::Transcoder::default();
    let start = transcoder.push(bytes);
    let Ok(end) = transcoder.finish() else { return };
    let Ok(start) = start else { return };
    let text = [start.as_ref(), end.as_slice()].concat();
    let mut body = RequestBody::new(Body::from_stream(futures::stream::iter(parts)), &HeaderMap::new());
    let memory = SharePool::new(1 << 30);
    let waiting = SharePool::new(10);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    runtime.block_on(async {
        let mut lines = LineReader::new(&mut body, TenantMemory::new(&memory, &waiting, TenantId(1)), MAX_LINE_BYTES).unwrap();
        let mut expected = text.split(|byte| *byte == b'\n').peekable();
        while let Ok(line) = lines.next(|| Failure::new(kvfleet_api::Code::ValueTooLarge, "")).await {
            let next = expected.next();
            let Some(line) = line else {
                assert!(next.is_none_or(<[u8]>::is_empty) && expected.peek().is_none(), "lines are missing");
                return;
            };
            assert_eq!(Some(line.as_ref()), next);
        }
        assert!(expected.any(|line| line.len() as u64 > MAX_LINE_BYTES), "no line is too long");
    });
}
