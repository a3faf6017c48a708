"""The suites. To add one, add a file to this folder; its name is the suite's name on the command line.

The file's first comment introduces the suite on the page. The file defines `TITLE`, `POSITION` (the order on the
page), `JOBS` (a list of `jobs.Job`), and `describe(report, results)`, which adds tables to a `report.Report`.
`results` has the figures of the jobs that have succeeded, by name.
"""

import importlib
import pkgutil


def discover():
    """Returns the suites' modules by name, in the order of the page."""
    names = [module.name for module in pkgutil.iter_modules(__path__)]
    modules = {name.replace("_", "-"): importlib.import_module(f"{__name__}.{name}") for name in names}
    return dict(sorted(modules.items(), key=lambda item: item[1].POSITION))
