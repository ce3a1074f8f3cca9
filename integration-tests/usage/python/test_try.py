"""Tests `make try` in a copy of its files. A stand-in for cargo names the debug build, and compiles nothing."""

import contextlib
import os
import re
import shutil
import signal
import socket
import subprocess
import tempfile
import unittest
from base64 import b64encode
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
BUILT = Path(os.environ["KUBEBUILDER_ASSETS"]).resolve()
SERVERS = ("kube-apiserver", "lamp-apiserver")
# All that `make try` may need, beside cargo.
COMMANDS = "bash cp dirname grep ln make mkdir rm sed sleep tail touch"
CARGO = """#!/bin/sh
[ "$1" != metadata ] || printf '{"packages":[],"target_directory":"%s","version":1}\\n' "$CARGO_TARGET_DIR"
"""


class Try(unittest.TestCase):
    def setUp(self) -> None:
        home = Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        self.checkout, self.programs, target = home / "Jo's checkout", home / "bin", home / "other target"
        self.data = self.checkout / "try-data"
        shutil.copytree(ROOT / "deploy/examples", self.checkout / "deploy/examples")
        for directory in (self.checkout / "integration-tests", self.programs, target):
            directory.mkdir()
        for file in ("Makefile", "integration-tests/harnesses.mk"):
            shutil.copy(ROOT / file, self.checkout / file)
        (target / "debug").symlink_to(BUILT)
        (self.programs / "cargo").write_text(CARGO)
        (self.programs / "cargo").chmod(0o755)
        self.install(*COMMANDS.split())
        self.environment = {"PATH": str(self.programs), "HOME": str(home), "CARGO_TARGET_DIR": str(target)}
        self.ports = {name: self.reserve_port() for name in ("TRY_PORT", "LAMP_PORT")}

    def install(self, *names: str) -> None:
        for name in names:
            path = shutil.which(name)
            assert path, f"this test needs {name}"
            (self.programs / name).symlink_to(path)

    def reserve_port(self) -> socket.socket:
        """Returns a socket whose port no other test gets. A server can use it unless the socket listens."""
        reserved = self.enterContext(socket.socket())
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        return reserved

    def make(self, *arguments: str) -> subprocess.Popen[str]:
        """Starts make in a process group of its own, as a terminal does."""
        ports = [f"{name}={reserved.getsockname()[1]}" for name, reserved in self.ports.items()]
        process = subprocess.Popen(
            # As a script's background job or under nohup, this test ignores signals, and make would inherit that.
            ["/usr/bin/env", "--default-signal=HUP,INT", "make", *ports, *arguments],
            cwd=self.checkout,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            process_group=0,
        )
        self.addCleanup(self.end, process)
        return process

    def end(self, process: subprocess.Popen[str], number: int = signal.SIGTERM) -> None:
        if process.poll() is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, number)
        if process.stdout and not process.stdout.closed:
            process.communicate(timeout=120)

    def read_until(self, process: subprocess.Popen[str], start: str) -> str:
        assert process.stdout
        printed = ""
        for line in process.stdout:
            printed += line
            if line.startswith(start):
                return printed
        self.fail(printed)

    def start(self) -> tuple[subprocess.Popen[str], str]:
        process = self.make("try")
        return process, self.read_until(process, "Ctrl-C")

    def failure(self, process: subprocess.Popen[str]) -> str:
        printed, _ = process.communicate(timeout=120)
        self.assertEqual(process.returncode, 2, printed)
        return printed

    def paste(self, printed: str, command: str) -> str:
        """Runs the printed `export` and then a command, in a fresh shell and in another directory."""
        (exports,) = re.findall(r"^    export .*", printed, re.MULTILINE)
        return subprocess.check_output(["bash", "-ec", f"{exports}\n{command}"], env=self.environment, cwd="/").decode()

    def assert_requests_work(self, printed: str, client: str) -> None:
        requests = re.findall(rf"^    {client} .*", printed, re.MULTILINE)
        for request, name in zip(requests, ("kube-system", "one", "bedside"), strict=True):
            self.assertRegex(self.paste(printed, request), rf"\b{name}\b")

    def pids(self) -> list[int]:
        return [int((self.data / f"{name}.pid").read_text()) for name in SERVERS]

    def assert_ended(self, pids: list[int]) -> None:
        for pid in pids:
            self.assertRaises(ProcessLookupError, os.kill, pid, 0)

    def test_needs_no_client_and_falls_back_to_curl(self) -> None:
        _, printed = self.start()
        self.assertIn("`make run`", printed)
        self.install("curl")
        self.assert_requests_work(printed, "curl")

    def test_ctrl_c_stops_both_and_the_next_run_keeps_changes(self) -> None:
        self.install("kubectl")
        process, printed = self.start()
        self.assert_requests_work(printed, "kubectl")
        self.assertEqual(self.paste(printed, "kubectl auth can-i get secrets --as=alice || true"), "no\n")
        tls = "kubectl get apiservice v1.sample.test -o jsonpath='{.spec.insecureSkipTLSVerify}{.spec.caBundle}'"
        self.assertEqual(self.paste(printed, tls), b64encode((self.data / "pki/service-ca.crt").read_bytes()).decode())
        self.paste(printed, """kubectl patch widget one --type=merge -p '{"spec": {"size": 9}}'""")
        self.paste(printed, "kubectl scale lamp bedside --replicas=70")
        pids = self.pids()
        self.end(process, signal.SIGINT)
        self.assert_ended(pids)

        # The next run is in the terminal with the pasted line, and on other ports.
        self.environment["PATH"] = self.paste(printed, 'printf %s "$PATH"')
        self.ports = {name: self.reserve_port() for name in self.ports}
        _, printed = self.start()
        values = "kubectl get widget/one lamp/bedside -o jsonpath='{..spec.size} {..spec.brightness}'"
        self.assertEqual(self.paste(printed, values), "9 70")

    def test_closing_the_terminal_stops_both(self) -> None:
        process, _ = self.start()
        pids = self.pids()
        self.end(process, signal.SIGHUP)
        self.assert_ended(pids)

    def test_a_second_run_leaves_the_first_alone(self) -> None:
        self.install("kubectl")
        _, printed = self.start()
        self.assertIn("is already running here", self.failure(self.make("try")))
        self.assert_requests_work(printed, "kubectl")

    def test_a_busy_port_is_explained(self) -> None:
        self.install("kubectl")
        for variable, server in zip(list(self.ports), SERVERS, strict=True):
            self.ports[variable].listen()
            printed = self.failure(self.make("try"))
            for text in (f"{server} has stopped", "Address already in use", f"{variable}="):
                self.assertIn(text, printed)
            self.ports[variable] = self.reserve_port()
        self.assert_requests_work(self.start()[1], "kubectl")

    def test_a_bad_port_is_refused(self) -> None:
        for port in ("0", "65536", "x"):
            self.assertIn("must be from 1 to 65535", self.failure(self.make("try", f"LAMP_PORT={port}")))

    def test_a_crash_stops_the_other_server(self) -> None:
        self.install("kubectl")
        for index, server in enumerate(SERVERS):
            process, printed = self.start()
            self.assert_requests_work(printed, "kubectl")
            pids = self.pids()
            os.kill(pids[index], signal.SIGKILL)
            self.assertIn(f"{server} has stopped", self.failure(process))
            self.assert_ended(pids)

    def test_make_run_serves_beside_it_with_rbac(self) -> None:
        self.install("kubectl")
        _, printed = self.start()
        run = self.make("run", f"SERVER={BUILT}/kube-apiserver", "ARGS=--bind-address=127.0.0.1 --secure-port=0")
        self.read_until(run, "ready")
        question = f'kubectl --kubeconfig="{self.checkout}/data/admin.kubeconfig" auth can-i get secrets --as=alice'
        self.assertEqual(self.paste(printed, f"{question} || true"), "no\n")
        self.assert_requests_work(printed, "kubectl")
