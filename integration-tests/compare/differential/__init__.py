"""Sends generated requests to this server and to the Go server, and compares the responses."""
