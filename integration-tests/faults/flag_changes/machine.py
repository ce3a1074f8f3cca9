"""A machine with a server and an operator's files, in the current directory."""

import contextlib
import http.client
import json
import re
import signal
import socket
import ssl
import subprocess
from pathlib import Path

from testbed.client import ADMIN_TOKEN, HOST, Json
from testbed.processes import Process

DEFAULTS = (
    "HOST=first.test ADDRESS=192.0.2.1 --authorization-mode=Node,RBAC --token-auth-file=tokens.csv "
    "--encryption-provider-config=a.json --kubelet-certificate-authority= --emulated-version=1.36"
)
NEW_KEY = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
Address = tuple[str, int]


class RefusedError(Exception):
    """The server or one of its commands did not do what was asked."""


def shell(script: str) -> None:
    """Runs commands, which must succeed."""
    subprocess.run(["sh", "-ec", f"PATH=$PATH:/usr/sbin; {script}"], check=True, capture_output=True)


def write_files() -> None:
    """Writes the files that the changes name."""
    Path("tokens.csv").write_text(f"{ADMIN_TOKEN},admin,1,system:masters\nstatic,jane,2\n")
    Path("a.csv").write_text(f"{ADMIN_TOKEN},admin,1,system:masters\n")
    shell(f"openssl req -new {NEW_KEY} -subj /CN=joe -keyout joe.key -out joe.csr")
    for name in "ab":
        shell(f"""
            openssl req -x509 -days 365 {NEW_KEY} -subj /CN={name}-ca -keyout {name}-ca.key -out {name}-ca.crt
            openssl req -x509 -days 365 {NEW_KEY} -subj /CN={name} -keyout {name}.key -out {name}.crt \
                -CA {name}-ca.crt -CAkey {name}-ca.key \
                -addext subjectAltName=DNS:{name}.test,DNS:localhost -addext basicConstraints=CA:no
            cat {name}-ca.crt >> {name}.crt
            mkdir {name}-manifests {name}-log""")
        manifest = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}
        Path(f"{name}-manifests/all.json").write_text(json.dumps(manifest))
    for names in ["a", "b", "ab", "ba"]:
        provider = {"aesgcm": {"keys": [{"name": name, "secret": name * 32} for name in names]}}
        config = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration"}
        resources = [{"resources": ["secrets"], "providers": [provider]}]
        Path(f"{names}.json").write_text(json.dumps({**config, "resources": resources}))


def tls(authorities: str | None = None, identity: str | None = None) -> ssl.SSLContext:
    """Returns a client's settings, from PEM texts. Without CAs, it trusts any server."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if authorities is None:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    else:
        context.load_verify_locations(cadata=authorities)
    if identity is not None:
        Path("identity.pem").write_text(identity)
        context.load_cert_chain("identity.pem")
    return context


def connect(address: Address, context: ssl.SSLContext, name: str | None = None) -> ssl.SSLSocket:
    """Opens a connection to a server of this name."""
    stream = socket.create_connection(address, 30)
    stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return context.wrap_socket(stream, server_hostname=name)


def send(stream: ssl.SSLSocket, line: str, headers: dict[str, str], body: Json | None = None) -> Json:
    """Sends a request such as `GET /api`, which must succeed, and closes the connection."""
    method, path = line.split()
    media_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
    with contextlib.closing(http.client.HTTPConnection("localhost")) as connection:
        connection.sock = stream
        connection.request(method, path, json.dumps(body) if body else None, headers | {"Content-Type": media_type})
        response = connection.getresponse()
        content = response.read()
    if response.status >= 300:
        raise RefusedError(line, response.status, content[:400])
    return dict(json.loads(content)) if content[:1] == b"{" else {}


def generated(name: str) -> str:
    """Returns a generated certificate with its key."""
    return "".join(Path(f"data/pki/{name}.{part}").read_text() for part in ("crt", "key"))


class Machine:
    """Runs the server and its commands under a host name and address."""

    def __init__(self, binary: Path) -> None:
        self.binary = str(binary)
        self.server = Process("server", Path.cwd())
        self.configure("")

    def configure(self, flags: str) -> None:
        """Stops the server, and gives the machine and the next start these settings."""
        self.server.end(signal.SIGTERM)
        words = flags.replace("DIR", str(Path.cwd())).split()
        words += [word for word in DEFAULTS.split() if word.partition("=")[0] + "=" not in flags]
        settings = dict(word.split("=", 1) for word in words)
        self.flags = [word for word in words if word.startswith("--")]
        self.address = (settings.get("--bind-address", HOST), int(settings.get("--secure-port", 6443)))
        socket.sethostname(settings["HOST"])
        shell(f"""
            ip address flush dev lo scope global
            for address in {settings["ADDRESS"]} 192.0.2.20 192.0.2.21; do ip address add $address dev lo; done
            ip route replace default dev lo src {settings["ADDRESS"]}""")

    def start(self, line: str = "^ready$") -> bool:
        """Starts the server, and returns whether it gets as far as this line of its log."""
        log = Path("server.log")
        log.write_text("")
        self.server.arguments = [self.binary, *self.flags]
        self.server.start()
        return self.server.wait_until(lambda: re.search(line, log.read_text(errors="replace"), re.MULTILINE), 0.02)

    def check(self) -> list[str]:
        """Returns the errors and warnings of `check`."""
        done = subprocess.run([self.binary, "check", *self.flags], check=False, capture_output=True, text=True)
        return re.findall(r"^(?:error|warning): .*", done.stdout, re.MULTILINE)

    def run(self, *arguments: str) -> str:
        """Returns the output of a command, which must succeed."""
        done = subprocess.run([self.binary, *arguments], check=False, capture_output=True, text=True)
        if done.returncode:
            raise RefusedError(done.stderr)
        return done.stdout

    def ask(self, line: str, body: Json | None = None) -> Json:
        """Sends a request as an administrator who outlasts each change."""
        context = tls(identity=generated("admin") if "--token-auth-file=" in self.flags else None)
        return send(connect(self.address, context), line, {"Authorization": f"Bearer {ADMIN_TOKEN}"}, body)
