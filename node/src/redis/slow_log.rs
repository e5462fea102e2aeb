//! SLOWLOG. It lists the tenant's slow requests on this member, which leads the shard and so serves all its Redis connections.

use bytes::Bytes;
use kvfleet_api::activity::SlowRequest;
use kvfleet_node_core::app::{Action, Admission, App, Keys, SELF_ALIAS, Verb};
use kvfleet_redis::{
    command::{help, wrong_options},
    escape::redis_key,
    keyspace::Error,
    number::parse_integer,
    reply::Reply,
};

use super::job::Call;

const DEFAULT_COUNT: usize = 10;

/// The action that SLOWLOG must be admitted for. The credential's rules then select the entries.
pub(super) fn action() -> Action<'static> {
    Action::new(SELF_ALIAS, Verb::Usage, Keys::None, 0)
}

pub(super) fn run(app: &App, admission: &Admission, call: &Call) -> Result<Reply, Error> {
    Ok(match call.subcommand() {
        ("GET", arguments) => {
            let count = parse_count(arguments)?;
            Reply::Array(app.slow_requests(admission)?.into_iter().take(count).map(entry).collect())
        }
        ("LEN", _) => Reply::count(app.slow_requests(admission)?.len()),
        ("RESET", _) => app.reset_slow_requests(admission).map(|()| Reply::OK)?,
        _ => help("SLOWLOG"),
    })
}

fn parse_count(arguments: &[Bytes]) -> Result<usize, Error> {
    match arguments {
        [] => Ok(DEFAULT_COUNT),
        [count] => match parse_integer(count) {
            Ok(count @ -1..) => Ok(usize::try_from(count).unwrap_or(usize::MAX)),
            _ => Err(Error::new("count should be greater than or equal to -1")),
        },
        _ => Err(wrong_options("SLOWLOG", b"GET")),
    }
}

/// Returns Redis's six fields. The arguments are only the command and its key, and the caller takes the place of the client's name.
fn entry(request: SlowRequest) -> Reply {
    let key = request
        .key
        .map(|key| redis_key(&key).map_or_else(|| Bytes::from(key), |(_, key)| key));
    let arguments = [Reply::bulk(request.operation)].into_iter().chain(key.map(Reply::Bulk));
    Reply::Array(vec![
        Reply::Integer(request.id.cast_signed()),
        Reply::Integer((request.time_ms / 1_000).cast_signed()),
        Reply::Integer(request.total_us.cast_signed()),
        Reply::Array(arguments.collect()),
        Reply::bulk(request.address.unwrap_or_default()),
        Reply::bulk(request.caller),
    ])
}
