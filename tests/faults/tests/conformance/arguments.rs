//! Converts the arguments of a step to the client's types.

use std::{collections::BTreeMap, time::Duration};

use kvfleet_client::data::{
    Ack, Check, Consistency, End, ExportOptions, GetOptions, ListOptions, Operation, PageOptions, Patch, Permissions, PutOptions,
    ScanOptions, Value,
};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value as Json};

use crate::held::Held;

/// Arguments of a call. Each is removed when it is used, so that unsupported ones are detected.
pub struct StepArgs(pub Map<String, Json>);

impl StepArgs {
    pub fn take<T: DeserializeOwned>(&mut self, name: &str) -> Option<T> {
        let input = self.0.remove(name)?;
        Some(serde_json::from_value(input).unwrap_or_else(|error| panic!("{name}: {error}")))
    }

    pub fn key(&mut self) -> String {
        self.text("key")
    }

    pub fn text(&mut self, name: &str) -> String {
        self.take(name).unwrap_or_else(|| panic!("{name} is missing"))
    }

    pub fn permissions(&mut self) -> Option<Permissions> {
        let admin = self.take("admin");
        let rules = self.take("rules");
        (admin.is_some() || rules.is_some()).then(|| Permissions::new(admin.unwrap_or_default(), rules.unwrap_or_default()))
    }

    pub fn page(&mut self) -> PageOptions {
        let mut page = PageOptions::default();
        page.cursor = self.take("cursor");
        page.limit = self.take("limit");
        page
    }

    pub fn duration(&mut self, name: &str) -> Option<Duration> {
        self.take(name).map(Duration::from_secs_f64)
    }

    pub fn value(&mut self) -> Option<Value> {
        Some(match self.0.remove("value")? {
            Json::String(text) => text.into(),
            Json::Object(mut tagged) => match (tagged.remove("bytes"), tagged.remove("json")) {
                (Some(bytes), None) => serde_json::from_value::<Vec<u8>>(bytes).unwrap().into(),
                (None, Some(json)) => json.into(),
                _ => panic!("neither bytes nor json"),
            },
            other => panic!("{other} is not a value"),
        })
    }

    pub fn bytes(&mut self) -> Vec<u8> {
        match self.value().expect("a value") {
            Value::Text(text) => text.into(),
            Value::Bytes(bytes) => bytes.into(),
            Value::Json(_) => panic!("the call takes bytes"),
        }
    }

    pub fn ack(&mut self) -> Ack {
        match self.take::<String>("ack").as_deref() {
            None | Some("quorum") => Ack::Quorum,
            Some("all") => Ack::All,
            Some(other) => panic!("ack: {other}"),
        }
    }

    pub fn options(&mut self) -> PutOptions {
        PutOptions {
            ttl: self.duration("ttl"),
            content_type: self.take("content_type"),
            meta: self.take("meta").unwrap_or_default(),
            if_revision: self.take("if_revision"),
            timestamp: self.take("timestamp"),
            ack: self.ack(),
        }
    }

    pub fn read(&mut self) -> GetOptions {
        let bound = self.duration("max_staleness");
        GetOptions {
            consistency: match self.take::<String>("consistency").as_deref() {
                None | Some("linearizable") => Consistency::Linearizable,
                Some("leader") => Consistency::Leader,
                Some("any") => Consistency::Any,
                Some("bounded") => Consistency::Bounded(bound.expect("max_staleness")),
                Some(other) => panic!("consistency: {other}"),
            },
            min_revision: self.take("min_revision"),
        }
    }

    pub fn scan(&mut self) -> ScanOptions {
        ScanOptions {
            prefix: self.take("prefix"),
            start: self.take("start"),
            end: self.take("end"),
            start_after: self.take("start_after"),
            reverse: self.take("reverse").unwrap_or_default(),
            limit: self.take("limit"),
            max_bytes: self.take("max_bytes"),
            keys_only: self.take("keys_only").unwrap_or_default(),
            delimiter: self.take("delimiter"),
            cursor: self.take("cursor"),
            read: self.read(),
        }
    }

    pub fn export(&mut self) -> ExportOptions {
        ExportOptions {
            prefix: self.take("prefix"),
            start_after: self.take("start_after"),
            read: self.read(),
        }
    }

    pub fn end(&mut self) -> End {
        match self.take::<String>("end").as_deref() {
            None | Some("tail") => End::Tail,
            Some("head") => End::Head,
            Some(other) => panic!("end: {other}"),
        }
    }

    pub fn list(&mut self) -> ListOptions {
        ListOptions {
            end: self.end(),
            ttl: self.duration("ttl"),
            if_revision: self.take("if_revision"),
            timestamp: self.take("timestamp"),
            ack: self.ack(),
        }
    }

    pub fn patch(&mut self) -> Patch {
        let merge = self.0.remove("merge");
        let steps = self.0.remove("steps");
        match (merge, steps, self.0.contains_key("value")) {
            (None, None, false) => Patch::Keep,
            (None, None, true) => Patch::Value(self.bytes().into()),
            (Some(merge), None, false) => Patch::Merge(merge),
            (None, Some(steps), false) => Patch::Steps(steps),
            _ => panic!("a patch takes one of value, merge and steps"),
        }
    }

    pub fn operations(&mut self, name: &str) -> Vec<Operation> {
        let input: Vec<Map<String, Json>> = self.take(name).unwrap_or_default();
        input.into_iter().map(|input| StepArgs(input).operation()).collect()
    }

    pub fn operation(mut self) -> Operation {
        let key = self.key();
        let mut operation = match self.take::<String>("op").as_deref() {
            Some("put") => Operation::put(key, self.value().expect("a value")),
            Some("create") => Operation::create(key, self.value().expect("a value")),
            Some("update") => Operation::update(key),
            Some("delete") => Operation::delete(key),
            Some("add") => Operation::add(key, self.take("amount").expect("an amount")),
            Some("push") => Operation::push(key, self.end(), self.take::<Vec<String>>("values").expect("values")),
            Some("pop") => Operation::pop(key, self.end(), self.take("count").unwrap_or(1)),
            other => panic!("there is no operation {other:?}"),
        };
        if let Some(value) = self.value() {
            operation = operation.value(value);
        }
        if let Some(content_type) = self.take::<String>("content_type") {
            operation = operation.content_type(content_type);
        }
        for (name, text) in self.take::<BTreeMap<String, String>>("meta").into_iter().flatten() {
            operation = operation.meta(name, text);
        }
        if let Some(ttl) = self.duration("ttl") {
            operation = operation.ttl(ttl);
        }
        if let Some(timestamp) = self.take("timestamp") {
            operation = operation.timestamp(timestamp);
        }
        if let Some(min) = self.take("min") {
            operation = operation.min(min);
        }
        if let Some(max) = self.take("max") {
            operation = operation.max(max);
        }
        if let Some(revision) = self.take("if_revision") {
            operation = operation.if_revision(revision);
        }
        if self.take("if_exists").unwrap_or_default() {
            operation = operation.if_exists();
        }
        assert!(self.0.is_empty(), "an operation of the Rust client does not take {:?}", self.0);
        operation
    }

    pub fn checks(&mut self, held: &Held) -> Vec<Check> {
        let input: Vec<Map<String, Json>> = self.take("checks").unwrap_or_default();
        input.into_iter().map(|input| StepArgs(input).check(held)).collect()
    }

    fn check(mut self, held: &Held) -> Check {
        if let Some(key) = self.take::<String>("lock") {
            return held.guard(&key).condition();
        }
        match (self.key(), self.take("revision"), self.take("create_revision"), self.take("exists")) {
            (key, Some(revision), None, None) => Check::revision(key, revision),
            (key, None, Some(revision), None) => Check::create_revision(key, revision),
            (key, None, None, Some(true)) => Check::exists(key),
            (key, None, None, Some(false)) => Check::absent(key),
            other => panic!("no such check: {other:?}"),
        }
    }
}
