"""Each installed binary does its main job. dev/test-install names the binaries."""

from access.cluster import Cluster
from backups.site import Site
from harness.command import Command
from harness.group import Group
from harness.programs import TIMEOUT
from kvfleet import Client
from redis import Redis


def test_write_of_the_plugin_survives_the_loss_of_the_leader(tmp_path):
    with Group(tmp_path, size=3) as group:
        Command(tmp_path, **group.env())("put", "greeting", "hello")
        group.leader().kill()
        group.leader()
        assert Command(tmp_path, **group.env())("get", "greeting").text == "hello"


def test_node_contains_lua_and_swagger_ui(tmp_path):
    with Group(tmp_path, redis=True) as group:
        (member,) = group.members
        with Redis("127.0.0.1", member.redis, password=group.token(), socket_timeout=TIMEOUT) as redis:
            assert redis.eval("return redis.call('INCRBY', KEYS[1], 7)", 1, "visits") == 7
        assert "SwaggerUIBundle" in group.http.get(f"{member.url}/api/v1/docs/swagger/swagger-ui-bundle.js").text


def test_backup_restores_an_overwritten_record(tmp_path):
    with Site(tmp_path / "site", tmp_path / "repository") as site:
        site.put(greeting="hello")
        site.back_up()
        site.put(greeting="wrong")
        site.run("restore")
        assert site.request("GET", "keys/greeting").text == "hello"


def test_operator_forms_a_cluster_and_provisions_a_tenant(tmp_path):
    with Cluster() as cluster:
        cluster.start(tmp_path, {})
        with Client.from_secret(cluster.client_secret).repeating(TIMEOUT) as client:
            client.put("greeting", "hello")
            assert client.get("greeting").value == b"hello"
