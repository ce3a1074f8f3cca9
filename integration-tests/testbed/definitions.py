"""What harnesses share about CustomResourceDefinitions."""

# The annotations of a CRD whose updates may destroy stored values, as all may on the Go server.
UNPROTECTED = {"kube-apiserver/protect-objects": "false"}
