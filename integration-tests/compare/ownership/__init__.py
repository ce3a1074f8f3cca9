"""Compares the garbage collector and the namespace controller with the stock ones."""
