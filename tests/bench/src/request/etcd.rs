//! Request templates for etcd's gRPC service `etcdserverpb.KV`. The messages have only the fields that the benchmark sets.

use prost::Message;

use super::{
    operation::{BATCH_SIZE, Operation, VALUE_BYTES},
    template::{KEY_PLACEHOLDER, Protocol, Request, StringTable, Template, VALUE_PLACEHOLDER, random_values},
};

#[derive(Clone, PartialEq, Message)]
struct RangeRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bool, tag = "7")]
    serializable: bool,
}

#[derive(Clone, PartialEq, Message)]
struct PutRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct RequestOp {
    #[prost(message, optional, tag = "2")]
    request_put: Option<PutRequest>,
}

#[derive(Clone, PartialEq, Message)]
struct TxnRequest {
    #[prost(message, repeated, tag = "2")]
    success: Vec<RequestOp>,
}

impl Template {
    /// Builds a template of gRPC messages for etcd.
    pub fn etcd(operation: Operation, keys: usize) -> Template {
        let put = PutRequest {
            key: KEY_PLACEHOLDER.to_vec(),
            value: VALUE_PLACEHOLDER.to_vec(),
        };
        let (uri, message, min_body_len) = match operation {
            Operation::Batches => {
                let success = vec![RequestOp { request_put: Some(put) }; BATCH_SIZE];
                let txn = TxnRequest { success };
                ("http://127.0.0.1/etcdserverpb.KV/Txn", txn.encode_to_vec(), BATCH_SIZE)
            }
            _ if operation.is_write() => ("http://127.0.0.1/etcdserverpb.KV/Put", put.encode_to_vec(), 1),
            _ => {
                let range = RangeRequest {
                    key: put.key,
                    serializable: operation == Operation::Any,
                };
                ("http://127.0.0.1/etcdserverpb.KV/Range", range.encode_to_vec(), VALUE_BYTES)
            }
        };
        // gRPC prefixes a message with a compression flag and its length.
        let framed = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
        let requests = vec![Request::from_placeholders(framed)];
        Template::new(requests, 'k', keys, StringTable::new(random_values()), min_body_len).with_protocol(Protocol::Grpc { uri })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use fastrand::Rng;

    use super::*;

    fn filled(operation: Operation, key: usize) -> Vec<u8> {
        Template::etcd(operation, 1_000).fill(key, &mut Rng::new()).to_vec()
    }

    #[test]
    fn only_a_local_get_is_serializable() {
        assert_eq!(filled(Operation::Gets, 42), b"\0\0\0\0\x0a\x0a\x08k0000042");
        assert_eq!(filled(Operation::Any, 42), b"\0\0\0\0\x0c\x0a\x08k0000042\x38\x01");
    }

    #[test]
    fn put_has_the_key_and_a_random_value() {
        let put = filled(Operation::Puts, 42);
        let value = put.strip_prefix(b"\0\0\0\x01\x0d\x0a\x08k0000042\x12\x80\x02").unwrap();
        assert_eq!(value.len(), VALUE_BYTES);
        assert_ne!(value, VALUE_PLACEHOLDER);
    }

    #[test]
    fn batch_is_a_transaction_with_100_distinct_keys() {
        let txn = TxnRequest::decode(&filled(Operation::Batches, 950)[5..]).unwrap();
        let puts: Vec<PutRequest> = txn.success.into_iter().filter_map(|op| op.request_put).collect();
        assert_eq!(puts.iter().map(|put| &put.key).collect::<BTreeSet<_>>().len(), BATCH_SIZE);
        assert!(
            puts.iter()
                .all(|put| put.value.len() == VALUE_BYTES && put.value != VALUE_PLACEHOLDER)
        );
    }
}
