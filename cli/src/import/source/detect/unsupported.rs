//! Names the output of other stores that is not read, and gives a way to import the same data.

use serde_json::Value;

use crate::import::source::sample::{fields, find};

pub const ETCD: &str = "import the unchanged output of `etcdctl get \"\" --prefix -w json`";
pub const CONSUL: &str = "import the unchanged output of `consul kv export`";
pub const DYNAMODB: &str = "import the output of `aws dynamodb scan --table-name TABLE --output json`";
pub const REDIS: &str = "import the server's redis:// URL";
const S3_EXPORT: &str = "join the data files of a full export in DynamoDB JSON with `cat data/*.json.gz > table.json.gz`, and import that";
const REDIS_FILE: &str = "load it into a redis-server, and import that server's redis:// URL";
const REDIS_DUMP: &str = "a JSON dump of Redis";
const REDIS_TYPES: &[&str] = &["string", "list", "hash", "set", "zset", "stream"];
/// Other spellings, the types of modules, and the type of a key that vanished during the dump.
const OTHER_REDIS_TYPES: &[&str] = &["sortedset", "sorted_set", "json", "ReJSON-RL", "timeseries", "TSDB-TYPE", "none"];
const REDIS_FIELDS: &[&str] = &["db", "ttl", "pttl", "expireat", "expiration"];

/// Signatures, the name of the format, and the remedy. A signature lists paths that must all exist, and one signature must match.
const JSON_FORMATS: &[(&[&str], &str, &str)] = &[
    (
        &["header.cluster_id events", "result.header.cluster_id"],
        "a watch or another stream of etcd",
        ETCD,
    ),
    (
        &["header.cluster_id", "status.header.cluster_id"],
        "a response of etcd to another request than a get",
        ETCD,
    ),
    (&["key mod_revision", "key modRevision"], "a part of a response of etcd", ETCD),
    (
        &["action node.nodes", "action node.key", "action node.dir"],
        "a response of etcd's v2 API",
        "convert it with `jq -c '.node | recurse(.nodes[]?) | select(.dir | not) | {key, value, ttl}'`",
    ),
    (&["errorCode message index"], "an error of etcd's v2 API", "correct the request"),
    (&["Results.KV", "Errors.OpIndex", "KV.Verb"], "a Consul transaction", CONSUL),
    (
        &["key flags value"],
        "a Consul entry outside an array",
        "collect the entries with `jq -s .`",
    ),
    (
        &["manifestFilesS3Key", "dataFileS3Key"],
        "a manifest of a DynamoDB export",
        S3_EXPORT,
    ),
    (&["Metadata.WriteTimestampMicros"], "an incremental DynamoDB export", S3_EXPORT),
    (
        &["Records.dynamodb", "dynamodb.Keys", "NextShardIterator"],
        "a change log of DynamoDB Streams",
        DYNAMODB,
    ),
    (
        &[
            "Table.KeySchema",
            "TableDescription.KeySchema",
            "TableName KeySchema",
            "ExportDescription.ExportArn",
            "DataModel.KeyAttributes",
        ],
        "a description of a DynamoDB table or export",
        DYNAMODB,
    ),
    (&["UnprocessedItems"], "the response to a DynamoDB write", DYNAMODB),
    (
        &[
            "Parameters.Name Parameters.Type Parameters.Value",
            "Parameter.Name Parameter.Type Parameter.Value",
        ],
        "a response of AWS Parameter Store",
        "request it with --with-decryption, and convert it with `jq -c '.Parameter // .Parameters[] | {key: .Name, value: .Value}'`",
    ),
    (
        &["ARN SecretString"],
        "a response of AWS Secrets Manager",
        "convert it with `jq -c '{key: .Name, value: .SecretString}'`",
    ),
    (
        &["lease_duration renewable data"],
        "a response of Vault",
        "extract the keys with `jq .data.data`, or `jq .data` for KV version 1",
    ),
    (
        &["apiVersion kind data", "apiVersion kind binaryData", "apiVersion items.apiVersion"],
        "a Kubernetes object",
        "extract the keys of one ConfigMap with `jq .data`, or of one Secret with \
         `jq -c '.data | to_entries[] | {key, value_base64: .value}'`",
    ),
];

fn message(name: &str, remedy: &str) -> String {
    format!("this looks like {name}; {remedy}")
}

pub fn json(document: &Value) -> Option<String> {
    let matches = |signature: &&str| signature.split(' ').all(|path| find(document, path).is_some());
    if let Some((_, name, remedy)) = JSON_FORMATS.iter().find(|(signatures, ..)| signatures.iter().any(matches)) {
        return Some(message(name, remedy));
    }
    let starts_with = |path, prefix| {
        find(document, path)
            .and_then(Value::as_str)
            .is_some_and(|text| text.starts_with(prefix))
    };
    let values = || fields(document).map(|(_, value)| value);
    let has_keys = values().next().is_some() && find(document, "value").is_none();
    let mut texts = fields(document).flat_map(|(name, value)| [name.as_str(), value.as_str().unwrap_or_default()]);
    Some(if starts_with("message", "etcdserver: ") && matches(&"code") {
        message("an error of etcd's HTTP gateway", ETCD)
    } else if starts_with("__type", "com.amazon") {
        message("an error of an AWS service", DYNAMODB)
    } else if is_redis_entry(document) || (has_keys && values().all(is_redis_value)) {
        message(REDIS_DUMP, REDIS_FILE)
    } else if has_keys && values().all(Value::is_string) && texts.any(has_escaped_bytes) {
        message("the output of `redis-cli --quoted-json`, which writes bytes as \\xNN", REDIS)
    } else if document
        .as_array()
        .is_some_and(|all| !all.is_empty() && !all.iter().any(Value::is_object))
    {
        format!(
            "this array has no records such as {{\"key\":\"a\",\"value\":\"1\"}}. If it is from `redis-cli --json`, {REDIS}; \
             if it is from Consul's ?keys, {CONSUL}"
        )
    } else {
        return None;
    })
}

/// Recognizes one entry of a dump, for a file whose format was given or whose first value is too long for the detection.
pub fn redis_entry(json: &str) -> Option<String> {
    let entry = serde_json::from_str(json).ok()?;
    is_redis_entry(&entry).then(|| message(REDIS_DUMP, REDIS_FILE))
}

fn type_of(value: &Value) -> &str {
    find(value, "type").and_then(Value::as_str).unwrap_or_default()
}

fn has_redis_type(value: &Value) -> bool {
    let mut names = REDIS_TYPES.iter().chain(OTHER_REDIS_TYPES);
    names.any(|name| name.eq_ignore_ascii_case(type_of(value)))
}

fn has_any(value: &Value, names: &[&str]) -> bool {
    names.iter().any(|name| find(value, name).is_some())
}

/// An entry that names its key. Some tools name the field of the value after its type.
fn is_redis_entry(entry: &Value) -> bool {
    has_redis_type(entry) && has_any(entry, &["key"]) && (has_any(entry, &["value"]) || has_any(entry, REDIS_FIELDS))
}

/// The value of a key in one large object. Typed settings such as `{"type":"String","value":"a"}` are ordinary data.
fn is_redis_value(value: &Value) -> bool {
    has_any(value, &["value"]) && (REDIS_TYPES.contains(&type_of(value)) || (has_redis_type(value) && has_any(value, REDIS_FIELDS)))
}

/// One escape sequence alone may be a Windows path.
fn has_escaped_bytes(text: &str) -> bool {
    let is_escape = |bytes: &[u8]| {
        bytes
            .strip_prefix(b"\\x")
            .is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit))
    };
    text.as_bytes().windows(8).any(|pair| pair.chunks(4).all(is_escape))
}

/// Recognizes the formats that are not JSON.
pub fn text(head: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(head);
    let mut lines = text.trim_start().lines();
    let first = lines.next().unwrap_or_default();
    let second = lines.next().unwrap_or_default();
    let starts_with = |prefixes: &[&str]| prefixes.iter().any(|prefix| first.trim_start_matches("- ").starts_with(prefix));
    let is_number = |text: &str| text.parse::<u64>().is_ok();
    let (name, remedy) = match head {
        // The tags of the response's header and of its cluster id.
        [0x0A, _, 0x08, ..] => ("the output of `etcdctl -w protobuf`", ETCD),
        _ if starts_with(&["\"ClusterID\" : "]) => ("the output of `etcdctl -w fields`", ETCD),
        _ if starts_with(&["\\x"]) => ("the output of `etcdctl --hex`", ETCD),
        _ if starts_with(&["CreateIndex  "]) => ("the output of `consul kv get -detailed`", CONSUL),
        _ if starts_with(&["$ion_1_0", "{Item:{"]) => ("a DynamoDB export in Amazon Ion", S3_EXPORT),
        _ if starts_with(&["ConsumedCapacity:", "Count: ", "Items:", "Item:", "Responses:"]) && second.contains(':') => {
            ("YAML of the AWS CLI", DYNAMODB)
        }
        _ if first.starts_with("---") && ["Scan", "Query", "GetItem"].contains(&second.trim_matches(['|', ' '])) => {
            ("a table of the AWS CLI", DYNAMODB)
        }
        _ if first
            .trim_start_matches("None\t")
            .split_once('\t')
            .is_some_and(|(count, scanned)| is_number(count) && is_number(scanned))
            && !second.starts_with(|letter: char| letter.is_ascii_digit()) =>
        {
            ("the output of `aws dynamodb --output text`", DYNAMODB)
        }
        _ if (first.starts_with('*') && second.starts_with('$')) || starts_with(&["#TS:", "file appendonly"]) => {
            ("an append-only file of Redis, or input for `redis-cli --pipe`", REDIS_FILE)
        }
        _ if starts_with(&["SET ", "HSET ", "RPUSH ", "SELECT 0"]) => ("a list of Redis commands", REDIS_FILE),
        _ if starts_with(&["1) \"", "1# \"", "1~ \"", "(error) ", "error:\""]) => ("the output of redis-cli", REDIS),
        _ => return None,
    };
    Some(message(name, remedy))
}
