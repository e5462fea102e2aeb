//! The schemas and the example of a tenant's slow requests and hot keys.

use serde_json::{Value, json};

pub(super) fn schemas() -> Value {
    let text = |description: &str| json!({"type": "string", "description": description});
    let nullable = |description: &str| json!({"type": ["string", "null"], "description": description});
    let number = |description: &str| json!({"type": "integer", "format": "int64", "minimum": 0, "description": description});
    let list = |schema: &str| json!({"type": "array", "items": {"$ref": format!("#/components/schemas/{schema}")}});
    let object = |properties: Value| {
        let required: Vec<_> = properties.as_object().into_iter().flat_map(|fields| fields.keys()).collect();
        json!({"type": "object", "required": required, "properties": properties})
    };

    json!({
        "Activity": object(json!({
            "member": text("The responding member."),
            "slowThresholdUs": number("The duration from which a request counts as slow, in microseconds."),
            "slowRequests": list("SlowRequest"),
            "hotKeysDurationMs": number("The span of time that hotKeys covers."),
            "keyedRequests": number("The estimated requests with a key within that time."),
            "hotKeys": list("HotKey"),
        })),
        "SlowRequest": object(json!({
            "id": number("Increases with each entry of the tenant on this member."),
            "timeMs": number("The end of the request, in Unix milliseconds."),
            "operation": text("The method and route, or the Redis command."),
            "key": nullable("The first key or the prefix, cut after 256 bytes."),
            "caller": text("The credential's subject. Empty if the reader may not see it."),
            "address": nullable("The client's address."),
            "bytes": number("The bytes of the request and the response."),
            "totalUs": number("The duration without the upload of the body, in microseconds."),
            "waitUs": number("Time in queues, and for reads of other members or the disk."),
            "computeUs": number("CPU time, including a script's."),
            "commitUs": number("Time from the proposal until the write was applied."),
        })),
        "HotKey": object(json!({
            "key": text("The key, cut after 256 bytes."),
            "reads": number("The estimated number of reads."),
            "writes": number("The estimated number of writes."),
        })),
    })
}

pub(super) fn example() -> Value {
    json!({
        "member": "demo-0", "slowThresholdUs": 10_000,
        "slowRequests": [{
            "id": 7, "timeMs": 1_767_225_600_000_u64, "operation": "POST batch", "key": "orders/1001", "caller": "grant:web",
            "address": "10.244.1.7:41852", "bytes": 3_600_412, "totalUs": 84_000, "waitUs": 9_000, "computeUs": 21_000, "commitUs": 54_000,
        }],
        "hotKeysDurationMs": 45_000, "keyedRequests": 90_000,
        "hotKeys": [{"key": "config/flags", "reads": 81_000, "writes": 0}],
    })
}
