"""Lists the public surface of one version, one item per line: `surface.py SOURCE_TREE KVNODE`.

Routes, the OpenAPI document, the node's metrics and the Redis commands come from a running member. The other items come from the version's
files.
"""

import contextlib
import re
import subprocess
import sys
import tempfile
from pathlib import Path

import httpx
import yaml
from harness.group import Group
from harness.redis_group import Tenant
from harness.redis_wire import Wire

METHODS = ("GET", "PUT", "POST", "PATCH", "DELETE")


def of(tree, kvnode):
    items = {*error_codes(tree), *node_settings(tree, kvnode), *operator(tree), *request_names(tree), *crds(tree), *chart_values(tree)}
    # Releases before 0.3.0 have neither program.
    if (tree / "cli").is_dir():
        items |= {*commands(Path(kvnode).with_name("kvbackup")), *commands(Path(kvnode).with_name("kubectl-kv")), *exit_codes(tree)}
    # Releases before 0.4.0 have no Redis port.
    if (tree / "lib/redis").is_dir():
        items |= {*redis_commands(kvnode)}
    with running(kvnode) as ports:
        items |= {*routes(tree, ports), *openapi(ports["data"]), *metrics(ports["metrics"])}
    return sorted(items)


def rust(*paths):
    """Returns the Rust sources at these paths, without tests."""
    files = [file for path in paths for file in [*path.rglob("*.rs"), path.with_suffix(".rs")] if file.is_file()]
    files = [file for file in files if file.stem != "tests" and file.parent.name != "tests"]
    return "\n".join(re.split(r"#\[cfg\(test\)\]\s*mod \w+ \{", file.read_text())[0] for file in files)


def error_codes(tree):
    for code, status in re.findall(r'\w+ = "([a-z-]+)", (\d{3}),', rust(tree / "api/src")):
        yield f"error {code} {status}"


def node_settings(tree, kvnode):
    # A test keeps this page equal to the program's settings.
    page = next((tree / "docs").rglob("node-flags.md")).read_text()
    for flag, variable, field in re.findall(r"^\| `(--[a-z-]+)[^`]*` \| `(\w+)` \| `(\w+)`", page, re.MULTILINE):
        yield f"flag kvnode {flag} {variable} {field}"
    for command in ("certs", "dump-log", "join-token"):
        usage = subprocess.run([kvnode, command, "--help"], check=True, capture_output=True, text=True).stdout
        for flag in re.findall(r"^\s+(?:-\w, )?(--[a-z-]+)", usage, re.MULTILINE):
            yield f"flag kvnode {command} {flag}"


def commands(program, *path):
    """Yields the subcommands, flags and environment variables in a program's help."""
    usage = subprocess.run([program, *path, "--help"], check=True, capture_output=True, text=True).stdout
    name = " ".join([program.name, *path])
    yield f"command {name}"
    for spellings in re.findall(r"^ {2,6}(?:(-\w), )?(--[a-z0-9-]+)", usage, re.MULTILINE):
        yield from (f"flag {name} {flag}" for flag in spellings if flag)
    yield from (f"variable {program.name} {variable}" for variable in re.findall(r"\[env: (\w+)", usage))
    for subcommand in re.findall(r"^  ([a-z-]+)", usage.partition("\nCommands:\n")[2].partition("\n\n")[0], re.MULTILINE):
        if subcommand != "help":
            yield from commands(program, *path, subcommand)


def exit_codes(tree):
    for name, code in re.findall(r"^    (\w+) = (\d+),", rust(tree / "cli/src/error"), re.MULTILINE):
        yield f"exit kubectl-kv {code} {name}"
    for name, code in re.findall(r"const EXIT_(\w+): u8 = (\d+);", rust(tree / "api/src/backup", tree / "backup/src")):
        yield f"exit kvbackup {code} {name}"


def operator(tree):
    source = rust(tree / "operator/src")
    for options, field in re.findall(r"#\[arg\((.*?)\)\]\s*(?:pub )?(\w+):", source, re.DOTALL):
        variable = re.search(r'env = "(\w+)"', options)
        yield f"flag kvfleet-operator --{field.replace('_', '-')} {variable[1] if variable else ''}".rstrip()
    source = rust(tree / "operator/src/lib", tree / "operator/src/runtime/metrics", *(tree / "operator/src/tenant").rglob("metrics.rs"))
    prefixes = dict(re.findall(r'let (\w+) = \w+\.sub_registry_with_prefix\("(\w+)"\)', source))
    for registry, name in re.findall(r'(\w+)\.register\(\s*"(\w+)"', source):
        yield f"metric operator {prefixes[registry]}_{name}" if registry in prefixes else f"metric operator {name}"
    for name in re.findall(r'"(kvfleet_(?:tenant|cluster)_\w+)"', source):
        yield f"metric operator {name}"


def request_names(tree):
    source = rust(*tree.glob("node/**/src/http"), tree / "api/src")
    for name in re.findall(r'(?:query\s*\.\w+\(|bounded\(|\w\((?:&mut )?query, )"([a-z_]+)"', source):
        yield f"parameter {name}"
    for name in re.findall(r'"(kv-[a-z-]+)"', source, re.IGNORECASE):
        yield f"header {name.lower()}"


def fields(schema, path, root, parents=()):
    """Yields the path of each field below a JSON schema, and each value of an enum."""
    if not isinstance(schema, dict):
        return
    if reference := schema.get("$ref"):
        if reference not in parents:
            target = root
            for name in reference.split("/")[1:]:
                target = target[name]
            yield from fields(target, path, root, (*parents, reference))
        return
    yield path
    for value in schema.get("enum", []):
        yield f"{path} = {value}"
    children = [(f"{path}.{name}", child) for name, child in schema.get("properties", {}).items()]
    children += [(f"{path}[]", schema.get("items")), (f"{path}.*", schema.get("additionalProperties"))]
    children += [(path, child) for keyword in ("allOf", "anyOf", "oneOf") for child in schema.get(keyword, [])]
    for child_path, child in children:
        yield from fields(child, child_path, root, parents)


def crds(tree):
    for file in (tree / "crds/generated").glob("*.yaml"):
        spec = yaml.load(file.read_text(), yaml.CSafeLoader)["spec"]
        for version in spec["versions"]:
            name = f"crd {spec['names']['kind']} {version['name']} "
            yield from (f"{name}short name {short}" for short in spec["names"].get("shortNames", []))
            yield from (name + field for field in fields(version["schema"]["openAPIV3Schema"], "", {}) if field)


def chart_values(tree):
    schema = yaml.load((tree / "charts/kvfleet/values.schema.json").read_text(), yaml.CSafeLoader)
    yield from (f"value {field}" for field in fields(schema, "", schema) if field)


@contextlib.contextmanager
def running(kvnode):
    """Starts a cluster of one member, and yields a client for each of its HTTP ports."""
    with tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as stack:
        group = stack.enter_context(Group(Path(name), [{"name": "acme", "quota": {"storage": "1Mi"}}], grant=None, program=[kvnode]))
        (member,) = group.members
        clients = {
            "data": {"base_url": member.url, "headers": {"authorization": f"Bearer {group.token()}"}},
            "health": {"base_url": f"http://127.0.0.1:{member.health}"},
            "metrics": {"base_url": f"http://127.0.0.1:{member.metrics}"},
            "admin": {"base_url": f"https://127.0.0.1:{member.admin}", "verify": group.operator_tls()},
        }
        # A member may close a connection whose body it has not read, so none is reused.
        common = {"trust_env": False, "timeout": 60, "limits": httpx.Limits(max_keepalive_connections=0)}
        yield {port: stack.enter_context(httpx.Client(**options, **common)) for port, options in clients.items()}


def routes(tree, ports):
    """Tries each method on each path that the sources name. The parameter and the body are invalid, so that no call has an effect."""
    examples = {"tenant": "acme", "code": "invalid-key", "file": "index.html"}
    source = rust(tree / "api/src", *tree.glob("node/**/src"))
    for path in set(re.findall(r'"(/(?:api/v1|admin|livez|readyz|startupz|metrics)(?:/[\w.-]+|/\{\w+\})*)"', source)):
        port = {"api": "data", "admin": "admin", "metrics": "metrics"}.get(path.split("/")[1], "health")
        url = re.sub(r"\{(\w+)\}", lambda name: examples.get(name[1], "1"), path)
        for method in METHODS:
            response = ports[port].request(method, url, params={"invalid": "1"}, content=None if method == "GET" else "?")
            if not (response.is_error and re.search(r'"code":"(route-not-found|method-not-allowed)"', response.text)):
                yield f"route {port} {method} {path}"


def openapi(data):
    response = data.get("/api/v1/openapi.json")
    # 0.1.0 has no such document.
    document = response.json() if response.is_success else {"paths": {}}
    for path, operations in document["paths"].items():
        for method in METHODS:
            operation = operations.get(method.lower(), {})
            for parameter in operation.get("parameters", []):
                yield f"openapi {method} {path} {parameter['in']} {parameter['name']}"
            for status, outcome in operation.get("responses", {}).items():
                yield f"openapi {method} {path} status {status}"
                yield from (f"openapi {method} {path} status {status} header {header}" for header in outcome.get("headers", {}))
    for name, schema in document.get("components", {}).get("schemas", {}).items():
        yield from (f"openapi schema {field}" for field in fields(schema, name, document))


def metrics(port):
    for name, labels in re.findall(r"^(\w+)(?:\{(.*)\})? ", port.get("/metrics").text, re.MULTILINE):
        yield f"metric kvnode {name}"
        yield from (f"metric kvnode {name} {label}" for label in re.findall(r'(\w+)="', labels))


def redis_commands(kvnode):
    """Yields the commands in the table from which the member dispatches."""
    with tempfile.TemporaryDirectory() as home, Group(Path(home), grant=None, program=[kvnode], redis=True) as group:
        wire = Wire(Tenant("acme", group.token(), ()).through(group.members[0]))
        yield from (f"redis {name.decode().upper()}" for name, *_ in wire("COMMAND"))


if __name__ == "__main__":
    print("\n".join(of(Path(sys.argv[1]), sys.argv[2])))
