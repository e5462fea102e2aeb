//! Request templates for Redis, in its protocol RESP.

use super::{
    operation::{Operation, VALUE_BYTES},
    template::{KEY_PLACEHOLDER, Protocol, Request, StringTable, Template, VALUE_PLACEHOLDER, random_values},
};

/// Timeout of `WAIT` in milliseconds. After it, Redis replies with the number of replicas that have the write.
const WAIT_TIMEOUT_MS: &[u8] = b"5000";

impl Template {
    /// Builds a template for Redis. A put is a `SET` and a `WAIT` for one replica, pipelined in one write.
    pub fn redis(operation: Operation, keys: usize) -> Template {
        let (bytes, protocol, min_body_len) = if operation.is_write() {
            let set = command(&[b"SET", KEY_PLACEHOLDER, VALUE_PLACEHOLDER]);
            let wait = command(&[b"WAIT", b"1", WAIT_TIMEOUT_MS]);
            ([set, wait].concat(), Protocol::RedisPut, 0)
        } else {
            (command(&[b"GET", KEY_PLACEHOLDER]), Protocol::RedisGet, VALUE_BYTES)
        };
        let requests = vec![Request::from_placeholders(bytes)];
        Template::new(requests, 'k', keys, StringTable::new(random_values()), min_body_len).with_protocol(protocol)
    }
}

/// Encodes a command as an array of bulk strings.
fn command(words: &[&[u8]]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
    for word in words {
        bytes.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
        bytes.extend_from_slice(word);
        bytes.extend_from_slice(b"\r\n");
    }
    bytes
}

#[cfg(test)]
mod tests {
    use fastrand::Rng;

    use super::*;

    #[test]
    fn put_is_a_set_followed_by_a_wait_for_one_replica() {
        let put = Template::redis(Operation::Puts, 100).fill(42, &mut Rng::new()).to_vec();
        let value = put
            .strip_prefix(b"*3\r\n$3\r\nSET\r\n$8\r\nk0000042\r\n$256\r\n")
            .and_then(|rest| rest.strip_suffix(b"\r\n*3\r\n$4\r\nWAIT\r\n$1\r\n1\r\n$4\r\n5000\r\n"))
            .unwrap();
        assert_eq!(value.len(), VALUE_BYTES);
        assert_ne!(value, VALUE_PLACEHOLDER);
    }

    #[test]
    fn get_has_the_key() {
        let mut template = Template::redis(Operation::Any, 100);
        assert_eq!(template.fill(7, &mut Rng::new()), b"*2\r\n$3\r\nGET\r\n$8\r\nk0000007\r\n");
    }
}
