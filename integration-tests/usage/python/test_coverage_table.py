"""Tests how `tools/coverage-table` counts an LCOV report."""

import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

TOOL = Path(__file__).resolve().parents[3] / "tools/coverage-table"

SOURCE = """fn generic<T>() {
    || ();
}
fn unused() {}
pub(super) mod tests {
    fn helper() {}
}
#[cfg(test)]
mod fixtures;
"""
# Only the second instance of the generic function has run.
RECORD = """FN:1,first\nFN:1,second\nFN:2,closure\nFN:4,unused\nFN:6,helper
FNDA:0,first\nFNDA:10,second\nFNDA:0,closure\nFNDA:0,unused\nFNDA:0,helper
DA:1,10\nDA:2,10\nDA:3,10\nDA:4,0\nDA:6,0\nend_of_record
"""


class Table(unittest.TestCase):
    def report(self, *files):
        root = Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        for file in ("crates/a/Cargo.toml", "tools/coverage-table", *files):
            (root / file).parent.mkdir(parents=True, exist_ok=True)
            (root / file).write_text(SOURCE)
        shutil.copy(TOOL, root / "tools")
        (root / "lcov").write_text("".join(f"SF:{root / file}\n{RECORD}" for file in files))
        command = ["tools/coverage-table", "lcov", "list"]
        return subprocess.run(command, cwd=root, capture_output=True, text=True, check=False), root / "list"

    def test_only_the_products_functions_count(self):
        done, never_run = self.report("crates/a/src/lib.rs", "crates/a/src/fixtures.rs", "crates/a/tests/b.rs")
        self.assertIn("| a | 4 | 75.0% | 2 | 1 |\n| All | 4 | 75.0% | 2 | 1 |", done.stdout)
        self.assertEqual(never_run.read_text(), "crates/a/src/lib.rs:4 unused\n")

    def test_report_without_the_product_fails(self):
        done, _ = self.report("crates/a/tests/b.rs")
        self.assertEqual((done.returncode, done.stdout), (1, ""))
