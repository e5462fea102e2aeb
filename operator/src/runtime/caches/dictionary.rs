//! Compresses similar JSON documents with LZ4. One document is too small to compress well, so earlier ones serve as the dictionary.

use std::sync::Arc;

use lz4_flex::block::{compress_prepend_size_with_dict, decompress_size_prepended_with_dict};

/// A document that shrinks by less than this factor is appended to the dictionary.
const MIN_RATIO: usize = 3;
/// The dictionary keeps its last bytes: about three Tenants.
const DICTIONARY_BYTES: usize = 4 << 10;
/// At most one in this many documents changes the dictionary, because each version lives as long as a document uses it.
const LEARNING_INTERVAL: usize = 32;

#[derive(Clone, Debug)]
pub struct Compressed {
    dictionary: Arc<[u8]>,
    block: Box<[u8]>,
}

#[derive(Debug, Default)]
pub struct Compressor {
    dictionary: Arc<[u8]>,
    /// The number of documents until the next may change the dictionary.
    cooldown: usize,
}

impl Compressor {
    pub fn compress(&mut self, json: &[u8]) -> Compressed {
        self.cooldown = self.cooldown.saturating_sub(1);
        let compressed = Compressed::new(&self.dictionary, json);
        if compressed.block.len() <= json.len() / MIN_RATIO || self.cooldown > 0 {
            return compressed;
        }

        let known = [&self.dictionary, json].concat();
        self.dictionary = known.rchunks(DICTIONARY_BYTES).next().unwrap_or_default().into();
        self.cooldown = LEARNING_INTERVAL;
        Compressed::new(&self.dictionary, json)
    }
}

impl Compressed {
    fn new(dictionary: &Arc<[u8]>, json: &[u8]) -> Self {
        Compressed {
            dictionary: dictionary.clone(),
            // A copy, because the allocator may not shrink the larger buffer.
            block: compress_prepend_size_with_dict(json, dictionary).as_slice().into(),
        }
    }

    /// A damaged block gives no bytes, which the caller's parser reports.
    pub fn json(&self) -> Vec<u8> {
        decompress_size_prepended_with_dict(&self.block, &self.dictionary).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_bytes_are_restored() {
        let mut rng = fastrand::Rng::with_seed(1);
        let mut compressor = Compressor::default();
        let mut document = |length| (0..length).map(|_| b",:ab\"\0\xff"[rng.usize(..7)]).collect::<Vec<u8>>();
        // The long documents exceed the dictionary, and the window of LZ4.
        let documents: Vec<_> = (0..400)
            .map(|number| document(if number % 64 == 0 { 70_000 } else { number - 1 }))
            .collect();
        let compressed: Vec<_> = documents.iter().map(|json| compressor.compress(json)).collect();
        assert!(compressed.iter().map(Compressed::json).eq(documents));

        let dictionaries = compressed.chunk_by(|one, next| Arc::ptr_eq(&one.dictionary, &next.dictionary));
        assert_eq!(dictionaries.count(), compressed.len().div_ceil(LEARNING_INTERVAL));
    }

    #[test]
    fn similar_documents_share_one_dictionary() {
        let conditions = r#"[{"type":"Accepted","status":"True","reason":"Accepted","message":"the cluster accepts the tenant"}]"#;
        let mut compressor = Compressor::default();
        let documents = (0..100).map(|number| format!(r#"{{"name":"t{number}","conditions":{conditions},"shard":0}}"#));
        let compressed: Vec<_> = documents.map(|json| compressor.compress(json.as_bytes())).collect();
        assert!(compressed.iter().all(|one| one.block.len() <= 32));
        assert_eq!(Arc::strong_count(&compressor.dictionary), 1 + compressed.len());
    }
}
