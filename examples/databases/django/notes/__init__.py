"""A site that keeps notes in SQLite."""
