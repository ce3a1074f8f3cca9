"""Checks of a release that need root, a cluster or a browser."""
