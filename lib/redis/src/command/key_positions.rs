//! Finds the keys among the words of a command.

use bytes::Bytes;

use super::arguments::is;
use super::spec::Command;
use super::subcommand::Subcommand;
use crate::number::parse_integer;

/// Keys whose positions depend on other arguments. Position 0 is the command's name.
#[derive(Clone, Copy)]
pub(super) enum MovableKeys {
    /// They follow their number, which has this position.
    Counted(usize),
    /// The first half of the words after STREAMS.
    Streams,
    /// The argument of the last STORE or STOREDIST among the options, which start at this position.
    Destination(usize),
}

impl Command {
    /// Returns the position of the first key, that of the last, and the step.
    pub(super) fn fixed_keys(&self, subcommand: Option<&Subcommand>) -> [i8; 3] {
        if subcommand.is_some_and(Subcommand::has_key) {
            [2, 2, 1]
        } else {
            self.keys
        }
    }

    pub(super) fn movable_keys(&self) -> Option<MovableKeys> {
        Some(match self.name {
            "LMPOP" | "ZMPOP" | "SINTERCARD" | "ZINTERCARD" | "ZUNION" | "ZINTER" | "ZDIFF" => MovableKeys::Counted(1),
            "BLMPOP" | "BZMPOP" | "ZUNIONSTORE" | "ZINTERSTORE" | "ZDIFFSTORE" | "EVAL" | "EVALSHA" | "EVAL_RO" | "EVALSHA_RO" => {
                MovableKeys::Counted(2)
            }
            "XREAD" | "XREADGROUP" => MovableKeys::Streams,
            "SORT" | "SORT_RO" => MovableKeys::Destination(2),
            "GEORADIUSBYMEMBER" => MovableKeys::Destination(5),
            "GEORADIUS" => MovableKeys::Destination(6),
            _ => return None,
        })
    }

    /// Takes the words with the name. Returns `None` if they do not have the keys that they announce.
    pub fn find_keys<'a>(&self, words: &'a [Bytes]) -> Option<impl Iterator<Item = &'a Bytes> + use<'a>> {
        let [first, last, step] = self.fixed_keys(self.subcommand(words.get(1..)?)).map(isize::from);
        let last = if last < 0 {
            words.len().checked_add_signed(last)?
        } else {
            last.unsigned_abs()
        };
        let fixed = if first == 0 { &[] } else { words.get(first.unsigned_abs()..=last)? };
        let movable = match self.movable_keys() {
            Some(keys) => keys.find(words)?,
            None => &[],
        };
        Some(fixed.iter().step_by(step.unsigned_abs().max(1)).chain(movable))
    }
}

impl MovableKeys {
    fn find(self, words: &[Bytes]) -> Option<&[Bytes]> {
        match self {
            MovableKeys::Counted(position) => {
                let (count, rest) = words.get(position..)?.split_first()?;
                let count = usize::try_from(parse_integer(count).ok()?).ok()?;
                rest.get(..count).filter(|keys| !keys.is_empty())
            }
            MovableKeys::Streams => {
                let (_, rest) = options(words.get(1..)?).find(|(name, _)| is(name, "STREAMS"))?;
                rest.get(..rest.len() / 2).filter(|keys| !keys.is_empty())
            }
            MovableKeys::Destination(position) => {
                let stores = options(words.get(position..)?).filter(|(name, _)| is(name, "STORE") || is(name, "STOREDIST"));
                Some(stores.filter_map(|(_, rest)| rest.get(..1)).last().unwrap_or_default())
            }
        }
    }
}

/// Yields each option with all words after it. Skips the arguments that may look like an option.
fn options(mut words: &[Bytes]) -> impl Iterator<Item = (&Bytes, &[Bytes])> {
    const TEXT_ARGUMENTS: [(&str, usize); 5] = [("GROUP", 2), ("BY", 1), ("GET", 1), ("STORE", 1), ("STOREDIST", 1)];
    std::iter::from_fn(move || {
        let (name, rest) = words.split_first()?;
        let skipped = TEXT_ARGUMENTS
            .iter()
            .find(|(known, _)| is(name, known))
            .map_or(0, |(_, count)| *count);
        words = rest.get(skipped..).unwrap_or_default();
        Some((name, rest))
    })
}
