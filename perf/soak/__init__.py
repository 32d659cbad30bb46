"""The soak of the real binary, which `perf/run soak` starts. `__main__.py` has the schedule and the verdict."""
