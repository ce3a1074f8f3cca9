"""Compares the simulated controllers and scheduler with the stock ones."""
