"""Schedules of earlier releases. The modules here must be imported by their full names."""
