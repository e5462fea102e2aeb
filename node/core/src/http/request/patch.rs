//! JSON Merge Patch (RFC 7396) and JSON Patch (RFC 6902), applied to JSON text. Only the objects and arrays on the path to a change are
//! parsed, so everything else is preserved verbatim, including the digits of numbers.

use std::{
    borrow::{Borrow, Cow},
    hash::Hash,
};

use indexmap::IndexMap;
use serde::{Deserialize, Deserializer, de::Error as _};
use serde_json::value::RawValue;

use super::operations::present;
use crate::protocol::json::ObjectDeserializer;

/// Nesting limit of a patch. Each level is a stack frame.
const MAX_DEPTH: usize = kvfleet_api::record::rules::MAX_JSON_DEPTH;

/// Work budget of a patch, in addition to eight times the size of the value and the patch. One unit is a byte read or copied, or a member
/// visited.
const BASE_WORK: usize = 8 << 20;

/// Limit on parsed members and array items. Each takes up to 100 bytes of memory.
const MAX_NODES: usize = 1_000_000;

#[derive(Debug)]
pub(in crate::http) enum Patch<'p> {
    /// Members of the patch replace those of the value; `null` removes one.
    Merge(&'p RawValue),
    /// Steps that are applied in order, all or none.
    Json(Vec<PatchStep<'p>>),
}

/// One step of RFC 6902.
#[derive(Debug)]
pub(in crate::http) enum PatchStep<'p> {
    Add(String, &'p RawValue),
    Remove(String),
    Replace(String, &'p RawValue),
    Move { from: String, path: String },
    Copy { from: String, path: String },
    Test(String, &'p RawValue),
}

impl<'de: 'p, 'p> Deserialize<'de> for PatchStep<'p> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // The RFC requires unknown members to be ignored.
        #[derive(Deserialize)]
        struct RawStep<'p> {
            op: Cow<'p, str>,
            path: String,
            from: Option<String>,
            #[serde(borrow, default, deserialize_with = "present")]
            value: Option<&'p RawValue>,
        }

        let RawStep { op, path, from, value } = RawStep::deserialize(ObjectDeserializer(deserializer))?;
        let value = value.ok_or_else(|| D::Error::missing_field("value"));
        let from = from.ok_or_else(|| D::Error::missing_field("from"));
        Ok(match op.as_ref() {
            "add" => PatchStep::Add(path, value?),
            "remove" => PatchStep::Remove(path),
            "replace" => PatchStep::Replace(path, value?),
            "move" => PatchStep::Move { from: from?, path },
            "copy" => PatchStep::Copy { from: from?, path },
            "test" => PatchStep::Test(path, value?),
            other => {
                return Err(D::Error::unknown_variant(
                    other,
                    &["add", "remove", "replace", "move", "copy", "test"],
                ));
            }
        })
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(in crate::http) enum PatchError {
    /// The path does not exist, or its parent cannot contain it.
    PathNotFound(String),
    /// The path is invalid for any document: it is not a JSON pointer, is too long, or lies inside the value that is moved.
    InvalidPath(String),
    TestFailed(String),
    /// The patch exceeds [`MAX_DEPTH`].
    TooDeep,
    /// The patch exceeds its work budget ([`BASE_WORK`]) or [`MAX_NODES`].
    TooCostly,
    /// The value or the patch has a name with an unpaired surrogate.
    InvalidName,
}

/// The remaining budget of a patch.
struct Budget {
    work: usize,
    nodes: usize,
}

impl Budget {
    fn spend(&mut self, work: usize) -> Result<(), PatchError> {
        self.work = self.work.checked_sub(work).ok_or(PatchError::TooCostly)?;
        Ok(())
    }

    /// Charges the nodes that parsing has created.
    fn add_nodes(&mut self, count: usize) -> Result<(), PatchError> {
        self.nodes = self.nodes.checked_sub(count).ok_or(PatchError::TooCostly)?;
        Ok(())
    }
}

#[derive(PartialEq, Eq, Hash, Deserialize)]
#[serde(transparent)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

impl Borrow<str> for Name<'_> {
    fn borrow(&self) -> &str {
        &self.0
    }
}

type Members<'a, T> = IndexMap<Name<'a>, T>;

/// A JSON value that is parsed lazily, one level at a time.
enum Node<'a> {
    /// A removed member. If its name is added again, it keeps its position.
    Removed,
    Raw(Cow<'a, str>),
    Object(Box<Members<'a, Node<'a>>>),
    Array(Vec<Node<'a>>),
}

impl<'de: 'a, 'a> Deserialize<'de> for Node<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        <&RawValue>::deserialize(deserializer).map(Node::from_raw)
    }
}

impl Patch<'_> {
    /// Applies the patch to the JSON `text` and returns the result. A failed patch has no effect.
    pub(in crate::http) fn apply(&self, text: &str) -> Result<String, PatchError> {
        let mut budget = Budget {
            work: BASE_WORK + 8 * (text.len() + self.size()),
            nodes: MAX_NODES,
        };
        let mut node = Node::Raw(Cow::Borrowed(text.trim()));
        match self {
            Patch::Merge(patch) => node = merge(node, patch, 0, &mut budget)?,
            Patch::Json(steps) => {
                for step in steps {
                    step.apply(&mut node, &mut budget)?;
                }
            }
        }
        // Serializing costs no more than the parsing that has been charged.
        budget.work = usize::MAX;
        node.to_text(&mut budget)
    }

    /// Approximate size of the patch in bytes.
    fn size(&self) -> usize {
        match self {
            Patch::Merge(patch) => patch.get().len(),
            Patch::Json(steps) => steps.iter().map(PatchStep::size).sum(),
        }
    }
}

fn merge<'a>(mut target: Node<'a>, patch: &'a RawValue, depth: usize, budget: &mut Budget) -> Result<Node<'a>, PatchError> {
    if depth > MAX_DEPTH {
        return Err(PatchError::TooDeep);
    }
    if !patch.get().starts_with('{') {
        return Ok(Node::from_raw(patch));
    }
    budget.spend(patch.get().len())?;
    let changes: Members<'a, &'a RawValue> = serde_json::from_str(patch.get()).map_err(|_| PatchError::InvalidName)?;
    budget.add_nodes(changes.len())?;
    target.expand(budget)?;
    let mut object = match target {
        Node::Object(members) => members,
        Node::Removed | Node::Raw(_) | Node::Array(_) => Box::default(),
    };
    for (name, change) in changes {
        let slot = object.entry(name).or_insert(Node::Removed);
        let old = std::mem::replace(slot, Node::Removed);
        if change.get() != "null" {
            *slot = merge(old, change, depth + 1, budget)?;
        }
    }
    Ok(Node::Object(object))
}

impl<'p> PatchStep<'p> {
    fn size(&self) -> usize {
        match self {
            PatchStep::Add(path, value) | PatchStep::Replace(path, value) | PatchStep::Test(path, value) => path.len() + value.get().len(),
            PatchStep::Remove(path) | PatchStep::Move { path, .. } | PatchStep::Copy { path, .. } => path.len(),
        }
    }

    fn apply<'a>(&'a self, root: &mut Node<'a>, budget: &mut Budget) -> Result<(), PatchError>
    where
        'p: 'a,
    {
        match self {
            PatchStep::Add(path, value) => root.add(path, Node::from_raw(value), budget),
            PatchStep::Remove(path) => root.remove(path, budget).map(drop),
            PatchStep::Replace(path, value) => {
                *root.resolve(path, budget)? = Node::from_raw(value);
                Ok(())
            }
            PatchStep::Move { from, path } if from == path => root.resolve(path, budget).map(drop),
            PatchStep::Move { from, path } => {
                if path.strip_prefix(from.as_str()).is_some_and(|rest| rest.starts_with('/')) {
                    return Err(PatchError::InvalidPath(path.clone()));
                }
                let moved = root.remove(from, budget)?;
                if moved.height(budget)? + path.matches('/').count() > MAX_DEPTH {
                    return Err(PatchError::TooDeep);
                }
                root.add(path, moved, budget)
            }
            PatchStep::Copy { from, path } => {
                let copied = root.resolve(from, budget)?.to_text(budget)?;
                root.add(path, Node::Raw(Cow::Owned(copied)), budget)
            }
            PatchStep::Test(path, value) => {
                let actual = root.resolve(path, budget)?.to_text(budget)?;
                if is_equal(&actual, value.get(), 0, budget)? {
                    Ok(())
                } else {
                    Err(PatchError::TestFailed(path.clone()))
                }
            }
        }
    }
}

impl<'a> Node<'a> {
    fn from_raw(raw: &'a RawValue) -> Self {
        Node::Raw(Cow::Borrowed(raw.get()))
    }

    /// Parses one level of a raw object or array.
    fn expand(&mut self, budget: &mut Budget) -> Result<(), PatchError> {
        if let Node::Raw(text) = self
            && text.starts_with(['{', '['])
        {
            budget.spend(text.len())?;
            *self = match std::mem::take(text) {
                Cow::Borrowed(text) => Node::parse_level(text)?,
                Cow::Owned(text) => Node::parse_level(&text)?.into_owned(),
            };
            budget.add_nodes(self.child_count())?;
        }
        Ok(())
    }

    fn parse_level(text: &'a str) -> Result<Self, PatchError> {
        let node = if text.starts_with('{') {
            serde_json::from_str(text).map(Node::Object)
        } else {
            serde_json::from_str(text).map(Node::Array)
        };
        node.map_err(|_| PatchError::InvalidName)
    }

    /// Number of direct children, including removed ones.
    fn child_count(&self) -> usize {
        match self {
            Node::Removed | Node::Raw(_) => 0,
            Node::Object(members) => members.len(),
            Node::Array(items) => items.len(),
        }
    }

    fn into_owned<'b>(self) -> Node<'b> {
        match self {
            Node::Removed => Node::Removed,
            Node::Raw(text) => Node::Raw(Cow::Owned(text.into_owned())),
            Node::Object(members) => {
                let members = members.into_iter();
                let owned = members.map(|(Name(name), node)| (Name(Cow::Owned(name.into_owned())), node.into_owned()));
                Node::Object(Box::new(owned.collect()))
            }
            Node::Array(items) => Node::Array(items.into_iter().map(Node::into_owned).collect()),
        }
    }

    /// Number of parsed levels.
    fn height(&self, budget: &mut Budget) -> Result<usize, PatchError> {
        let mut max_height = |nodes: &mut dyn Iterator<Item = &Node<'a>>| {
            let mut max_height = 0;
            for node in nodes {
                budget.spend(1)?;
                max_height = max_height.max(node.height(budget)?);
            }
            Ok(1 + max_height)
        };
        match self {
            Node::Removed | Node::Raw(_) => Ok(0),
            Node::Object(members) => max_height(&mut members.values()),
            Node::Array(items) => max_height(&mut items.iter()),
        }
    }

    /// Resolves a JSON pointer.
    fn resolve(&mut self, path: &str, budget: &mut Budget) -> Result<&mut Node<'a>, PatchError> {
        let not_found = || PatchError::PathNotFound(path.to_owned());
        let mut node = self;
        for name in parse_pointer(path).ok_or_else(|| PatchError::InvalidPath(path.to_owned()))? {
            node.expand(budget)?;
            node = match node {
                Node::Object(members) => members.get_mut(name.as_str()),
                Node::Array(items) => parse_index(&name).and_then(|index| items.get_mut(index)),
                Node::Removed | Node::Raw(_) => None,
            }
            .filter(|node| !matches!(node, Node::Removed))
            .ok_or_else(not_found)?;
        }
        Ok(node)
    }

    /// Returns the container of a path's last segment, and that segment.
    fn parent(&mut self, path: &str, budget: &mut Budget) -> Result<(&mut Node<'a>, String), PatchError> {
        let parts = path.rsplit_once('/').zip(parse_pointer(path).and_then(|mut names| names.pop()));
        let ((before, _), name) = parts.ok_or_else(|| PatchError::InvalidPath(path.to_owned()))?;
        let parent = self.resolve(before, budget)?;
        parent.expand(budget)?;
        Ok((parent, name))
    }

    fn add(&mut self, path: &str, value: Node<'a>, budget: &mut Budget) -> Result<(), PatchError> {
        if path.is_empty() {
            *self = value;
            return Ok(());
        }
        let not_found = || PatchError::PathNotFound(path.to_owned());
        match self.parent(path, budget)? {
            (Node::Object(members), name) => {
                members.insert(Name(Cow::Owned(name)), value);
            }
            (Node::Array(items), name) => {
                let position = if name == "-" { Some(items.len()) } else { parse_index(&name) };
                let position = position.filter(|position| *position <= items.len()).ok_or_else(not_found)?;
                budget.spend(items.len() - position)?;
                items.insert(position, value);
            }
            (Node::Removed | Node::Raw(_), _) => return Err(not_found()),
        }
        Ok(())
    }

    fn remove(&mut self, path: &str, budget: &mut Budget) -> Result<Node<'a>, PatchError> {
        let not_found = || PatchError::PathNotFound(path.to_owned());
        let removed = match self.parent(path, budget)? {
            (Node::Object(members), name) => {
                let member = members.get_mut(name.as_str()).ok_or_else(not_found)?;
                std::mem::replace(member, Node::Removed)
            }
            (Node::Array(items), name) => {
                let position = parse_index(&name)
                    .filter(|position| *position < items.len())
                    .ok_or_else(not_found)?;
                budget.spend(items.len() - position)?;
                items.remove(position)
            }
            (Node::Removed | Node::Raw(_), _) => Node::Removed,
        };
        match removed {
            Node::Removed => Err(not_found()),
            removed => Ok(removed),
        }
    }

    fn to_text(&self, budget: &mut Budget) -> Result<String, PatchError> {
        let mut json = String::new();
        self.write(&mut json, budget)?;
        Ok(json)
    }

    fn write(&self, json: &mut String, budget: &mut Budget) -> Result<(), PatchError> {
        budget.spend(self.child_count())?;
        match self {
            Node::Removed => {}
            Node::Raw(text) => {
                budget.spend(text.len())?;
                json.push_str(text);
            }
            Node::Object(members) => {
                json.push('{');
                let present = members.iter().filter(|(_, node)| !matches!(node, Node::Removed));
                for (position, (Name(name), node)) in present.enumerate() {
                    if position > 0 {
                        json.push(',');
                    }
                    json.push_str(&serde_json::Value::from(name.as_ref()).to_string());
                    json.push(':');
                    node.write(json, budget)?;
                }
                json.push('}');
            }
            Node::Array(items) => {
                json.push('[');
                for (position, node) in items.iter().enumerate() {
                    if position > 0 {
                        json.push(',');
                    }
                    node.write(json, budget)?;
                }
                json.push(']');
            }
        }
        Ok(())
    }
}

/// Compares as RFC 6902 specifies: objects regardless of member order, numbers by value.
fn is_equal(one: &str, other: &str, depth: usize, budget: &mut Budget) -> Result<bool, PatchError> {
    if one == other {
        return Ok(true);
    }
    if depth > MAX_DEPTH {
        return Err(PatchError::TooDeep);
    }
    budget.spend(one.len() + other.len())?;

    let kind = |text: &str| text.bytes().next();
    match (kind(one), kind(other)) {
        (Some(b'{'), Some(b'{')) => {
            let members = |text| serde_json::from_str::<Members<'_, &RawValue>>(text).map_err(|_| PatchError::InvalidName);
            let one = members(one)?;
            let other = members(other)?;
            if one.len() != other.len() {
                return Ok(false);
            }
            for (Name(name), value) in &one {
                match other.get(name.as_ref()) {
                    Some(other) if is_equal(value.get(), other.get(), depth + 1, budget)? => {}
                    _ => return Ok(false),
                }
            }
            Ok(true)
        }

        (Some(b'['), Some(b'[')) => {
            let items = |text| serde_json::from_str::<Vec<&RawValue>>(text).map_err(|_| PatchError::InvalidName);
            let one = items(one)?;
            let other = items(other)?;
            if one.len() != other.len() {
                return Ok(false);
            }
            for (value, other) in one.iter().zip(other) {
                if !is_equal(value.get(), other.get(), depth + 1, budget)? {
                    return Ok(false);
                }
            }
            Ok(true)
        }

        (Some(b'"'), Some(b'"')) => {
            let text = |text| serde_json::from_str::<Cow<'_, str>>(text).map_err(|_| PatchError::InvalidName);
            Ok(text(one)? == text(other)?)
        }
        _ => Ok(normalize_number(one).is_some_and(|one| Some(one) == normalize_number(other))),
    }
}

/// Returns the sign, the significant digits and the exponent, which are equal for equal numbers in any notation.
fn normalize_number(number: &str) -> Option<(bool, String, i64)> {
    let (number, exponent) = match number.split_once(['e', 'E']) {
        Some((number, exponent)) => (number, exponent.parse::<i64>().ok()?),
        None => (number, 0),
    };
    let (is_negative, number) = number.strip_prefix('-').map_or((false, number), |number| (true, number));
    let (integer, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits = format!("{integer}{fraction}");
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let digits = digits.trim_start_matches('0');
    if digits.is_empty() {
        return Some((false, String::new(), 0));
    }
    let significant = digits.trim_end_matches('0');
    let shift = i64::try_from(digits.len() - significant.len()).ok()? - i64::try_from(fraction.len()).ok()?;
    Some((is_negative, significant.to_owned(), exponent.checked_add(shift)?))
}

/// Splits a JSON pointer (RFC 6901) into segments. Returns `None` if it is invalid or longer than [`MAX_DEPTH`].
fn parse_pointer(path: &str) -> Option<Vec<String>> {
    if path.is_empty() {
        return Some(Vec::new());
    }
    let parts = path.strip_prefix('/')?.split('/');
    let names: Vec<String> = parts.map(|part| part.replace("~1", "/").replace("~0", "~")).collect();
    (names.len() <= MAX_DEPTH).then_some(names)
}

/// Parses an array index: digits without a leading zero.
fn parse_index(name: &str) -> Option<usize> {
    name.parse().ok().filter(|index: &usize| index.to_string() == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn apply_merge(value: &str, patch: &str) -> String {
        Patch::Merge(serde_json::from_str(patch).unwrap()).apply(value).unwrap()
    }

    /// The cases of RFC 7396, appendix A.
    #[test]
    fn merge_patch_follows_rfc_7396() {
        for (value, patch, expected) in [
            (r#"{"a":"b"}"#, r#"{"a":"c"}"#, r#"{"a":"c"}"#),
            (r#"{"a":"b"}"#, r#"{"b":"c"}"#, r#"{"a":"b","b":"c"}"#),
            (r#"{"a":"b"}"#, r#"{"a":null}"#, "{}"),
            (r#"{"a":"b","b":"c"}"#, r#"{"a":null}"#, r#"{"b":"c"}"#),
            (r#"{"a":["b"]}"#, r#"{"a":"c"}"#, r#"{"a":"c"}"#),
            (r#"{"a":"c"}"#, r#"{"a":["b"]}"#, r#"{"a":["b"]}"#),
            (r#"{"a":{"b":"c"}}"#, r#"{"a":{"b":"d","c":null}}"#, r#"{"a":{"b":"d"}}"#),
            (r#"{"a":[{"b":"c"}]}"#, r#"{"a":[1]}"#, r#"{"a":[1]}"#),
            (r#"["a","b"]"#, r#"["c","d"]"#, r#"["c","d"]"#),
            (r#"{"a":"b"}"#, r#"["c"]"#, r#"["c"]"#),
            (r#"{"a":"foo"}"#, "null", "null"),
            (r#"{"a":"foo"}"#, r#""bar""#, r#""bar""#),
            (r#"{"e":null}"#, r#"{"a":1}"#, r#"{"e":null,"a":1}"#),
            ("[1,2]", r#"{"a":"b","c":null}"#, r#"{"a":"b"}"#),
            ("{}", r#"{"a":{"bb":{"ccc":null}}}"#, r#"{"a":{"bb":{}}}"#),
        ] {
            assert_eq!(apply_merge(value, patch), expected, "{value} {patch}");
        }
    }

    #[test]
    fn untouched_values_are_preserved_verbatim() {
        let value = r#"{"n": 1.000000000000000000001, "o": { "x" : 1e999 }, "a": 1}"#;
        assert_eq!(
            apply_merge(value, r#"{"a":2}"#),
            r#"{"n":1.000000000000000000001,"o":{ "x" : 1e999 },"a":2}"#
        );
    }

    fn apply_steps(value: &str, steps: &str) -> Result<String, PatchError> {
        Patch::Json(serde_json::from_str(steps).unwrap()).apply(value)
    }

    #[test]
    fn json_patch_is_ordered_and_atomic() {
        let value = r#"{"a":[1,2],"b":{"c":3},"~/":4}"#;
        for (steps, expected) in [
            (r#"[{"op":"add","path":"/a/1","value":9}]"#, r#"{"a":[1,9,2],"b":{"c":3},"~/":4}"#),
            (r#"[{"op":"add","path":"/a/-","value":9}]"#, r#"{"a":[1,2,9],"b":{"c":3},"~/":4}"#),
            (
                r#"[{"op":"remove","path":"/b/c"},{"op":"replace","path":"/~0~1","value":null}]"#,
                r#"{"a":[1,2],"b":{},"~/":null}"#,
            ),
            (r#"[{"op":"move","from":"/b/c","path":"/a/0"}]"#, r#"{"a":[3,1,2],"b":{},"~/":4}"#),
            (
                r#"[{"op":"copy","from":"/a","path":"/b/c"}]"#,
                r#"{"a":[1,2],"b":{"c":[1,2]},"~/":4}"#,
            ),
            (
                r#"[{"op":"test","path":"/b","value":{"c":3}},{"op":"add","path":"","value":0}]"#,
                "0",
            ),
        ] {
            assert_eq!(apply_steps(value, steps).as_deref(), Ok(expected), "{steps}");
        }
        for (steps, expected) in [
            (
                r#"[{"op":"test","path":"/b/c","value":4}]"#,
                PatchError::TestFailed("/b/c".to_owned()),
            ),
            (r#"[{"op":"remove","path":"/a/2"}]"#, PatchError::PathNotFound("/a/2".to_owned())),
            (
                r#"[{"op":"add","path":"/a/03","value":0}]"#,
                PatchError::PathNotFound("/a/03".to_owned()),
            ),
            (
                r#"[{"op":"add","path":"/x/y","value":0}]"#,
                PatchError::PathNotFound("/x".to_owned()),
            ),
            (
                r#"[{"op":"replace","path":"a","value":0}]"#,
                PatchError::InvalidPath("a".to_owned()),
            ),
            (
                r#"[{"op":"move","from":"/b","path":"/b/c"}]"#,
                PatchError::InvalidPath("/b/c".to_owned()),
            ),
        ] {
            assert_eq!(apply_steps(value, steps), Err(expected), "{steps}");
        }
    }

    #[test]
    fn patch_depth_is_limited() {
        let deep = |levels: usize| format!("{}1{}", r#"{"a":"#.repeat(levels), "}".repeat(levels));
        assert_eq!(apply_merge("{}", &deep(100)), deep(100));
        let deeper = deep(10_000);
        let patch = Patch::Merge(serde_json::from_str(&deeper).unwrap());
        assert_eq!(patch.apply("{}"), Err(PatchError::TooDeep));
        let path = "/a".repeat(MAX_DEPTH + 1);
        let steps = format!(r#"[{{"op":"remove","path":"{path}"}}]"#);
        assert_eq!(apply_steps("{}", &steps), Err(PatchError::InvalidPath(path)));
    }

    #[test]
    fn numbers_keep_their_precision() {
        let steps = r#"[{"op":"add","path":"/n","value":12345678901234567890123.10}]"#;
        assert_eq!(apply_steps("{}", steps).as_deref(), Ok(r#"{"n":12345678901234567890123.10}"#));
        let equal = |one: &str, other: &str| apply_steps(one, &format!(r#"[{{"op":"test","path":"","value":{other}}}]"#)).is_ok();
        for (one, other) in [
            ("1", "1.0"),
            ("100", "1e2"),
            ("-0.50", "-5E-1"),
            ("0", "-0.0"),
            (r#""\u0061""#, r#""a""#),
        ] {
            assert!(equal(one, other), "{one} {other}");
        }
        assert!(equal(r#"{"a":1,"b":[1.0]}"#, r#"{"b":[1],"a":1}"#));
        for (one, other) in [
            ("9007199254740993", "9007199254740992"),
            ("1", "-1"),
            ("true", "1"),
            ("[]", "{}"),
            ("[1]", "[1,1]"),
        ] {
            assert!(!equal(one, other), "{one} {other}");
        }
    }

    /// Without the limits, each of these would crash the member, occupy it for minutes, or lose the record.
    #[test]
    fn patch_cost_is_bounded() {
        let doubled = vec![r#"{"op":"copy","from":"","path":"/-"}"#; 40].join(",");
        assert_eq!(apply_steps("[]", &format!("[{doubled}]")), Err(PatchError::TooCostly));

        let long = format!(r#"{{"a":"{}"}}"#, "x".repeat(1 << 20));
        let copies = vec![r#"{"op":"copy","from":"/a","path":"/b"}"#; 1_000].join(",");
        assert_eq!(apply_steps(&long, &format!("[{copies}]")), Err(PatchError::TooCostly));

        // Each move nests the previous result one document deeper.
        let nested = |levels: usize| format!("{}0{}", r#"{"":"#.repeat(levels), "}".repeat(levels));
        let mut steps = vec![format!(r#"{{"op":"add","path":"/0","value":{}}}"#, nested(120))];
        for round in 0..10 {
            let bottom = "/".repeat(120);
            steps.push(format!(r#"{{"op":"add","path":"/{}","value":{}}}"#, round + 1, nested(120)));
            steps.push(format!(r#"{{"op":"move","from":"/{round}","path":"/{}{bottom}"}}"#, round + 1));
        }
        assert_eq!(apply_steps("{}", &format!("[{}]", steps.join(","))), Err(PatchError::TooDeep));

        let series = vec!["123"; 260_000].join(",");
        let nested = format!(r#"{{"data":{{"series":{{"cpu":[{series}]}}}}}}"#);
        assert!(
            apply_steps(&nested, r#"[{"op":"add","path":"/data/series/cpu/-","value":4}]"#)
                .unwrap()
                .ends_with(",4]}}}")
        );

        // Removed members are visited again by every test step.
        let members: Vec<String> = (0..50_000).map(|number| format!(r#""{number}":0"#)).collect();
        let mut steps: Vec<String> = (0..50_000)
            .map(|number| format!(r#"{{"op":"remove","path":"/{number}"}}"#))
            .collect();
        steps.extend(vec![r#"{"op":"test","path":"","value":{}}"#.to_owned(); 50_000]);
        assert_eq!(
            apply_steps(&format!("{{{}}}", members.join(",")), &format!("[{}]", steps.join(","))),
            Err(PatchError::TooCostly)
        );

        let many: Vec<String> = (0..20_000).map(|number| format!(r#""m{number}":{number}"#)).collect();
        let many = format!("{{{}}}", many.join(","));
        assert!(apply_merge(&many, r#"{"a":1}"#).ends_with(r#""m19999":19999,"a":1}"#));
        assert_eq!(apply_merge(&many, &many), many);
        let broken = r#"{"\ud800":1}"#;
        let patch = Patch::Merge(serde_json::from_str(r#"{"a":1}"#).unwrap());
        assert_eq!(patch.apply(broken), Err(PatchError::InvalidName));
    }
}
