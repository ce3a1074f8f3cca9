"""Tests continuous backup on a real S3 server and a directory, through faults and an operator's steps."""
