"""Runs the swap for a kubeadm node that docs/guides/install.md describes, and interrupts it at each line."""
