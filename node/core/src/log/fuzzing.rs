//! Fuzz targets for the parsers of the log's files (see `crate::fuzzing`). The targets compute valid checksums: disk corruption rarely
//! passes a checksum, but the parsers must handle it when it does.

use super::record::{Frame, KIND_OFFSET, LAST_IN_GROUP, Salt, find_frames, seal};
use super::segment::{MAGIC, Mark, SegmentHeader};

pub(crate) const PARSERS: &[(&str, fn(&[u8]))] = &[("log-record", record), ("log-header", header)];

/// Parses `bytes` as the part of a record after the length and checksum: group, kind and body.
fn record(bytes: &[u8]) {
    let salt = Salt::new([7; 16]);
    assert!(find_frames(bytes, &salt, 0).all(|(offset, frame)| offset + frame.length <= bytes.len()));
    let mut input = [&u32::try_from(bytes.len()).unwrap().to_le_bytes()[..], &[0; 4], bytes].concat();
    seal(&mut input, &salt);
    let Some(frame) = Frame::read(&input, &salt) else {
        assert!(bytes.len() < 9, "a record with a valid checksum was skipped");
        return;
    };
    if let Some(record) = frame.record() {
        let mut encoded = Vec::new();
        record.encode(&mut encoded, frame.group);
        if frame.is_last {
            encoded[KIND_OFFSET] |= LAST_IN_GROUP;
        }
        seal(&mut encoded, &salt);
        let read = Frame::read(&encoded, &salt).unwrap();
        assert_eq!(
            (read.record(), read.group, read.is_last),
            (Some(record), frame.group, frame.is_last)
        );
    }
}

/// Parses `bytes` as the part of a segment header after the magic bytes and checksum, and as a mark.
fn header(bytes: &[u8]) {
    let input = [&MAGIC[..], &crc32c::crc32c(bytes).to_le_bytes(), bytes].concat();
    if let Ok(header) = SegmentHeader::read(&input) {
        assert_eq!(SegmentHeader::read(&header.encode()), Ok(header));
    }
    if let Some(covered) = bytes.get(..34) {
        let salt = Salt::new([7; 16]);
        let checksum = salt.checksum([b"mark", covered]).to_le_bytes();
        if let Some(mark) = Mark::read(&[covered, &checksum].concat(), &salt) {
            assert_eq!(Mark::read(&mark.encode(&salt), &salt), Some(mark));
        }
    }
}
