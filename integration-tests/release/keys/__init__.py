"""Replaces and rotates each key as docs/guides/keys.md says, in a cluster under load."""
