//! LCS, the longest common subsequence of two strings.

use bytes::Bytes;

use super::arguments::{is, split};
use super::string::read;
use crate::keyspace::{Error, Keyspace};
use crate::number::parse_integer;
use crate::reply::Reply;
use crate::value::Type;

/// The default limit of Redis on the pairs of prefixes. It bounds a [`Table`] to 16 MiB, and a subsequence to 11,584 bytes.
const MAX_CELLS: usize = 1 << 27;
const CELLS_PER_CHECKPOINT: usize = 1 << 14;

/// A part of the subsequence that is contiguous in both strings.
struct Match {
    starts: [usize; 2],
    length: usize,
}

/// One bit for each pair of prefixes, which is set if their subsequence needs the last byte of the second.
struct Table<'a> {
    first: &'a [u8],
    second: &'a [u8],
    bits: Vec<u8>,
}

impl<'a> Table<'a> {
    fn build(db: &mut dyn Keyspace, first: &'a [u8], second: &'a [u8]) -> Result<Self, Error> {
        if (first.len() + 1).saturating_mul(second.len() + 1) > MAX_CELLS {
            return Err(Error::new(
                "Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len",
            ));
        }
        let bytes = (first.len() * second.len()).div_ceil(8);
        db.hold(bytes + second.len() * size_of::<u16>())?;
        let mut bits = vec![0; bytes];
        let mut lengths = vec![0_u16; second.len()];
        let mut cell = 0_usize;
        for byte in first {
            let mut left = 0;
            let mut diagonal = 0;
            for (other, above) in second.iter().zip(&mut lengths) {
                if cell.is_multiple_of(CELLS_PER_CHECKPOINT) {
                    db.spend(CELLS_PER_CHECKPOINT)?;
                }
                let length = if byte == other { diagonal + 1 } else { left.max(*above) };
                if let Some(flags) = bits.get_mut(cell / 8) {
                    *flags |= u8::from(length > left) << (cell % 8);
                }
                diagonal = std::mem::replace(above, length);
                left = length;
                cell += 1;
            }
        }
        Ok(Table { first, second, bits })
    }

    /// Returns the matches from last to first.
    fn matches(&self) -> Vec<Match> {
        let mut first = self.first;
        let mut second = self.second;
        let mut matches = Vec::new();
        while let ([first_rest @ .., _], [second_rest @ .., _]) = (first, second) {
            let length = first.iter().rev().zip(second.iter().rev()).take_while(|(a, b)| a == b).count();
            let cell = first_rest.len() * self.second.len() + second_rest.len();
            if length > 0 {
                [first, second] = [first, second].map(|prefix| prefix.split_at(prefix.len() - length).0);
                let starts = [first.len(), second.len()];
                matches.push(Match { starts, length });
            } else if self.bits.get(cell / 8).is_some_and(|flags| flags & (1 << (cell % 8)) != 0) {
                first = first_rest;
            } else {
                second = second_rest;
            }
        }
        matches
    }
}

fn operands(db: &mut dyn Keyspace, [first, second]: &[Bytes; 2]) -> Result<[Bytes; 2], Error> {
    let found = [db.info(first)?, db.info(second)?];
    if found.iter().flatten().any(|info| info.value_type != Type::String) {
        return Err(Error::new("The specified keys must contain string values"));
    }
    Ok([read(db, first)?, read(db, second)?].map(Option::unwrap_or_default))
}

#[derive(Default)]
struct Options {
    only_length: bool,
    indexes: bool,
    with_match_length: bool,
    min_match_length: i64,
}

impl Options {
    fn parse(mut words: &[Bytes]) -> Result<Options, Error> {
        let mut options = Options::default();
        while let Some(word) = words.split_off_first() {
            match words {
                [minimum, rest @ ..] if is(word, "MINMATCHLEN") => {
                    options.min_match_length = parse_integer(minimum)?;
                    words = rest;
                }
                _ if is(word, "LEN") => options.only_length = true,
                _ if is(word, "IDX") => options.indexes = true,
                _ if is(word, "WITHMATCHLEN") => options.with_match_length = true,
                _ => return Err(Error::syntax()),
            }
        }
        if options.only_length && options.indexes {
            return Err(Error::new("If you want both the length and indexes, please just use IDX."));
        }
        Ok(options)
    }

    fn describe(&self, found: &Match) -> Reply {
        let range = |start| Reply::Array(vec![Reply::count(start), Reply::count(start + found.length - 1)]);
        let length = self.with_match_length.then(|| Reply::count(found.length));
        Reply::Array(found.starts.into_iter().map(range).chain(length).collect())
    }
}

pub(super) fn lcs(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let (keys, options) = split(arguments)?;
    let [first, second] = operands(db, keys)?;
    let options = Options::parse(options)?;
    let matches = Table::build(db, &first, &second)?.matches();
    let length = Reply::count(matches.iter().map(|found| found.length).sum());
    Ok(if options.only_length {
        length
    } else if options.indexes {
        let listed = matches.iter().filter(|found| found.length as i64 >= options.min_match_length);
        let listed = Reply::Array(listed.map(|found| options.describe(found)).collect());
        Reply::Map(vec![(Reply::bulk("matches"), listed), (Reply::bulk("len"), length)])
    } else {
        let text = |found: &Match| first.slice(found.starts[0]..found.starts[0] + found.length);
        Reply::Bulk(matches.iter().rev().flat_map(text).collect())
    })
}
