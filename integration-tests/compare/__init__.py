"""Harnesses that compare the server with the stock Kubernetes programs."""
