"""Grows the lists, maps and strings of every kind, and checks that the server's work grows no faster."""
