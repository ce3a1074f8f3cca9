"""Takes a server through restarts, backups, restores and migrations, and compares its objects with a model."""
