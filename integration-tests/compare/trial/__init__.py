"""A trial of this server beside a live Go server."""
