"""Generated runs of one server under a memory limit that the kernel enforces."""
