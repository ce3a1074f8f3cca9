"""Tests `tools/public-api` on small crates: it prints what is supported, and finds each kind of leak."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path

TOOL = Path(__file__).resolve().parents[3] / "tools/public-api"
LOWER = """
pub struct Inner;
pub struct Outer { pub inner: Inner, secret: u8 }
impl Outer { pub fn new() {} #[doc(hidden)] pub fn internal() {} }
"""


def run(source):
    """Returns the tool's exit code, names and leaks, for a `generic_server` that re-exports the crate `lower`."""
    with tempfile.TemporaryDirectory() as out:
        options = ["--edition=2024", "--crate-type=lib", "--cap-lints=allow", f"--out-dir={out}", f"-L{out}"]
        json = ["-Zunstable-options", "--output-format=json", "--document-hidden-items"]
        for name, text in {"lower": LOWER, "generic_server": f"{source}\npub use ::lower;"}.items():
            for command in (["rustdoc", *json], ["rustc", "--emit=metadata"]):
                arguments = [*command, *options, f"--crate-name={name}", "-"]
                subprocess.run(arguments, input=text.encode(), env={**os.environ, "RUSTC_BOOTSTRAP": "1"}, check=True)
            options.append(f"--extern={name}")
        result = subprocess.run([TOOL, out], capture_output=True, text=True, check=False)
    names, leaks = (text.replace("generic_server::", "").splitlines() for text in (result.stdout, result.stderr))
    return result.returncode, names[1:], leaks


class PublicApi(unittest.TestCase):
    def test_hidden_items_are_not_supported(self):
        source = "#[doc(hidden)] pub mod m { pub struct H; pub enum E { A(u8) } } pub use m::E;"
        self.assertEqual(run(source), (0, ["E", "E::A", "E::A::0"], []))

    def test_signatures_leak_what_is_not_listed(self):
        source = "#[doc(hidden)] pub mod m { pub struct H; } pub fn f(_: Vec<m::H>) -> lower::Outer { loop {} }"
        self.assertEqual(run(source), (1, ["f"], ["f leaks H", "f leaks lower::Outer"]))

    def test_listed_items_bring_their_members(self):
        source = "//! # Items of other crates\n//! [`lower::Outer`]\n"
        names = ["lower::Outer", "lower::Outer::inner", "lower::Outer::new"]
        self.assertEqual(run(source), (1, names, ["lower::Outer::inner leaks lower::Inner"]))

    def test_opaque_handles_bring_none(self):
        source = "//! # Opaque handles\n//! [`lower::Outer`]\npub fn f(_: lower::Outer) {}"
        self.assertEqual(run(source), (0, ["f", "lower::Outer (opaque)"], []))
