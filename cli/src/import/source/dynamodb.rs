//! Reads DynamoDB JSON: the output of the AWS CLI, an export to S3, or the input of a write. A file may hold several documents.

mod attribute;
mod layout;
mod mapping;

use serde_json::Value;
use struson::reader::{JsonReader, ValueType};

pub use self::{
    attribute::is_item,
    layout::{is_document, is_untyped_response},
    mapping::ItemMapping,
};
use super::{
    sample,
    text::Text,
    tokens::{self, Tokens},
};
use crate::{
    error::{Error, Result},
    import::{
        record::{Invalid, Position},
        sink::Sink,
    },
    output::escape,
};

pub const CONVERT: &str = "convert plain items with `jq -c '.Item // .Items[] | {key: (.id | tostring), value: .}'`, \
                           where id is the key attribute";
const REPEATED: &str = "an earlier item has the same key; pass --key-attribute for both the partition key and the sort key, \
                        and a --key-separator that they do not contain";

struct Reader<'a, 'b> {
    tokens: Tokens<'b>,
    mapping: &'a ItemMapping,
    sink: &'a mut Sink,
    entries: u64,
    table: Option<String>,
    /// The last page had a pagination token.
    expects_page: bool,
    has_joined_pages: bool,
    filtered_items: i128,
}

/// What a response says about its own completeness.
#[derive(Default)]
struct Page {
    has_items: bool,
    has_token: bool,
    count: Option<i128>,
    scanned: Option<i128>,
}

pub fn read(head: &[u8], text: Text<'_>, mapping: &ItemMapping, sink: &mut Sink) -> Result<()> {
    let is_page = |value: &Value| layout::is_page(value) || value.get("Items").is_some_and(Value::is_array);
    let has_pages = sample::documents(head).first().map(sample::first).is_some_and(is_page);
    let each = if has_pages { Reader::page } else { Reader::entry };
    let mut reader = Reader {
        tokens: tokens::open_sequence(text),
        mapping,
        sink,
        entries: 0,
        table: None,
        expects_page: false,
        has_joined_pages: false,
        filtered_items: 0,
    };
    loop {
        match reader.tokens.peek()? {
            ValueType::Array => reader.array(each)?,
            _ => each(&mut reader)?,
        }
        if !reader.tokens.has_next()? {
            return reader.finish();
        }
    }
}

impl Reader<'_, '_> {
    fn array(&mut self, each: fn(&mut Self) -> Result<()>) -> Result<()> {
        self.tokens.begin_array()?;
        while self.tokens.has_next()? {
            each(self)?;
        }
        Ok(self.tokens.end_array()?)
    }

    fn page(&mut self) -> Result<()> {
        let mut page = Page::default();
        let before = self.entries;
        self.tokens.begin_object()?;
        while self.tokens.has_next()? {
            let name = self.tokens.next_name_owned()?;
            match (name.to_lowercase().as_str(), self.tokens.peek()?) {
                (name, _) if layout::METADATA.contains(&name) => self.tokens.skip_value()?,
                ("responses" | "requestitems", ValueType::Object) => self.tables()?,
                (_, ValueType::Array) => {
                    if !["Items", "Responses", "TransactItems"].contains(&name.as_str()) {
                        self.check_table(&name)?;
                    }
                    page.has_items = true;
                    self.array(Self::entry)?;
                }
                ("count", _) => page.count = tokens::next_integer(&mut self.tokens)?,
                ("scannedcount", _) => page.scanned = tokens::next_integer(&mut self.tokens)?,
                ("nexttoken" | "lastevaluatedkey", _) => page.has_token |= !self.next_is_empty()?,
                ("unprocessedkeys", _) => {
                    if !self.next_is_empty()? {
                        self.sink
                            .partial("DynamoDB did not return the items in UnprocessedKeys; request them again")?;
                    }
                }
                _ => {
                    let name = escape(&name);
                    return Err(Error::usage(format!(
                        "the field \"{name:.60}\" is not expected beside DynamoDB's items; remove it"
                    )));
                }
            }
        }
        self.tokens.end_object()?;
        self.check_page(&page, self.entries - before)
    }

    fn next_is_empty(&mut self) -> Result<bool> {
        Ok(matches!(
            tokens::next_value(&mut self.tokens, 4)?.as_deref(),
            Some(b"null" | b"{}" | b"\"\"")
        ))
    }

    fn check_page(&mut self, page: &Page, items: u64) -> Result<()> {
        if let Some(count) = page.count {
            if !page.has_items {
                return Err(Error::usage(
                    "this DynamoDB response has only a count; run the command without --select COUNT",
                ));
            }
            // If the AWS CLI splits a page, Count is not the number of items that it prints.
            if count != i128::from(items) && !page.has_token && !self.expects_page {
                self.sink.partial(&format!(
                    "DynamoDB's Count is {count}, but Items has {items}; run the command without --starting-token and --query"
                ))?;
            }
            self.filtered_items = self
                .filtered_items
                .saturating_add(page.scanned.unwrap_or(count).saturating_sub(count));
        }
        self.has_joined_pages |= std::mem::replace(&mut self.expects_page, page.has_token);
        Ok(())
    }

    fn tables(&mut self) -> Result<()> {
        self.tokens.begin_object()?;
        while self.tokens.has_next()? {
            let name = self.tokens.next_name_owned()?;
            self.check_table(&name)?;
            self.array(Self::entry)?;
        }
        Ok(self.tokens.end_object()?)
    }

    fn check_table(&mut self, name: &str) -> Result<()> {
        let first = self.table.get_or_insert_with(|| name.to_owned());
        if first == name {
            return Ok(());
        }
        Err(Error::usage(format!(
            "it has items of the DynamoDB tables \"{:.60}\" and \"{:.60}\"; split it, and import each table with its own --prefix",
            escape(first),
            escape(name)
        )))
    }

    fn entry(&mut self) -> Result<()> {
        self.entries += 1;
        let position = Position::Entry(self.entries);
        let Some(json) = tokens::next_value(&mut self.tokens, self.sink.rules.max_entry_bytes())? else {
            return self.sink.refuse(position, Invalid::without_key(self.sink.rules.too_large()));
        };
        let entry: Value = serde_json::from_slice(&json).unwrap_or_default();
        let request = entry.get("Put").unwrap_or(&entry);
        if let Some(table) = request.get("TableName").and_then(Value::as_str) {
            self.check_table(table)?;
        }
        if request.get("ConditionExpression").is_some_and(Value::is_string) {
            self.sink
                .remark("the ConditionExpression is ignored; --on-conflict decides about existing keys");
        }
        let no_item = || format!("this is not an item in DynamoDB JSON; remove deletes, updates and errors, or {CONVERT}");
        let item = match layout::item(&entry).ok_or_else(no_item).and_then(attribute::parse_item) {
            Ok(item) => item,
            Err(detail) => return self.sink.refuse(position, Invalid::without_key(detail)),
        };
        if !self.mapping.is_given() {
            return Err(Error::usage(format!(
                "this is DynamoDB JSON, which does not say what the key is; pass --key-attribute with the partition key, \
                 and again with any sort key. The first item has {}",
                escape(&mapping::names(&item))
            )));
        }
        match self.mapping.record(item, self.sink) {
            Ok(record) if self.sink.is_new(&record.key) => self.sink.distinct(position, &record),
            Ok(record) => self.sink.refuse(position, Invalid::new(&record.key, REPEATED)),
            Err(invalid) => self.sink.refuse(position, invalid),
        }
    }

    fn finish(self) -> Result<()> {
        if self.expects_page {
            self.sink.partial(
                "DynamoDB has more pages, as NextToken or LastEvaluatedKey shows; \
                 append them, or run the command without --max-items, --limit and --no-paginate",
            )?;
        }
        if self.has_joined_pages {
            self.sink
                .warn("the source joins several pages, and cannot show whether one between them is missing".to_owned());
        }
        if self.filtered_items > 0 {
            self.sink
                .warn(format!("DynamoDB's filter left out {} of the scanned items", self.filtered_items));
        }
        Ok(())
    }
}
