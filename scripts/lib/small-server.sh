#!/bin/sh
# A stdio MCP server of about 1 MiB, so that one machine holds thousands. Its tool `count` answers with the first user that has
# called this process, and the number of calls. It needs $START_SECONDS to start, and exits at once if $BROKEN is set.
# With a volume, it keeps its count there, unless $WRITES_NOTHING is set.
[ -z "$BROKEN" ] || exit 1
[ -z "$START_SECONDS" ] || sleep "$START_SECONDS"
calls=0
[ ! -s "$QUORATE_VOLUME/calls" ] || read -r calls <"$QUORATE_VOLUME/calls"
while IFS= read -r line; do
  case $line in *'"id":'*) ;; *) continue ;; esac
  id=${line#*\"id\":}
  id=${id%%[,\}]*}
  case $line in
    *'"method":"initialize"'*)
      answer='"result":{"protocolVersion":"2025-06-18","capabilities":{"tools":{}},"serverInfo":{"name":"small","version":"1"}}' ;;
    *'"method":"tools/list"'*) answer='"result":{"tools":[{"name":"count","inputSchema":{"type":"object"}}]}' ;;
    *'"method":"ping"'*) answer='"result":{}' ;;
    *'"method":"tools/call"'*)
      user=${line#*\"user\":\"}
      owner=${owner:-${user%%\"*}}
      calls=$((calls + 1))
      [ -z "$QUORATE_VOLUME" ] || [ -n "$WRITES_NOTHING" ] || echo "$calls" >"$QUORATE_VOLUME/calls"
      answer="\"result\":{\"content\":[{\"type\":\"text\",\"text\":\"$owner $calls\"}]}" ;;
    *) answer='"error":{"code":-32601,"message":"Method not found"}' ;;
  esac
  printf '{"jsonrpc":"2.0","id":%s,%s}\n' "$id" "$answer"
done
