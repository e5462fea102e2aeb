//! Request templates for kvfleet's REST API.

use base64::{Engine, engine::general_purpose::STANDARD};

use super::{
    operation::{BATCH_SIZE, KEY_BYTES, LARGE_BATCH_SIZE, LIST_ELEMENTS, LISTS, Operation, VALUE_BYTES},
    template::{Request, Slot, StringTable, Template, batch_body, many_random_values, random_values},
};

const ELEMENT_BYTES: usize = 16;

/// Name and bearer token of the tenant that sends the requests.
#[derive(Clone, Copy, Debug)]
pub struct TenantAuth<'a> {
    pub name: &'a str,
    pub token: &'a str,
}

impl TenantAuth<'_> {
    /// Builds a single-record request with a slot for the key. If `value` is set, the body is a slot for the value.
    fn request(&self, line: (&str, &str, &str), content_type: &str, body: &str, value: bool) -> Request {
        let (method, collection, query) = line;
        let TenantAuth { name, token } = self;
        let path = format!("{method} /api/v1/tenants/{name}/{collection}/");
        let key = path.len()..path.len() + KEY_BYTES;
        let mut head = format!(
            "{path}{}{query} HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Bearer {token}\r\n",
            "k".repeat(KEY_BYTES)
        );
        if !body.is_empty() {
            head.push_str(&format!("Content-Type: {content_type}\r\nContent-Length: {}\r\n", body.len()));
        }
        head.push_str("\r\n");
        let value = value.then(|| head.len()..head.len() + body.len());
        Request {
            bytes: (head + body).into_bytes(),
            slots: vec![Slot { key, value }],
        }
    }

    /// Builds a POST with a JSON body.
    fn json(&self, collection: &str, body: &str) -> Request {
        self.request(("POST", collection, ""), "application/json", body, false)
    }

    fn batch(&self, width: usize, puts: usize) -> Request {
        let before_key = r#"{"op":"put","key":""#;
        let before_value = r#"","value_base64":""#;
        let (body, slots) = batch_body(r#"{"ops":["#, before_key, before_value, r#""}"#, "]}", (KEY_BYTES, width), puts);
        let TenantAuth { name, token } = self;
        let head = format!(
            "POST /api/v1/tenants/{name}/batch HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Bearer {token}\r\n\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n",
            body.len()
        );
        Request::new(head, &body, slots)
    }
}

impl Template {
    /// Builds a template for kvfleet's REST API.
    pub fn kvfleet(operation: Operation, tenant: &TenantAuth<'_>, keys: usize) -> Template {
        let octets = "application/octet-stream";
        let value = "v".repeat(VALUE_BYTES);
        let read = |query| tenant.request(("GET", "keys", query), "", "", false);
        let write = |query| tenant.request(("PUT", "keys", query), octets, &value, true);
        let mut values = StringTable::new(random_values());
        let requests = match operation {
            Operation::Gets => vec![read("")],
            Operation::Any => vec![read("?consistency=any")],
            Operation::Leader => vec![read("?consistency=leader")],
            Operation::Puts => vec![write("")],
            Operation::PutsEverywhere => vec![write("?ack=all")],
            Operation::Pops => vec![tenant.json("lists", r#"{"op":"pop","end":"head"}"#)],
            Operation::Batches => {
                values = StringTable::new(random_values().map(|value| STANDARD.encode(value).into_bytes()));
                vec![tenant.batch(values.width, BATCH_SIZE)]
            }
        };
        let min_body_len = match operation {
            Operation::Batches => BATCH_SIZE,
            _ if operation.is_write() => 0,
            _ => VALUE_BYTES,
        };
        Template::new(requests, operation.key_prefix(), keys, values, min_body_len)
    }

    /// Builds atomic batches of [`LARGE_BATCH_SIZE`] puts.
    pub fn large_batches(tenant: &TenantAuth<'_>) -> Template {
        let values = StringTable::new(many_random_values().map(|value| STANDARD.encode(value).into_bytes()));
        let requests = vec![tenant.batch(values.width, LARGE_BATCH_SIZE)];
        Template::new(requests, 'k', LARGE_BATCH_SIZE, values, LARGE_BATCH_SIZE)
    }

    /// Builds the pushes that create the lists for pops.
    pub fn list_setup(tenant: &TenantAuth<'_>) -> Template {
        let body = serde_json::json!({"op": "push", "values": vec!["e".repeat(ELEMENT_BYTES); LIST_ELEMENTS]});
        let requests = vec![tenant.json("lists", &body.to_string())];
        Template::new(requests, Operation::Pops.key_prefix(), LISTS, StringTable::new(random_values()), 0)
    }
}
