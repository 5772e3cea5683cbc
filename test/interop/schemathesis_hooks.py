"""Sends every other request to an object that exists, and none that would end the test."""
import collections
import json
import os
from urllib.parse import unquote

import schemathesis

KNOWN = json.loads(os.environ["KNOWN_OBJECTS"])
OWN = ("n1", "root", "key:root")
sent = collections.Counter()


@schemathesis.hook
def before_call(context, case, kwargs):
    path, method = case.operation.path, case.operation.method.upper()
    parameters = case.path_parameters or {}
    sent[method, path] += 1
    if sent[method, path] % 2 == 0:
        known = KNOWN.get(path.split("/")[2] if path.startswith("/v1/") else "", {})
        parameters.update({name: value for name, value in known.get(method, known.get("*", {})).items() if name in parameters})
    # The node must stay in service, and the test's key valid.
    if method != "GET":
        parameters.update({name: "other" for name, value in parameters.items() if unquote(str(value)) in OWN})
    # These select streams that never end.
    if isinstance(case.query, dict):
        for name in ("follow", "watch"):
            case.query.pop(name, None)
