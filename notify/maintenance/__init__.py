"""The work that keeps a site healthy.

``upgrade`` converts the data of earlier releases, and ``recovery`` takes backups and repairs a
loss. ``doctor`` checks the site on request, and ``exporter`` measures it all the time.
"""
