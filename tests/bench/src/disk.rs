//! Measures the bytes written to a block device.
//!
//! Reads the device's own counter, which covers the whole machine. A process's `write_bytes` is unsuitable: it counts a page cache folio of
//! up to 2 MB for each small write, and omits the file system's journal.

use std::{fs, os::unix::fs::MetadataExt, path::Path};

use anyhow::{Context, Result};

/// Unit of `/sys/dev/block/*/stat`, regardless of the device's sector size.
const SECTOR_BYTES: u64 = 512;

/// Returns the bytes written so far to the device that holds `directory`, or `None` for an in-memory file system.
pub fn bytes_written(directory: &Path) -> Result<Option<u64>> {
    let device = fs::metadata(directory)?.dev();
    // Matches glibc's major() and minor().
    let major = ((device >> 8) & 0xfff) | ((device >> 32) & !0xfff);
    let minor = (device & 0xff) | ((device >> 12) & !0xff);
    let Ok(stat) = fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/stat")) else {
        return Ok(None);
    };
    let sectors: u64 = stat
        .split_whitespace()
        .nth(6)
        .context("the device statistics have no count of written sectors")?
        .parse()?;
    Ok(Some(sectors * SECTOR_BYTES))
}

#[cfg(test)]
mod tests {
    use std::{fs::File, io::Write};

    use super::*;

    #[test]
    fn counts_flushed_bytes_and_ignores_in_memory_file_systems() {
        assert_eq!(bytes_written(Path::new("/proc")).unwrap(), None);
        let path = std::env::temp_dir().join(format!("kvbench-disk-{}", std::process::id()));
        let Some(before) = bytes_written(&std::env::temp_dir()).unwrap() else {
            return;
        };
        let mut file = File::create(&path).unwrap();
        file.write_all(&vec![7; 4 << 20]).unwrap();
        file.sync_all().unwrap();
        let after = bytes_written(&std::env::temp_dir()).unwrap().unwrap();
        fs::remove_file(&path).unwrap();
        assert!(after - before >= 4 << 20, "{before} {after}");
    }
}
