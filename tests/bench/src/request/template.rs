//! Request templates, which are built once and then filled in place with each key and value.

use std::{ops::Range, sync::Arc};

use fastrand::Rng;

use super::{
    keys::KeyPattern,
    operation::{KEY_BYTES, VALUE_BYTES},
};

/// Enough distinct values that a system cannot gain from duplicates, and few enough to generate in advance.
const DISTINCT_VALUES: usize = 512;
pub const KEY_PLACEHOLDER: &[u8] = &[b'k'; KEY_BYTES];
pub const VALUE_PLACEHOLDER: &[u8] = &[b'v'; VALUE_BYTES];

/// The way in which a request is sent and its response is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// HTTP/1.1.
    Http,
    /// A unary call of the method at `uri`. The request is the length-prefixed message.
    Grpc { uri: &'static str },
    /// RESP, with a pipeline of this many commands.
    Redis { commands: usize },
    /// The same, followed by a `WAIT`.
    RedisWait { commands: usize },
}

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

/// Builds a JSON body with `puts` puts. `widths` are the encoded lengths of a key and of a value.
pub(super) fn batch_body(
    begin: &str,
    before_key: &str,
    before_value: &str,
    after: &str,
    end: &str,
    widths: (usize, usize),
    puts: usize,
) -> (String, Vec<Slot>) {
    let mut body = begin.to_owned();
    let mut slots = Vec::new();
    for number in 0..puts {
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

#[derive(Clone)]
enum Keys {
    Table(Arc<StringTable>),
    Computed { pattern: KeyPattern, records: usize },
}

/// Requests that are sent round-robin, with slots for keys and values.
#[derive(Clone)]
pub struct Template {
    requests: Vec<Request>,
    next: usize,
    keys: Keys,
    values: Arc<StringTable>,
    /// Minimum body length of a successful response.
    pub min_body_len: usize,
    pub protocol: Protocol,
    /// The password for `AUTH` on each new RESP connection.
    pub password: Option<String>,
    /// Makes each HTTP request idempotent, as the clients do.
    pub sequence: Option<Sequence>,
}

/// The `Idempotency-Key` and `KV-Sequence` of one client.
#[derive(Clone, Default)]
pub struct Sequence {
    /// Chosen at the first request, so that each copy of a template has its own.
    key: Option<u64>,
    last: u64,
    request: Vec<u8>,
}

impl Sequence {
    /// Returns `request` with the headers of the next number.
    fn add_to(&mut self, request: &[u8], rng: &mut Rng) -> &[u8] {
        let key = self.key.get_or_insert_with(|| rng.u64(..));
        self.last += 1;
        let headers = format!("Idempotency-Key: {key}\r\nKV-Sequence: {}\r\n", self.last);
        let (line, rest) = request.split_at(request.iter().position(|byte| *byte == b'\n').map_or(0, |end| end + 1));
        self.request = [line, headers.as_bytes(), rest].concat();
        &self.request
    }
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

    /// Makes a slot of each [`KEY_PLACEHOLDER`] in `bytes`, together with the next [`VALUE_PLACEHOLDER`], if there is one.
    pub(super) fn from_placeholders(bytes: Vec<u8>) -> Request {
        let find = |placeholder: &[u8], from: usize| {
            let mut windows = bytes.get(from..)?.windows(placeholder.len());
            let start = from + windows.position(|window| window == placeholder)?;
            Some(start..start + placeholder.len())
        };
        let keys = std::iter::successors(find(KEY_PLACEHOLDER, 0), |key| find(KEY_PLACEHOLDER, key.end));
        let slots = keys.map(|key| Slot {
            value: find(VALUE_PLACEHOLDER, key.end),
            key,
        });
        let slots = slots.collect();
        Request { bytes, slots }
    }
}

impl Template {
    pub(super) fn new(requests: Vec<Request>, letter: char, keys: usize, values: StringTable, min_body_len: usize) -> Template {
        Template {
            requests,
            next: 0,
            keys: Keys::Table(Arc::new(StringTable::new(key_names(letter, keys)))),
            values: Arc::new(values),
            min_body_len,
            protocol: Protocol::Http,
            password: None,
            sequence: None,
        }
    }

    pub(super) fn with_protocol(self, protocol: Protocol) -> Template {
        Template { protocol, ..self }
    }

    /// Replaces the keys with those of `pattern`, in a store of this many records.
    pub fn with_keys(self, pattern: KeyPattern, records: usize) -> Template {
        let keys = Keys::Computed { pattern, records };
        Template { keys, ..self }
    }

    pub fn with_password(mut self, password: &str) -> Template {
        self.password = Some(password.to_owned());
        self
    }

    pub fn keys(&self) -> usize {
        match &self.keys {
            Keys::Table(table) => table.len(),
            Keys::Computed { pattern, records } => pattern.requests(*records),
        }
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
                match &self.keys {
                    Keys::Table(table) => table.copy((key + number) % table.len().max(1), slot),
                    Keys::Computed { pattern, records } => slot.copy_from_slice(&pattern.key(*records, key, number, rng)),
                }
            }
            if let Some(slot) = slot.value.clone().and_then(|range| bytes.get_mut(range)) {
                self.values.copy(rng.usize(..self.values.len()), slot);
            }
        }
        match &mut self.sequence {
            Some(sequence) => sequence.add_to(bytes, rng),
            None => bytes,
        }
    }
}

/// Generates `k0000000`, `k0000001` and so on. Each kind of record has its own `letter`.
fn key_names(letter: char, count: usize) -> impl Iterator<Item = Vec<u8>> {
    (0..count).map(move |number| format!("{letter}{number:07}").into_bytes())
}

/// Generates so many values that even a large batch has few duplicates.
pub(super) fn many_random_values() -> impl Iterator<Item = Vec<u8>> {
    std::iter::repeat_with(random_values).take(64).flatten()
}

/// Generates incompressible values.
pub(super) fn random_values() -> impl Iterator<Item = Vec<u8>> {
    let mut rng = Rng::new();
    (0..DISTINCT_VALUES).map(move |_| std::iter::repeat_with(|| rng.u8(..)).take(VALUE_BYTES).collect())
}
