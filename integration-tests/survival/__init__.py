"""Tests continuous backup against a real S3 server, behind a proxy that injects faults."""
