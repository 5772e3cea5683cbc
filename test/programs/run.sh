#!/usr/bin/env bash
# Runs the tests that need other programs. It checks for those first, so that a missing one skips no test.
set -euo pipefail
for program in bwrap cc java micromamba mvn python3 uv wine; do
  command -v "$program" >/dev/null || { echo "$program is not in PATH; see docs/internals/testing.md" >&2; exit 1; }
done
exec npx vitest run --project programs "$@"
