"""Runs control planes under load and faults, and checks that nothing is lost or answered wrongly."""
