"""Aggregated servers under faults, mistakes and rollouts."""
