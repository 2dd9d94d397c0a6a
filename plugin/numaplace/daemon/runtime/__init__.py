"""What every part of the daemon uses: the HTTP server, rendering of pages, paced work."""
