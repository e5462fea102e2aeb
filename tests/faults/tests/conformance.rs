//! Runs the scenarios in `clients/conformance` with the Rust client against a real member. `clients/tests/test_conformance.py` does the
//! same for Python.
//!
//! Each step's response is converted to JSON and compared with the scenario. The tests do not need root, because the member is a plain
//! process on free ports.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test may panic")]

use std::{
    collections::BTreeMap,
    fs,
    net::TcpStream,
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use kvfleet_api::Code;
use kvfleet_client::data::{
    Ack, AddOptions, Change, ChangedList, ChangesOptions, Check, Client, Consistency, DeleteOptions, End, Error, ExportOptions, GetOptions,
    Imported, ListOptions, NewToken, NewUser, OnConflict, Operation, PageOptions, Patch, Patched, Permissions, PutOptions, Record,
    ScanOptions, Transaction, UserUpdate, Value, Written,
};
use kvfleet_local_cluster::{
    cluster::{Cluster, Port},
    ports,
    process::Process,
    wait,
};
use kvfleet_proof::harness;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value as Json, json};

/// Timeout for the member to form its group, and for a request including its retries.
const TIMEOUT: Duration = Duration::from_secs(60);
const SCENARIOS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../clients/conformance");

#[allow(dead_code, reason = "the example's main() is not called here")]
#[path = "../../../clients/rust/examples/tour.rs"]
mod tour;

#[test]
fn tour_runs_and_a_read_with_retries_survives_a_restart() {
    harness::run(async {
        let mut member = Member::start(Route::Direct)?;
        let no_retries = member.client("acme").await?;
        let client = no_retries.clone().with_retries(TIMEOUT);
        tour::tour(&client).await?;
        assert_eq!(client.usage().await?.keys.used, 0, "the tour deletes its records");

        // A scenario cannot compare two times.
        let ttl = Some(Duration::from_secs(3_600));
        let plain = PutOptions::default();
        client.put("a", "1", &plain).await?;
        let first = client.patch("a", &Patch::Keep, &PutOptions { ttl, ..plain.clone() }).await?;
        let second = client.patch("a", &Patch::Value("2".into()), &plain).await?;
        let (before, after) = (first.record.unwrap(), second.record.unwrap());
        ensure!(before.expires_at.is_some() && after.expires_at == before.expires_at && after.revision == second.revision);

        member.cluster.member(0).kill()?;
        ensure!(no_retries.get("a").await.is_err_and(|error| error.is_retryable()));
        let (read, started) = tokio::join!(client.get("a"), async { member.cluster.start_member(0) });
        started?;
        assert_eq!(read?.context("an acknowledged write is lost")?.value, "2");
        Ok(())
    });
}

#[test]
fn the_rust_client_passes_every_scenario() {
    run_scenarios(Route::Direct);
}

#[test]
fn the_rust_client_passes_every_scenario_behind_nginx() {
    run_scenarios(Route::Nginx);
}

#[test]
fn the_rust_client_passes_every_scenario_with_unknown_fields_in_all_responses() {
    run_scenarios(Route::LaterServer(&[]));
}

#[test]
fn an_unknown_code_keeps_its_status_text_and_retry_after() {
    harness::run(async {
        let member = Member::start(Route::LaterServer(&["--new-codes"]))?;

        let batch = [Operation::put("a", "1"), Operation::create("a", "2")];
        let result = member
            .client("acme")
            .await?
            .with_retries(TIMEOUT)
            .batch_non_atomic(&batch)
            .await?
            .results
            .remove(1);
        assert_eq!((result.status, result.code), (409, Some(Code::Internal)));
        assert!(result.detail.unwrap().ends_with("(new-key-exists)"));

        let slow = member.client("slow").await?;
        let error = wait::until(TIMEOUT, async || match slow.usage().await {
            Err(Error::Refused(problem)) if problem.status == 429 => Ok(Error::Refused(problem)),
            other => bail!("{other:?}"),
        });
        let error = error.await?;
        assert!(error.is_retryable() && error.to_string().ends_with("(new-rate-limited)"), "{error}");
        // Each write after the first is rejected, and is retried only because the problem marks it as retryable.
        let slow = slow.with_retries(TIMEOUT);
        for _ in 0..2 {
            slow.put("a", "1", &PutOptions::default()).await?;
        }
        Ok(())
    });
}

/// The feed gets a new token for each change: from a file whose previous token is revoked, or from a refresh of its session.
#[test]
fn feeds_over_tls_lose_and_repeat_nothing_across_20_renewals() {
    const PASSWORD: &str = "correct horse battery";
    harness::run(async {
        let member = Member::start(Route::Direct)?;
        let admin = member.client_as("team", &json!({"grant": "admin"}), &Sessions::new()).await?;
        let (ca, token_file) = (member.cluster.path("certs/data-ca.crt"), member.cluster.path("token"));
        fs::write(member.cluster.path("certs/access.json"), r#"{"tls": "Optional"}"#)?;
        let endpoint = member.endpoint("team").replace("http:", "https:");
        let rotate = async || -> Result<String> {
            let created = admin.create_token(&NewToken::new("feed", Permissions::admin())).await?;
            fs::write(&token_file, created.token.expose())?;
            Ok(created.info.id)
        };
        let mut id = rotate().await?;
        let from_file = Client::builder(&endpoint).ca_file(&ca).token_file(&token_file).build()?;
        wait::until(TIMEOUT, async || Ok(from_file.whoami().await?)).await?;
        admin.register_user(&NewUser::new("ada", PASSWORD, Permissions::admin())).await?;
        let session = from_file.clone().with_retries(TIMEOUT).login("ada", PASSWORD).await?;

        let since = Some(admin.put("start", "", &PutOptions::default()).await?.revision);
        let (sender, mut seen) = tokio::sync::mpsc::channel(64);
        for client in [&from_file, &session] {
            let (mut feed, sender) = (
                client.changes(ChangesOptions {
                    since,
                    ..ChangesOptions::default()
                }),
                sender.clone(),
            );
            tokio::spawn(async move { while sender.send(feed.next().await).await.is_ok() {} });
        }
        for round in 0..=20 {
            let previous = std::mem::replace(&mut id, rotate().await?);
            admin.revoke_token(&previous, Ack::All).await?;
            wait::until(TIMEOUT, async || Ok(session.renew_token().await?)).await?;
            let revision = admin.put("key", round.to_string(), &PutOptions::default()).await?.revision;
            for _ in 0..2 {
                let change = tokio::time::timeout(TIMEOUT, seen.recv()).await?.context("a change")??;
                assert_eq!(change.revision, revision);
            }
        }
        Ok(())
    });
}

#[derive(Clone, Copy, Debug)]
enum Route {
    Direct,
    /// Through the server of `nginx.conf` that normalizes paths.
    Nginx,
    /// Through `clients/tests/later_server.py`, with these flags.
    LaterServer(&'static [&'static str]),
}

fn run_scenarios(route: Route) {
    harness::run(async {
        let member = Member::start(route)?;
        let mut files: Vec<_> = fs::read_dir(SCENARIOS)?
            .map(|entry| entry.map(|entry| entry.path()))
            .collect::<Result<_, _>>()?;
        files.retain(|file| file.extension().is_some_and(|end| end == "yaml") && !file.ends_with("tenants.yaml"));
        files.sort();
        let mut count = 0;
        for file in files {
            let parsed: Vec<Json> = serde_yaml::from_str(&fs::read_to_string(&file)?).with_context(|| file.display().to_string())?;
            for scenario in parsed {
                let label = format!("{}: {}", file.display(), scenario["scenario"]);
                member.run_scenario(&scenario).await.with_context(|| label)?;
                count += 1;
            }
        }
        ensure!(count > 20, "only {count} scenarios");
        println!("{count} scenarios");
        Ok(())
    });
}

/// Returns the command of a proxy on `port`, in front of the member. nginx also listens on the next port.
fn proxy_command(route: Route, cluster: &Cluster, port: u16) -> Result<Option<Command>> {
    let member_port = cluster.address(0, Port::Data).port();
    match route {
        Route::Direct => Ok(None),
        Route::Nginx => {
            let output = Command::new(format!("{SCENARIOS}/../../dev/tool")).arg("nginx").output()?;
            ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            let mut config = fs::read_to_string(format!("{SCENARIOS}/nginx.conf"))?;
            for (name, port) in [("MEMBER_PORT", member_port), ("REWRITING_PORT", port), ("DEFAULT_PORT", port + 1)] {
                config = config.replace(name, &port.to_string());
            }
            let file = cluster.path("nginx.conf");
            fs::write(&file, config)?;
            let mut command = Command::new(String::from_utf8(output.stdout)?.trim());
            command.arg("-p").arg(cluster.directory.path()).arg("-c").arg(file);
            Ok(Some(command))
        }
        Route::LaterServer(flags) => {
            let mut command = Command::new("python3");
            command.arg(format!("{SCENARIOS}/../tests/later_server.py"));
            command.args([port.to_string(), member_port.to_string()]).args(flags);
            Ok(Some(command))
        }
    }
}

/// The client of each user's latest login.
type Sessions = BTreeMap<String, Client>;

/// A single-member cluster with the scenarios' tenants.
struct Member {
    _proxy: Option<Process>,
    cluster: Cluster,
    /// The port of the proxy, or else of the member.
    port: u16,
}

impl Member {
    fn start(route: Route) -> Result<Self> {
        let tenants = fs::read_to_string(format!("{SCENARIOS}/tenants.yaml"))?;
        let (_, items) = tenants.split_once("tenants:\n").context("a list of tenants")?;
        let cluster = Cluster::builder(1).tenants(items).start()?;
        let port = ports::find_free(2)?;
        let (port, _proxy) = match proxy_command(route, &cluster, port)? {
            Some(mut command) => (port, Some(Process::start(&mut command, &cluster.path("proxy.log"))?)),
            None => (cluster.address(0, Port::Data).port(), None),
        };
        wait::blocking(TIMEOUT, || TcpStream::connect(("127.0.0.1", port)).ok())?;
        Ok(Member { _proxy, cluster, port })
    }

    async fn client(&self, tenant: &str) -> Result<Client> {
        let token = wait::until(TIMEOUT, async || self.cluster.group.token(tenant)).await?;
        Ok(Client::new(&self.endpoint(tenant), &token)?)
    }

    fn endpoint(&self, tenant: &str) -> String {
        format!("http://127.0.0.1:{}/api/v1/tenants/{tenant}", self.port)
    }

    /// Returns the client for a step's `as`.
    async fn client_as(&self, tenant: &str, credential: &Json, sessions: &Sessions) -> Result<Client> {
        if let Some(user) = credential["session"].as_str() {
            return sessions.get(user).cloned().context("no such session");
        }
        let token = match credential["grant"].as_str() {
            Some(grant) => wait::until(TIMEOUT, async || self.cluster.group.token(&format!("{tenant}.{grant}"))).await?,
            None => credential["token"].as_str().context("a grant, a token or a session")?.to_owned(),
        };
        Ok(Client::new(&self.endpoint(tenant), &token)?.with_retries(TIMEOUT))
    }

    async fn run_scenario(&self, scenario: &Json) -> Result<()> {
        let tenant = scenario["tenant"].as_str().unwrap_or("acme");
        let client = self.client(tenant).await?.with_retries(TIMEOUT);
        clear(&client).await?;
        let (mut variables, mut sessions) = (BTreeMap::new(), Sessions::new());
        for (number, step) in scenario["steps"].as_array().context("steps")?.iter().enumerate() {
            let step = substitute(step, &variables);
            let deadline = Instant::now() + Duration::from_secs(step["within"].as_u64().unwrap_or(0));
            let default = || scenario.get("as").map(|credential| substitute(credential, &variables));
            let client = match step.get("as").cloned().or_else(default) {
                Some(credential) => self.client_as(tenant, &credential, &sessions).await?,
                None => client.clone(),
            };
            while let Err(error) = run_step(&client, &step, &mut variables, &mut sessions).await {
                if Instant::now() >= deadline {
                    return Err(error.context(format!("step {number}, {}", step["call"])));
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

/// Replaces each `$name` with its variable, and expands `repeat` objects.
fn substitute(input: &Json, variables: &BTreeMap<String, Json>) -> Json {
    match input {
        Json::Object(members) => match (members.get("repeat"), members.get("times")) {
            (Some(text), Some(times)) => text.as_str().unwrap().repeat(times.as_u64().unwrap().try_into().unwrap()).into(),
            _ => members
                .iter()
                .map(|(name, value)| (name.clone(), substitute(value, variables)))
                .collect(),
        },
        Json::Array(members) => members.iter().map(|value| substitute(value, variables)).collect(),
        Json::String(text) => text.strip_prefix('$').map_or_else(|| input.clone(), |name| variables[name].clone()),
        _ => input.clone(),
    }
}

/// Executes a step's call and checks its response.
async fn run_step(client: &Client, step: &Json, variables: &mut BTreeMap<String, Json>, sessions: &mut Sessions) -> Result<()> {
    let step = step.as_object().context("a step")?;
    let unknown = step
        .keys()
        .find(|name| !["call", "with", "gives", "fails", "keep", "within", "key", "as"].contains(&name.as_str()));
    ensure!(unknown.is_none(), "unknown step field {unknown:?}");
    let mut args = StepArgs(step.get("with").and_then(Json::as_object).cloned().unwrap_or_default());
    let keyed = step.get("key").and_then(Json::as_str).map(|key| client.with_idempotency_key(key));
    let client = keyed.as_ref().unwrap_or(client);
    let response = match step["call"].as_str().context("a call")? {
        "login" => login(client, &mut args, sessions).await,
        name => call(client, name, &mut args).await,
    };
    assert!(args.0.is_empty(), "the Rust client does not take {:?}", args.0);
    let response = match (response, step.get("fails")) {
        (Ok(response), None) => response,
        (Ok(response), Some(_)) => bail!("expected a failure, got {response}"),
        (Err(error), None) => return Err(error.context("unexpected failure")),
        (Err(error), Some(expected)) => {
            let actual = error_json(error.downcast_ref().context("not a client error")?);
            ensure!(contains(&actual, expected), "unexpected error {actual}");
            return Ok(());
        }
    };
    if let Some(expected) = step.get("gives") {
        ensure!(contains(&response, expected), "unexpected response {response}");
    }
    for (name, field) in step.get("keep").and_then(Json::as_object).into_iter().flatten() {
        variables.insert(name.clone(), response[field.as_str().unwrap()].clone());
    }
    Ok(())
}

/// Returns whether `response` contains everything in `expected`. A missing field equals `null`.
fn contains(response: &Json, expected: &Json) -> bool {
    match (response, expected) {
        (Json::Object(_), Json::Object(expected)) => expected.iter().all(|(name, value)| contains(&response[name], value)),
        (Json::Array(response), Json::Array(expected)) => {
            response.len() == expected.len()
                && response
                    .iter()
                    .zip(expected)
                    .all(|(response, expected)| contains(response, expected))
        }
        _ => response == expected,
    }
}

fn error_json(error: &Error) -> Json {
    let mut actual = match error {
        Error::Refused(problem) => json!(problem),
        _ => json!({}),
    };
    actual["retryable"] = json!(error.is_retryable());
    actual["outcome"] = json!(error.outcome());
    actual
}

/// Arguments of a call. Each is removed when it is used, so that unsupported ones are detected.
struct StepArgs(Map<String, Json>);

impl StepArgs {
    fn take<T: DeserializeOwned>(&mut self, name: &str) -> Option<T> {
        let input = self.0.remove(name)?;
        Some(serde_json::from_value(input).unwrap_or_else(|error| panic!("{name}: {error}")))
    }

    fn key(&mut self) -> String {
        self.text("key")
    }

    fn text(&mut self, name: &str) -> String {
        self.take(name).unwrap_or_else(|| panic!("{name} is missing"))
    }

    fn permissions(&mut self) -> Option<Permissions> {
        let (admin, rules) = (self.take("admin"), self.take("rules"));
        (admin.is_some() || rules.is_some()).then(|| Permissions::new(admin.unwrap_or_default(), rules.unwrap_or_default()))
    }

    fn page(&mut self) -> PageOptions {
        let mut page = PageOptions::default();
        page.cursor = self.take("cursor");
        page.limit = self.take("limit");
        page
    }

    fn duration(&mut self, name: &str) -> Option<Duration> {
        self.take(name).map(Duration::from_secs_f64)
    }

    fn value(&mut self) -> Option<Value> {
        Some(match self.0.remove("value")? {
            Json::String(text) => text.into(),
            Json::Object(mut tagged) => match (tagged.remove("bytes"), tagged.remove("json")) {
                (Some(bytes), None) => serde_json::from_value::<Vec<u8>>(bytes).unwrap().into(),
                (None, Some(json)) => json.into(),
                _ => panic!("neither bytes nor json"),
            },
            other => panic!("{other} is not a value"),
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
        let input: Vec<Map<String, Json>> = self.take(name).unwrap_or_default();
        input.into_iter().map(|input| StepArgs(input).operation()).collect()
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
        let input: Vec<Map<String, Json>> = self.take("checks").unwrap_or_default();
        let check = |mut input: StepArgs| match (input.key(), input.take("revision"), input.take("exists")) {
            (key, Some(revision), None) => Check::revision(key, revision),
            (key, None, Some(true)) => Check::exists(key),
            (key, None, Some(false)) => Check::absent(key),
            other => panic!("no such check: {other:?}"),
        };
        input.into_iter().map(|input| check(StepArgs(input))).collect()
    }
}

/// Executes the call `name` and returns its response in the scenarios' JSON form.
async fn call(client: &Client, name: &str, args: &mut StepArgs) -> Result<Json> {
    Ok(match name {
        "put" => {
            let (key, value, options) = (args.key(), args.bytes(), args.options());
            written_json(client.put(&key, value, &options).await?)
        }
        "create" => {
            let (key, value, options) = (args.key(), args.value().context("a value")?, args.options());
            written_json(client.create(&key, value, &options).await?)
        }
        "update" => {
            let (key, value, options) = (args.key(), args.bytes(), args.options());
            patched_json(&client.update(&key, value, &options).await?)
        }
        "patch" => {
            let (key, patch, options) = (args.key(), args.patch(), args.options());
            patched_json(&client.patch(&key, &patch, &options).await?)
        }
        "get" => {
            let (key, options) = (args.key(), args.read());
            let item = client.get_with(&key, &options).await?;
            item.map_or(Json::Null, |item| {
                let staleness = item.staleness.map(|age| age.as_secs_f64());
                json!({"value": value_json(&item.value), "content_type": item.content_type, "revision": item.revision, "staleness": staleness})
            })
        }
        "delete" => {
            let (key, timestamp, ack) = (args.key(), args.take("timestamp"), args.ack());
            client.delete_with(&key, DeleteOptions { timestamp, ack }).await?.into()
        }
        "add" => {
            let (key, amount) = (args.key(), args.take("amount").context("an amount")?);
            let options = AddOptions {
                min: args.take("min"),
                max: args.take("max"),
                ttl: args.duration("ttl"),
                if_revision: args.take("if_revision"),
                timestamp: args.take("timestamp"),
                ack: args.ack(),
            };
            let counted = client.add_with(&key, amount, &options).await?;
            json!({"value": counted.value, "revision": counted.revision})
        }
        "push" => {
            let (key, values) = (args.key(), args.take::<Vec<String>>("values").context("values")?);
            let values: Vec<_> = values.iter().map(String::as_str).collect();
            list_json(&client.push_with(&key, &values, &args.list()).await?)
        }
        "pop" => {
            let (key, count) = (args.key(), args.take("count").unwrap_or(1));
            list_json(&client.pop_with(&key, count, &args.list()).await?)
        }
        "delete_range" => delete_range(client, args).await?,
        "left_to_delete" => {
            let pending = client.left_to_delete(args.take("revision").context("a revision")?).await?;
            json!({"left": pending.left, "more": pending.more})
        }
        "changes" => changes(client, args).await?,
        "get_many" => {
            let (keys, options) = (args.take::<Vec<String>>("keys").context("keys")?, args.read());
            let result = client.get_many(&keys, &options).await?;
            json!({"items": records(&result.items), "left": result.left, "revision": result.revision})
        }
        "scan" => {
            let page = client.scan(&args.scan()).await?;
            json!({"items": records(&page.items), "prefixes": page.prefixes, "cursor": page.cursor, "revision": page.revision})
        }
        "count" => client.count(&args.scan()).await?.into(),
        "batch" => json!(client.batch(&args.operations("operations")).await?),
        "batch_of_each" => json!(client.batch_non_atomic(&args.operations("operations")).await?),
        "transaction" => {
            let (checks, then, otherwise) = (args.checks(), args.operations("then"), args.operations("otherwise"));
            json!(client.transaction(&Transaction { checks, then, otherwise }).await?)
        }
        "export_records" => {
            let mut export = client.export_records(args.export());
            let mut items = Vec::new();
            while let Some(next) = export.next().await? {
                ensure!(
                    export.revision() >= Some(next.revision),
                    "{next:?} came after {:?}",
                    export.revision()
                );
                items.push(record(&next));
            }
            items.into()
        }
        "import_records" => json!(import(client, args).await?),
        "usage" => json!(client.usage().await?),
        "whoami" => json!(client.whoami().await?),
        other => account_call(client, other, args).await?,
    })
}

/// Like [`call`], for tokens, users and sessions.
async fn account_call(client: &Client, name: &str, args: &mut StepArgs) -> Result<Json> {
    Ok(match name {
        "caller" => json!(client.caller().await?),
        "create_token" => {
            let mut token = NewToken::new(args.text("name"), args.permissions().unwrap_or_default());
            if let Some(ttl) = args.duration("ttl") {
                token = token.with_ttl(ttl);
            }
            json!(client.create_token(&token).await?)
        }
        "list_tokens" => json!(client.list_tokens(&args.page()).await?),
        "revoke_token" => json!(client.revoke_token(&args.text("id"), args.ack()).await?),
        "revoke_all_tokens" => json!(client.revoke_all_tokens(args.ack()).await?),
        "register_user" => {
            let user = NewUser::new(args.text("username"), args.text("password"), args.permissions().unwrap_or_default());
            json!(client.register_user(&user).await?)
        }
        "list_users" => json!(client.list_users(&args.page()).await?),
        "update_user" => {
            let mut update = UserUpdate::default();
            update.password = args.take("password");
            update.current_password = args.take("current_password");
            update.permissions = args.permissions();
            json!(client.update_user(&args.text("username"), &update, args.ack()).await?)
        }
        "delete_user" => json!(client.delete_user(&args.text("username"), args.ack()).await?),
        "audit" => json!(client.audit(&args.page()).await?),
        "renew_token" => client.renew_token().await?.into(),
        "logout" => json!(client.logout().await?),
        other => panic!("the Rust client has no call `{other}`"),
    })
}

async fn login(client: &Client, args: &mut StepArgs, sessions: &mut Sessions) -> Result<Json> {
    let username = args.text("username");
    let session = client.login(&username, args.text("password")).await?;
    sessions.insert(username, session);
    Ok(Json::Null)
}

/// Imports the listed records, or those of an export.
async fn import(client: &Client, args: &mut StepArgs) -> Result<Imported> {
    let mut import = client.import_records(match args.take::<String>("on_conflict").as_deref() {
        None | Some("overwrite") => OnConflict::Overwrite,
        Some("skip") => OnConflict::Skip,
        Some("fail") => OnConflict::Fail,
        Some(other) => bail!("on_conflict: {other}"),
    });
    if let Some(exported) = args.take("exported") {
        import.copy(&mut client.export_records(StepArgs(exported).export())).await?;
    }
    import.add_all(args.operations("records")).await?;
    Ok(import.finish().await?)
}

async fn delete_range(client: &Client, args: &mut StepArgs) -> Result<Json> {
    let prefix: String = args.take("prefix").context("a prefix")?;
    if args.take("dry_run").unwrap_or_default() {
        return Ok(json!({"would_delete": client.would_delete(&prefix).await?}));
    }
    let result = if prefix.is_empty() && args.take("all").unwrap_or_default() {
        client.delete_all().await?
    } else {
        client.delete_range(&prefix).await?
    };
    Ok(json!({"deleted": result.deleted, "revision": result.revision}))
}

/// Returns the first `take` changes.
async fn changes(client: &Client, args: &mut StepArgs) -> Result<Json> {
    let count: usize = args.take("take").context("the number of changes to take")?;
    let mut changes = client.changes(ChangesOptions {
        since: args.take("since"),
        prefix: args.take("prefix"),
        initial: args.take("initial").unwrap_or_default(),
    });
    let mut items = Vec::new();
    while items.len() < count {
        let next = tokio::time::timeout(TIMEOUT, changes.next()).await;
        items.push(change(&next.with_context(|| format!("no change follows {items:?}"))??));
    }
    Ok(items.into())
}

fn change(change: &Change) -> Json {
    let item = change.item.as_ref().map(record);
    json!({"kind": change.kind, "key": change.key, "revision": change.revision, "time": change.time, "item": item})
}

fn list_json(list: &ChangedList) -> Json {
    json!({"count": list.count, "revision": list.revision, "values": list.values, "meta": list.meta})
}

fn written_json(written: Written) -> Json {
    json!({"revision": written.revision, "created": written.created})
}

fn patched_json(patched: &Patched) -> Json {
    json!({"revision": patched.revision, "record": patched.record.as_ref().map(record)})
}

fn records(records: &[Record]) -> Vec<Json> {
    records.iter().map(record).collect()
}

fn record(record: &Record) -> Json {
    json!({
        "key": record.key, "kind": record.kind, "value": record.value.as_deref().map(value_json), "revision": record.revision,
        "create_revision": record.create_revision, "created_at": record.created_at, "updated_at": record.updated_at,
        "expires_at": record.expires_at, "meta": record.meta, "content_type": record.content_type,
        "count": record.count,
    })
}

/// Returns a string for UTF-8, and a byte array otherwise.
fn value_json(value: &[u8]) -> Json {
    std::str::from_utf8(value).map_or_else(|_| json!({ "bytes": value }), Json::from)
}
