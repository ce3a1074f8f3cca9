"""What the Python harnesses share: they launch real programs in namespaces, call them, and compare the answers.

A harness imports this package, and never another harness.
"""

from pathlib import Path

TESTS = Path(__file__).resolve().parent.parent
