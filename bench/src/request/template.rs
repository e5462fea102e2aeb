//! Request templates, which are built once and then filled in place with each key and value.

use std::{ops::Range, sync::Arc};

use base64::{Engine, engine::general_purpose::STANDARD};
use fastrand::Rng;

use super::operation::{BATCH_SIZE, Operation, VALUE_BYTES};

/// Enough distinct values that a system cannot gain from duplicates, and few enough to generate in advance.
const DISTINCT_VALUES: usize = 512;

/// Byte strings of equal length, stored contiguously.
pub(super) struct StringTable {
    bytes: Vec<u8>,
    pub width: usize,
}

impl StringTable {
    pub(super) fn new(strings: impl Iterator<Item = Vec<u8>>) -> StringTable {
        let mut bytes = Vec::new();
        let mut width = 0;
        for string in strings {
            width = string.len();
            bytes.extend_from_slice(&string);
        }
        StringTable { bytes, width }
    }

    fn len(&self) -> usize {
        self.bytes.len() / self.width.max(1)
    }

    fn copy(&self, number: usize, into: &mut [u8]) {
        if let Some(string) = self.bytes.get(number * self.width..(number + 1) * self.width) {
            into.copy_from_slice(string);
        }
    }
}

/// Byte ranges of one record's key and value within a request.
#[derive(Clone)]
pub(super) struct Slot {
    pub key: Range<usize>,
    pub value: Option<Range<usize>>,
}

impl Slot {
    fn shifted(self, head: usize) -> Slot {
        let shift = |range: Range<usize>| head + range.start..head + range.end;
        Slot {
            key: shift(self.key),
            value: self.value.map(shift),
        }
    }
}

/// Builds a JSON body with [`BATCH_SIZE`] puts. `widths` are the encoded lengths of a key and of a value.
pub(super) fn batch_body(
    begin: &str,
    before_key: &str,
    before_value: &str,
    after: &str,
    end: &str,
    widths: (usize, usize),
) -> (String, Vec<Slot>) {
    let mut body = begin.to_owned();
    let mut slots = Vec::new();
    for number in 0..BATCH_SIZE {
        body.push_str(if number == 0 { "" } else { "," });
        body.push_str(before_key);
        let key = body.len()..body.len() + widths.0;
        body.push_str(&"k".repeat(widths.0));
        body.push_str(before_value);
        let value = Some(body.len()..body.len() + widths.1);
        body.push_str(&"v".repeat(widths.1));
        body.push_str(after);
        slots.push(Slot { key, value });
    }
    body.push_str(end);
    (body, slots)
}

/// Requests that are sent round-robin, with slots for keys and values.
#[derive(Clone)]
pub struct Template {
    requests: Vec<Request>,
    next: usize,
    keys: Arc<StringTable>,
    values: Arc<StringTable>,
    /// Minimum body length of a successful response.
    pub min_body_len: usize,
}

#[derive(Clone)]
pub(super) struct Request {
    pub bytes: Vec<u8>,
    pub slots: Vec<Slot>,
}

impl Request {
    /// Joins head and body. The given `slots` are relative to the body.
    pub(super) fn new(head: String, body: &str, slots: Vec<Slot>) -> Request {
        Request {
            slots: slots.into_iter().map(|slot| slot.shifted(head.len())).collect(),
            bytes: (head + body).into_bytes(),
        }
    }
}

impl Template {
    pub(super) fn new(requests: Vec<Request>, letter: char, keys: usize, values: StringTable, min_body_len: usize) -> Template {
        Template {
            requests,
            next: 0,
            keys: Arc::new(StringTable::new(key_names(letter, keys))),
            values: Arc::new(values),
            min_body_len,
        }
    }

    /// Builds a template for etcd's JSON gateway, which encodes keys and values in base64.
    pub fn etcd(operation: Operation, keys: usize) -> Template {
        let keys = StringTable::new(key_names('k', keys).map(|name| STANDARD.encode(name).into_bytes()));
        let values = StringTable::new(random_values().map(|value| STANDARD.encode(value).into_bytes()));
        let path = match operation {
            Operation::Batches => "txn",
            _ if operation.is_write() => "put",
            _ => "range",
        };
        let mut body = String::from("{\"key\":\"");
        let key = body.len()..body.len() + keys.width;
        body.push_str(&"k".repeat(keys.width));
        let mut value = None;
        match operation {
            Operation::Batches => {}
            _ if operation.is_write() => {
                body.push_str("\",\"value\":\"");
                value = Some(body.len()..body.len() + values.width);
                body.push_str(&"v".repeat(values.width));
                body.push_str("\"}");
            }
            Operation::Any => body.push_str("\",\"serializable\":true}"),
            _ => body.push_str("\"}"),
        }
        let mut slots = vec![Slot { key, value }];
        if operation == Operation::Batches {
            let (before_key, widths) = (r#"{"requestPut":{"key":""#, (keys.width, values.width));
            (body, slots) = batch_body(r#"{"success":["#, before_key, r#"","value":""#, r#""}}"#, "]}", widths);
        }
        let head = format!(
            "POST /v3/kv/{path} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n",
            body.len()
        );
        Template {
            requests: vec![Request::new(head, &body, slots)],
            next: 0,
            min_body_len: if operation.is_write() { 0 } else { values.width },
            keys: Arc::new(keys),
            values: Arc::new(values),
        }
    }

    /// Adds requests to the round-robin.
    pub(super) fn extend(&mut self, requests: impl Iterator<Item = Request>) {
        self.requests.extend(requests);
    }

    pub fn keys(&self) -> usize {
        self.keys.len()
    }

    /// Returns the next request, filled with `key` and a random value. A batch also uses the keys that follow `key`.
    pub fn fill(&mut self, key: usize, rng: &mut Rng) -> &[u8] {
        let next = self.next;
        self.next = (next + 1) % self.requests.len().max(1);
        let Some(Request { bytes, slots }) = self.requests.get_mut(next) else {
            return &[];
        };
        for (number, slot) in slots.iter().enumerate() {
            if let Some(slot) = bytes.get_mut(slot.key.clone()) {
                self.keys.copy((key + number) % self.keys.len().max(1), slot);
            }
            if let Some(slot) = slot.value.clone().and_then(|range| bytes.get_mut(range)) {
                self.values.copy(rng.usize(..self.values.len()), slot);
            }
        }
        bytes
    }
}

/// Generates `k0000000`, `k0000001` and so on. Each kind of record has its own `letter`.
fn key_names(letter: char, count: usize) -> impl Iterator<Item = Vec<u8>> {
    (0..count).map(move |number| format!("{letter}{number:07}").into_bytes())
}

/// Generates incompressible values.
pub(super) fn random_values() -> impl Iterator<Item = Vec<u8>> {
    let mut rng = Rng::new();
    (0..DISTINCT_VALUES).map(move |_| std::iter::repeat_with(|| rng.u8(..)).take(VALUE_BYTES).collect())
}
