"""Tabs and merge keys in the tenants file and the configuration file."""

import subprocess

import pytest
from harness.group import Group
from harness.programs import TIMEOUT

MERGED = """
tenants:
- &base
  name: acme
  quota: {storage: 2Mi, keys: 10}
  ttl:
  grants:
  - {name: admin, admin: true}
  - {name: app, rules: [{scopes: [read], prefix: 1.10}, {scopes: [read], prefix: "é \\"a\\": #\\n"}]}
- &second
  <<: *base
  name: blog
  limits: {maxFeeds: 7}
- name: shop
  <<: [{quota: {storage: 3Mi}}, *second]
"""


class MergedGroup(Group):
    def write_tenants(self):
        (self.directory / "tenants.yaml").write_text(MERGED)


def test_merge_keys_share_fields_and_keep_their_spelling(tmp_path):
    with MergedGroup(tmp_path, [{"name": name} for name in ("acme", "blog", "shop")]) as group:
        limits = {name: group.request("GET", "usage", name).json()["limits"] for name in ("acme", "blog", "shop")}
        authorization = {"Authorization": f"Bearer {group.token('shop', 'app')}"}
        caller = group.http.get(f"{group.members[0].url}/api/v1/whoami", headers=authorization).json()

    assert [one["quotaStorage"] for one in limits.values()] == [2 << 20, 2 << 20, 3 << 20]
    assert [one["quotaKeys"] == 10 for one in limits.values()] == [True, True, False]
    assert [one["maxFeeds"] == 7 for one in limits.values()] == [False, True, True]
    assert [rule["prefix"] for rule in caller["rules"]] == ["1.10", 'é "a": #\n']


@pytest.mark.parametrize(
    ("flag", "text", "expected"),
    [
        ("tenants", "tenants:\n\t- name: acme\n", "line 2 is indented with a tab, which YAML does not allow; replace the tab with spaces"),
        ("tenants", "tenants:\n- name: acme\n\n\tweight: 2\n", "line 4 is indented with a tab"),
        ("tenants", "tenants:\n- name: acme\n  name: blog\n", "tenants[0]: duplicate mapping key `name` is not allowed here at line 3"),
        ("tenants", "tenants:\n- {name: a, <<: 5}\n", "merge value must be mapping or sequence of mappings at line 2"),
        ("tenants", "tenants:\n- {name: a, <<: {qouta: {}}}\n", "tenants[0].qouta: unknown field `qouta`"),
        ("tenants", "tenants:\n- {name: a, <<: *absent}\n", "reference to unknown value at line 2"),
        ("tenants", '{\n\t"tenants": [\n\t\t{"nmae": "a"}]}', "unknown field `nmae`"),
        ("config", "shard: 0\n\tname: a\n", "line 2 is indented with a tab"),
        ("config", "<<: {maxBatch: many}\n", "maxBatch"),
    ],
)
def test_error_names_the_place_and_the_remedy(tmp_path, flag, text, expected):
    group = Group(tmp_path)
    group.write_files()
    (tmp_path / "bad.yaml").write_text(text)
    settings = group.settings(group.members[0]) | {flag: tmp_path / "bad.yaml"}

    command = [*group.program, *(f"--{name}={value}" for name, value in settings.items())]
    ended = subprocess.run(command, check=False, capture_output=True, text=True, timeout=TIMEOUT)
    assert ended.returncode != 0
    assert expected in ended.stderr
