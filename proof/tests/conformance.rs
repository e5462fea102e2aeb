//! The Rust client does what `clients/conformance` says, against a real member; `clients/tests/test_conformance.py` is the same for Python.
//!
//! In: the scenarios and the tenants that they expect. Out: every step's answer as JSON, compared with what the scenario wants. Absent: any
//! expectation of its own, and root: the member is a plain process on free ports.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test may panic")]

use std::{
    collections::BTreeMap,
    fs,
    net::TcpStream,
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use kvfleet_api::Code;
use kvfleet_client::data::{
    Ack, AddOptions, Change, ChangedList, ChangesOptions, Check, Client, Consistency, DeleteOptions, End, Error, ExportOptions, GetOptions,
    Imported, ListOptions, OnConflict, Operation, Patch, Patched, PutOptions, Record, ScanOptions, Transaction, Value, Written,
};
use kvfleet_local_cluster::{fleet::Program, group::Group, ports, process::Process, wait};
use kvfleet_proof::verdict;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Map, Value as Json, json};

/// For the member to form its group, and for a call with all its repetitions.
const PATIENCE: Duration = Duration::from_secs(60);

/// covers row 37
#[test]
fn the_rust_client_passes_every_scenario() {
    play_all(Route::Direct);
}

#[test]
fn the_rust_client_passes_every_scenario_behind_nginx() {
    play_all(Route::Nginx);
}

#[test]
fn the_rust_client_passes_every_scenario_with_unknown_fields_in_all_responses() {
    play_all(Route::LaterServer);
}

#[test]
fn an_unknown_code_keeps_its_status_text_and_retry_after() {
    let scenarios = Path::new(env!("CARGO_MANIFEST_DIR")).join("../clients/conformance");
    let directory = std::env::temp_dir().join(format!("kvfleet-new-codes-{}", std::process::id()));
    fs::create_dir_all(&directory).unwrap();
    verdict::run(async {
        let port = ports::free(7, 2_100)?;
        let mut member = Member::start(&scenarios.join("tenants.yaml"), &directory, port)?;
        let _proxy = start_later_server(&scenarios, &directory, port, &["--new-codes"]).await?;
        member.port = port + 6;

        let batch = [Operation::put("a", "1"), Operation::create("a", "2")];
        let done = member
            .client("acme")
            .await?
            .repeating(PATIENCE)
            .batch_of_each(&batch)
            .await?
            .results
            .remove(1);
        assert_eq!((done.status, done.code), (409, Some(Code::Internal)));
        assert!(done.detail.unwrap().ends_with("(new-key-exists)"));

        let slow = member.client("slow").await?;
        let error = wait::until(PATIENCE, async || match slow.usage().await {
            Err(Error::Refused(problem)) if problem.status == 429 => Ok(Error::Refused(problem)),
            other => bail!("{other:?}"),
        });
        let error = error.await?;
        assert!(error.is_retryable() && error.to_string().ends_with("(new-rate-limited)"), "{error}");
        // Each write after the first is refused, and may be repeated only because the problem says so.
        let slow = slow.repeating(PATIENCE);
        for _ in 0..2 {
            slow.put("a", "1", &PutOptions::default()).await?;
        }
        Ok(())
    });
    fs::remove_dir_all(&directory).unwrap();
}

#[derive(Clone, Copy, Debug)]
enum Route {
    Direct,
    /// Through the server of `nginx.conf` that normalizes paths.
    Nginx,
    /// Through `clients/tests/later_server.py`.
    LaterServer,
}

fn play_all(route: Route) {
    let scenarios = Path::new(env!("CARGO_MANIFEST_DIR")).join("../clients/conformance");
    let directory = std::env::temp_dir().join(format!("kvfleet-conformance-{route:?}-{}", std::process::id()));
    fs::create_dir_all(&directory).unwrap();
    verdict::run(async {
        // The member's five ports, then the two of nginx. The tests run at once, so they search from different offsets.
        let port = ports::free(7, route as u16 * 700)?;
        let mut member = Member::start(&scenarios.join("tenants.yaml"), &directory, port)?;
        let _proxy = match route {
            Route::Direct => None,
            Route::Nginx => {
                member.port = port + 6;
                Some(start_nginx(&scenarios, &directory, port)?)
            }
            Route::LaterServer => {
                member.port = port + 6;
                Some(start_later_server(&scenarios, &directory, port, &[]).await?)
            }
        };
        let mut files: Vec<_> = fs::read_dir(&scenarios)?
            .map(|entry| entry.map(|entry| entry.path()))
            .collect::<Result<_, _>>()?;
        files.retain(|file| file.extension().is_some_and(|end| end == "yaml") && !file.ends_with("tenants.yaml"));
        files.sort();
        let mut count = 0;
        for file in files {
            let listed: Vec<Json> = serde_yaml::from_str(&fs::read_to_string(&file)?).with_context(|| file.display().to_string())?;
            for scenario in listed {
                let about = format!("{}: {}", file.display(), scenario["scenario"]);
                member.play(&scenario).await.with_context(|| about)?;
                count += 1;
            }
        }
        ensure!(count > 20, "only {count} scenarios");
        println!("{count} scenarios");
        Ok(())
    });
    fs::remove_dir_all(&directory).unwrap();
}

fn start_nginx(scenarios: &Path, directory: &Path, member_port: u16) -> Result<Process> {
    let found = Command::new(scenarios.join("../../dev/nginx")).output()?;
    ensure!(found.status.success(), "{}", String::from_utf8_lossy(&found.stderr));
    let mut config = fs::read_to_string(scenarios.join("nginx.conf"))?;
    for (name, offset) in [("MEMBER_PORT", 0), ("DEFAULT_PORT", 5), ("REWRITING_PORT", 6)] {
        config = config.replace(name, &(member_port + offset).to_string());
    }
    let file = directory.join("nginx.conf");
    fs::write(&file, config)?;
    let mut command = Command::new(String::from_utf8(found.stdout)?.trim());
    Process::start(command.arg("-p").arg(directory).arg("-c").arg(file), &directory.join("nginx.log"))
}

/// Starts the proxy on the member's port plus 6, and waits until both listen.
async fn start_later_server(scenarios: &Path, directory: &Path, member_port: u16, flags: &[&str]) -> Result<Process> {
    let ports = [member_port + 6, member_port];
    let mut command = Command::new("python3");
    command.arg(scenarios.join("../tests/later_server.py"));
    command.args(ports.map(|port| port.to_string())).args(flags);
    let process = Process::start(&mut command, &directory.join("proxy.log"))?;
    for port in ports {
        wait::until(PATIENCE, async || Ok(TcpStream::connect(("127.0.0.1", port))?)).await?;
    }
    Ok(process)
}

/// A member alone, with tenants.
struct Member {
    group: Group,
    port: u16,
    _process: Process,
}

impl Member {
    fn start(tenants: &Path, directory: &Path, port: u16) -> Result<Self> {
        let program = Program::under_test()?.path;
        let tenants = fs::read_to_string(tenants)?;
        let (_, items) = tenants.split_once("tenants:\n").context("a list of tenants")?;
        let group = Group::new(&program, directory, items)?;
        let mut command = Command::new(program);
        command.args(group.arguments("a", &directory.join("data"), &format!("a=127.0.0.1:{}", port + 4)));
        command.arg("--disk-reserve=16Mi");
        for (port, name) in (port..).zip(["listen", "health-listen", "metrics-listen", "admin-listen", "peer-listen"]) {
            command.arg(format!("--{name}=127.0.0.1:{port}"));
        }
        Ok(Member {
            group,
            port,
            _process: Process::start(&mut command, &directory.join("log"))?,
        })
    }

    async fn client(&self, tenant: &str) -> Result<Client> {
        let token = wait::until(PATIENCE, async || self.group.token(tenant)).await?;
        let endpoint = format!("http://127.0.0.1:{}/api/v1/tenants/{tenant}", self.port);
        Ok(Client::new(&endpoint, &token)?)
    }

    async fn play(&self, scenario: &Json) -> Result<()> {
        let tenant = scenario["tenant"].as_str().unwrap_or("acme");
        let client = self.client(tenant).await?.repeating(PATIENCE);
        clear(&client).await?;
        let mut kept = BTreeMap::new();
        for (number, step) in scenario["steps"].as_array().context("steps")?.iter().enumerate() {
            let step = filled(step, &kept);
            let end = Instant::now() + Duration::from_secs(step["within"].as_u64().unwrap_or(0));
            while let Err(complaint) = take(&client, &step, &mut kept).await {
                if Instant::now() >= end {
                    return Err(complaint.context(format!("step {number}, {}", step["call"])));
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
        Ok(())
    }
}

async fn clear(client: &Client) -> Result<()> {
    let mut scan = ScanOptions::default();
    loop {
        let page = match client.scan(&scan).await {
            Err(Error::Refused(problem)) if problem.code.as_str() == "tenant-suspended" => return Ok(()),
            page => page?,
        };
        for record in page.items {
            client.delete(&record.key).await?;
        }
        if page.cursor.is_none() {
            return Ok(());
        }
        scan.cursor = page.cursor;
    }
}

/// With what was kept in place of `$name`, and repeated text written out.
fn filled(given: &Json, kept: &BTreeMap<String, Json>) -> Json {
    match given {
        Json::Object(members) => match (members.get("repeat"), members.get("times")) {
            (Some(text), Some(times)) => text.as_str().unwrap().repeat(times.as_u64().unwrap().try_into().unwrap()).into(),
            _ => members.iter().map(|(name, value)| (name.clone(), filled(value, kept))).collect(),
        },
        Json::Array(members) => members.iter().map(|value| filled(value, kept)).collect(),
        Json::String(text) => text.strip_prefix('$').map_or_else(|| given.clone(), |name| kept[name].clone()),
        _ => given.clone(),
    }
}

/// Makes a step's call and compares its answer.
async fn take(client: &Client, step: &Json, kept: &mut BTreeMap<String, Json>) -> Result<()> {
    let step = step.as_object().context("a step")?;
    let unknown = step
        .keys()
        .find(|name| !["call", "with", "gives", "fails", "keep", "within", "key"].contains(&name.as_str()));
    ensure!(unknown.is_none(), "a step has no {unknown:?}");
    let mut with = With(step.get("with").and_then(Json::as_object).cloned().unwrap_or_default());
    let keyed = step.get("key").and_then(Json::as_str).map(|key| client.once(key));
    let client = keyed.as_ref().unwrap_or(client);
    let answer = call(client, step["call"].as_str().context("a call")?, &mut with).await;
    assert!(with.0.is_empty(), "the Rust client does not take {:?}", with.0);
    let answer = match (answer, step.get("fails")) {
        (Ok(answer), None) => answer,
        (Ok(answer), Some(_)) => bail!("it did not fail: {answer}"),
        (Err(error), None) => return Err(error.context("it failed")),
        (Err(error), Some(wanted)) => {
            let seen = failure(error.downcast_ref().context("no error of the client")?);
            ensure!(has(&seen, wanted), "it failed with {seen}");
            return Ok(());
        }
    };
    if let Some(wanted) = step.get("gives") {
        ensure!(has(&answer, wanted), "it gave {answer}");
    }
    for (name, field) in step.get("keep").and_then(Json::as_object).into_iter().flatten() {
        kept.insert(name.clone(), answer[field.as_str().unwrap()].clone());
    }
    Ok(())
}

/// Whether all that is wanted is in the answer; what is not there is `null`.
fn has(answer: &Json, wanted: &Json) -> bool {
    match (answer, wanted) {
        (Json::Object(_), Json::Object(wanted)) => wanted.iter().all(|(name, value)| has(&answer[name], value)),
        (Json::Array(answer), Json::Array(wanted)) => {
            answer.len() == wanted.len() && answer.iter().zip(wanted).all(|(answer, wanted)| has(answer, wanted))
        }
        _ => answer == wanted,
    }
}

fn failure(error: &Error) -> Json {
    let mut seen = match error {
        Error::Refused(problem) => json!(problem),
        _ => json!({}),
    };
    seen["retryable"] = json!(error.is_retryable());
    seen["outcome"] = json!(error.outcome());
    seen
}

/// The arguments of a call; each is taken out as it is used.
struct With(Map<String, Json>);

impl With {
    fn take<T: DeserializeOwned>(&mut self, name: &str) -> Option<T> {
        let given = self.0.remove(name)?;
        Some(serde_json::from_value(given).unwrap_or_else(|error| panic!("{name}: {error}")))
    }

    fn key(&mut self) -> String {
        self.take("key").expect("a key")
    }

    fn duration(&mut self, name: &str) -> Option<Duration> {
        self.take(name).map(Duration::from_secs_f64)
    }

    fn value(&mut self) -> Option<Value> {
        Some(match self.0.remove("value")? {
            Json::String(text) => text.into(),
            Json::Object(mut marked) => match (marked.remove("bytes"), marked.remove("json")) {
                (Some(bytes), None) => serde_json::from_value::<Vec<u8>>(bytes).unwrap().into(),
                (None, Some(json)) => json.into(),
                _ => panic!("neither bytes nor json"),
            },
            other => panic!("{other} is no value"),
        })
    }

    fn bytes(&mut self) -> Vec<u8> {
        match self.value().expect("a value") {
            Value::Text(text) => text.into(),
            Value::Bytes(bytes) => bytes.into(),
            Value::Json(_) => panic!("the call takes bytes"),
        }
    }

    fn ack(&mut self) -> Ack {
        match self.take::<String>("ack").as_deref() {
            None | Some("quorum") => Ack::Quorum,
            Some("all") => Ack::All,
            Some(other) => panic!("ack: {other}"),
        }
    }

    fn options(&mut self) -> PutOptions {
        PutOptions {
            ttl: self.duration("ttl"),
            content_type: self.take("content_type"),
            meta: self.take("meta").unwrap_or_default(),
            if_revision: self.take("if_revision"),
            timestamp: self.take("timestamp"),
            ack: self.ack(),
        }
    }

    fn read(&mut self) -> GetOptions {
        let bound = self.duration("max_staleness");
        GetOptions {
            consistency: match self.take::<String>("consistency").as_deref() {
                None | Some("linearizable") => Consistency::Linearizable,
                Some("leader") => Consistency::Leader,
                Some("any") => Consistency::Any,
                Some("bounded") => Consistency::Bounded(bound.expect("max_staleness")),
                Some(other) => panic!("consistency: {other}"),
            },
            min_revision: self.take("min_revision"),
        }
    }

    fn scan(&mut self) -> ScanOptions {
        ScanOptions {
            prefix: self.take("prefix"),
            start: self.take("start"),
            end: self.take("end"),
            start_after: self.take("start_after"),
            reverse: self.take("reverse").unwrap_or_default(),
            limit: self.take("limit"),
            max_bytes: self.take("max_bytes"),
            keys_only: self.take("keys_only").unwrap_or_default(),
            delimiter: self.take("delimiter"),
            cursor: self.take("cursor"),
            read: self.read(),
        }
    }

    fn export(&mut self) -> ExportOptions {
        ExportOptions {
            prefix: self.take("prefix"),
            start_after: self.take("start_after"),
            read: self.read(),
        }
    }

    fn end(&mut self) -> End {
        match self.take::<String>("end").as_deref() {
            None | Some("tail") => End::Tail,
            Some("head") => End::Head,
            Some(other) => panic!("end: {other}"),
        }
    }

    fn list(&mut self) -> ListOptions {
        ListOptions {
            end: self.end(),
            ttl: self.duration("ttl"),
            if_revision: self.take("if_revision"),
            timestamp: self.take("timestamp"),
            ack: self.ack(),
        }
    }

    fn patch(&mut self) -> Patch {
        let (merge, steps) = (self.0.remove("merge"), self.0.remove("steps"));
        match (merge, steps, self.0.contains_key("value")) {
            (None, None, false) => Patch::Keep,
            (None, None, true) => Patch::Value(self.bytes().into()),
            (Some(merge), None, false) => Patch::Merge(merge),
            (None, Some(steps), false) => Patch::Steps(steps),
            _ => panic!("a patch takes one of value, merge and steps"),
        }
    }

    fn operations(&mut self, name: &str) -> Vec<Operation> {
        let given: Vec<Map<String, Json>> = self.take(name).unwrap_or_default();
        given.into_iter().map(|given| With(given).operation()).collect()
    }

    fn operation(mut self) -> Operation {
        let key = self.key();
        let mut operation = match self.take::<String>("op").as_deref() {
            Some("put") => Operation::put(key, self.value().expect("a value")),
            Some("create") => Operation::create(key, self.value().expect("a value")),
            Some("update") => Operation::update(key),
            Some("delete") => Operation::delete(key),
            Some("add") => Operation::add(key, self.take("amount").expect("an amount")),
            Some("push") => Operation::push(key, self.end(), self.take::<Vec<String>>("values").expect("values")),
            Some("pop") => Operation::pop(key, self.end(), self.take("count").unwrap_or(1)),
            other => panic!("there is no operation {other:?}"),
        };
        if let Some(value) = self.value() {
            operation = operation.value(value);
        }
        if let Some(content_type) = self.take::<String>("content_type") {
            operation = operation.content_type(content_type);
        }
        for (name, text) in self.take::<BTreeMap<String, String>>("meta").into_iter().flatten() {
            operation = operation.meta(name, text);
        }
        if let Some(ttl) = self.duration("ttl") {
            operation = operation.ttl(ttl);
        }
        if let Some(timestamp) = self.take("timestamp") {
            operation = operation.timestamp(timestamp);
        }
        if let Some(min) = self.take("min") {
            operation = operation.min(min);
        }
        if let Some(max) = self.take("max") {
            operation = operation.max(max);
        }
        if let Some(revision) = self.take("if_revision") {
            operation = operation.if_revision(revision);
        }
        if self.take("if_exists").unwrap_or_default() {
            operation = operation.if_exists();
        }
        assert!(self.0.is_empty(), "an operation of the Rust client does not take {:?}", self.0);
        operation
    }

    fn checks(&mut self) -> Vec<Check> {
        let given: Vec<Map<String, Json>> = self.take("checks").unwrap_or_default();
        let check = |mut given: With| match (given.key(), given.take("revision"), given.take("exists")) {
            (key, Some(revision), None) => Check::revision(key, revision),
            (key, None, Some(true)) => Check::exists(key),
            (key, None, Some(false)) => Check::absent(key),
            other => panic!("no such check: {other:?}"),
        };
        given.into_iter().map(|given| check(With(given))).collect()
    }
}

/// The answer of a call as the scenarios write it.
async fn call(client: &Client, name: &str, with: &mut With) -> Result<Json> {
    Ok(match name {
        "put" => {
            let (key, value, options) = (with.key(), with.bytes(), with.options());
            written(client.put(&key, value, &options).await?)
        }
        "create" => {
            let (key, value, options) = (with.key(), with.value().context("a value")?, with.options());
            written(client.create(&key, value, &options).await?)
        }
        "update" => {
            let (key, value, options) = (with.key(), with.bytes(), with.options());
            patched(&client.update(&key, value, &options).await?)
        }
        "patch" => {
            let (key, patch, options) = (with.key(), with.patch(), with.options());
            patched(&client.patch(&key, &patch, &options).await?)
        }
        "get" => {
            let (key, options) = (with.key(), with.read());
            let item = client.get_with(&key, &options).await?;
            item.map_or(Json::Null, |item| {
                let staleness = item.staleness.map(|age| age.as_secs_f64());
                json!({"value": plain(&item.value), "content_type": item.content_type, "revision": item.revision, "staleness": staleness})
            })
        }
        "delete" => {
            let (key, timestamp, ack) = (with.key(), with.take("timestamp"), with.ack());
            client.delete_with(&key, DeleteOptions { timestamp, ack }).await?.into()
        }
        "add" => {
            let (key, amount) = (with.key(), with.take("amount").context("an amount")?);
            let options = AddOptions {
                min: with.take("min"),
                max: with.take("max"),
                ttl: with.duration("ttl"),
                if_revision: with.take("if_revision"),
                timestamp: with.take("timestamp"),
                ack: with.ack(),
            };
            let counted = client.add_with(&key, amount, &options).await?;
            json!({"value": counted.value, "revision": counted.revision})
        }
        "push" => {
            let (key, values) = (with.key(), with.take::<Vec<String>>("values").context("values")?);
            let values: Vec<_> = values.iter().map(String::as_str).collect();
            changed(&client.push_with(&key, &values, &with.list()).await?)
        }
        "pop" => {
            let (key, count) = (with.key(), with.take("count").unwrap_or(1));
            changed(&client.pop_with(&key, count, &with.list()).await?)
        }
        "delete_range" => delete_range(client, with).await?,
        "left_to_delete" => {
            let left = client.left_to_delete(with.take("revision").context("a revision")?).await?;
            json!({"left": left.left, "more": left.more})
        }
        "changes" => changes(client, with).await?,
        "get_many" => {
            let (keys, options) = (with.take::<Vec<String>>("keys").context("keys")?, with.read());
            let several = client.get_many(&keys, &options).await?;
            json!({"items": records(&several.items), "left": several.left, "revision": several.revision})
        }
        "scan" => {
            let page = client.scan(&with.scan()).await?;
            json!({"items": records(&page.items), "prefixes": page.prefixes, "cursor": page.cursor, "revision": page.revision})
        }
        "count" => client.count(&with.scan()).await?.into(),
        "batch" => answered(client.batch(&with.operations("operations")).await?),
        "batch_of_each" => answered(client.batch_of_each(&with.operations("operations")).await?),
        "transaction" => {
            let (checks, then, otherwise) = (with.checks(), with.operations("then"), with.operations("otherwise"));
            answered(client.transaction(&Transaction { checks, then, otherwise }).await?)
        }
        "export_records" => {
            let mut export = client.export_records(with.export());
            let mut seen = Vec::new();
            while let Some(next) = export.next().await? {
                ensure!(
                    export.revision() >= Some(next.revision),
                    "{next:?} came after {:?}",
                    export.revision()
                );
                seen.push(record(&next));
            }
            seen.into()
        }
        "import_records" => answered(import(client, with).await?),
        "usage" => answered(client.usage().await?),
        "whoami" => answered(client.whoami().await?),
        other => panic!("the Rust client has no call `{other}`"),
    })
}

/// Records that are given, or those of an export.
async fn import(client: &Client, with: &mut With) -> Result<Imported> {
    let mut import = client.import_records(match with.take::<String>("on_conflict").as_deref() {
        None | Some("overwrite") => OnConflict::Overwrite,
        Some("skip") => OnConflict::Skip,
        Some("fail") => OnConflict::Fail,
        Some(other) => bail!("on_conflict: {other}"),
    });
    if let Some(exported) = with.take("exported") {
        import.copy(&mut client.export_records(With(exported).export())).await?;
    }
    import.add_all(with.operations("records")).await?;
    Ok(import.finish().await?)
}

async fn delete_range(client: &Client, with: &mut With) -> Result<Json> {
    let prefix: String = with.take("prefix").context("a prefix")?;
    if with.take("dry_run").unwrap_or_default() {
        return Ok(json!({"would_delete": client.would_delete(&prefix).await?}));
    }
    let done = if prefix.is_empty() && with.take("all").unwrap_or_default() {
        client.delete_all().await?
    } else {
        client.delete_range(&prefix).await?
    };
    Ok(json!({"deleted": done.deleted, "revision": done.revision}))
}

/// The first `take` changes.
async fn changes(client: &Client, with: &mut With) -> Result<Json> {
    let count: usize = with.take("take").context("how many to take")?;
    let mut changes = client.changes(ChangesOptions {
        since: with.take("since"),
        prefix: with.take("prefix"),
        initial: with.take("initial").unwrap_or_default(),
    });
    let mut seen = Vec::new();
    while seen.len() < count {
        let next = tokio::time::timeout(PATIENCE, changes.next()).await;
        seen.push(change(&next.with_context(|| format!("no change follows {seen:?}"))??));
    }
    Ok(seen.into())
}

fn change(change: &Change) -> Json {
    let item = change.item.as_ref().map(record);
    json!({"kind": change.kind, "key": change.key, "revision": change.revision, "time": change.time, "item": item})
}

fn changed(list: &ChangedList) -> Json {
    json!({"count": list.count, "revision": list.revision, "values": list.values, "meta": list.meta})
}

fn answered(answer: impl Serialize) -> Json {
    json!(answer)
}

fn written(written: Written) -> Json {
    json!({"revision": written.revision, "created": written.created})
}

fn patched(patched: &Patched) -> Json {
    json!({"revision": patched.revision, "record": patched.record.as_ref().map(record)})
}

fn records(records: &[Record]) -> Vec<Json> {
    records.iter().map(record).collect()
}

fn record(record: &Record) -> Json {
    json!({
        "key": record.key, "kind": record.kind, "value": record.value.as_deref().map(plain), "revision": record.revision,
        "create_revision": record.create_revision, "created_at": record.created_at, "updated_at": record.updated_at,
        "expires_at": record.expires_at, "meta": record.meta, "content_type": record.content_type,
        "count": record.count,
    })
}

/// A value: text if it is UTF-8.
fn plain(value: &[u8]) -> Json {
    std::str::from_utf8(value).map_or_else(|_| json!({ "bytes": value }), Json::from)
}
