"""What earlier releases left in the archive. Import the modules here by their full names."""
