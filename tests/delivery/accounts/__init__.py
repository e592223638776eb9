"""Each tenant sends as itself."""
