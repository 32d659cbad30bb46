"""The checks. Each gets the cluster and the recipes that it names, and works alone as well as after those above it.

Afterwards its topics, groups and users are deleted. It undoes other changes itself, but may leave node 4 in the cluster.
"""

CHECKS = []


def check(*recipes, scripts=(), mixed=True):
    """`scripts` are those of deploy/ that it runs. With `mixed=False`, it needs this build on all nodes."""

    def register(function):
        function.recipes, function.scripts, function.mixed = recipes, scripts, mixed
        function.names = (function.__module__.removeprefix("checks."), function.__name__)
        CHECKS.append(function)
        return function

    return register
