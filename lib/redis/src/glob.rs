//! The glob patterns of KEYS, SCAN and PSUBSCRIBE: `*`, `?`, `[a-z]`, `[^a]`, and `\` to escape.

use kvfleet_collections::Error;

const MAX_PATTERN_BYTES: usize = 4096;

/// Refuses a long pattern, because one match cannot be interrupted.
pub fn check_pattern(pattern: &[u8]) -> Result<&[u8], Error> {
    if pattern.len() > MAX_PATTERN_BYTES {
        return Err(Error::new(format_args!(
            "the pattern exceeds {MAX_PATTERN_BYTES} bytes; shorten it"
        )));
    }
    Ok(pattern)
}

/// Takes time proportional to the product of both lengths at worst, so the caller must bound them.
pub fn matches(mut pattern: &[u8], mut text: &[u8]) -> bool {
    // Only the last star needs backtracking, because it can match anything that an earlier one could.
    let mut last_star = None;
    loop {
        match (pattern, text) {
            ([b'*'], _) => return true,
            ([b'*', rest @ ..], _) => {
                pattern = rest;
                last_star = Some((rest, text));
            }
            (_, []) => return pattern.is_empty(),
            (_, [byte, after @ ..]) => match (match_byte(pattern, *byte), last_star) {
                (Some(rest), _) => {
                    pattern = rest;
                    text = after;
                }
                (None, Some((rest, [_, after @ ..]))) => {
                    pattern = rest;
                    text = after;
                    last_star = Some((rest, after));
                }
                (None, _) => return false,
            },
        }
    }
}

/// Returns the bytes with which every match starts.
pub fn literal_prefix(mut pattern: &[u8]) -> Vec<u8> {
    let mut prefix = Vec::new();
    loop {
        match pattern {
            [] | [b'*' | b'?' | b'[', ..] => return prefix,
            [b'\\', byte, rest @ ..] | [byte, rest @ ..] => {
                prefix.push(*byte);
                pattern = rest;
            }
        }
    }
}

/// Returns the rest of the pattern if its first item matches `byte`.
fn match_byte(pattern: &[u8], byte: u8) -> Option<&[u8]> {
    let (is_match, rest) = match pattern {
        [] => return None,
        [b'?', rest @ ..] => (true, rest),
        [b'[', b'^', class @ ..] => {
            let (is_member, rest) = match_class(class, byte);
            (!is_member, rest)
        }
        [b'[', class @ ..] => match_class(class, byte),
        [b'\\', literal, rest @ ..] | [literal, rest @ ..] => (*literal == byte, rest),
    };
    is_match.then_some(rest)
}

/// Returns whether the class contains `byte`, and what follows it. An unclosed class ends with the pattern.
fn match_class(mut class: &[u8], byte: u8) -> (bool, &[u8]) {
    let mut is_member = false;
    loop {
        let (first, last, rest) = match class {
            [b']', rest @ ..] | rest @ [] => return (is_member, rest),
            [b'\\', literal, rest @ ..] => (literal, literal, rest),
            [from, b'-', to, rest @ ..] => (from.min(to), from.max(to), rest),
            [literal, rest @ ..] => (literal, literal, rest),
        };
        is_member |= (*first..=*last).contains(&byte);
        class = rest;
    }
}
