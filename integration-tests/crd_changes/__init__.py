"""The warnings on a change of a CRD: their agreement with the Go server, and their cost."""
