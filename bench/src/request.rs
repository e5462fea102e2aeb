//! Request templates. A request is built once, and each use overwrites its key and value in place, which costs only two copies.

use std::{ops::Range, sync::Arc};

use base64::{Engine, engine::general_purpose::STANDARD};
use fastrand::Rng;

pub const VALUE_BYTES: usize = 256;
/// A key is one letter and seven digits.
pub const KEY_BYTES: usize = 8;
/// Number of puts per batch.
pub const BATCH_SIZE: usize = 100;
/// Enough distinct values that a system cannot gain from duplicates, and few enough to generate in advance.
const DISTINCT_VALUES: usize = 512;

mod kvfleet;
mod operation;

pub use kvfleet::{PUSH_BATCH, TenantAuth};
pub use operation::Operation;

/// Byte strings of equal length, stored contiguously.
struct StringTable {
    bytes: Vec<u8>,
    width: usize,
}

impl StringTable {
    fn new(strings: impl Iterator<Item = Vec<u8>>) -> StringTable {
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
struct Slot {
    key: Range<usize>,
    value: Option<Range<usize>>,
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
fn batch_body(begin: &str, before_key: &str, before_value: &str, after: &str, end: &str, widths: (usize, usize)) -> (String, Vec<Slot>) {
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
struct Request {
    bytes: Vec<u8>,
    slots: Vec<Slot>,
}

impl Request {
    /// Joins head and body. The given `slots` are relative to the body.
    fn new(head: String, body: &str, slots: Vec<Slot>) -> Request {
        Request {
            slots: slots.into_iter().map(|slot| slot.shifted(head.len())).collect(),
            bytes: (head + body).into_bytes(),
        }
    }
}

impl Template {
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
fn random_values() -> impl Iterator<Item = Vec<u8>> {
    let mut rng = Rng::new();
    (0..DISTINCT_VALUES).map(move |_| std::iter::repeat_with(|| rng.u8(..)).take(VALUE_BYTES).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACME: TenantAuth<'_> = TenantAuth { name: "acme", token: "T" };

    #[test]
    fn kvfleet_put_has_the_key_and_a_random_value() {
        let mut template = Template::kvfleet(Operation::Puts, &ACME, 100);
        let mut rng = Rng::new();
        let first = template.fill(7, &mut rng).to_vec();
        let text = String::from_utf8_lossy(&first);
        assert!(
            text.starts_with(
                "PUT /api/v1/tenants/acme/keys/k0000007 HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Bearer T\r\n\
                 Content-Type: application/octet-stream\r\nContent-Length: 256\r\n\r\n"
            ),
            "{text}"
        );
        let values: std::collections::BTreeSet<Vec<u8>> = (0..20)
            .map(|_| template.fill(7, &mut rng)[first.len() - VALUE_BYTES..].to_vec())
            .collect();
        assert!(values.len() > 5, "values differ");
    }

    #[test]
    fn batch_is_json_with_100_distinct_keys() {
        for (mut template, list) in [
            (Template::kvfleet(Operation::Batches, &ACME, 1_000), "/ops"),
            (Template::etcd(Operation::Batches, 1_000), "/success"),
        ] {
            let text = String::from_utf8(template.fill(950, &mut Rng::new()).to_vec()).unwrap();
            let (head, body) = text.split_once("\r\n\r\n").unwrap();
            assert!(head.ends_with(&format!("Content-Length: {}", body.len())), "{head}");
            let body: serde_json::Value = serde_json::from_str(body).unwrap();
            let puts = body.pointer(list).unwrap().as_array().unwrap();
            let keys: std::collections::BTreeSet<String> = puts
                .iter()
                .map(|put| put.pointer("/key").or(put.pointer("/requestPut/key")).unwrap().to_string())
                .collect();
            assert_eq!(keys.len(), BATCH_SIZE);
        }
    }

    #[test]
    fn etcd_request_is_json_with_base64() {
        for (operation, path, fields) in [
            (Operation::Puts, "put", 2),
            (Operation::Gets, "range", 1),
            (Operation::Any, "range", 2),
        ] {
            let mut template = Template::etcd(operation, 100);
            let text = String::from_utf8(template.fill(42, &mut Rng::new()).to_vec()).unwrap();
            let (head, body) = text.split_once("\r\n\r\n").unwrap();
            assert!(head.starts_with(&format!("POST /v3/kv/{path} HTTP/1.1\r\n")), "{head}");
            assert!(head.ends_with(&format!("Content-Length: {}", body.len())), "{head}");
            let body: serde_json::Map<String, serde_json::Value> = serde_json::from_str(body).unwrap();
            assert_eq!(body.len(), fields);
            assert_eq!(STANDARD.decode(body["key"].as_str().unwrap()).unwrap(), b"k0000042");
            if operation.is_write() {
                assert_eq!(STANDARD.decode(body["value"].as_str().unwrap()).unwrap().len(), VALUE_BYTES);
            }
        }
    }
    /// Alternating pushes and pops keep the list at its nominal length.
    #[test]
    fn list_requests_alternate_push_and_pop() {
        let mut template = Template::kvfleet(Operation::ListsOf1000, &ACME, 100);
        let mut body = || {
            let text = String::from_utf8(template.fill(3, &mut Rng::new()).to_vec()).unwrap();
            assert!(text.starts_with("POST /api/v1/tenants/acme/lists/m0000003 HTTP/1.1\r\n"), "{text}");
            let (head, body) = text.split_once("\r\n\r\n").unwrap();
            assert!(head.ends_with(&format!("Content-Length: {}", body.len())), "{head}");
            serde_json::from_str::<serde_json::Value>(body).unwrap()
        };
        let (first, second, third) = (body(), body(), body());
        assert_eq!((&first["op"], first["values"].as_array().map(Vec::len)), (&"push".into(), Some(1)));
        assert_eq!((&second["op"], &second["end"]), (&"pop".into(), &"head".into()));
        assert_eq!(third, first);
    }

    #[test]
    fn each_operation_uses_its_method_and_path() {
        for (operation, line, ends) in [
            (Operation::Updates, "PATCH /api/v1/tenants/acme/keys/k0000007 ", None),
            (
                Operation::Counts,
                "POST /api/v1/tenants/acme/counters/c0000007 ",
                Some("{\"add\":1}"),
            ),
            (Operation::Deletes, "DELETE /api/v1/tenants/acme/keys/k0000007 ", Some("\r\n\r\n")),
            (Operation::PutsEverywhere, "PUT /api/v1/tenants/acme/keys/k0000007?ack=all ", None),
            (
                Operation::Any,
                "GET /api/v1/tenants/acme/keys/k0000007?consistency=any ",
                Some("\r\n\r\n"),
            ),
        ] {
            let bytes = Template::kvfleet(operation, &ACME, 100).fill(7, &mut Rng::new()).to_vec();
            let text = String::from_utf8_lossy(&bytes);
            assert!(text.starts_with(line), "{text}");
            assert!(ends.is_none_or(|end| text.ends_with(end)), "{text}");
        }
    }
}
