"""CLIENT LIST and CLIENT INFO show the connections of one tenant."""

from harness.programs import wait_for
from harness.redis_group import issue
from harness.redis_wire import Wire, kinds


def test_client_list_has_only_the_open_connections_of_the_tenant(tenant, new_tenant):
    client, worker, stranger = tenant.client(client_name="web", protocol=3), Wire(tenant), Wire(new_tenant())
    assert stranger("CLIENT SETNAME stranger") == "+OK"
    worker.pipeline("CLIENT SETNAME 007", "SELECT 2", "SUBSCRIBE news")
    wait_for("the subscription", lambda: client.client_list("pubsub"))
    found = [[one[field] for field in ("name", "db", "flags", "resp")] for one in client.client_list()]
    assert found == [["007", "2", "P", "2"], ["web", "0", "N", "3"]]
    for selected in (client.client_list("normal"), client.client_list(client_id=[str(client.client_id()), "99"]), [client.client_info()]):
        assert [one["name"] for one in selected] == ["web"]
    assert kinds(stranger.pipeline("CLIENT LIST TYPE x", "CLIENT LIST ID x", "CLIENT LIST ID", "CLIENT INFO x")) == ["-ERR"] * 4
    assert worker("QUIT") == "+OK"
    wait_for("the end of the connection", lambda: len(client.client_list()) == 1)


def test_client_list_shows_other_connections_only_to_a_reader_of_all_keys(group, tenant):
    owner = Wire(tenant)
    owner("CLIENT SETNAME secret")
    for prefix, scope, is_shown in [("in:", "read", False), ("", "write", False), ("", "read", True)]:
        _, text = Wire(issue(group, tenant, prefix, scope)).pipeline("CLIENT SETNAME own", "CLIENT LIST")
        assert (b"name=own" in text, b"name=secret" in text) == (True, is_shown)
