//! Starts a member, runs each scenario's steps against it, and compares the responses.

use std::{
    collections::BTreeMap,
    fs,
    net::TcpStream,
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use kvfleet_client::data::{Client, Error, ScanOptions};
use kvfleet_faults::harness;
use kvfleet_harness::{
    cluster::{Cluster, Port},
    ports,
    process::Process,
    wait,
};
use serde_json::{Value as Json, json};

use crate::{
    arguments::StepArgs,
    calls::{call, login},
    fault_proxy::FaultProxy,
    held::Held,
};

/// Timeout for the member to form its group, and for a request including its retries.
pub const TIMEOUT: Duration = Duration::from_secs(60);
pub const SCENARIOS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../clients/conformance");

#[derive(Clone, Copy, Debug)]
pub enum Route {
    Direct,
    /// Through the server of `nginx.conf` that normalizes paths.
    Nginx,
    /// Through `clients/tests/later_server.py`, with these flags.
    LaterServer(&'static [&'static str]),
}

pub fn run_scenarios(route: Route) {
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
            // A scenario with client settings has its own proxy, so it runs only once.
            let is_selected = |scenario: &Json| matches!(route, Route::Direct) || scenario.get("client").is_none();
            for scenario in parsed.into_iter().filter(is_selected) {
                let label = format!("{}: {}", file.display(), scenario["scenario"]);
                Box::pin(member.run_scenario(&scenario)).await.with_context(|| label)?;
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
pub type Sessions = BTreeMap<String, Client>;

/// A single-member cluster with the scenarios' tenants.
pub struct Member {
    _proxy: Option<Process>,
    pub cluster: Cluster,
    /// The port of the proxy, or else of the member.
    port: u16,
}

impl Member {
    pub fn start(route: Route) -> Result<Self> {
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

    pub async fn client(&self, tenant: &str) -> Result<Client> {
        let token = wait::until(TIMEOUT, async || self.cluster.group.token(tenant)).await?;
        Ok(Client::new(&self.endpoint(tenant), &token)?)
    }

    pub fn endpoint(&self, tenant: &str) -> String {
        format!("http://127.0.0.1:{}/api/v1/tenants/{tenant}", self.port)
    }

    /// Returns the client for a step's `as`.
    pub async fn client_as(&self, tenant: &str, credential: &Json, sessions: &Sessions) -> Result<Client> {
        if let Some(user) = credential["session"].as_str() {
            return sessions.get(user).cloned().context("no such session");
        }
        let token = match credential["grant"].as_str() {
            Some(grant) => wait::until(TIMEOUT, async || self.cluster.group.token(&format!("{tenant}.{grant}"))).await?,
            None => credential["token"].as_str().context("a grant, a token or a session")?.to_owned(),
        };
        Ok(Client::new(&self.endpoint(tenant), &token)?)
    }

    async fn run_scenario(&self, scenario: &Json) -> Result<()> {
        let tenant = scenario["tenant"].as_str().unwrap_or("acme");
        let mut client = self.client(tenant).await?;
        clear(&client).await?;
        let mut proxy = None;
        if let Some(settings) = scenario.get("client") {
            let proxy = proxy.insert(FaultProxy::start(&self.cluster)?);
            client = proxy.client(tenant, &self.cluster.group.token(tenant)?, settings)?;
        }

        let held = Held::default();
        let mut variables = BTreeMap::new();
        let mut sessions = Sessions::new();
        for (number, step) in scenario["steps"].as_array().context("steps")?.iter().enumerate() {
            if step["call"] == "fault" {
                let name = step["with"]["name"].as_str().context("a fault")?;
                proxy.as_ref().context("a scenario with `client`")?.set_fault(name).await?;
                continue;
            }
            if step.get("copies").is_some() {
                run_copies(&client, step, &held).await.with_context(|| format!("step {number}"))?;
                continue;
            }

            let step = substitute(step, &variables);
            let deadline = Instant::now() + Duration::from_secs(step["within"].as_u64().unwrap_or(0));
            let default = || scenario.get("as").map(|credential| substitute(credential, &variables));
            let client = match step.get("as").cloned().or_else(default) {
                Some(credential) => self.client_as(tenant, &credential, &sessions).await?,
                None => client.clone(),
            };
            while let Err(error) = run_step(&client, &step, &mut variables, &mut sessions, &held).await {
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

/// Executes a step's call several times at once. With `start_within` or `cancel_within`, the calls may fail.
async fn run_copies(client: &Client, step: &Json, held: &Held) -> Result<()> {
    let copies = step["copies"].as_u64().context("a number of copies")?;
    let run = async |copy: u64| {
        let offset = |name: &str| Some(Duration::from_secs_f64(step[name].as_f64()? * copy as f64 / copies as f64));
        let start = offset("start_within");
        let cancel = offset("cancel_within");
        let variables = BTreeMap::from([("copy".to_owned(), copy.to_string().into())]);
        let mut args = StepArgs(serde_json::from_value(substitute(&step["with"], &variables))?);

        tokio::time::sleep(start.unwrap_or_default()).await;
        let call = Box::pin(call(client, step["call"].as_str().context("a call")?, &mut args, held));
        let result = tokio::time::timeout(cancel.unwrap_or(TIMEOUT), call).await;
        if start.or(cancel).is_none() {
            result??;
        }
        anyhow::Ok(())
    };
    futures::future::try_join_all((0..copies).map(run)).await.map(drop)
}

/// Executes a step's call and checks its response.
async fn run_step(
    client: &Client,
    step: &Json,
    variables: &mut BTreeMap<String, Json>,
    sessions: &mut Sessions,
    held: &Held,
) -> Result<()> {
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
        name => call(client, name, &mut args, held).await,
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
