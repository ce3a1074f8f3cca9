"""Installs the wheel in a fresh virtual environment, and runs pytest there as an operator's author would.

The wheel is built from `$KUBEBUILDER_ASSETS`, and its dependencies are those of `make deps`. With `WHEELS`, the
directory of `make dist`, pip picks a wheel from there and downloads the dependencies.
"""

import os
import select
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import textwrap
import unittest
from pathlib import Path

from kube_apiserver import eventually

HERE = Path(__file__).resolve().parent
CACHE = Path.home() / ".cache/kube-apiserver-tests"
USERS_KUBECONFIG = """
current-context: own
contexts: [{{name: own, context: {{cluster: own, user: own}}}}]
clusters: [{{name: own, cluster: {{server: "http://127.0.0.1:{port}"}}}}]
users: [{{name: own, user: {{token: own}}}}]
"""


def install(environment: Path) -> None:
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", environment], check=True)
    pip = [sys.executable, "-m", "pip", f"--python={environment}/bin/python", "--quiet", "--disable-pip-version-check"]
    pip += ["install", "--no-compile", "--root-user-action=ignore"]
    if wheels := os.environ.get("WHEELS"):
        dependencies = ["-r", HERE / "requirements.txt", "-r", HERE / "../clients/kopf/requirements.txt"]
        subprocess.run([*pip, *dependencies], check=True, env={**os.environ, "PYTHONPATH": ""})
    else:
        wheels = str(environment)
        server = Path(os.environ["KUBEBUILDER_ASSETS"], "kube-apiserver")
        subprocess.run([HERE / "../../../tools/packaging/wheel", server, wheels, "--version=1", "--store"], check=True)
        [packages] = environment.glob("lib/*/site-packages")
        (packages / "dependencies.pth").write_text(f"{CACHE}/python\n{CACHE}/clients/kopf\n")
    subprocess.run([*pip, "--no-index", "--only-binary=:all:", f"--find-links={wheels}", "kube-apiserver"], check=True)


def processes_in(directory: Path) -> list[str]:
    listed = subprocess.check_output(["ps", "-Aww", "-o", "args="], text=True)
    return [line for line in listed.splitlines() if f"{directory}/kube-apiserver-" in line]


class WheelTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        cls.environment = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        install(cls.environment)

    def setUp(self) -> None:
        work = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.project, self.temporary, self.home = work / "project", work / "with space", work / "home"
        shutil.copytree(HERE / "example", self.project)
        self.temporary.mkdir()
        self.home.mkdir()
        # This stands for the user's own cluster, and for that of the pod that the tests run in.
        self.users_cluster = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        port = self.users_cluster.getsockname()[1]
        (work / "kubeconfig").write_text(USERS_KUBECONFIG.format(port=port))
        self.variables = {
            "PATH": os.environ["PATH"],
            "HOME": str(self.home),
            "TMPDIR": str(self.temporary),
            "KUBECONFIG": str(work / "kubeconfig"),
            "KUBERNETES_SERVICE_HOST": "127.0.0.1",
            "KUBERNETES_SERVICE_PORT": str(port),
        }

    def tearDown(self) -> None:
        self.assertEqual(select.select([self.users_cluster], [], [], 0)[0], [], "the user's cluster was contacted")
        self.assertEqual(processes_in(self.temporary), [])
        self.assertEqual([*self.temporary.iterdir(), *self.home.iterdir()], [])

    def start(self, *arguments: str) -> subprocess.Popen[str]:
        # pytest's own temporary files go elsewhere.
        command = [self.environment / "bin/python", "-m", "pytest", "--basetemp=../pytest", "--tb=short", *arguments]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        return subprocess.Popen(command, cwd=self.project, env=self.variables, text=True, process_group=0, **pipes)

    def run_pytest(self, summary: str, *arguments: str) -> str:
        output = self.start(*arguments).communicate(timeout=300)[0]
        self.assertIn(f"= {summary}", output.splitlines()[-1], output)
        return output

    def write(self, source: str) -> str:
        (self.project / "test_case.py").write_text(textwrap.dedent(source))
        return "test_case.py"

    def test_command_runs_the_server(self) -> None:
        version = subprocess.check_output([self.environment / "bin/kube-apiserver", "--version"], env={}, text=True)
        self.assertRegex(version, r"^Kubernetes v1\.")

    def test_kopf_operator_under_xdist(self) -> None:
        self.run_pytest("2 passed", "--numprocesses=2")

    def test_failures_print_refusals(self) -> None:
        file = self.write("""
            import subprocess, pytest

            def refused(cluster, user):
                subprocess.run(["kubectl", "get", "--raw=/api/v1/secrets", "--as", user], check=True)

            @pytest.fixture(scope="session")
            def kube_prepared(kube_prepared):
                subprocess.run(["kubectl", "create", "configmap", "prepared"], check=True)
                return kube_prepared

            @pytest.fixture
            def broken(kube_cluster):
                refused(kube_cluster, "in-setup")

            def test_call(kube_cluster):
                kube_cluster.get("/api/v1/namespaces/default/configmaps/prepared")
                refused(kube_cluster, "in-call")

            def test_setup(broken):
                pass
        """)
        output = self.run_pytest("1 failed, 1 error", "--numprocesses=1", "--show-capture=no", file)
        reports = [part.splitlines()[0] for part in output.split("refused these requests:\n")[1:]]
        self.assertEqual(len(reports), 2, output)
        self.assertRegex(reports[0], "in-setup.*list.*secrets")
        self.assertRegex(reports[1], "in-call.*list.*secrets")

    def test_nothing_survives_a_kill(self) -> None:
        file = self.write("""
            import signal

            def test_waits(kube_cluster):
                # A shell's background job inherits an ignored SIGINT.
                signal.signal(signal.SIGINT, signal.default_int_handler)
                print("started", flush=True)
                input()
        """)
        for number in (signal.SIGKILL, signal.SIGINT):
            with self.subTest(signal=number), self.start("--capture=no", "--quiet", file) as pytest:
                self.assertIn("started\n", pytest.stdout)
                self.assertEqual(len(list(self.temporary.iterdir())), 2)
                self.assertEqual(len(processes_in(self.temporary)), 4)
                os.killpg(pytest.pid, number)
                pytest.wait(timeout=120)
                self.assertTrue(
                    eventually(lambda: not any(self.temporary.iterdir()) and not processes_in(self.temporary))
                )
