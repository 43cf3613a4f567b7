"""The parts of test/run.py. Tests: test/runner_test.py."""
