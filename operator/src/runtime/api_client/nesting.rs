//! Blanks deeply nested JSON in API server responses, to stay within the 128-level limit of `serde_json`.
//!
//! Any writer of an object can nest its `managedFields` deeper than that, and one such object would break the list and watch of its whole
//! kind.

use http_body_util::BodyExt;
use hyper::Response;
use kube::client::DynBody;

/// Objects and arrays at this level are emptied. No field that the operator reads is nearly as deep.
const MAX_DEPTH: usize = 64;

/// Processes the body chunk by chunk, so it also works on a watch.
pub fn limit_depth(response: Response<Box<DynBody>>) -> Response<Box<DynBody>> {
    let mut scanner = Scanner::default();
    response
        .map(|body| -> Box<DynBody> { Box::new(body.map_frame(move |frame| frame.map_data(|chunk| scanner.blank(chunk.into()).into()))) })
}

#[derive(Default)]
struct Scanner {
    depth: usize,
    in_string: bool,
    is_escaped: bool,
}

impl Scanner {
    fn blank(&mut self, mut chunk: Vec<u8>) -> Vec<u8> {
        for byte in &mut chunk {
            let before = self.depth;
            match *byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'\\' => self.is_escaped = true,
                b'"' => self.in_string = !self.in_string,
                b'{' | b'[' if !self.in_string => self.depth += 1,
                b'}' | b']' if !self.in_string => self.depth = before.saturating_sub(1),
                _ => {}
            }
            if before >= MAX_DEPTH && self.depth >= MAX_DEPTH {
                *byte = b' ';
            }
        }
        chunk
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn only_deep_values_are_blanked_for_any_chunk_size() {
        let object = |levels| {
            let deep = (0..levels).fold(json!({}), |inner, _| json!({ "k:\"}": inner }));
            json!({ "a": format!("\"{}\\", "{".repeat(200)), "deep": deep, "z": [1] })
        };
        let text = object(200).to_string();
        serde_json::from_str::<Value>(&text).unwrap_err();
        for size in [1, 7, text.len()] {
            let mut scanner = Scanner::default();
            let read: Vec<u8> = text
                .as_bytes()
                .chunks(size)
                .flat_map(|chunk| scanner.blank(chunk.to_vec()))
                .collect();
            assert_eq!(serde_json::from_slice::<Value>(&read).unwrap(), object(MAX_DEPTH - 2));
        }
    }
}
