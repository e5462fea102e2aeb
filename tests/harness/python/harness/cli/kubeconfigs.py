"""The kubeconfig files, flags and variables on which kubectl and kubectl-kv must agree.

`@name` stands for a value of the test: a port, or the base64 of a file. The files are written to `~/.kube`, beside `pki` and `plugin`.
"""

import json
from dataclasses import dataclass, field

import yaml

SECRET = "s3cr3t"
V1 = "client.authentication.k8s.io/v1"
CA = "certificate-authority-data"
#: Go uses no proxy for `localhost`, but compares that name with its case.
REMOTE = {"server": "https://LOCALHOST:@port"}
PLAIN = {"server": "http://LOCALHOST:@plain"}
NOWHERE = {"server": "https://127.0.0.1:@closed"}
CERTIFICATE = {"client-certificate": "pki/client.crt", "client-key": "pki/client.key"}
#: Logs each run, and prints $OUTPUT, or $FIRST in its first run.
PLUGIN = """#!/bin/sh
[ -e "$HOME/runs" ] || OUTPUT=${FIRST:-$OUTPUT}
echo "{\\"info\\": $KUBERNETES_EXEC_INFO, \\"arguments\\": \\"$#: $*\\"}" | tr -d '\\n' >> "$HOME/runs"; echo >> "$HOME/runs"
echo "message of the plugin" >&2
read -r line && echo "the plugin read $line" >&2
printf %s "$OUTPUT"
exit "${CODE:-0}"
"""


def config(cluster=None, user=None, context=None, name="main", current=None):
    cluster = {"server": "https://127.0.0.1:@port", CA: "@ca_crt", **(cluster or {})}
    return {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": name if current is None else current,
        "clusters": [{"name": name, "cluster": cluster}],
        "users": [{"name": name, "user": user or {"token": f"{SECRET}-{name}"}}],
        "contexts": [{"name": name, "context": {"cluster": name, "user": name, "namespace": name, **(context or {})}}],
    }


def credential(version=V1, **status):
    return json.dumps({"apiVersion": version, "kind": "ExecCredential", "status": status})


def plugin(output=None, env=None, **fields):
    variables = {"OUTPUT": output or credential(token=SECRET), **(env or {})}
    variables = [{"name": name, "value": value} for name, value in variables.items()]
    return {"exec": {"apiVersion": V1, "command": "./plugin", "interactiveMode": "IfAvailable", "env": variables, **fields}}


@dataclass
class Case:
    config: dict | str = field(default_factory=config)
    flags: str = ""
    env: dict = field(default_factory=dict)
    files: dict = field(default_factory=dict)
    #: The name of the server's certificate.
    serves: str = "server"
    encoding: str = "utf-8"
    #: If both programs fail: the exit code of kubectl-kv, and a part of its message.
    fails: tuple | None = None


def two_files(first, flags="", second=None, **options):
    return Case(first, flags, {"KUBECONFIG": ".kube/config:.kube/second"}, {"second": second or config(name="other")}, **options)


def proxied(cluster=None, **env):
    return Case(config(REMOTE if cluster is None else cluster), env=env)


TEXT = yaml.safe_dump(config())
PROXY, UNUSED = "127.0.0.1:@proxy", "http://127.0.0.1:@closed"
EMPTY_FIELDS = dict.fromkeys(["tokenFile", "client-certificate", "client-key-data", "username", "password", "as"], "")
BOTH = credential(token=SECRET, clientCertificateData="@v1_crt_json", clientKeyData="@v1_key_json")
EXTENSION = {"extensions": [{"name": "client.authentication.k8s.io/exec", "extension": {"audience": "a", "empty": ""}}]}

CASES = {
    # Loading and merging.
    "empty variable and flags": Case(flags="--kubeconfig= --context= --namespace= --as=", env={"KUBECONFIG": ""}),
    "missing files in the list": Case(env={"KUBECONFIG": "gone::.kube/config:.kube/config:gone/too"}),
    "missing explicit file": Case(flags="--kubeconfig gone", fails=(2, "gone")),
    "explicit file replaces the list": two_files(config(), "--kubeconfig .kube/second"),
    "empty current context": two_files(config(current="")),
    "file with only a comment": two_files("# nothing\n"),
    "null lists": two_files("kind: ''\nclusters: null\nusers:\ncontexts: [{name: partial, context: {namespace: a}}]\n"),
    "first entry wins whole": two_files(config(context={"namespace": ""}), second=config(NOWHERE, {"token": "second", "as": "x"})),
    "entries of two files": two_files(config(context={"user": "other"})),
    "empty fields": Case(config({"certificate-authority": "", "tls-server-name": "", "proxy-url": ""}, {"token": SECRET, **EMPTY_FIELDS})),
    "json with tabs": Case(json.dumps(config(), indent="\t")),
    "saved by windows": Case(TEXT.replace("\n", "\r\n"), encoding="utf-16"),
    "repeated key": Case("current-context: old\n" + TEXT),
    "anchors and yaml booleans": Case("x: &a {insecure-skip-tls-verify: yes}\n" + TEXT.replace(f"{CA}: '@ca_crt'", "<<: *a")),
    "wrapped base64": Case(config({CA: "@ca_crt_wrapped"})),
    "relative paths": Case(config({CA: None, "certificate-authority": "absent/../pki/ca.crt"}, CERTIFICATE)),
    "invalid yaml": Case(TEXT + f"   token: [{SECRET}\n", fails=(2, "at line")),
    "wrong type": Case(config(user=SECRET), fails=(2, "at line")),
    "mistyped context": two_files(config(), "--context othr", fails=(2, "choose one of other, main")),
    "mistyped current context": Case(config(current="mian"), "-s http://127.0.0.1:@plain", fails=(2, "the only one is main")),
    "mistyped cluster": Case(flags="--cluster mian", fails=(2, "the only one is main")),
    "mistyped user": Case(flags="--user mian", fails=(2, "the only one is main")),
    # Servers and flags.
    "path prefix": Case(config({"server": "https://127.0.0.1:@port/prefix/"})),
    "no scheme": Case(config({"server": "127.0.0.1:@plain"})),
    "no credentials without tls": Case(config(PLAIN)),
    "login in the url": Case(config({"server": f"https://ada:{SECRET}@127.0.0.1:@port"})),
    "server in the environment": Case("", env={"KUBERNETES_MASTER": "http://127.0.0.1:@plain"}),
    "only flags": Case("", f"-s https://127.0.0.1:@port --token {SECRET} --certificate-authority .kube/pki/ca.crt"),
    "cluster and user flags": two_files(config(NOWHERE), "--cluster other --user other"),
    "server flag drops the tls name": Case(config({**NOWHERE, "tls-server-name": "wrong.test"}), "--server https://localhost:@port"),
    "repeated flags": Case(flags="-n a -n b --context x --context main"),
    "timeout in seconds": Case(flags="--request-timeout=30"),
    "no timeout": Case(flags="--request-timeout=0"),
    "long timeout": Case(flags="--request-timeout=2h30m"),
    "flags of kubectl itself": Case(flags="-v=6 --disable-compression --warnings-as-errors=false --profile none --log-flush-frequency 1s"),
    "closed port": Case(config(NOWHERE), fails=(6, "no response")),
    # Users.
    "token file with a newline": Case(config(user={"tokenFile": "token"}), files={"token": f"{SECRET}\n"}),
    "token file before token": Case(config(user={"token": "old", "tokenFile": "token"}), files={"token": SECRET}),
    "token without its file": Case(config(user={"token": SECRET, "tokenFile": "gone"})),
    "token of two lines": Case(config(user={"token": f"{SECRET}\nx"}), fails=(2, "one line")),
    "rejected token": Case(config(user={"token": "revoked"}), fails=(5, "rejected your credentials")),
    "password flags": Case(config(user=CERTIFICATE), f"--username ada --password {SECRET}"),
    "impersonation in the file": Case(
        config(user={"token": SECRET, "as": "zoë", "as-groups": ["a"], "as-user-extra": {"a/b": ["1", "2"]}})
    ),
    "impersonation flags": Case(config(user={"token": SECRET, "as-groups": ["old"]}), "--as ada --as-group a,b --as-group c --as-uid 7"),
    "group without a user": Case(flags="--as-group ops", fails=(2, "pass --as")),
    # TLS.
    "v1 client certificate": Case(config(user={"client-certificate-data": "@v1_crt", "client-key-data": "@v1_key"})),
    "certificate flags": Case(flags="--client-certificate .kube/pki/v1.crt --client-key .kube/pki/v1.key"),
    "key without a certificate": Case(config(user={"token": SECRET, "client-key": "pki/client.key"})),
    "key of another certificate": Case(config(user={**CERTIFICATE, "client-key": "pki/v1.key"}), fails=(2, "does not belong")),
    "self-signed server": Case(config({CA: "@self_crt"}), serves="self"),
    "leaf as the ca": Case(config({CA: "@server_crt"})),
    "leaf with another name": Case(config({CA: "@server_crt"}), "--tls-server-name wrong.test", fails=(1, "tls-server-name")),
    "expired leaf as the ca": Case(config({CA: "@expired_crt"}), serves="expired", fails=(1, "expired")),
    "another leaf as the ca": Case(config({CA: "@expired_crt"}), fails=(1, "not trusted")),
    "untrusted server": Case(serves="self", fails=(1, "certificate-authority")),
    "system roots": Case(config({CA: ""}), env={"SSL_CERT_FILE": ".kube/pki/ca.crt"}),
    "ca replaces the system roots": Case(serves="self", env={"SSL_CERT_FILE": ".kube/pki/self.crt"}, fails=(1, "not trusted")),
    "tls name": Case(config({"tls-server-name": "api.test"}), serves="named"),
    "insecure flag": Case(flags="--insecure-skip-tls-verify", serves="v1"),
    "insecure flag is false": Case(flags="--insecure-skip-tls-verify=false", serves="self", fails=(1, "not trusted")),
    "ca flag ends insecure": Case(
        config({CA: None, "insecure-skip-tls-verify": True}), "--certificate-authority .kube/pki/self.crt", fails=(1, "not trusted")
    ),
    # Credential plugins.
    "plugin": Case(config(user=plugin(credential(token=SECRET, expirationTimestamp="2999-01-01T00:00:00+02:00"), args=["a b", ""]))),
    "plugin of v1beta1": Case(config(user=plugin(credential(f"{V1}beta1", token=SECRET), apiVersion=f"{V1}beta1", interactiveMode=None))),
    "plugin with an unset expiry": Case(config(user=plugin(credential(token=SECRET, expirationTimestamp="0001-01-01T00:00:00Z")))),
    "plugin with a token and a certificate": Case(config(user=plugin(BOTH, interactiveMode="Never"))),
    "plugin with empty fields": Case(config(user=plugin(credential(token=SECRET, clientCertificateData="", clientKeyData="")))),
    "plugin gets the cluster": Case(config({**EXTENSION, "tls-server-name": "localhost"}, plugin(provideClusterInfo=True))),
    "token before the plugin": Case(config(user=plugin()), "--token given"),
    "certificate before the plugin": Case(config(user={**plugin(), **CERTIFICATE})),
    "plugin needs a terminal": Case(config(user=plugin(interactiveMode="Always")), fails=(2, "not a terminal")),
    "plugin is not installed": Case(config(user=plugin(command="absent-login", installHint="Ask ops.")), fails=(2, "Ask ops.")),
    "plugin fails": Case(config(user=plugin(env={"CODE": "3"}, interactiveMode="Never")), fails=(2, "message of the plugin")),
    "plugin prints a bare token": Case(config(user=plugin(SECRET)), fails=(2, "not an ExecCredential")),
    "plugin returns nothing": Case(config(user=plugin(credential())), fails=(2, "status.token")),
    "plugin returns another version": Case(config(user=plugin(apiVersion=f"{V1}beta1")), fails=(2, "exec.apiVersion")),
    # Proxies.
    "proxy with a login": proxied(HTTPS_PROXY=f"http://ada:p%40ss@{PROXY}", https_proxy=UNUSED, HTTP_PROXY=UNUSED),
    "proxy without a scheme": proxied(https_proxy=PROXY),
    "proxy with tls": proxied(HTTPS_PROXY="https://127.0.0.1:@tls_proxy"),
    "socks proxy": proxied(HTTPS_PROXY=f"socks5h://{PROXY}"),
    "socks proxy with a login": proxied({"proxy-url": f"socks5://ada:{SECRET}@{PROXY}"}),
    "proxy of a plain server": proxied({"server": "http://LOCALHOST:@closed"}, HTTP_PROXY="a:b@127.0.0.1:@plain", HTTPS_PROXY=UNUSED),
    "no proxy for loopback": proxied({}, HTTPS_PROXY=UNUSED),
    "all_proxy is ignored": proxied(ALL_PROXY=UNUSED),
    "no_proxy matches": proxied(HTTPS_PROXY=UNUSED, no_proxy="<local>,10.*,a/b,, localhost:@port"),
    "no_proxy does not match": proxied(HTTPS_PROXY=f"http://{PROXY}", NO_PROXY=".localhost,localhost:1,host"),
    "proxy-url ignores no_proxy": proxied({"proxy-url": f"http://{PROXY}"}, NO_PROXY="*", HTTPS_PROXY=UNUSED),
    "proxy rejects the login": Case(config({"proxy-url": f"http://wrong:{SECRET}@{PROXY}"}), fails=(5, "through the proxy")),
    "socks proxy rejects the login": Case(config({"proxy-url": f"socks5://wrong:{SECRET}@{PROXY}"}), fails=(5, "through the proxy")),
    "unknown proxy scheme": Case(config({"proxy-url": f"ftp://ada:{SECRET}@{PROXY}"}), fails=(2, "proxy-url")),
}
