"""Tests how `tools/run-tests` selects tests, hides programs and limits time."""

import os
import runpy
import subprocess
import tempfile
import unittest
from pathlib import Path
from unittest import mock

TOOL = Path(__file__).resolve().parents[3] / "tools/run-tests"

SAMPLE = """
#[test] fn plain() {}
#[test] #[ignore = "needs etcd, kubectl"] fn needs() { panic!() }
#[test] #[ignore = "slow"] #[should_panic] fn slow() { panic!() }
#[test] #[ignore = "takes minutes; `make interop` runs it"] fn long() {}
#[test] #[ignore = "not a test: a process"] fn child() {}
#[test] #[ignore] fn bare() {}
"""


class Sets(unittest.TestCase):
    def setUp(self):
        self.tool = runpy.run_path(str(TOOL))
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def test_reasons_select_the_set(self):
        executable = self.directory / "sample"
        subprocess.run(["rustc", "--test", "-o", executable, "-"], input=SAMPLE, text=True, check=True)
        binary = self.tool["Job"]("sample", [executable], self.directory)
        reasons = self.tool["list_tests"](binary, ["--skip", "bare"])
        sets = {name: self.tool["set_of"](reason) for name, reason in reasons.items()}
        self.assertEqual(sets, {"plain": "basic", "needs": "extended", "slow": "extended", "long": None, "child": None})
        jobs = list(self.tool["split"](binary, ["plain", "needs"]))
        results = {job.title: passed for job, passed, _, _ in self.tool["finished"](jobs, None)}
        self.assertEqual(results, {"sample plain": True, "sample needs": False})
        with self.assertRaisesRegex(SystemExit, "needs a reason: bare"):
            self.tool["list_tests"](binary, [])

    def test_installed_programs_are_hidden(self):
        basic = self.tool["without_programs"](self.directory)

        def works(script, environment):
            return (
                subprocess.run(["sh", "-c", script], env=environment, capture_output=True, check=False).returncode == 0
            )

        self.assertTrue(works("cargo --version && python3 -c 'import json' && env kill -0 $$", basic))
        for script in ["etcd --version", "unshare -V", "ls ~/.cache/kube-apiserver-tests", "python3 -c 'import pip'"]:
            self.assertEqual((works(script, None), works(script, basic)), (True, False), script)


class Order(unittest.TestCase):
    def test_a_job_that_needs_idle_cores_runs_alone_and_last(self):
        tool = runpy.run_path(str(TOOL))
        script = "echo $0 >>log; sleep 0.2; echo $0 >>log; echo 'test result: ok. 1 passed; 0 failed; 0 ignored'"
        with tempfile.TemporaryDirectory() as directory, mock.patch("sys.stdout"):
            jobs = [tool["Job"](name, ["sh", "-c", script, name], directory, name.isupper()) for name in "AbCd"]
            self.assertTrue(tool["run"](jobs))
            log = "".join(Path(directory, "log").read_text().split())
        self.assertEqual((sorted(log[:4]), log[4:]), (list("bbdd"), "AACC"))


class TimeLimit(unittest.TestCase):
    def test_a_hung_job_fails_and_its_descendants_end(self):
        with mock.patch.dict(os.environ, KUBE_TEST_TIMEOUT="2"):
            tool = runpy.run_path(str(TOOL))
        with tempfile.TemporaryDirectory() as directory:
            # The lock is held for as long as any of the job's processes lives.
            hung = tool["Job"]("hung", ["flock", "lock", "sh", "-c", "echo started; sleep 120 & wait"], directory)
            quick = tool["Job"]("quick", ["echo", "done"], directory)
            results = {job.title: (passed, output) for job, passed, _, output in tool["finished"]([hung, quick], None)}
            self.assertEqual(results["quick"], (True, "done\n"))
            self.assertEqual(results["hung"], (False, "started\n\nKilled after 2 s (KUBE_TEST_TIMEOUT)\n"))
            subprocess.run(["flock", "--wait=10", "lock", "true"], cwd=directory, check=True)
