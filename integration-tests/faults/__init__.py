"""Harnesses that put the server through faults, restarts and changes."""
