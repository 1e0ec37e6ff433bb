#!/usr/bin/env python3
"""Tries certificates, keys and TLS variables with each engine's own client and with raft-tui.

Usage: certificates.py RAFT_TUI [etcd|vault|nomad|consul|nats]...

In each row, raft-tui must connect or print the expected reason, and must not be the only one that
connects. The NATS rows run only raft-tui.
Everything runs in a network namespace that has only a loopback interface.
"""

import base64
import binascii
import json
import os
import re
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

SERVERS = Path(__file__).resolve().parents[2] / "target/servers"
PROGRAM = Path(sys.argv[1]).resolve()
NAME = "-addext subjectAltName=IP:127.0.0.1,DNS:server.global.nomad"
LEAF = f"{NAME} -addext basicConstraints=CA:FALSE"
failures: list[str] = []


def run(command: str) -> tuple[bool, str]:
    done = subprocess.run(command, shell=True, capture_output=True, text=True, timeout=120, check=False)
    return done.returncode == 0, done.stdout + done.stderr


def must(command: str) -> str:
    ok, output = run(command)
    assert ok, f"{command}: {output}"
    return output


def wait(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 90
    while not condition():
        assert time.monotonic() < deadline, Path("log").read_text()[-2000:]
        time.sleep(0.2)


@contextmanager
def server(command: str, ready: str) -> Iterator["subprocess.Popen[bytes]"]:
    with open("log", "a") as log, subprocess.Popen(command.split(), stdout=log, stderr=log) as process:
        try:
            wait(lambda: process.poll() is not None or run(ready)[0])
            assert process.poll() is None, Path("log").read_text()[-2000:]
            yield process
        finally:
            process.kill()


def issue(name: str, key: str = "P-256", ca: str = "ca", options: str = LEAF) -> None:
    key = f"ec -pkeyopt ec_paramgen_curve:{key}" if key.startswith("P-") else key
    signer = f"-CA {ca}.crt -CAkey {ca}.key" if ca else ""
    must(f"openssl req -x509 -nodes -days 800 -subj /CN={name} -newkey {key} -keyout {name}.key -out {name}.crt {signer} {options}")


def row(label: str, variables: str, theirs: str, ours: str, reason: str = "", shows: str = "") -> None:
    """Without a `reason`, both clients must connect."""
    own = run(f"{variables} {theirs}")[0] if theirs else None
    ok, output = run(f"{variables} '{PROGRAM}' {ours}")
    passed = not ok and reason in output if reason else ok and own is not False
    passed = passed and shows in output and not re.search(r"Other\(|Context \{|fatal alert|unexpected error", output)
    print(f"{'ok  ' if passed else 'FAIL'} theirs={own} ours={ok} {label} {variables} {reason}", flush=True)
    if not passed:
        print(output, flush=True)
        failures.append(label)


CA = "basicConstraints=critical,CA:TRUE"
SERVER = "subjectAltName=IP:127.0.0.1"
UNKNOWN = "1.2.3=critical,ASN1:NULL"

# Each chain has a root, an intermediate CA and a server certificate. A row changes one of them, by
# extensions or by a flag of `openssl x509`. The last column is our reason to refuse the chain.
CHAINS = [
    ("root", CA, ""),
    ("root", f"{CA} -days=-1", "`root` expired"),
    ("middle", f"{CA} -days=-1", "`middle` has expired"),
    ("served", f"{SERVER} -days=-1", "expired"),
    ("root", "basicConstraints=CA:FALSE", "`root` is not marked as a CA"),
    ("root", SERVER, "`root` is not marked as a CA"),
    ("middle", "basicConstraints=CA:FALSE", "not marked as a CA"),
    ("middle", SERVER, "not marked as a CA"),
    ("root", f"{CA},pathlen:1", ""),
    ("root", f"{CA},pathlen:0", "pathlen"),
    ("root", f"{CA} keyUsage=keyCertSign", ""),
    ("root", f"{CA} keyUsage=digitalSignature", "keyCertSign"),
    ("middle", f"{CA} keyUsage=digitalSignature", "keyCertSign"),
    ("root", f"{CA} extendedKeyUsage=serverAuth", ""),
    ("root", f"{CA} extendedKeyUsage=clientAuth", "serverAuth"),
    ("middle", f"{CA} extendedKeyUsage=clientAuth", "serverAuth"),
    ("served", f"{SERVER} extendedKeyUsage=clientAuth", "serverAuth"),
    ("root", f"{CA} {UNKNOWN}", "critical extension"),
    ("middle", f"{CA} {UNKNOWN}", "critical extension"),
    ("served", f"{SERVER} {UNKNOWN}", "critical extension"),
    ("root", f"{CA} nameConstraints=critical,permitted;IP:127.0.0.0/255.0.0.0", ""),
    ("root", f"{CA} nameConstraints=critical,permitted;IP:10.0.0.0/255.0.0.0", "name constraint"),
    ("middle", f"{CA} nameConstraints=critical,excluded;IP:127.0.0.0/255.0.0.0", "name constraint"),
    ("middle", f"{CA} policyConstraints=requireExplicitPolicy:0", "certificate policies"),
    ("middle", f"{CA} -set_serial=-5", "negative serial"),
    ("middle", f"{CA} -sha1", "SHA-1"),
    ("served", "subjectAltName=IP:127.0.0.2", "not valid for 127.0.0.1"),
]


def issue_chain(changed: str, change: str) -> None:
    """Writes root.crt, and the rest of the chain to served.crt."""
    for name, issuer in [("root", ""), ("middle", "root"), ("served", "middle")]:
        words = (change if name == changed else SERVER if name == "served" else CA).split()
        Path("extensions").write_text("\n".join(word for word in words if not word.startswith("-")))
        flags = " ".join(word for word in words if word.startswith("-"))
        signer = f"-CA {issuer}.crt -CAkey {issuer}.key" if issuer else f"-key {name}.key"
        must(f"openssl req -new -nodes -subj /CN={name} -newkey ec -pkeyopt ec_paramgen_curve:P-256 -keyout {name}.key -out request")
        must(f"openssl x509 -req -in request -days 800 -extfile extensions {signer} {flags} -out {name}.crt")
    must("cat middle.crt >>served.crt")


def chain_rows(variable: str, theirs: str, ours: str, reload: Callable[[], None]) -> None:
    """The server must serve served.crt once `reload` returns."""
    for changed, change, reason in CHAINS:
        issue_chain(changed, change)
        reload()
        row(f"{changed}: {change}", f"{variable}=root.crt", theirs, ours, reason)
    for changed, change, trusted, reason in [
        ("root", f"{CA} -days=-1", "middle", ""),
        ("root", f"{CA} -days=-1", "served", ""),
        ("served", f"{SERVER} extendedKeyUsage=clientAuth", "served", "serverAuth"),
        ("served", f"{SERVER} {UNKNOWN}", "served", "critical extension"),
    ]:
        issue_chain(changed, change)
        reload()
        must(f"openssl x509 -in {trusted}.crt -out pinned.crt")
        row(f"{trusted} is pinned, {changed}: {change}", f"{variable}=pinned.crt", theirs, ours, reason)


def etcd() -> None:
    url, skip = "https://127.0.0.1:2379", "ETCDCTL_INSECURE_TRANSPORT=false ETCDCTL_INSECURE_SKIP_TLS_VERIFY=true"
    theirs = f"etcdctl --endpoints {url} --command-timeout 3s endpoint status"
    ours = "status --endpoints etcd+tls://127.0.0.1"

    @contextmanager
    def member(name: str, flags: str = "") -> Iterator[None]:
        files = f"--cert-file {name}.crt --key-file {name}.key" if name else "--auto-tls"
        urls = f"--listen-client-urls {url} --advertise-client-urls {url}"
        must("rm -rf data")
        with server(f"etcd --data-dir data {urls} {files} {flags}", f"{skip} {theirs} --cert good.crt --key good.key"):
            yield

    issue("ca521", "P-521", "", "")
    issue("ca384", "P-384", "", "")
    issue("ca1024", "rsa:1024", "", "")
    for name, key, ca, options, reason in [
        ("self-signed", "rsa:2048", "", NAME, ""),
        ("p521", "P-521", "ca521", LEAF, ""),
        ("p256-sha512", "ed25519", "ca", f"{LEAF} -sha512", ""),
        ("p384-sha512", "P-384", "ca384", f"{LEAF} -sha512", ""),
        ("rsa1024", "rsa:1024", "ca", LEAF, "RSA with 1024 bits"),
        ("weak-ca", "P-256", "ca1024", LEAF, "RSA with 1024 bits"),
        ("marked-ca", "P-256", "ca", NAME, "marked as a CA"),
        ("nameless", "P-256", "ca", "-addext basicConstraints=CA:FALSE", "no subjectAltName"),
    ]:
        issue(name, key, ca, options)
        with member(name):
            row(name, f"ETCDCTL_CACERT={ca or name}.crt", theirs, ours, reason)
            row(name, skip, theirs, ours, shows="not verified")
    issue_chain("root", CA)
    with member("served"):
        chain_rows("ETCDCTL_CACERT", theirs, ours, lambda: None)
    with member(""):
        row("auto-tls", "ETCDCTL_CACERT=data/fixtures/client/cert.pem", theirs, ours)
        row("auto-tls", "", "", f"{ours} --tls-skip-verify", shows="not verified")
        row("auto-tls", "", theirs, ours, "but by itself")
    with member("p521", "--tls-max-version TLS1.2"):
        row("TLS 1.2", "SSL_CERT_FILE=ca521.crt", theirs, ours)
    with member("good", "--client-cert-auth --trusted-ca-file ca.crt"):
        for key, convert, reason in [
            ("P-521", "pkey", ""),
            ("P-521", "ec", ""),
            ("P-256", "ec -no_public", ""),
            ("P-384", "ec -conv_form compressed", ""),
            ("ed25519", "pkey", ""),
            ("rsa:2048", "rsa -traditional", ""),
            ("rsa:1024", "pkey", "RSA with 1024 bits"),
            ("P-256", "pkey -aes128 -passout pass:secret", "encrypted"),
        ]:
            issue("user", key)
            must(f"openssl {convert} -in user.key -out form.key && chmod 644 form.key")
            files = "ETCDCTL_CACERT=ca.crt ETCDCTL_CERT=user.crt ETCDCTL_KEY=form.key"
            row(f"{key} {convert}", files, theirs, ours, reason, "" if reason else "mode 0644")


def variable_rows(engine: str, theirs: str, skip: str, *more: str) -> None:
    prefix, ours = engine.upper(), f"status --endpoints {engine}://"
    for setting in [f"{prefix}_CACERT=ca.crt", f"{prefix}_CAPATH=cas", "SSL_CERT_FILE=ca.crt", "SSL_CERT_DIR=cas", *more]:
        row(engine, setting, theirs, ours)
    row(engine, skip, theirs, ours, shows=skip.split("=")[0])
    row(engine, skip, "", f"{ours} --tls-ca other.crt", "the CA of --tls-ca")
    row(engine, f"{prefix}_CACERT=other.crt", theirs, ours, f"the CA of {prefix}_CACERT")
    row(engine, f"{prefix}_CACERT=ca.crt {prefix}_TLS_SERVER_NAME=wrong", theirs, ours, "not valid for wrong")
    row(engine, "", theirs, ours, "a CA of this system")


def vault() -> None:
    os.environ["VAULT_ADDR"], skip = "https://127.0.0.1:8200", "VAULT_SKIP_VERIFY=1"
    Path("vault.hcl").write_text("""disable_mlock = true
        api_addr = "https://127.0.0.1:8200", cluster_addr = "https://127.0.0.1:8201"
        storage "raft" { path = "." }
        listener "tcp" { address = "127.0.0.1:8200", tls_cert_file = "served.crt", tls_key_file = "served.key" }""")
    must("cp good.crt served.crt && cp good.key served.key")
    with server("vault server -config vault.hcl", f"{skip} vault status | grep Sealed") as process:
        keys = json.loads(must(f"{skip} vault operator init -key-shares 1 -key-threshold 1 -format json 2>/dev/null"))
        must(f"{skip} vault operator unseal {keys['unseal_keys_hex'][0]}")
        os.environ["VAULT_TOKEN"] = keys["root_token"]
        wait(lambda: run(f"{skip} vault operator raft list-peers")[0])
        variable_rows("vault", "vault status", skip, 'VAULT_CACERT_BYTES="$(cat ca.crt)"')

        def reload() -> None:
            process.send_signal(signal.SIGHUP)
            wait(lambda: Path("served.crt").read_text().startswith(ssl.get_server_certificate(("127.0.0.1", 8200))))

        ours = "status --endpoints vault://"
        chain_rows("VAULT_CACERT", "vault status", ours, reload)
        issue_chain("served", "subjectAltName=DNS:*.vault-internal")
        reload()
        for name, reason in [("vault-0.vault-internal", ""), ("a.vault-0.vault-internal", "not valid for")]:
            row("wildcard", f"VAULT_CACERT=root.crt VAULT_TLS_SERVER_NAME={name}", "vault status", ours, reason)


def nomad() -> None:
    os.environ["NOMAD_ADDR"], skip = "https://127.0.0.1:4646", "NOMAD_SKIP_VERIFY=true"
    Path("nomad.hcl").write_text("""disable_update_check = true, bind_addr = "127.0.0.1"
        advertise { http = "127.0.0.1", rpc = "127.0.0.1", serf = "127.0.0.1" }
        server { enabled = true, bootstrap_expect = 1 }
        tls { http = true, ca_file = "ca.crt", cert_file = "good.crt", key_file = "good.key" }""")
    theirs = "nomad operator raft list-peers"
    with server(f"nomad agent -config nomad.hcl -data-dir {Path.cwd()}/nomad", f"{skip} {theirs}"):
        variable_rows("nomad", theirs, skip)


def consul() -> None:
    os.environ["CONSUL_HTTP_ADDR"], skip = "https://127.0.0.1:8501", "CONSUL_HTTP_SSL_VERIFY=false"
    Path("consul.hcl").write_text("""disable_update_check = true, bind_addr = "127.0.0.1"
        server = true, bootstrap_expect = 1, data_dir = "consul"
        ports { https = 8501 }
        cert_file = "good.crt", key_file = "good.key"
""")
    theirs = "consul operator raft list-peers"
    with server("consul agent -config-file consul.hcl", f"{skip} {theirs}"):
        variable_rows("consul", theirs, skip)


def base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


class NKey:
    """The key of an operator (O), an account (A) or a user (U)."""

    def __init__(self, kind: str, name: str) -> None:
        def encode(prefix: list[int], file: str) -> str:
            body = bytes(prefix) + Path(file).read_bytes()[-32:]
            return base64.b32encode(body + binascii.crc_hqx(body, 0).to_bytes(2, "little")).decode().rstrip("=")

        must(f"openssl genpkey -algorithm ed25519 -outform DER -out {name}.der")
        must(f"openssl pkey -in {name}.der -pubout -outform DER -out public.der")
        code = (ord(kind) - ord("A")) << 3
        self.name = name
        self.public = encode([code], "public.der")
        self.seed = encode([144 | code >> 5, (code & 31) << 3], f"{name}.der")

    def sign(self, text: str) -> str:
        Path("message").write_text(text)
        must(f"openssl pkeyutl -sign -rawin -inkey {self.name}.der -in message -out signature")
        return base64url(Path("signature").read_bytes())

    def jwt(self, subject: "NKey", **claims: object) -> str:
        body = {"iat": 1, "iss": self.public, "sub": subject.public, "name": subject.name, "nats": {"version": 2, **claims}}
        text = ".".join(base64url(json.dumps(part).encode()) for part in [{"typ": "JWT", "alg": "ed25519-nkey"}, body])
        return f"{text}.{self.sign(text)}"


NATS = "--endpoints nats://127.0.0.1:8221,127.0.0.1:8222,127.0.0.1:8223"


@contextmanager
def nats_cluster(name: str, **settings: object) -> Iterator[None]:
    with ExitStack() as stack:
        for n in "123":
            cluster = {"name": "c", "listen": f"127.0.0.1:622{n}", "routes": [f"nats://127.0.0.1:622{m}" for m in "123"]}
            own = {"server_name": f"s{n}", "listen": f"127.0.0.1:422{n}", "http": f"127.0.0.1:822{n}", "cluster": cluster}
            Path(f"{n}.conf").write_text(json.dumps({**own, "jetstream": {"store_dir": name + n, "sync_interval": "always"}, **settings}, indent=1))
            stack.enter_context(server(f"nats-server -c {n}.conf", "true"))
        wait(lambda: run(f"'{PROGRAM}' check --expect 3 {NATS}")[0])
        yield


def step_down(variables: str, flags: str = "", reason: str = "") -> None:
    row(f"nats {flags}", variables, "", f"ctl {NATS} --access operator --arm test --yes {flags} step-down", reason)


def select_context(**settings: object) -> None:
    must("mkdir -p .config/nats/context && echo prod >.config/nats/context.txt")
    Path(".config/nats/context/prod.json").write_text(json.dumps(settings))


def create_stream(user: NKey, jwt: str) -> bool:
    with socket.create_connection(("127.0.0.1", 4221), 30) as connection, connection.makefile() as lines:
        login = json.dumps({"jwt": jwt, "sig": user.sign(json.loads(lines.readline()[5:])["nonce"])})
        body = json.dumps({"name": "ORDERS", "num_replicas": 3})
        connection.sendall(f"CONNECT {login}\r\nSUB r 1\r\nPUB $JS.API.STREAM.CREATE.ORDERS r {len(body)}\r\n{body}\r\n".encode())
        return "error" not in next(line for line in lines if line.startswith("{"))


def nats() -> None:
    operator, system, shop, user = NKey("O", "operator"), NKey("A", "SYS"), NKey("A", "SHOP"), NKey("U", "ann")
    limits = dict.fromkeys(["subs", "data", "payload", "conn", "imports", "exports"], -1)
    storage = dict.fromkeys(["mem_storage", "disk_storage", "streams", "consumer"], -1)
    accounts = {
        system.public: operator.jwt(system, type="account", limits=limits),
        shop.public: operator.jwt(shop, type="account", limits=limits | storage),
    }
    jwt = shop.jwt(user, type="user", **limits)
    parts = [("NATS USER JWT", jwt), ("USER NKEY SEED", user.seed)]
    Path("ann.creds").write_text("".join(f"-----BEGIN {kind}-----\n{text}\n------END {kind}------\n" for kind, text in parts))
    Path("ann.nk").write_text(user.seed)
    Path("damaged.nk").write_text(user.seed[:-2])
    root = operator.jwt(operator, type="operator")
    with nats_cluster("jwt", operator=root, system_account=system.public, resolver="MEMORY", resolver_preload=accounts):
        wait(lambda: create_stream(user, jwt))
        row("account name", "", "", f"groups {NATS}", shows="SHOP:ORDERS")
        step_down("", "--group SHOP:ORDERS --creds ann.creds")
        step_down("NATS_CREDS=ann.creds", f"--group {shop.public}:ORDERS")
        step_down("", "--group ORDERS", "check --creds")
    users = {"SYS": {"users": [{"nkey": user.public}, {"user": "bob", "password": "secret"}]}}
    tls = {"cert_file": "good.crt", "key_file": "good.key"}
    with nats_cluster("nkey", accounts=users, system_account="SYS", tls=tls):
        step_down("NATS_NKEY=ann.nk NATS_CA=ca.crt")
        step_down("", "--creds ann.nk --tls-ca ca.crt")
        step_down("NATS_NKEY=damaged.nk", reason="damaged seed")
        step_down("NATS_CA=other.crt", reason="the CA of NATS_CA")
        select_context(url="nats://127.0.0.9:4221", user="bob", password="secret", ca="~/ca.crt")
        step_down("", reason="set NATS_CONTEXT")
        step_down("NATS_CONTEXT=prod")
    with nats_cluster("first", accounts=users, system_account="SYS", tls={**tls, "handshake_first": True}):
        select_context(url="tls://localhost:4221", nkey="~/ann.nk", ca="~/ca.crt", tls_first=True, inbox_prefix="mine")
        step_down("")


def main() -> None:
    if "IN_NAMESPACE" not in os.environ:
        path = ":".join([*(str(SERVERS / it) for it in ["etcd-3.5", "vault", "nomad", "consul", "nats"]), os.environ["PATH"]])
        flags = ["IN_NAMESPACE", "CHECKPOINT_DISABLE", "AWS_EC2_METADATA_DISABLED", "SNOWFLAKE_DISABLE_PLATFORM_DETECTION"]
        os.execvpe("unshare", ["unshare", "-rn", sys.executable, *sys.argv], {"PATH": path, **dict.fromkeys(flags, "true")})
    with tempfile.TemporaryDirectory() as home:
        os.chdir(home)
        os.environ["HOME"] = home
        issue("ca", ca="", options="")
        issue("other", ca="", options="")
        issue("good")
        must("ip link set lo up && mkdir cas && cp ca.crt cas")
        engines = {engine.__name__: engine for engine in [etcd, vault, nomad, consul, nats]}
        for name in sys.argv[2:] or engines:
            engines[name]()
    sys.exit(f"failed: {failures}" if failures else 0)


if __name__ == "__main__":
    main()
