//! The requests that a benchmark sends to kvfleet, etcd and Redis.

mod etcd;
mod keys;
mod kvfleet;
mod operation;
mod redis;
mod template;

pub use keys::{KeyPattern, parse_records};
pub use kvfleet::TenantAuth;
pub use operation::{BATCH_SIZE, KEY_BYTES, LARGE_BATCH_SIZE, Operation, VALUE_BYTES};
pub use redis::command as redis_command;
pub use template::{Protocol, Template};

#[cfg(test)]
mod tests {
    use fastrand::Rng;

    use super::{operation::BATCH_SIZE, *};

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
        let mut template = Template::kvfleet(Operation::Batches, &ACME, 1_000);
        let text = String::from_utf8(template.fill(950, &mut Rng::new()).to_vec()).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        assert!(head.ends_with(&format!("Content-Length: {}", body.len())), "{head}");
        let body: serde_json::Value = serde_json::from_str(body).unwrap();
        let puts = body["ops"].as_array().unwrap();
        let keys: std::collections::BTreeSet<String> = puts.iter().map(|put| put["key"].to_string()).collect();
        assert_eq!(keys.len(), BATCH_SIZE);
    }

    #[test]
    fn each_operation_uses_its_method_and_path() {
        for (operation, line, ends) in [
            (Operation::Pops, "POST /api/v1/tenants/acme/lists/l0000007 ", Some("\"head\"}")),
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
