//! A record with the size of its value, which the envelope of a collection above 8 MiB has instead of the value.

use kvfleet_client::data::Record;
use serde::Deserialize;
use serde_json::value::RawValue;

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Box<RawValue>")]
pub struct SizedRecord {
    pub record: Record,
    pub size: u64,
}

/// The response to a read of several keys.
#[derive(Deserialize)]
pub struct SizedRecords {
    pub items: Vec<SizedRecord>,
    #[serde(default)]
    pub left: Vec<String>,
}

#[derive(Deserialize)]
struct OmittedValue {
    size: u64,
}

impl From<Record> for SizedRecord {
    fn from(record: Record) -> Self {
        let size = record.value.as_ref().map_or(0, |value| value.len() as u64);
        SizedRecord { record, size }
    }
}

impl TryFrom<Box<RawValue>> for SizedRecord {
    type Error = serde_json::Error;

    fn try_from(envelope: Box<RawValue>) -> Result<Self, Self::Error> {
        let record: Record = serde_json::from_str(envelope.get())?;
        if record.value.is_some() {
            return Ok(record.into());
        }
        let OmittedValue { size } = serde_json::from_str(envelope.get())?;
        Ok(SizedRecord { record, size })
    }
}
