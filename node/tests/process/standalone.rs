//! Tests the script and the tenants of `examples/standalone`.

use std::net::SocketAddr;

use kvfleet_local_cluster::{group::GroupConfig, ports, process::command};

use crate::{
    http::{Tenant, is_ready},
    member::{KVNODE, Member, eventually},
};

#[test]
fn example_script_forms_a_cluster_and_restarts_a_member() {
    let (home, base_port) = (tempfile::tempdir().unwrap(), ports::find_free(40).unwrap());
    let start = |name| {
        let mut script = command(concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/standalone/member"));
        script.env("KVFLEET_DIR", home.path()).env("KVFLEET_PORT", base_port.to_string());
        script.env("KVNODE", KVNODE).env("KVNODE_DISK_RESERVE", "1Mi");
        Member::start(home.path(), name, script.arg(name))
    };
    let address = |offset| SocketAddr::from(([127, 0, 0, 1], base_port + offset));
    let [first, _second, _third] = ["a", "b", "c"].map(start);
    let (id, directory) = (String::new(), home.path().to_owned());
    let acme = Tenant::load(&GroupConfig { id, directory }, "acme");
    assert!(acme.send(address(10), "PUT", "keys/greeting", b"hello").status < 300);

    first.kill();
    let _restarted = start("a");
    for offset in [10, 20, 30] {
        eventually("a ready member", || is_ready(address(offset + 1)).then_some(()));
        assert_eq!(acme.send(address(offset), "GET", "keys/greeting", b"").text(), "hello");
    }
}
