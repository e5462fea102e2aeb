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
        if operation.is_write() {
            return Template::redis_replicated(&[b"SET", KEY_PLACEHOLDER, VALUE_PLACEHOLDER], 1, keys);
        }
        let mut template = Template::redis_pipelines(&[&[b"GET", KEY_PLACEHOLDER]], 1, keys);
        template.min_body_len = VALUE_BYTES;
        template
    }

    /// Builds a pipeline of `commands` times `SET`.
    pub fn redis_sets(commands: usize, keys: usize) -> Template {
        Template::redis_pipelines(&[&[b"SET", KEY_PLACEHOLDER, VALUE_PLACEHOLDER]], commands, keys)
    }

    /// Builds one request for each item of `cycle`: a pipeline that repeats it `commands` times.
    pub fn redis_pipelines(cycle: &[&[&[u8]]], commands: usize, keys: usize) -> Template {
        let requests = cycle.iter().map(|words| command(words).repeat(commands));
        Template::resp(requests, keys).with_protocol(Protocol::Redis { commands })
    }

    /// Builds a pipeline that repeats a write `commands` times, and then waits once for one replica.
    pub fn redis_replicated(words: &[&[u8]], commands: usize, keys: usize) -> Template {
        let request = [command(words).repeat(commands), command(&[b"WAIT", b"1", WAIT_TIMEOUT_MS])].concat();
        Template::resp([request], keys).with_protocol(Protocol::RedisWait { commands })
    }

    fn resp(requests: impl IntoIterator<Item = Vec<u8>>, keys: usize) -> Template {
        let requests = requests.into_iter().map(Request::from_placeholders).collect();
        Template::new(requests, 'k', keys, StringTable::new(random_values()), 0)
    }
}

/// Encodes a command as an array of bulk strings.
pub fn command(words: &[&[u8]]) -> Vec<u8> {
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
