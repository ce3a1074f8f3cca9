"""Tests the time limit of `tools/run-tests`."""

import os
import runpy
import subprocess
import tempfile
import unittest
from pathlib import Path
from unittest import mock

TOOL = Path(__file__).resolve().parents[2] / "tools/run-tests"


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
