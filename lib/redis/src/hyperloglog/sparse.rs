//! The sparse encoding, which lists runs of equal registers. Its functions return `None` for a corrupt list.
//!
//! | bits | run |
//! |---|---|
//! | `00nnnnnn` | n + 1 zeros |
//! | `01nnnnnn nnnnnnnn` | n + 1 zeros |
//! | `1vvvvvnn` | n + 1 registers with the value v + 1 |

const MAX_VALUE: u8 = 32;
const MAX_VALUE_RUN: usize = 4;
/// Redis tries to join only this many pairs of runs after a change. Joining more would give other bytes for the same elements.
const JOIN_ATTEMPTS: usize = 5;

pub(super) enum Outcome {
    Unchanged,
    Raised,
    /// The change needs the dense encoding.
    DoesNotFit,
}

#[derive(Clone, Copy)]
struct Run {
    value: u8,
    length: usize,
}

impl Run {
    /// Also returns the offset of the next run.
    fn read(body: &[u8], offset: usize) -> Option<(Run, usize)> {
        let (value, extra, bytes) = match *body.get(offset)? {
            code @ ..0x40 => (0, code.into(), 1),
            code @ 0x40..0x80 => (0, u16::from_be_bytes([code & 0x3f, *body.get(offset + 1)?]), 2),
            code => ((code >> 2 & 0x1f) + 1, (code & 3).into(), 1),
        };
        let length = usize::from(extra) + 1;
        Some((Run { value, length }, offset + bytes))
    }
}

/// Leaves out empty runs.
fn encode(runs: &[Run]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for run in runs.iter().filter(|run| run.length > 0) {
        match (run.value, run.length - 1) {
            (0, extra @ ..0x40) => bytes.push(extra as u8),
            (0, extra) => bytes.extend((0x4000 | extra as u16).to_be_bytes()),
            (value, extra) => bytes.push(0x80 | (value - 1) << 2 | extra as u8),
        }
    }
    bytes
}

pub(super) fn zeros(length: usize) -> Vec<u8> {
    encode(&[Run { value: 0, length }])
}

/// The runs must cover `union` exactly.
pub(super) fn merge_into(body: &[u8], mut union: &mut [u8]) -> Option<()> {
    let mut offset = 0;
    while offset < body.len() {
        let (run, next) = Run::read(body, offset)?;
        for register in union.split_off_mut(..run.length)? {
            *register = run.value.max(*register);
        }
        offset = next;
    }
    union.is_empty().then_some(())
}

/// Splits the run that has the register `index`, unless that would grow `body` beyond `max_bytes`.
pub(super) fn raise(body: &mut Vec<u8>, mut index: usize, value: u8, max_bytes: usize) -> Option<Outcome> {
    let mut previous = 0;
    let mut start = 0;
    let (mut run, mut end) = Run::read(body, start)?;
    while index >= run.length {
        index -= run.length;
        previous = start;
        start = end;
        (run, end) = Run::read(body, start)?;
    }
    if value <= run.value {
        return Some(Outcome::Unchanged);
    } else if value > MAX_VALUE {
        return Some(Outcome::DoesNotFit);
    }
    let [before, after] = [index, run.length - index - 1].map(|length| Run { length, ..run });
    let parts = encode(&[before, Run { value, length: 1 }, after]);
    if body.len() - (end - start) + parts.len() > max_bytes.max(body.len()) {
        return Some(Outcome::DoesNotFit);
    }
    body.splice(start..end, parts);
    (0..JOIN_ATTEMPTS).fold(previous, |offset, _| join(body, offset).unwrap_or(offset));
    Some(Outcome::Raised)
}

/// Joins the two runs at `offset` if one can replace them. Returns the offset of the second run's registers, or `None` at the end.
fn join(body: &mut Vec<u8>, offset: usize) -> Option<usize> {
    let (first, middle) = Run::read(body, offset)?;
    let (second, end) = Run::read(body, middle)?;
    let length = first.length + second.length;
    if first.value == 0 || first.value != second.value || length > MAX_VALUE_RUN {
        return Some(middle);
    }
    body.splice(offset..end, encode(&[Run { length, ..first }]));
    Some(offset)
}
