"""The image, the Compose file and the Helm chart, on the tools of ``ops/dev/containers``."""
