"""Sends one workload to this server and the Go server, and compares their metrics."""
