"""The console for support and operators: ``app`` lists its screens."""
