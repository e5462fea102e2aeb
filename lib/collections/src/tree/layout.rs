//! The JSON form and the order of a tree's items. Sort keys compare as bytes, and inner pages store their prefixes.

use std::borrow::Cow;

use super::item::Item;
use super::source::damaged;
use crate::error::Error;
use crate::number::parse;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// An array of strings, by position.
    List,
    /// An array of strings, by their bytes.
    Set,
    /// An object, by name.
    Names,
    /// An object, by [`score_key`].
    Scores,
    /// An object whose names are stream ids, by [`id_key`].
    Ids,
}

impl Layout {
    pub(super) fn brackets(self) -> [u8; 2] {
        match self {
            Layout::List | Layout::Set => *b"[]",
            Layout::Names | Layout::Scores | Layout::Ids => *b"{}",
        }
    }

    pub fn key(self, item: &Item<impl AsRef<[u8]>>) -> Result<Cow<'_, [u8]>, Error> {
        match self {
            Layout::List => Ok(Cow::default()),
            Layout::Set | Layout::Names => item.name(),
            Layout::Scores => Ok(score_key(score_order(item.score()?), &item.name()?).into()),
            Layout::Ids => {
                let name = item.name()?;
                let mut numbers = name.splitn(2, |byte| *byte == b'-').map(parse);
                match (numbers.next(), numbers.next()) {
                    (Some(Some(ms)), Some(Some(sequence))) => Ok(id_key(ms, sequence).into()),
                    _ => Err(damaged("an entry has no valid id")),
                }
            }
        }
    }
}

/// Maps scores to integers in the same order. Adjacent scores have adjacent numbers, so an exclusive bound is the number plus or minus 1.
pub fn score_order(score: f64) -> i64 {
    let magnitude = score.abs().to_bits().cast_signed();
    if score < 0.0 { -magnitude } else { magnitude }
}

/// Returns a [`score_order`] plus 2^63 as 16 hexadecimal digits, followed by the name.
pub fn score_key(order: i64, name: &[u8]) -> Vec<u8> {
    let number = (order ^ i64::MIN).cast_unsigned();
    let digits = (0..16).rev().map(|place| match (number >> (4 * place) & 15) as u8 {
        digit @ ..10 => b'0' + digit,
        digit => b'a' + digit - 10,
    });
    digits.chain(name.iter().copied()).collect()
}

/// Returns both parts of a stream id in decimal, each after a letter for its length: `b17a0` for `17-0`.
pub fn id_key(ms: u64, sequence: u64) -> Vec<u8> {
    let mut key = Vec::with_capacity(24);
    for number in [ms, sequence] {
        let mut buffer = itoa::Buffer::new();
        let digits = buffer.format(number);
        key.push(b'a' + digits.len() as u8 - 1);
        key.extend_from_slice(digits.as_bytes());
    }
    key
}

/// Returns the shortest prefix of `key` that is above the lower key `previous`.
pub fn separator<'k>(previous: &[u8], key: &'k [u8]) -> &'k [u8] {
    let common = previous.iter().zip(key).take_while(|(left, right)| left == right).count();
    key.get(..=common).unwrap_or(key)
}
