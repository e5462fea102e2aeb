//! Writes streams into a repository in memory, and reads them back.

use std::{path::PathBuf, sync::Arc};

use age::secrecy::ExposeSecret;
use futures::TryStreamExt;
use kvfleet_api::backup::{Begin, Position};
use object_store::memory::InMemory;

use super::{
    keys::{Identities, Recipients},
    names::*,
    *,
};
use crate::{
    catalog::TimelineIndex,
    error::{Error, Reason, Result},
};

pub(crate) const CLUSTER: &str = "7b0c3f0e-52a5-4d6e-9b1c-0d9a4c2e8f11";

pub(crate) fn in_memory() -> Repository {
    Repository::on(Arc::new(InMemory::new()), "memory")
}

pub(crate) fn timeline(started_ms: u64) -> Timeline {
    Timeline {
        cluster: CLUSTER.to_owned(),
        shard: 0,
        started_ms,
        writer: "test".to_owned(),
    }
}

pub(crate) fn tenant(name: &str, id: u32) -> TenantKey {
    TenantKey { name: name.to_owned(), id }
}

pub(crate) async fn names(repository: &Repository) -> Vec<String> {
    let mut names: Vec<_> = repository.list("").map_ok(|object| object.name).try_collect().await.unwrap();
    names.sort();
    names
}

fn begin() -> Begin {
    let to = Position { revision: 7, time_ms: 70 };
    Begin {
        from: Position::default(),
        to,
        view: to,
        index: 9,
        read_at_ms: 75,
        tenants: vec![1],
        omitted: Vec::new(),
    }
}

fn identity_file(directory: &tempfile::TempDir, content: &[u8]) -> PathBuf {
    let file = directory.path().join("key.txt");
    std::fs::write(&file, content).unwrap();
    file
}

fn key_pair() -> (Recipients, Identities) {
    let identity = age::pq::Identity::generate();
    let directory = tempfile::tempdir().unwrap();
    let file = identity_file(&directory, identity.to_string().expose_secret().as_bytes());
    (
        Recipients::parse(&[identity.to_public().to_string()]).unwrap(),
        Identities::read(&[file]).unwrap(),
    )
}

/// Stores an increment in pieces of `piece` bytes, and returns its parts.
async fn write(repository: &Repository, recipients: &Recipients, content: &[u8], piece: usize) -> Vec<PartRef> {
    let mut writer = IncrementWriter::new(repository, &timeline(1), recipients, None, &begin()).unwrap();
    for piece in content.chunks(piece) {
        writer.write(piece).await.unwrap();
    }
    writer.finish(false).await.unwrap();
    let index = TimelineIndex::load(repository, &timeline(1)).await.unwrap();
    index.increments[0].parts(&timeline(1), &tenant("acme", 1))
}

async fn read(repository: &Repository, parts: &[PartRef], identities: &Identities) -> Result<Vec<u8>> {
    let mut reader = LineReader::new(repository, parts.to_vec(), identities);
    let lines = move || {
        let mut content = Vec::new();
        while let Some(line) = reader.next_line()? {
            content.extend_from_slice(line);
            content.push(b'\n');
        }
        Ok(content)
    };
    tokio::task::spawn_blocking(lines).await.unwrap()
}

#[tokio::test]
async fn long_stream_is_split_at_line_ends() {
    let mut rng = fastrand::Rng::with_seed(1);
    let mut content = Vec::new();
    while content.len() < 6 << 20 {
        let mut line = vec![0; rng.usize(1..300_000)];
        rng.fill(&mut line);
        content.extend(line.into_iter().filter(|byte| *byte != b'\n').chain(*b"\n"));
    }
    for piece in [50_001, content.len()] {
        let repository = in_memory();
        let parts = write(&repository, &Recipients::default(), &content, piece).await;
        assert_eq!(parts.len(), 2);
        assert!(read(&repository, &parts, &Identities::default()).await.unwrap() == content);

        repository.delete(&parts[0].name).await.unwrap();
        let error = read(&repository, &parts, &Identities::default()).await.unwrap_err();
        assert_eq!(error, Error::damaged(&parts[0].name, "is missing"));
    }
}

#[tokio::test]
async fn no_flipped_or_cut_byte_changes_the_lines_unnoticed() {
    let content = b"{\"key\":\"a\",\"value\":\"one\"}\n{\"key\":\"b\",\"value\":\"two\"}\n";
    let repository = in_memory();
    let parts = write(&repository, &Recipients::default(), content, 7).await;
    let original = repository.get(&parts[0].name).await.unwrap();
    for offset in 0..original.len() {
        repository.put(&parts[0].name, original.slice(..offset)).await.unwrap();
        let error = read(&repository, &parts, &Identities::default()).await.unwrap_err();
        assert!(error.reason == Reason::Damaged && error.message.contains(&parts[0].name), "{error}");

        let mut flipped = original.to_vec();
        flipped[offset] ^= 1 << (offset % 8);
        repository.put(&parts[0].name, flipped).await.unwrap();
        match read(&repository, &parts, &Identities::default()).await {
            // Some bits of a zstd frame's header have no effect on its content.
            Ok(lines) => assert_eq!(lines, content),
            Err(error) => assert_eq!(error.reason, Reason::Damaged),
        }
    }
}

#[tokio::test]
async fn object_under_another_name_is_damaged() {
    let repository = in_memory();
    let mut parts = write(&repository, &Recipients::default(), b"line\n", 5).await;
    let content = repository.get(&parts[0].name).await.unwrap();
    parts[0].name = parts[0].name.replace("/0/", "/1/");
    repository.put(&parts[0].name, content).await.unwrap();
    let error = read(&repository, &parts, &Identities::default()).await.unwrap_err();
    assert!(error.message.contains("was written as"), "{error}");
}

#[tokio::test]
async fn encrypted_object_needs_its_identity() {
    let (recipients, identities) = key_pair();
    let (_, others) = key_pair();
    let repository = in_memory();
    let parts = write(&repository, &recipients, b"secret value\n", 5).await;
    assert!(repository.get(&parts[0].name).await.unwrap().starts_with(b"age-encryption.org/v1"));
    assert_eq!(read(&repository, &parts, &identities).await.unwrap(), b"secret value\n");
    for wrong in [others, Identities::default()] {
        assert_eq!(read(&repository, &parts, &wrong).await.unwrap_err().reason, Reason::WrongKey);
    }
}

#[tokio::test]
async fn full_copy_is_checked_against_its_manifest() {
    let repository = in_memory();
    let acme = tenant("acme", 1);
    let mut writer = FullWriter::new(&repository, &timeline(1), &Recipients::default(), &acme, &begin()).unwrap();
    writer.write(b"line\n").await.unwrap();
    writer.finish(&begin()).await.unwrap();
    let manifest = names(&repository).await.pop().unwrap();
    let parts = manifest::parts(&repository, &manifest).await.unwrap();
    assert_eq!(read(&repository, &parts, &Identities::default()).await.unwrap(), b"line\n");

    let original = repository.get(&manifest).await.unwrap();
    for offset in 0..original.len() {
        let mut flipped = original.to_vec();
        flipped[offset] ^= 1;
        repository.put(&manifest, flipped).await.unwrap();
        let result = async { read(&repository, &manifest::parts(&repository, &manifest).await?, &Identities::default()).await };
        assert_eq!(result.await.unwrap_err().reason, Reason::Damaged, "byte {offset}");
    }
}

#[test]
fn names_are_stable_and_foreign_ones_are_ignored() {
    let from = "0000000000000007-1798312800000";
    let to = "0000000000000042-1798312805000";
    let known = [
        format!("changes/{from}_{to}_1798312805010_00c0ffee_000000.ndjson.zst"),
        format!("changes/{from}_{to}_1798312805010_00c0ffee_000001.point.ndjson.zst.age"),
        format!("changes/{from}_{to}_1798312805010_00c0ffee_000000.checked.ndjson.zst"),
        format!("changes/{from}_{to}_1798312805010_00c0ffee_without-3"),
        format!("tenants/acme.3/changes/{from}_{from}_1798312805010_00c0ffee_000000.cut-{to}.ndjson.zst"),
        format!("tenants/acme.3/full/{from}_00c0ffee/000000.ndjson.zst.age"),
        format!("tenants/acme.3/full/{from}_00c0ffee/manifest_{to}_1798312805010.json"),
        format!("tenants/acme.3/full/{from}_00c0ffee/verified_{to}_1798312805010"),
        format!("tenants/acme.3/full/{from}_00c0ffee/retired_1798312805010"),
        format!("tenants/acme.3/deleted_{to}_1798312805010"),
        format!("tenants/acme.3/replaced_{to}_1798312805010"),
    ];
    for name in known {
        assert_eq!(Object::parse(&name).unwrap().to_string(), name);
        for foreign in [format!("{name}.bak"), format!("{name} (1)"), name.replace('/', "/._")] {
            assert_eq!(Object::parse(&foreign), None, "{foreign}");
        }
    }
}

#[test]
fn identity_file_may_be_saved_in_any_encoding_and_is_never_quoted() {
    let identity = age::pq::Identity::generate().to_string();
    let directory = tempfile::tempdir().unwrap();
    let key = identity.expose_secret();
    let text = format!("\u{feff}# created: today\r\n\r\n  {key} \r\n");
    let utf_16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for content in [text.as_bytes(), &utf_16] {
        assert!(!Identities::read(&[identity_file(&directory, content)]).unwrap().is_empty());
    }
    let truncated = &key[..key.len() - 1];
    let errors = [
        Identities::read(&[identity_file(&directory, truncated.as_bytes())]).err(),
        Identities::read(&[identity_file(&directory, b"# no key\n")]).err(),
        Identities::read(&[key.into()]).err(),
        Recipients::parse(&[key.to_owned()]).err(),
    ];
    for error in errors {
        let error = error.unwrap();
        assert!(
            error.reason == Reason::InvalidArgument && !error.message.contains(truncated),
            "{error}"
        );
    }
}

#[test]
fn mistyped_location_never_becomes_a_directory() {
    let directory = tempfile::tempdir().unwrap();
    let missing = directory.path().join("missing").display().to_string();
    let open = |repository: &str, endpoint: Option<&str>, access| {
        let mut options = RepositoryOptions {
            repository: repository.to_owned(),
            ..RepositoryOptions::default()
        };
        options.bucket.endpoint = endpoint.map(str::to_owned);
        Repository::open_with(&options, access, &Environment::new())
            .map(drop)
            .map_err(|error| error.reason)
    };
    for location in [
        "",
        "s3:/backups",
        "s3:backups",
        "s3://",
        "https://s3.example.com/backups",
        "s3://host:9000/backups",
    ] {
        assert_eq!(open(location, None, Access::Create), Err(Reason::InvalidArgument), "{location}");
    }
    assert_eq!(
        open(&missing, Some("http://127.0.0.1:1"), Access::Create),
        Err(Reason::InvalidArgument)
    );
    assert_eq!(open(&missing, None, Access::Existing), Err(Reason::NoBackup));
    assert_eq!(open(&missing, None, Access::Create), Ok(()));
}
