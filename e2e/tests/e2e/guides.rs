//! The `sh` blocks of the README, the tutorial and the backup guides work as pasted, and so does the ServiceAccount example. They use
//! the local ports 8080, 16379 and 18080 to 18083.

use std::fs;

use anyhow::{Result, ensure};
use kvfleet_client::data::{Client, Record};
use kvfleet_e2e::{
    age,
    bucket::{self, Bucket},
    chart,
    guide::{read, run, sh_blocks, shell_variables},
    namespace::{Namespace, TIMEOUT},
    port_forward::PortForward,
    probe::{Credentials, Probe},
    records,
};

/// Returns the status codes that end lines as ` [200]`.
fn status_codes(output: &str) -> Vec<u16> {
    let codes = output
        .lines()
        .filter_map(|line| line.strip_suffix(']')?.rsplit_once(" [")?.1.parse().ok());
    codes.collect()
}

#[test]
fn the_readme_works_as_pasted() -> Result<()> {
    let stdout = run(&sh_blocks("README.md")?.concat(), &Namespace::new("readme")?)?;
    assert!(stdout.contains("hello") && stdout.ends_with("goodbye\n"), "{stdout}");
    Ok(())
}

#[test]
fn the_service_account_example_writes_only_inside_its_prefix() -> Result<()> {
    let namespace = Namespace::new("example")?;
    let manifest = read("examples/service-account/app.yaml")?;
    namespace.apply(&manifest.replace("kvfleet/default/", &format!("kvfleet/{}/", namespace.name)))?;
    namespace.kubectl(&["wait", "--for=jsonpath={.status.phase}=Succeeded", "pod/web", "--timeout=5m"])?;
    let log = namespace.kubectl(&["logs", "web"])?;
    assert_eq!(status_codes(&log), [201, 403], "{log}");
    Ok(())
}

#[test]
fn the_tutorial_works_as_pasted_and_deletes_only_its_own_claims() -> Result<()> {
    let namespace = Namespace::new("tutorial")?;
    namespace.apply(
        "apiVersion: v1\nkind: PersistentVolumeClaim\n\
         metadata: {name: of-helm, labels: {app.kubernetes.io/instance: prod, app.kubernetes.io/managed-by: Helm}}\n\
         spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}",
    )?;
    let stdout = run(&sh_blocks("docs/getting-started/tutorial.md")?.concat(), &namespace)?;
    assert_eq!(status_codes(&stdout), [200, 201, 403], "{stdout}");
    for expected in ["{\"name\":\"Ada\"}", "exit code 4\n2 [200]\nexit code 2\n"] {
        assert!(stdout.contains(expected), "{expected} is not in:\n{stdout}");
    }
    let claims = namespace.kubectl(&["get", "pvc", "-o", "name"])?;
    assert_eq!(claims.trim(), "persistentvolumeclaim/of-helm");
    Ok(())
}

/// Returns the lines that end with a status code.
fn responses(output: &str) -> Vec<&str> {
    output.lines().filter(|line| !status_codes(line).is_empty()).collect()
}

#[test]
fn a_wrong_delete_is_undone_while_another_tenant_is_served() -> Result<()> {
    let namespace = Namespace::new("undo")?;
    namespace.check(|| {
        let blocks = sh_blocks("docs/operations/undo-a-delete.md")?;
        let [create, steps @ .., clean_up] = &blocks[..] else {
            anyhow::bail!("the guide has too few sh blocks");
        };
        run(create, &namespace)?;
        let probe = Probe::start(&namespace)?;
        let blog = Credentials::of(&namespace, "blog")?;
        // This request waits until the new Service is routed. The load stays below the default rate limit.
        assert_eq!(probe.tenant(&blog, "GET", "usage", &[])?.status, 200);
        let load = probe.paced_load(&blog)?;
        let stdout = run(&steps.concat(), &namespace)?;
        assert_eq!(load.verify()?.failed, 0);

        // The delete responds with 202 if a busy member takes too long to count the records.
        assert!(
            matches!(status_codes(&stdout)[..], [201, 201, 200 | 202, 404, 201, 201, 200, 200, 404, 200]),
            "{stdout}"
        );
        // The guide reads the tokens once, before the restore.
        let after_restore = &responses(&stdout)[6..];
        let records = [after_restore[0], after_restore[1], after_restore[3]];
        assert_eq!(records, ["tea [200]", "coffee [200]", "hello [200]"]);
        run(clean_up, &namespace)?;
        assert_eq!(namespace.kubectl(&["get", "pvc", "-o", "name"])?, "");
        Ok(())
    });
    Ok(())
}

#[test]
fn manifests_bucket_and_key_recover_a_deleted_namespace() -> Result<()> {
    let bucket = Bucket::start()?;
    let namespace = Namespace::reserve("lost")?;
    namespace.check(|| {
        let variables = shell_variables(&bucket, &age::keygen()?);
        let guide = sh_blocks("docs/operations/lost-cluster.md")?.concat();
        let stdout = run(&(variables + &guide.replace("recovery-demo", &namespace.name)), &namespace)?;
        assert_eq!(status_codes(&stdout), [201, 201, 200, 200], "{stdout}");
        assert_eq!(responses(&stdout)[2..], ["tea [200]", "hello [200]"]);
        Ok(())
    });
    Ok(())
}

/// Returns the records of the standby guide's tenant, with their revisions and times, except the list that the guide changes.
fn shop_records(region: &Namespace, password: &str) -> Result<Vec<Record>> {
    let forward = PortForward::service(region, "prod")?;
    let client = Client::new(&format!("http://{}/api/v1/tenants/shop", forward.address), password)?.with_retries(TIMEOUT);
    let mut records = tokio::runtime::Runtime::new()?.block_on(records::scan(&client, None))?;
    records.retain(|record| record.key != "orders");
    Ok(records)
}

#[test]
fn a_standby_keeps_data_and_password_through_switchover_failback_and_loss() -> Result<()> {
    let bucket = Bucket::start()?;
    let east = Namespace::reserve("east")?;
    let west = Namespace::reserve("west")?;
    let app = Namespace::reserve("app")?;
    app.check(|| {
        let blocks = sh_blocks("docs/operations/standby.md")?;
        let [
            regions,
            application,
            start,
            promote_west,
            use_west,
            promote_east,
            use_east,
            lose_east,
            clean_up,
        ] = &blocks[..]
        else {
            anyhow::bail!("the guide has {} sh blocks", blocks.len());
        };
        let folder = tempfile::tempdir()?;
        let variables = shell_variables(&bucket, chart::script("dev/tool", &["redis-cli"])?.trim());
        let paste = |block: &str, expected: &str| -> Result<()> {
            let mut script = format!("cd '{}'\n{variables}{regions}{application}{block}", folder.path().display());
            for (name, namespace) in [("demo-east", &east), ("demo-west", &west), ("demo-app", &app)] {
                script = script.replace(name, &namespace.name);
            }
            let stdout = run(&script, &app)?;
            print!("{stdout}");
            ensure!(stdout.contains(expected), "the output does not contain {expected}");
            Ok(())
        };
        paste(start, "\n\"tea\"\n")?;

        let password = fs::read_to_string(folder.path().join("password"))?;
        let password = password.trim();
        let probe = Probe::start(&app)?;
        let write = |region: &Namespace, prefix: &str| {
            let host = format!("prod.{}.svc", region.name);
            let credentials = Credentials {
                endpoint: format!("http://{host}:8080/api/v1/tenants/shop"),
                token: password.to_owned(),
            };
            probe.load(&credentials, prefix, 2, 2)?.verify()?;
            let url = format!("redis://default:{password}@{host}:6379");
            assert_eq!(probe.redis(&url, &["HSET", "stock", prefix, "1"])?, ":1");
            shop_records(region, password)
        };

        let written = write(&east, "first")?;
        paste(promote_west, "")?;
        paste("order demo-east late", "late [403]\n\"tea\"\n")?;
        paste(use_west, "coffee [200]\n\"tea\",\"coffee\"\n")?;
        assert_eq!(shop_records(&west, password)?, written);

        let written = write(&west, "second")?;
        paste(promote_east, "")?;
        paste(use_east, "milk [200]\n\"tea\",\"coffee\",\"milk\"\n")?;
        assert_eq!(shop_records(&east, password)?, written);

        let written = write(&east, "third")?;
        // A forced promotion keeps only the writes that have reached the bucket.
        bucket::await_recovery_point(&east)?;
        paste(lose_east, "sugar [200]\n\"tea\",\"coffee\",\"milk\",\"sugar\"\n")?;
        assert_eq!(shop_records(&west, password)?, written);
        paste(clean_up, "")
    });
    Ok(())
}
