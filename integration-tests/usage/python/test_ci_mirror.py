"""Tests that `.ci/mirror` gives CI the working tree, and that Cargo sees exactly the files that changed."""

import os
import random
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

TOOL = Path(__file__).resolve().parents[3] / ".ci/mirror"


def git(directory, *arguments):
    command = ["git", "-c", "user.name=test", "-c", "user.email=", "-c", "commit.gpgSign=false", *arguments]
    return subprocess.check_output(command, cwd=directory, text=True)


def sources(directory):
    return {it.name: it.read_text() for it in directory.glob("*.rs")}


class Mirror(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.original, self.copy = self.root / "original", self.root / "mirror/checkout"
        (self.original / ".ci").mkdir(parents=True)
        shutil.copy(TOOL, self.original / ".ci")
        git(self.original, "init", "--quiet")
        self.commit()

    def commit(self):
        git(self.original, "add", "--all")
        git(self.original, "commit", "--quiet", "--allow-empty", "--message=change")

    def mirror(self, script="true", **variables):
        command = [self.original / ".ci/mirror", self.copy.parent, "sh", "-c", script]
        return subprocess.run(command, env={**os.environ, **variables}, check=False).returncode

    def test_only_changed_files_are_written(self):
        choices = random.Random(1)
        for step in range(25):
            path = self.original / f"{choices.randrange(4)}.rs"
            path.write_text(choices.choice("abc"))
            action = choices.choice(["edit", "delete", "commit", "clone"])
            if action == "delete":
                path.unlink()
            elif action == "commit":
                self.commit()
            elif action == "clone":
                git(self.root, "clone", "--quiet", "--depth=1", self.original.as_uri(), str(step))
                self.original = self.root / str(step)
            before, status = sources(self.copy), git(self.original, "status", "--short")
            times = {name: (self.copy / name).stat().st_mtime_ns for name in before}

            self.assertEqual(self.mirror(), 0)

            self.assertEqual(sources(self.copy), sources(self.original))
            self.assertEqual(git(self.copy, "rev-parse", "HEAD"), git(self.original, "rev-parse", "HEAD"))
            self.assertEqual(git(self.original, "status", "--short"), status)
            for name, text in sources(self.copy).items():
                is_newer = (self.copy / name).stat().st_mtime_ns > times.get(name, 0)
                self.assertEqual(is_newer, text != before.get(name), (step, name))

    def test_a_failed_run_reports_its_status_and_leaves_nothing_to_the_next(self):
        (self.original / "a.rs").write_text("a")
        self.assertEqual(self.mirror("echo changed > a.rs; touch b.rs; exit 3"), 3)
        self.assertEqual(self.mirror(), 0)
        self.assertEqual(sources(self.copy), {"a.rs": "a"})

    def test_a_git_hook_leaves_the_original_alone(self):
        (self.original / "a.rs").write_text("a")
        self.assertEqual(self.mirror("test -e a.rs", GIT_DIR=str(self.original / ".git")), 0)
        self.assertEqual(git(self.original, "status", "--short"), "?? a.rs\n")

    def test_recordings_are_those_beside_the_original(self):
        self.assertEqual(self.mirror("test -d ../shared"), 1)
        (self.root / "shared").mkdir()
        self.assertEqual(self.mirror("test -d ../shared"), 0)
