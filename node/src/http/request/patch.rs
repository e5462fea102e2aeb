//! Patches of JSON values: merge patches (RFC 7396) and lists of steps (RFC 6902). In: the value and the patch, as text. Out: the value as it
//! is to be. What a patch does not touch stays as it was sent, to the last digit: only the objects and lists on the way to a change are taken
//! apart.

use std::{
    borrow::{Borrow, Cow},
    hash::Hash,
};

use indexmap::IndexMap;
use serde::{Deserialize, Deserializer, de::Error as _};
use serde_json::value::RawValue;

use super::operations::there;
use crate::protocol::json::Objects;

/// Objects and lists inside each other that a patch may go into: each is a call on the stack.
const DEPTH: usize = 128;

/// What a patch may cost, beside eight looks at the value and at the patch: bytes that are read or copied, and members that are passed.
const WORK: usize = 8 << 20;

/// Members and items of all that is taken apart; each takes up to 100 bytes of memory.
const PARTS: usize = 1_000_000;

/// What a patch does.
#[derive(Debug)]
pub(in crate::http) enum Patch<'p> {
    /// Members of the patch take the place of those of the value; `null` takes one away.
    Merge(&'p RawValue),
    /// Steps, one after the other; all or none.
    Steps(Vec<Step<'p>>),
}

/// One step of RFC 6902.
#[derive(Debug)]
pub(in crate::http) enum Step<'p> {
    Add(String, &'p RawValue),
    Remove(String),
    Replace(String, &'p RawValue),
    Move { from: String, path: String },
    Copy { from: String, path: String },
    Test(String, &'p RawValue),
}

impl<'de: 'p, 'p> Deserialize<'de> for Step<'p> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // The RFC has members that it does not name ignored.
        #[derive(Deserialize)]
        struct Sent<'p> {
            op: Cow<'p, str>,
            path: String,
            from: Option<String>,
            #[serde(borrow, default, deserialize_with = "there")]
            value: Option<&'p RawValue>,
        }

        let Sent { op, path, from, value } = Sent::deserialize(Objects(deserializer))?;
        let value = value.ok_or_else(|| D::Error::missing_field("value"));
        let from = from.ok_or_else(|| D::Error::missing_field("from"));
        Ok(match op.as_ref() {
            "add" => Step::Add(path, value?),
            "remove" => Step::Remove(path),
            "replace" => Step::Replace(path, value?),
            "move" => Step::Move { from: from?, path },
            "copy" => Step::Copy { from: from?, path },
            "test" => Step::Test(path, value?),
            other => {
                return Err(D::Error::unknown_variant(
                    other,
                    &["add", "remove", "replace", "move", "copy", "test"],
                ));
            }
        })
    }
}

/// Why a patch cannot be done.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::http) enum Unfit {
    /// There is nothing at this path, or nothing that can hold what it names.
    Path(String),
    /// The path fits no document: it is no JSON pointer, is too long, or lies inside the value that is moved.
    Malformed(String),
    /// A test does not hold.
    Test(String),
    /// It goes deeper than [`DEPTH`].
    Deep,
    /// It costs more than [`WORK`], or goes into more than [`PARTS`].
    Large,
    /// The value, or the patch, has a name that is no text: half of a surrogate pair.
    Name,
}

/// What is left of what a patch may cost.
struct Budget {
    work: usize,
    parts: usize,
}

impl Budget {
    fn spend(&mut self, work: usize) -> Result<(), Unfit> {
        self.work = self.work.checked_sub(work).ok_or(Unfit::Large)?;
        Ok(())
    }

    /// After a text was taken apart.
    fn keep(&mut self, parts: usize) -> Result<(), Unfit> {
        self.parts = self.parts.checked_sub(parts).ok_or(Unfit::Large)?;
        Ok(())
    }
}

/// The name of a member.
#[derive(PartialEq, Eq, Hash, Deserialize)]
#[serde(transparent)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

impl Borrow<str> for Name<'_> {
    fn borrow(&self) -> &str {
        &self.0
    }
}

type Members<'a, T> = IndexMap<Name<'a>, T>;

/// A value, taken apart as far as was needed.
enum Node<'a> {
    /// A member that was taken away; what comes to its name again stands in its place.
    Gone,
    Text(Cow<'a, str>),
    Object(Box<Members<'a, Node<'a>>>),
    List(Vec<Node<'a>>),
}

impl<'de: 'a, 'a> Deserialize<'de> for Node<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        <&RawValue>::deserialize(deserializer).map(Node::of)
    }
}

impl Patch<'_> {
    /// The value after the patch. `text` is JSON.
    ///
    /// # Errors
    /// When it cannot be done to this value; then nothing of it is.
    pub(in crate::http) fn apply(&self, text: &str) -> Result<String, Unfit> {
        let mut budget = Budget {
            work: WORK + 8 * (text.len() + self.length()),
            parts: PARTS,
        };
        let mut node = Node::Text(Cow::Borrowed(text.trim()));
        match self {
            Patch::Merge(patch) => node = merge(node, patch, 0, &mut budget)?,
            Patch::Steps(steps) => {
                for step in steps {
                    step.apply(&mut node, &mut budget)?;
                }
            }
        }
        // It costs no more than what was spent to take it apart.
        budget.work = usize::MAX;
        node.text(&mut budget)
    }

    /// How much was sent, about.
    fn length(&self) -> usize {
        match self {
            Patch::Merge(patch) => patch.get().len(),
            Patch::Steps(steps) => steps.iter().map(Step::length).sum(),
        }
    }
}

fn merge<'a>(mut target: Node<'a>, patch: &'a RawValue, depth: usize, budget: &mut Budget) -> Result<Node<'a>, Unfit> {
    if depth > DEPTH {
        return Err(Unfit::Deep);
    }
    if !patch.get().starts_with('{') {
        return Ok(Node::of(patch));
    }
    budget.spend(patch.get().len())?;
    let changes: Members<'a, &'a RawValue> = serde_json::from_str(patch.get()).map_err(|_| Unfit::Name)?;
    budget.keep(changes.len())?;
    target.open(budget)?;
    let mut object = match target {
        Node::Object(members) => members,
        Node::Gone | Node::Text(_) | Node::List(_) => Box::default(),
    };
    for (name, change) in changes {
        let place = object.entry(name).or_insert(Node::Gone);
        let old = std::mem::replace(place, Node::Gone);
        if change.get() != "null" {
            *place = merge(old, change, depth + 1, budget)?;
        }
    }
    Ok(Node::Object(object))
}

impl<'p> Step<'p> {
    fn length(&self) -> usize {
        match self {
            Step::Add(path, value) | Step::Replace(path, value) | Step::Test(path, value) => path.len() + value.get().len(),
            Step::Remove(path) | Step::Move { path, .. } | Step::Copy { path, .. } => path.len(),
        }
    }

    fn apply<'a>(&'a self, root: &mut Node<'a>, budget: &mut Budget) -> Result<(), Unfit>
    where
        'p: 'a,
    {
        match self {
            Step::Add(path, value) => root.add(path, Node::of(value), budget),
            Step::Remove(path) => root.remove(path, budget).map(drop),
            Step::Replace(path, value) => {
                *root.at(path, budget)? = Node::of(value);
                Ok(())
            }
            Step::Move { from, path } if from == path => root.at(path, budget).map(drop),
            Step::Move { from, path } => {
                if path.strip_prefix(from.as_str()).is_some_and(|rest| rest.starts_with('/')) {
                    return Err(Unfit::Malformed(path.clone()));
                }
                let moved = root.remove(from, budget)?;
                if moved.height(budget)? + path.matches('/').count() > DEPTH {
                    return Err(Unfit::Deep);
                }
                root.add(path, moved, budget)
            }
            Step::Copy { from, path } => {
                let copied = root.at(from, budget)?.text(budget)?;
                root.add(path, Node::Text(Cow::Owned(copied)), budget)
            }
            Step::Test(path, value) => {
                let found = root.at(path, budget)?.text(budget)?;
                match is_equal(&found, value.get(), 0, budget)? {
                    true => Ok(()),
                    false => Err(Unfit::Test(path.clone())),
                }
            }
        }
    }
}

impl<'a> Node<'a> {
    fn of(raw: &'a RawValue) -> Self {
        Node::Text(Cow::Borrowed(raw.get()))
    }

    /// Takes it apart by one level, if it has any.
    fn open(&mut self, budget: &mut Budget) -> Result<(), Unfit> {
        if let Node::Text(text) = self
            && text.starts_with(['{', '['])
        {
            budget.spend(text.len())?;
            *self = match std::mem::take(text) {
                Cow::Borrowed(text) => Node::taken_apart(text)?,
                Cow::Owned(text) => Node::taken_apart(&text)?.owned(),
            };
            budget.keep(self.parts())?;
        }
        Ok(())
    }

    fn taken_apart(text: &'a str) -> Result<Self, Unfit> {
        let node = if text.starts_with('{') {
            serde_json::from_str(text).map(Node::Object)
        } else {
            serde_json::from_str(text).map(Node::List)
        };
        node.map_err(|_| Unfit::Name)
    }

    /// Of this level, with those that were taken away.
    fn parts(&self) -> usize {
        match self {
            Node::Gone | Node::Text(_) => 0,
            Node::Object(members) => members.len(),
            Node::List(items) => items.len(),
        }
    }

    fn owned<'b>(self) -> Node<'b> {
        match self {
            Node::Gone => Node::Gone,
            Node::Text(text) => Node::Text(Cow::Owned(text.into_owned())),
            Node::Object(members) => {
                let members = members.into_iter();
                let owned = members.map(|(Name(name), node)| (Name(Cow::Owned(name.into_owned())), node.owned()));
                Node::Object(Box::new(owned.collect()))
            }
            Node::List(items) => Node::List(items.into_iter().map(Node::owned).collect()),
        }
    }

    /// How many levels of it are taken apart.
    fn height(&self, budget: &mut Budget) -> Result<usize, Unfit> {
        let mut highest = |nodes: &mut dyn Iterator<Item = &Node<'a>>| {
            let mut highest = 0;
            for node in nodes {
                budget.spend(1)?;
                highest = highest.max(node.height(budget)?);
            }
            Ok(1 + highest)
        };
        match self {
            Node::Gone | Node::Text(_) => Ok(0),
            Node::Object(members) => highest(&mut members.values()),
            Node::List(items) => highest(&mut items.iter()),
        }
    }

    /// What a JSON pointer leads to.
    fn at(&mut self, path: &str, budget: &mut Budget) -> Result<&mut Node<'a>, Unfit> {
        let unfit = || Unfit::Path(path.to_owned());
        let mut node = self;
        for name in names(path).ok_or_else(|| Unfit::Malformed(path.to_owned()))? {
            node.open(budget)?;
            node = match node {
                Node::Object(members) => members.get_mut(name.as_str()),
                Node::List(items) => index(&name).and_then(|index| items.get_mut(index)),
                Node::Gone | Node::Text(_) => None,
            }
            .filter(|node| !matches!(node, Node::Gone))
            .ok_or_else(unfit)?;
        }
        Ok(node)
    }

    /// What holds the last part of a path, and that part.
    fn holder(&mut self, path: &str, budget: &mut Budget) -> Result<(&mut Node<'a>, String), Unfit> {
        let parts = path.rsplit_once('/').zip(names(path).and_then(|mut names| names.pop()));
        let ((before, _), name) = parts.ok_or_else(|| Unfit::Malformed(path.to_owned()))?;
        let holder = self.at(before, budget)?;
        holder.open(budget)?;
        Ok((holder, name))
    }

    fn add(&mut self, path: &str, value: Node<'a>, budget: &mut Budget) -> Result<(), Unfit> {
        if path.is_empty() {
            *self = value;
            return Ok(());
        }
        let unfit = || Unfit::Path(path.to_owned());
        match self.holder(path, budget)? {
            (Node::Object(members), name) => {
                members.insert(Name(Cow::Owned(name)), value);
            }
            (Node::List(items), name) => {
                let at = if name == "-" { Some(items.len()) } else { index(&name) };
                let at = at.filter(|at| *at <= items.len()).ok_or_else(unfit)?;
                budget.spend(items.len() - at)?;
                items.insert(at, value);
            }
            (Node::Gone | Node::Text(_), _) => return Err(unfit()),
        }
        Ok(())
    }

    fn remove(&mut self, path: &str, budget: &mut Budget) -> Result<Node<'a>, Unfit> {
        let unfit = || Unfit::Path(path.to_owned());
        let removed = match self.holder(path, budget)? {
            (Node::Object(members), name) => {
                let member = members.get_mut(name.as_str()).ok_or_else(unfit)?;
                std::mem::replace(member, Node::Gone)
            }
            (Node::List(items), name) => {
                let at = index(&name).filter(|at| *at < items.len()).ok_or_else(unfit)?;
                budget.spend(items.len() - at)?;
                items.remove(at)
            }
            (Node::Gone | Node::Text(_), _) => Node::Gone,
        };
        match removed {
            Node::Gone => Err(unfit()),
            removed => Ok(removed),
        }
    }

    fn text(&self, budget: &mut Budget) -> Result<String, Unfit> {
        let mut json = String::new();
        self.write(&mut json, budget)?;
        Ok(json)
    }

    fn write(&self, json: &mut String, budget: &mut Budget) -> Result<(), Unfit> {
        budget.spend(self.parts())?;
        match self {
            Node::Gone => {}
            Node::Text(text) => {
                budget.spend(text.len())?;
                json.push_str(text);
            }
            Node::Object(members) => {
                json.push('{');
                let there = members.iter().filter(|(_, node)| !matches!(node, Node::Gone));
                for (number, (Name(name), node)) in there.enumerate() {
                    if number > 0 {
                        json.push(',');
                    }
                    json.push_str(&serde_json::Value::from(name.as_ref()).to_string());
                    json.push(':');
                    node.write(json, budget)?;
                }
                json.push('}');
            }
            Node::List(items) => {
                json.push('[');
                for (number, node) in items.iter().enumerate() {
                    if number > 0 {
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

/// As RFC 6902 compares: objects whatever the order of their members, numbers by what they are worth.
fn is_equal(one: &str, other: &str, depth: usize, budget: &mut Budget) -> Result<bool, Unfit> {
    if one == other {
        return Ok(true);
    }
    if depth > DEPTH {
        return Err(Unfit::Deep);
    }
    budget.spend(one.len() + other.len())?;
    let kind = |text: &str| text.bytes().next();
    match (kind(one), kind(other)) {
        (Some(b'{'), Some(b'{')) => {
            let members = |text| serde_json::from_str::<Members<'_, &RawValue>>(text).map_err(|_| Unfit::Name);
            let (one, other) = (members(one)?, members(other)?);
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
            let items = |text| serde_json::from_str::<Vec<&RawValue>>(text).map_err(|_| Unfit::Name);
            let (one, other) = (items(one)?, items(other)?);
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
            let text = |text| serde_json::from_str::<Cow<'_, str>>(text).map_err(|_| Unfit::Name);
            Ok(text(one)? == text(other)?)
        }
        _ => Ok(worth(one).is_some_and(|one| Some(one) == worth(other))),
    }
}

/// The sign, the digits without zeros at either end, and the power of ten behind them: equal for equal numbers, however they are written.
fn worth(number: &str) -> Option<(bool, String, i64)> {
    let (number, exponent) = match number.split_once(['e', 'E']) {
        Some((number, exponent)) => (number, exponent.parse::<i64>().ok()?),
        None => (number, 0),
    };
    let (is_negative, number) = number.strip_prefix('-').map_or((false, number), |number| (true, number));
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits = format!("{whole}{fraction}");
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let digits = digits.trim_start_matches('0');
    if digits.is_empty() {
        return Some((false, String::new(), 0));
    }
    let significant = digits.trim_end_matches('0');
    let moved = i64::try_from(digits.len() - significant.len()).ok()? - i64::try_from(fraction.len()).ok()?;
    Some((is_negative, significant.to_owned(), exponent.checked_add(moved)?))
}

/// The parts of a JSON pointer (RFC 6901); none when it is none, or longer than [`DEPTH`].
fn names(path: &str) -> Option<Vec<String>> {
    if path.is_empty() {
        return Some(Vec::new());
    }
    let parts = path.strip_prefix('/')?.split('/');
    let names: Vec<String> = parts.map(|part| part.replace("~1", "/").replace("~0", "~")).collect();
    (names.len() <= DEPTH).then_some(names)
}

/// Digits without a leading zero.
fn index(name: &str) -> Option<usize> {
    name.parse().ok().filter(|index: &usize| index.to_string() == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn merged(value: &str, patch: &str) -> String {
        Patch::Merge(serde_json::from_str(patch).unwrap()).apply(value).unwrap()
    }

    /// The cases of RFC 7396, appendix A.
    #[test]
    fn a_merge_patch_does_what_its_rfc_says() {
        for (value, patch, wanted) in [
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
            assert_eq!(merged(value, patch), wanted, "{value} {patch}");
        }
    }

    #[test]
    fn what_a_patch_does_not_touch_stays_to_the_last_digit() {
        let value = r#"{"n": 1.000000000000000000001, "o": { "x" : 1e999 }, "a": 1}"#;
        assert_eq!(
            merged(value, r#"{"a":2}"#),
            r#"{"n":1.000000000000000000001,"o":{ "x" : 1e999 },"a":2}"#
        );
    }

    fn stepped(value: &str, steps: &str) -> Result<String, Unfit> {
        Patch::Steps(serde_json::from_str(steps).unwrap()).apply(value)
    }

    #[test]
    fn steps_are_done_in_order_or_not_at_all() {
        let value = r#"{"a":[1,2],"b":{"c":3},"~/":4}"#;
        for (steps, wanted) in [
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
            assert_eq!(stepped(value, steps).as_deref(), Ok(wanted), "{steps}");
        }
        for (steps, wanted) in [
            (r#"[{"op":"test","path":"/b/c","value":4}]"#, Unfit::Test("/b/c".to_owned())),
            (r#"[{"op":"remove","path":"/a/2"}]"#, Unfit::Path("/a/2".to_owned())),
            (r#"[{"op":"add","path":"/a/03","value":0}]"#, Unfit::Path("/a/03".to_owned())),
            (r#"[{"op":"add","path":"/x/y","value":0}]"#, Unfit::Path("/x".to_owned())),
            (r#"[{"op":"replace","path":"a","value":0}]"#, Unfit::Malformed("a".to_owned())),
            (r#"[{"op":"move","from":"/b","path":"/b/c"}]"#, Unfit::Malformed("/b/c".to_owned())),
        ] {
            assert_eq!(stepped(value, steps), Err(wanted), "{steps}");
        }
    }

    #[test]
    fn a_patch_goes_so_deep_and_no_deeper() {
        let deep = |levels: usize| format!("{}1{}", r#"{"a":"#.repeat(levels), "}".repeat(levels));
        assert_eq!(merged("{}", &deep(100)), deep(100));
        let deeper = deep(10_000);
        let patch = Patch::Merge(serde_json::from_str(&deeper).unwrap());
        assert_eq!(patch.apply("{}"), Err(Unfit::Deep));
        let path = "/a".repeat(DEPTH + 1);
        let steps = format!(r#"[{{"op":"remove","path":"{path}"}}]"#);
        assert_eq!(stepped("{}", &steps), Err(Unfit::Malformed(path)));
    }

    #[test]
    fn numbers_of_a_step_stay_what_they_are() {
        let steps = r#"[{"op":"add","path":"/n","value":12345678901234567890123.10}]"#;
        assert_eq!(stepped("{}", steps).as_deref(), Ok(r#"{"n":12345678901234567890123.10}"#));
        let equal = |one: &str, other: &str| stepped(one, &format!(r#"[{{"op":"test","path":"","value":{other}}}]"#)).is_ok();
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

    /// Each of these once ended the member, kept it busy for minutes, or lost the record.
    #[test]
    fn no_patch_costs_more_than_it_may() {
        let doubled = vec![r#"{"op":"copy","from":"","path":"/-"}"#; 40].join(",");
        assert_eq!(stepped("[]", &format!("[{doubled}]")), Err(Unfit::Large));

        let long = format!(r#"{{"a":"{}"}}"#, "x".repeat(1 << 20));
        let copies = vec![r#"{"op":"copy","from":"/a","path":"/b"}"#; 1_000].join(",");
        assert_eq!(stepped(&long, &format!("[{copies}]")), Err(Unfit::Large));

        // What is moved below what was moved below, and so on.
        let nested = |levels: usize| format!("{}0{}", r#"{"":"#.repeat(levels), "}".repeat(levels));
        let mut steps = vec![format!(r#"{{"op":"add","path":"/0","value":{}}}"#, nested(120))];
        for round in 0..10 {
            let bottom = "/".repeat(120);
            steps.push(format!(r#"{{"op":"add","path":"/{}","value":{}}}"#, round + 1, nested(120)));
            steps.push(format!(r#"{{"op":"move","from":"/{round}","path":"/{}{bottom}"}}"#, round + 1));
        }
        assert_eq!(stepped("{}", &format!("[{}]", steps.join(","))), Err(Unfit::Deep));

        let series = vec!["123"; 260_000].join(",");
        let nested = format!(r#"{{"data":{{"series":{{"cpu":[{series}]}}}}}}"#);
        assert!(
            stepped(&nested, r#"[{"op":"add","path":"/data/series/cpu/-","value":4}]"#)
                .unwrap()
                .ends_with(",4]}}}")
        );

        // Members that were taken away are passed again and again.
        let members: Vec<String> = (0..50_000).map(|number| format!(r#""{number}":0"#)).collect();
        let mut steps: Vec<String> = (0..50_000)
            .map(|number| format!(r#"{{"op":"remove","path":"/{number}"}}"#))
            .collect();
        steps.extend(vec![r#"{"op":"test","path":"","value":{}}"#.to_owned(); 50_000]);
        assert_eq!(
            stepped(&format!("{{{}}}", members.join(",")), &format!("[{}]", steps.join(","))),
            Err(Unfit::Large)
        );

        let many: Vec<String> = (0..20_000).map(|number| format!(r#""m{number}":{number}"#)).collect();
        let many = format!("{{{}}}", many.join(","));
        assert!(merged(&many, r#"{"a":1}"#).ends_with(r#""m19999":19999,"a":1}"#));
        assert_eq!(merged(&many, &many), many);
        let broken = r#"{"\ud800":1}"#;
        let patch = Patch::Merge(serde_json::from_str(r#"{"a":1}"#).unwrap());
        assert_eq!(patch.apply(broken), Err(Unfit::Name));
    }
}
