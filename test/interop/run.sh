#!/usr/bin/env bash
# Fetches llama.cpp, three small models, Schemathesis, FastMCP and two agent frameworks once, then runs their tests in a
# network namespace that has no way out.
set -euo pipefail
cd "$(dirname "$0")/../.."
export PATH="$PATH:/usr/sbin" INTEROP_DIR=${INTEROP_DIR:-$PWD/node_modules/.cache/quorate-interop}
for program in ip micromamba python3; do
  command -v "$program" >/dev/null || { echo "$program is not in PATH; see docs/internals/testing.md" >&2; exit 1; }
done
mkdir -p "$INTEROP_DIR"
[ -x "$INTEROP_DIR/llama/bin/llama-server" ] || micromamba create -y -q -p "$INTEROP_DIR/llama" -c conda-forge 'llama.cpp=9222=cpu*'
if [ ! -x "$INTEROP_DIR/python/bin/schemathesis" ]; then
  python3 -m venv "$INTEROP_DIR/python"
  "$INTEROP_DIR/python/bin/pip" install -q schemathesis==4.32.5 gguf==0.19.0 huggingface_hub
fi
if [ ! -d "$INTEROP_DIR/agents/done" ]; then
  python3 -m venv "$INTEROP_DIR/agents"
  "$INTEROP_DIR/agents/bin/pip" install -q openai-agents==0.30.0 'pydantic-ai-slim[mcp,openai]==2.85.0'
  mkdir "$INTEROP_DIR/agents/done"
fi
if [ ! -d "$INTEROP_DIR/fastmcp/done" ]; then
  python3 -m venv "$INTEROP_DIR/fastmcp"
  "$INTEROP_DIR/fastmcp/bin/pip" install -q fastmcp==4.2.12
  mkdir "$INTEROP_DIR/fastmcp/done"
fi
convert() {
  [ ! -f "$INTEROP_DIR/$1.gguf" ] || return 0
  "$INTEROP_DIR/python/bin/python" test/interop/convert-model.py "$2" "$INTEROP_DIR/$1.part"
  mv "$INTEROP_DIR/$1.part" "$INTEROP_DIR/$1.gguf"
}
convert model HuggingFaceTB/SmolLM2-135M-Instruct
convert chooser HuggingFaceTB/SmolLM2-360M-Instruct
convert answerer ibm-granite/granite-4.0-350m
export QUORATE_OWN_NETWORK=1
namespaces=(--net)
[ "$(id -u)" = 0 ] || namespaces+=(--user --map-root-user)
exec unshare "${namespaces[@]}" sh -c 'ip link set lo up && exec npx vitest run --project interop "$@"' sh "$@"
