"""The release steps that need no service. Signatures use a local key and a registry on loopback, and no transparency log."""

import base64
import hashlib
import json
import subprocess

import httpx
import pytest
import yaml
from harness.ports import reserve_port
from harness.programs import ROOT, background, output, tool, wait_for

VERSION = output("dev/release/version")
SOURCE = f"https://git.example.com/team/kvfleet/blob/v{VERSION}"
OCI = "application/vnd.oci.image"


def failure(*command):
    ended = subprocess.run(command, cwd=ROOT, check=False, capture_output=True, text=True)
    assert ended.returncode != 0
    return ended.stderr


@pytest.fixture(scope="module")
def dist(tmp_path_factory):
    directory = tmp_path_factory.mktemp("dist")
    output("dev/release/sbom", directory)
    output("env", f"SOURCE_URL={SOURCE}/", "dev/release/chart", "localhost", directory)
    return directory


@pytest.fixture
def registry(tmp_path):
    host = f"127.0.0.1:{reserve_port()}"
    config = {"version": 0.1, "storage": {"inmemory": {}}, "http": {"addr": host}, "log": {"level": "error", "accesslog": {"disabled": True}}}
    (tmp_path / "registry.yaml").write_text(yaml.safe_dump(config))
    with background([tool("docker-registry"), "serve", tmp_path / "registry.yaml"], env={}):
        wait_for("the registry", lambda: httpx.get(f"http://{host}/v2/", trust_env=False).is_success, retry_on=httpx.TransportError)
        yield host


class Key:
    """A key pair, and the options with which cosign uses it without contacting Sigstore."""

    def __init__(self, prefix):
        cosign = tool("cosign")
        output(cosign, "generate-key-pair", "--output-key-prefix", prefix)
        output(cosign, "signing-config", "create", "--out", f"{prefix}.services")
        output(cosign, "trusted-root", "create", "--out", f"{prefix}.root")
        self.signing = [f"--key={prefix}.key", f"--signing-config={prefix}.services", f"--trusted-root={prefix}.root"]
        self.verifying = [f"--key={prefix}.pub", f"--trusted-root={prefix}.root", "--insecure-ignore-tlog"]


@pytest.fixture
def key(tmp_path, monkeypatch):
    monkeypatch.setenv("COSIGN_PASSWORD", "")
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    return Key(tmp_path / "release")


def push_image(repository):
    """Pushes an image without layers, for two architectures. Returns the digests of the index and of each architecture."""
    host, name = repository.split("/", 1)
    with httpx.Client(base_url=f"http://{host}/v2/{name}/", trust_env=False) as client:

        def put(kind, fields):
            media_type = f"{OCI}.{kind}.v1+json"
            body = json.dumps({"schemaVersion": 2, "mediaType": media_type, **fields}).encode()
            digest = f"sha256:{hashlib.sha256(body).hexdigest()}"
            if kind == "config":
                url = f"{client.post('blobs/uploads/').headers['location']}&digest={digest}"
            else:
                url = f"manifests/{VERSION if kind == 'index' else digest}"
            client.put(url, content=body, headers={"content-type": media_type}).raise_for_status()
            return {"mediaType": media_type, "digest": digest, "size": len(body)}

        images = []
        for architecture in ("amd64", "arm64"):
            platform = {"os": "linux", "architecture": architecture}
            config = put("config", platform)
            images.append({**put("manifest", {"config": config, "layers": []}), "platform": platform})
        return [pushed["digest"] for pushed in (put("index", {"manifests": images}), *images)]


def read_sbom(dist, name):
    return json.loads((dist / f"kvfleet-{name}-{VERSION}.cdx.json").read_text())


@pytest.mark.parametrize(
    ("name", "direct", "indirect", "foreign"),
    [
        ("node", "kvfleet-api", "lua-src", "kube"),
        ("operator", "kube", "kube-client", "openraft"),
        ("backup", "age", "age-core", "kube"),
        ("cli", "clap", "clap_builder", "openraft"),
    ],
)
def test_sbom_lists_the_locked_crates_of_its_binary(dist, name, direct, indirect, foreign):
    sbom = read_sbom(dist, name)
    lock = (ROOT / "Cargo.lock").read_text()
    for crate in sbom["components"]:
        assert f'name = "{crate["name"]}"\nversion = "{crate["version"]}"' in lock
        assert "/" not in crate["licenses"][0]["expression"]
    names = {crate["purl"]: crate["name"] for crate in sbom["components"]}
    edges = {entry["ref"]: entry["dependsOn"] for entry in sbom["dependencies"]}
    assert set().union(*edges.values()) == set(names)
    assert {names[purl] for purl in edges[sbom["metadata"]["component"]["purl"]]} & {direct, indirect} == {direct}
    assert set(names.values()) & {indirect, foreign, "proptest", "windows-sys"} == {indirect}


def test_image_is_signed_with_its_architectures_and_sbom(dist, registry, key, tmp_path):
    cosign = tool("cosign")
    repository = f"{registry}/team/kvfleet-node"
    tagged = f"{repository}:{VERSION}"
    digests = push_image(repository)
    output("dev/release/sign", f"{repository}@{digests[0]}", dist, *key.signing)

    for reference in (tagged, *(f"{repository}@{digest}" for digest in digests)):
        assert "cosign/sign/v1" in output(cosign, "verify", *key.verifying, reference)
    envelope = json.loads(output(cosign, "verify-attestation", "--type=cyclonedx", *key.verifying, tagged))
    assert json.loads(base64.b64decode(envelope["payload"]))["predicate"] == read_sbom(dist, "node")

    assert "no matching" in failure(cosign, "verify", *Key(tmp_path / "other").verifying, tagged)


def test_chart_is_signed(dist, registry, key):
    reference = output("dev/release/push-chart", dist / f"kvfleet-{VERSION}.tgz", registry, "--plain-http")
    output("dev/release/sign", reference, dist, *key.signing)
    assert reference.split("@")[1] in output(tool("cosign"), "verify", *key.verifying, f"{registry}/charts/kvfleet:{VERSION}")


def test_nothing_is_signed_without_a_digest_or_an_sbom(dist, registry, key, tmp_path):
    repository = f"{registry}/kvfleet-node"
    digest = push_image(repository)[0]
    assert "has no digest" in failure("dev/release/sign", f"{repository}:{VERSION}", dist, *key.signing)
    assert "run dev/release/sbom" in failure("dev/release/sign", f"{repository}@{digest}", tmp_path, *key.signing)
    assert httpx.get(f"http://{registry}/v2/kvfleet-node/tags/list", trust_env=False).json()["tags"] == [VERSION]


@pytest.mark.parametrize("own_page", ["", "https://wiki.example.com/view?space=$1&page=alerts"])
def test_alerts_link_the_runbooks_of_the_release_or_a_copy(dist, own_page):
    options = ["--set=prometheusRule.enabled=true", f"--set-literal=prometheusRule.runbookUrl={own_page}", "--kube-version=1.34.0"]
    rendered = output("helm", "template", dist / f"kvfleet-{VERSION}.tgz", "--show-only=templates/monitoring/rules.yaml", *options)
    rules = yaml.safe_load(rendered)["spec"]["groups"][0]["rules"]
    page = own_page or f"{SOURCE}/docs/operations/alerts.md"
    assert rules
    assert [rule["annotations"]["runbook_url"] for rule in rules] == [f"{page}#{rule['alert'].lower()}" for rule in rules]
