//! Compresses similar JSON documents. Each *fragment*, which ends with `,` or `:`, takes one byte if an earlier document had it too.

use std::{collections::VecDeque, sync::Arc};

/// Precedes a fragment that the dictionary lacks. Lower values are indexes.
const LITERAL: u8 = u8::MAX;
/// The number of dictionaries that are tried. An older one lives as long as a document uses it.
const MAX_DICTIONARIES: usize = 8;
/// At most one in this many documents becomes a dictionary, which bounds the cost of documents that resemble no other.
const LEARNING_INTERVAL: usize = 32;

/// The sorted fragments of one document.
type Dictionary = Arc<[Box<[u8]>]>;

#[derive(Clone, Debug)]
pub struct Compressed {
    dictionary: Dictionary,
    codes: Box<[u8]>,
}

#[derive(Debug, Default)]
pub struct Compressor {
    dictionaries: VecDeque<Dictionary>,
    /// The number of documents until the next may become a dictionary.
    cooldown: usize,
}

impl Compressor {
    pub fn compress(&mut self, json: &[u8]) -> Compressed {
        self.cooldown = self.cooldown.saturating_sub(1);
        let candidates = self.dictionaries.iter().map(|dictionary| Compressed::new(dictionary, json));
        match candidates.min_by_key(|candidate| candidate.codes.len()) {
            Some(best) if best.codes.len() <= json.len() / 2 || self.cooldown > 0 => best,
            _ => Compressed::new(&self.learn(json), json),
        }
    }

    fn learn(&mut self, json: &[u8]) -> Dictionary {
        let mut sorted: Vec<&[u8]> = fragments(json).collect();
        sorted.sort_unstable();
        sorted.dedup();
        let dictionary: Dictionary = sorted.into_iter().take(LITERAL.into()).map(Box::from).collect();
        self.dictionaries.push_front(dictionary.clone());
        self.dictionaries.truncate(MAX_DICTIONARIES);
        self.cooldown = LEARNING_INTERVAL;
        dictionary
    }
}

impl Compressed {
    fn new(dictionary: &Dictionary, json: &[u8]) -> Self {
        let mut codes = Vec::with_capacity(json.len());
        for fragment in fragments(json) {
            match dictionary.binary_search_by(|known| (**known).cmp(fragment)).map(u8::try_from) {
                Ok(Ok(index)) => codes.push(index),
                _ => {
                    codes.push(LITERAL);
                    codes.extend_from_slice(fragment);
                }
            }
        }
        Compressed {
            dictionary: dictionary.clone(),
            codes: codes.as_slice().into(),
        }
    }

    pub fn json(&self) -> Vec<u8> {
        let mut json = Vec::with_capacity(4 * self.codes.len());
        let mut codes = &*self.codes;
        while let Some(code) = codes.split_off_first() {
            let fragment = match self.dictionary.get(usize::from(*code)) {
                Some(known) => Some(&**known),
                None => fragments(codes).next().and_then(|literal| codes.split_off(..literal.len())),
            };
            json.extend_from_slice(fragment.unwrap_or_default());
        }
        json
    }
}

fn fragments(json: &[u8]) -> impl Iterator<Item = &[u8]> {
    json.split_inclusive(|byte| matches!(byte, b',' | b':'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_bytes_are_restored() {
        let mut rng = fastrand::Rng::with_seed(1);
        let mut compressor = Compressor::default();
        let mut document = |length| (0..length).map(|_| b",:ab\"\0\xff"[rng.usize(..7)]).collect::<Vec<u8>>();
        let documents: Vec<_> = (0..400)
            .map(|number| document(if number % 64 == 0 { 4_000 } else { number - 1 }))
            .collect();
        let compressed: Vec<_> = documents.iter().map(|json| compressor.compress(json)).collect();
        assert_eq!(compressed[0].dictionary.len(), usize::from(LITERAL));
        assert_eq!(compressor.dictionaries.len(), MAX_DICTIONARIES);
        assert!(compressed.iter().map(Compressed::json).eq(documents));
    }

    #[test]
    fn similar_documents_share_one_dictionary() {
        let mut compressor = Compressor::default();
        for number in 0..100 {
            let json = format!(r#"{{"name":"t{number}","reason":"Accepted","message":"the cluster accepts the tenant"}}"#);
            assert!(compressor.compress(json.as_bytes()).codes.len() <= 12);
        }
        assert_eq!(compressor.dictionaries.len(), 1);
    }
}
