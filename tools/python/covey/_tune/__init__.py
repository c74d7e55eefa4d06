"""The parts of covey.tune. tools/tune/README.md describes how they work together."""
