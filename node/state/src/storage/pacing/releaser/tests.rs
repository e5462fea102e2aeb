use tempfile::TempDir;

use super::*;

const LENGTH: u64 = 3 * STEP_BYTES;

fn create(path: &Path, length: u64) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    File::create(path).unwrap().set_len(length).unwrap();
}

/// Creates and holds the file `store/0`.
fn hold(length: u64) -> (TempDir, PathBuf, HeldFiles) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("store/0");
    create(&path, length);
    let mut files = HeldFiles::new(vec![directory.path().to_owned()], 3);
    files.scan();
    (directory, path, files)
}

/// The lengths of this process's open files below `directory`, as the kernel reports them.
fn open_lengths(directory: &TempDir) -> Vec<u64> {
    let root = directory.path().canonicalize().unwrap();
    let descriptors = fs::read_dir("/proc/self/fd").unwrap().map(|entry| entry.unwrap().path());
    let below = descriptors.filter(|path| fs::read_link(path).is_ok_and(|target| target.starts_with(&root)));
    below.map(|path| fs::metadata(path).unwrap().len()).collect()
}

fn scan_and_step(files: &mut HeldFiles) {
    files.scan();
    files.free_step();
}

#[test]
fn file_is_freed_in_steps_however_it_was_deleted() {
    let deletions: [fn(&Path); 3] = [
        |path| fs::remove_file(path).unwrap(),
        |path| fs::remove_dir_all(path.parent().unwrap()).unwrap(),
        |path| {
            create(&path.with_file_name("next"), 1);
            fs::rename(path.with_file_name("next"), path).unwrap();
        },
    ];
    for delete in deletions {
        let (directory, path, mut files) = hold(LENGTH);
        scan_and_step(&mut files);
        delete(&path);
        for steps in [3, 2, 1] {
            assert_eq!(open_lengths(&directory), [steps * STEP_BYTES]);
            scan_and_step(&mut files);
        }
        assert!(open_lengths(&directory).is_empty());
    }
}

#[test]
fn deleted_file_stays_whole_until_its_reader_closes_it() {
    let (directory, path, mut files) = hold(LENGTH);
    let reader = File::open(&path).unwrap();
    fs::remove_file(&path).unwrap();
    scan_and_step(&mut files);
    assert_eq!(reader.metadata().unwrap().len(), LENGTH);
    drop(reader);
    scan_and_step(&mut files);
    assert_eq!(open_lengths(&directory), [LENGTH - STEP_BYTES]);
}

#[test]
fn file_with_another_name_stays_whole() {
    for (name, held) in [("recycled", 1), (".nfs0001", 0)] {
        let (directory, path, mut files) = hold(LENGTH);
        let link = directory.path().join(name);
        fs::hard_link(&path, &link).unwrap();
        fs::remove_file(&path).unwrap();
        scan_and_step(&mut files);
        assert_eq!(fs::metadata(link).unwrap().len(), LENGTH);
        assert_eq!(open_lengths(&directory).len(), held);
    }
}

#[test]
fn only_large_files_are_held_up_to_the_limit() {
    let (directory, path, mut files) = hold(STEP_BYTES);
    assert!(open_lengths(&directory).is_empty());
    (0..5).for_each(|number| create(&path.with_file_name(number.to_string()), STEP_BYTES + 1));
    files.scan();
    files.scan();
    assert_eq!(open_lengths(&directory).len(), 3);
}

#[test]
fn steps_grow_with_the_backlog() {
    let length = 2 * STEP_BYTES * BACKLOG_DIVISOR;
    let (directory, path, mut files) = hold(length);
    fs::remove_file(path).unwrap();
    scan_and_step(&mut files);
    assert_eq!(open_lengths(&directory), [length - 2 * STEP_BYTES]);
}

#[test]
fn suspended_releaser_holds_no_space() {
    let (directory, path, mut files) = hold(LENGTH);
    create(&path.with_file_name("1"), LENGTH);
    fs::remove_file(path).unwrap();
    files.scan();
    files.next_scan = Instant::now();
    let releaser = FileReleaser::new(files);
    releaser.resume();
    assert!(releaser.suspend());
    releaser.run();
    assert!(open_lengths(&directory).is_empty());
    releaser.resume();
    releaser.run();
    assert_eq!(open_lengths(&directory), [LENGTH]);
}
