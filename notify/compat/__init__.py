"""Everything that exists only for programs, configuration and data of earlier releases.

Each module or subpackage here is named after the package that calls it, and ranks with that
package in the import order: ``notify.compat.config`` may import whatever ``notify.config`` may.
Other packages call into this one, and handle only the earlier forms of the data that they read.
``import_paths`` serves all packages.

``ops/reference/upgrading-from-0.1.md`` lists the old forms and their replacements.
"""

import sys
from collections.abc import Callable, Mapping
from functools import cache, wraps
from typing import Any, ParamSpec, TypeVar

_Parameters = ParamSpec("_Parameters")
_Result = TypeVar("_Result")


def deprecated(old: str, new: str) -> None:
    """Prints one line on standard error that names the replacement of an old form.

    This is not a Python warning, which is hidden by default and would stop a program that runs
    with ``-W error``.
    """
    sys.stderr.write(f"notify: deprecated: {old}; use {new}\n")


deprecated_once = cache(deprecated)
"""The same, but only once in each process: for functions that a program calls repeatedly."""


def old_keyword(
    name: str, use: str, convert: Callable[[Any], Mapping[str, Any]] = lambda _: {}
) -> Callable[[Callable[_Parameters, _Result]], Callable[_Parameters, _Result]]:
    """Makes a function accept a former keyword argument, which its signature does not show.

    ``convert`` turns the value into today's keyword arguments; by default it is ignored.
    """

    def decorate(function: Callable[_Parameters, _Result]) -> Callable[_Parameters, _Result]:
        @wraps(function)
        def call(*arguments: Any, **keywords: Any) -> _Result:
            if name in keywords:
                deprecated_once(f"the argument {name}", use)
                keywords.update(convert(keywords.pop(name)))
            return function(*arguments, **keywords)

        vars(call)["old_keywords"] = (name,)
        return call

    return decorate
