"""Changes of CRDs: the accuracy and cost of the warnings, and the safeguards against losing data."""
