//! Backups in a real S3 server, and the independent reader of their format.

use std::{fs, path::Path, process::Command};

use kvfleet_api::backup::{AgentStatus, EXIT_REFUSED, FailureReason};
use kvfleet_identity::Role;
use reqwest::Method;
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};

use crate::harness::{
    Bucket, Cluster, Kvbackup, Records, Rest,
    bucket::{ACCESS_KEY, SECRET_KEY, age_keygen, tool},
    kvnode, parse_records,
};

async fn cluster_with_records() -> (Cluster, Rest) {
    let cluster = Cluster::start(1, 1).await;
    cluster.create_tenant(0, "acme").await;
    let rest = Rest::new(&cluster, 0, "acme").await;
    for key in ["kept", "changed", "deleted", "old/1", "old/2"] {
        rest.send(Method::PUT, &format!("keys/{key}"), "text/plain", "grüß\u{2028}\n".as_bytes())
            .await;
    }
    (cluster, rest)
}

async fn change_records(rest: &Rest) {
    let operations = json!([
        {"op": "put", "key": "changed", "value": {"n": 1}, "ttl": "1h"},
        {"op": "push", "key": "list", "values": ["x".repeat(2_000), "y"]},
        {"op": "delete", "key": "deleted"},
    ]);
    assert_eq!(rest.json(Method::POST, "batch", json!({ "ops": operations })).await.status, 200);
    assert_eq!(rest.send(Method::DELETE, "keys?prefix=old/", "", b"").await.status, 200);
}

/// Runs `examples/read-backup.py` on the bucket's files.
fn read_with_age_and_zstd(bucket: &Bucket, cluster: &Cluster, identity: &Path) -> Records {
    let only_child = |directory: &Path| fs::read_dir(directory).unwrap().next().unwrap().unwrap().path();
    let timeline = only_child(&bucket.directory.join("prod").join(&cluster.id).join("0"));
    let path = format!("{}:{}", tool("age").parent().unwrap().display(), std::env::var("PATH").unwrap());
    let mut script = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/read-backup.py"));
    let output = script
        .env("PATH", path)
        .arg(only_child(&timeline.join("tenants")))
        .arg(identity)
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    parse_records(&String::from_utf8(output.stdout).unwrap())
}

#[tokio::test]
#[ignore = "needs an S3 server: make test-interop"]
async fn encrypted_backup_is_drilled_restored_and_read_without_kvfleet() {
    for key_type in [&[][..], &["-pq"]] {
        let (cluster, rest) = cluster_with_records().await;
        let bucket = Bucket::start(&cluster).await;
        let identity = cluster.path("key.txt");
        let recipient = age_keygen(&identity, key_type);
        let run = || {
            bucket
                .kvbackup("run")
                .args(cluster.flags(Role::Backup))
                .args(["--once", "--recipient", &recipient])
        };
        run().succeed().await;
        change_records(&rest).await;
        run().succeed().await;
        let expected = rest.export().await;
        assert_eq!(expected.keys().collect::<Vec<_>>(), ["changed", "kept", "list"]);
        assert_eq!(read_with_age_and_zstd(&bucket, &cluster, &identity), expected);
        if !key_type.is_empty() {
            continue;
        }

        assert!(bucket.kvbackup("list").succeed().await.contains("acme"));
        let with_key = |subcommand| bucket.kvbackup(subcommand).arg("--identity").arg(&identity);
        with_key("drill").arg("--kvnode").arg(kvnode()).succeed().await;
        bucket.kvbackup("prune").arg("--retention=1h").succeed().await;

        rest.send(Method::DELETE, "keys?prefix=&all=true", "", b"").await;
        let target = cluster.flags(Role::Transfer);
        assert!(rest.export().await.is_empty());
        with_key("restore").args(&target).args(["--overwrite", &cluster.id]).succeed().await;
        assert_eq!(rest.export().await, expected);
    }
}

#[tokio::test]
#[ignore = "needs an S3 server: make test-interop"]
async fn wrong_bucket_credentials_or_ca_are_named() {
    let cluster = Cluster::stopped(1, 1, &[]);
    let bucket = Bucket::start(&cluster).await;
    let at = |location| bucket.kvbackup_at("export", location).arg("--tenant=acme");
    let trusting = |location| at(location).arg("--s3-ca-file").arg(&bucket.ca_file);
    let cases = [
        (trusting("s3://missing/prod"), "the bucket does not exist"),
        (trusting("s3://backups/elsewhere"), "has no backup"),
        (
            trusting("s3://backups").env("AWS_SECRET_ACCESS_KEY", "wrong-secret"),
            "check the credentials",
        ),
        (
            trusting("s3://backups").env("AWS_ACCESS_KEY_ID", "unknown"),
            "check the credentials",
        ),
        (trusting("s3://backups").arg("--s3-region=eu-west-1"), "region"),
        (at("s3://backups"), "CA bundle"),
    ];
    for (command, expected) in cases {
        let outcome = command.output().await;
        assert!(
            outcome.code != Some(0) && outcome.stderr.contains(expected),
            "{expected}: {outcome:?}"
        );
        assert!(!outcome.stderr.contains(SECRET_KEY) && !outcome.stderr.contains("wrong-secret"));
    }
}

#[tokio::test]
#[ignore = "needs an S3 server: make test-interop"]
async fn agent_reports_a_bucket_outage_and_catches_up() {
    let (cluster, rest) = cluster_with_records().await;
    let mut bucket = Bucket::start(&cluster).await;
    let agent = bucket
        .kvbackup("run")
        .args(cluster.flags(Role::Backup))
        .arg("--interval=1s")
        .spawn();
    agent
        .wait_for(|status: &AgentStatus| status.tenants == 1 && status.tenants_without_point == 0)
        .await;

    bucket.stop();
    change_records(&rest).await;
    let is_unreachable =
        |status: &AgentStatus| status.problem.as_ref().map(|problem| problem.reason) == Some(FailureReason::RepositoryUnreachable);
    agent
        .wait_for(|status: &AgentStatus| is_unreachable(status) && status.lag_ms > Some(3_000))
        .await;

    bucket.resume().await;
    let expected = rest.export().await;
    crate::harness::eventually(async || {
        let export = bucket.kvbackup("export").arg("--tenant=acme").output().await;
        anyhow::ensure!(export.code == Some(0) && parse_records(&export.stdout) == expected, "{export:?}");
        Ok(())
    })
    .await;
    assert!(
        agent
            .wait_for(|status: &AgentStatus| status.problem.is_none())
            .await
            .restarts
            .is_empty()
    );
}

#[tokio::test]
#[ignore = "needs an S3 server: make test-interop"]
async fn workload_identity_gets_its_credentials_from_the_platform() {
    let cluster = Cluster::stopped(1, 1, &[]);
    let bucket = Bucket::start(&cluster).await;
    let token_file = cluster.path("token");
    fs::write(&token_file, "pod-token").unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let platform = format!("http://{}", listener.local_addr().unwrap());
    let request = tokio::spawn(async move {
        let mut socket = listener.accept().await.unwrap().0;
        let mut request = Vec::new();
        while !request.ends_with(b"\r\n\r\n") {
            request.push(socket.read_u8().await.unwrap());
        }
        let body = json!({"AccessKeyId": ACCESS_KEY, "SecretAccessKey": SECRET_KEY, "Token": "", "Expiration": "2100-01-01T00:00:00Z"});
        let response = format!("HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{body}");
        socket.write_all(response.as_bytes()).await.unwrap();
        String::from_utf8(request).unwrap()
    });
    let export = Kvbackup::new("export")
        .repository("s3://backups")
        .args([
            "--tenant=acme",
            "--s3-workload-identity",
            "--s3-endpoint",
            &bucket.endpoint,
            "--s3-ca-file",
        ])
        .arg(&bucket.ca_file)
        .env("AWS_CONTAINER_CREDENTIALS_FULL_URI", &platform)
        .env("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", &token_file)
        // The client's fallback stays on loopback too.
        .env("AWS_EC2_METADATA_SERVICE_ENDPOINT", &platform);
    // Only an accepted listing shows that the bucket is empty.
    assert!(export.fail(EXIT_REFUSED).await.contains("has no backup"));
    assert!(request.await.unwrap().contains("pod-token"));
}
