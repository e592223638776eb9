"""The HTTP API for programs: ``app`` lists its parts."""
