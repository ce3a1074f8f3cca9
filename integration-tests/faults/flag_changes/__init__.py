"""Restarts a used data directory with other flags, and compares what stops working with what `check` has said."""
