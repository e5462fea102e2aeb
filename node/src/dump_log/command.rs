//! Prints the outline of a command as JSON, and decides what to hide.
//!
//! Text, bytes and 128-bit numbers are printed only if the name of their field is listed here. So a new field reveals at most its length.

use base64::{Engine, engine::general_purpose::STANDARD};
use kvfleet_node_state::state::{
    Command,
    accounts::format_id,
    codec::{Outline, fields::Message},
};
use serde::{Serialize, Serializer, ser::SerializeMap};

/// Fields whose text names or describes something, and is never a value or a secret.
const TEXT_FIELDS: &[&str] = &[
    "claim",
    "content_type",
    "created_by",
    "id",
    "issuer",
    "key",
    "keys",
    "log_level",
    "name",
    "namespace",
    "next",
    "notifications",
    "owner",
    "prefix",
    "subject",
    "tenant",
    "text",
    "trace_id",
    "uid",
    "user",
    "victims",
    "warning",
];
/// Fields that `--values` prints. Other bytes can hold hashes, as the account rows of a move do.
const VALUE_FIELDS: &[&str] = &["value", "values"];
const HIDDEN: &str = "(hidden)";
/// Larger numbers, such as the ids of members, are printed as strings, because `jq` would round them.
const MAX_EXACT_NUMBER: i128 = 1 << 53;

/// The JSON form of a command. Field names follow the REST API, and `op` names a variant.
pub(super) struct ReadableCommand {
    outline: Outline,
    show_values: bool,
}

impl ReadableCommand {
    /// Includes the values and the metadata of records only with `show_values`, so that a log can be shared without exposing tenant data.
    pub(super) fn new(command: &Command, show_values: bool) -> ReadableCommand {
        let outline = match command {
            // A filter finds the writes of every release at the same path.
            Command::Converted(command) => command.outline(),
            command => command.outline(),
        };
        ReadableCommand { outline, show_values }
    }
}

impl Serialize for ReadableCommand {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let root = Readable {
            field: "command",
            outline: &self.outline,
            show_values: self.show_values,
        };
        root.serialize(serializer)
    }
}

/// A part of a command, with the name of the innermost field that holds it.
#[derive(Clone, Copy)]
struct Readable<'a> {
    field: &'a str,
    outline: &'a Outline,
    show_values: bool,
}

impl Serialize for Readable<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.outline {
            Outline::Absent => serializer.serialize_none(),
            Outline::Flag(flag) => serializer.serialize_bool(*flag),
            Outline::Number(number) if number.abs() > MAX_EXACT_NUMBER => serializer.collect_str(number),
            Outline::Number(number) => serializer.serialize_i128(*number),
            Outline::Name(name) => serializer.serialize_str(&camel_case(name)),

            Outline::Text(text) if TEXT_FIELDS.contains(&self.field) => serializer.serialize_str(text),
            Outline::Text(text) if self.field == "metadata" && self.show_values => serializer.serialize_str(text),
            Outline::Bits(id) if matches!(self.field, "id" | "session") => serializer.serialize_str(&format_id(*id)),
            Outline::Bits(drift) if self.field == "drift" => serializer.collect_str(&format_args!("{drift:032x}")),
            Outline::Text(_) | Outline::Bits(_) | Outline::Bytes(_) | Outline::Opaque => serializer.serialize_str(HIDDEN),

            Outline::List(items) => serializer.collect_seq(items.iter().map(|outline| Readable { outline, ..*self })),
            Outline::Fields(fields) => self.put_fields(serializer.serialize_map(None)?, fields),
            Outline::Variant(name, fields) => {
                let mut object = serializer.serialize_map(None)?;
                object.serialize_entry("op", &camel_case(name))?;
                self.put_fields(object, fields)
            }
        }
    }
}

impl Readable<'_> {
    fn put_fields<M: SerializeMap>(&self, mut object: M, fields: &[(&str, Outline)]) -> Result<M::Ok, M::Error> {
        for &(field, ref outline) in fields {
            let part = Readable { field, outline, ..*self };
            match outline {
                Outline::Absent => {}
                Outline::List(items) if items.is_empty() => {}
                Outline::Bytes(bytes) => part.put_data(&mut object, bytes)?,
                Outline::Text(text) if !TEXT_FIELDS.contains(&field) => part.put_data(&mut object, text.as_bytes())?,
                _ => object.serialize_entry(&camel_case(field), &part)?,
            }
        }
        object.end()
    }

    /// Writes the length, such as `valueBytes`. If the data may be printed, `value` or `valueBase64` follows.
    fn put_data<M: SerializeMap>(&self, object: &mut M, data: &[u8]) -> Result<(), M::Error> {
        let name = camel_case(self.field);
        object.serialize_entry(&format!("{name}Bytes"), &data.len())?;

        let is_printed = self.show_values && VALUE_FIELDS.contains(&self.field);
        match std::str::from_utf8(data) {
            _ if !is_printed => Ok(()),
            Ok(text) => object.serialize_entry(&name, text),
            Err(_) => object.serialize_entry(&format!("{name}Base64"), &STANDARD.encode(data)),
        }
    }
}

/// Converts the name of a field or a variant, such as `trace_id` or `PutPaged`.
fn camel_case(name: &str) -> String {
    let mut converted = String::new();
    for word in name.split('_') {
        let mut letters = word.chars();
        let first = letters.next();
        if converted.is_empty() {
            converted.extend(first.map(|letter| letter.to_ascii_lowercase()));
        } else {
            converted.extend(first.map(|letter| letter.to_ascii_uppercase()));
        }
        converted.extend(letters);
    }
    converted
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use kvfleet_api::tenant::{TenantConfig, TenantRequest, Weight};
    use kvfleet_node_state::state::{
        TenantId,
        accounts::{Proof, samples as accounts},
        transfers::samples as transfers,
    };
    use serde_json::{Value, json};

    use super::*;

    fn printed(command: &Command) -> Value {
        serde_json::to_value(ReadableCommand::new(command, true)).unwrap()
    }

    #[test]
    fn account_commands_are_printed_without_hashes_and_salts() {
        let id = |number: u8| format!("00000000-0000-0000-0000-00000000000{number}");
        let reader = |prefix| json!({"admin": false, "rules": [{"scopes": ["read"], "prefix": prefix}]});
        let pair = json!({"access": HIDDEN, "refresh": HIDDEN, "issuedAt": 0, "salt": HIDDEN});
        let expected = [
            json!({"op": "createToken", "id": id(1), "name": "ci", "permissions": reader("t/"), "hash": HIDDEN,
                "createdBy": "grant:ops", "createdAtMs": 1, "expiresAtMs": 1}),
            json!({"op": "deleteToken", "id": id(1)}),
            json!({"op": "deleteAllTokens"}),
            json!({"op": "createUser", "id": id(2), "name": "ada", "permissions": reader("u/"), "password": HIDDEN, "createdAtMs": 1}),
            json!({"op": "updateUser", "name": "ada", "verified": HIDDEN, "password": HIDDEN, "permissions": reader("")}),
            json!({"op": "deleteUser", "name": "ada"}),
            json!({"op": "login", "user": "ada", "verified": HIDDEN, "session": id(3), "pair": pair, "expiresAtMs": 1}),
            json!({"op": "refresh", "user": "ada", "session": id(3), "presented": HIDDEN, "next": pair}),
            json!({"op": "logout", "user": "ada", "session": id(3)}),
        ];
        let actor = json!({"subject": "grant:ops", "traceId": "trace", "proof": {"op": "none"}});
        for ((_, change), expected) in accounts::every_change(0).into_iter().zip(expected) {
            assert_eq!(
                printed(&accounts::command(TenantId(1), Proof::None, change)),
                json!({"op": "account", "tenant": 1, "actor": actor, "change": expected})
            );
        }
    }

    #[test]
    fn loaded_records_are_printed_without_values() {
        let entries = [
            transfers::record("inline", "private", 1),
            transfers::record("separate", &"private".repeat(10_000), 2),
            transfers::list("list", vec!["private".to_owned()], 3),
        ];
        let load = printed(&transfers::load(TenantId(2), entries));
        let entries = load["command"]["entries"].as_array().unwrap();
        let keys: Vec<_> = entries.iter().map(|entry| &entry["key"]).collect();
        assert_eq!(keys, ["inline", "separate", "list"]);
        assert!(!load.to_string().contains("private"), "{load}");
    }

    #[test]
    fn tenant_is_printed_with_its_weight_and_options() {
        let mut request = TenantRequest::from(TenantConfig {
            uid: "u".to_owned(),
            owner: "n/t".to_owned(),
            generation: 1,
            cluster_generation: 1,
            credential_generation: 1,
            previous_credential_issued_at: None,
            limits: Default::default(),
        });
        request.weight = Weight::MAX;
        request.options.raised_value_size = true;

        let put = printed(&Command::put_tenant("acme".to_owned(), request));
        assert_eq!(put["weight"], 100);
        assert_eq!(put["options"], json!({"raisedValueSize": true, "leaderReads": false}));
    }

    #[test]
    fn unlisted_field_reveals_only_its_length() {
        let secret = || Outline::Bytes(Bytes::from_static(b"secret"));
        let outline = Outline::Fields(vec![
            ("new_bytes", secret()),
            ("new_text", Outline::Text("secret".to_owned())),
            ("new_bits", Outline::Bits(7)),
            ("new_rows", Outline::List(vec![secret()])),
        ]);
        let show_values = true;
        assert_eq!(
            json!(ReadableCommand { outline, show_values }),
            json!({"newBytesBytes": 6, "newTextBytes": 6, "newBits": HIDDEN, "newRows": [HIDDEN]})
        );
    }

    #[test]
    fn metadata_is_printed_only_with_values() {
        let shown = |show_values| {
            let outline = Outline::Fields(vec![("metadata", Outline::List(vec![Outline::Text("private".to_owned())]))]);
            json!(ReadableCommand { outline, show_values })
        };
        assert_eq!(shown(false), json!({"metadata": [HIDDEN]}));
        assert_eq!(shown(true), json!({"metadata": ["private"]}));
    }

    #[test]
    fn large_ids_are_printed_as_strings() {
        let spent = Command::SpendToken {
            token: 1 << 53,
            member: u64::MAX,
            expires_at_ms: 0,
        };
        assert_eq!(
            printed(&spent),
            json!({"op": "spendToken", "token": 1_u64 << 53, "member": "18446744073709551615", "expiresAtMs": 0})
        );
    }
}
