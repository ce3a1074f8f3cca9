"""Measurements of the time and the memory that the server takes."""
