//! Finds the part of a list that pushes and pops have left in place.

use std::ops::Range;

/// Limits the work for a list with many equal elements.
const MAX_MATCHES: usize = 4;

/// Returns a long range of `old` that `new` has too, and its start there. Takes linear time.
pub fn overlap<T: PartialEq>(old: &[T], new: &[T]) -> (Range<usize>, usize) {
    let mut alignments = vec![(0, 0), (old.len(), new.len())];
    alignments.extend(anchors(old, new));
    alignments.extend(anchors(new, old).map(|(in_new, in_old)| (in_old, in_new)));
    let mut longest = (0..0, 0);
    for (in_old, in_new) in alignments {
        let common = in_old.min(in_new);
        let mut length = 0;
        for ((in_old, left), (in_new, right)) in (1..).zip(old).skip(in_old - common).zip((1..).zip(new).skip(in_new - common)) {
            length = if left == right { length + 1 } else { 0 };
            if length > longest.0.len() {
                longest = (in_old - length..in_old, in_new - length);
            }
        }
    }
    longest
}

/// Pairs the positions of the first, the middle and the last element of `list` with their positions in `other`.
fn anchors<T: PartialEq>(list: &[T], other: &[T]) -> impl Iterator<Item = (usize, usize)> {
    [0, list.len() / 2, list.len().saturating_sub(1)]
        .into_iter()
        .flat_map(move |anchor| {
            let matches = other
                .iter()
                .enumerate()
                .filter(move |(_, element)| Some(*element) == list.get(anchor));
            matches.take(MAX_MATCHES).map(move |(position, _)| (anchor, position))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_at_both_ends_keep_the_middle() {
        for (old, new, kept) in [
            ("abcde", "xyabc", "abc"),
            ("abcde", "dexyz", "de"),
            ("abcde", "xxbcdy", "bcd"),
            ("abcde", "axcde", "cde"),
            ("aaaaaaa", "xaaaaaaa", "aaaaaaa"),
            ("abc", "xyz", ""),
            ("", "a", ""),
        ] {
            let (range, start) = overlap(old.as_bytes(), new.as_bytes());
            assert_eq!((&new[start..start + range.len()], &old[range]), (kept, kept));
        }
    }
}
