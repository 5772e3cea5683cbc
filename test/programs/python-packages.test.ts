import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { hostsOf } from '../e2e/server-api.ts'
import {
  cluster,
  hasSandbox,
  quorate,
  registry,
  run,
  running,
  scratch,
  usePackageCluster,
} from '../e2e/servers/package-bed.ts'

usePackageCluster(() => ({ config: { registry: { allowCommands: true } } }))

it("runs a Python package from any node's copy", async () => {
  const files = {
    'snake/__init__.py': `import json, os, sys
def main():
    for line in sys.stdin:
        request = json.loads(line)
        if 'id' not in request: continue
        result = {
            'initialize': {'protocolVersion': '2025-06-18', 'capabilities': {'tools': {}}, 'serverInfo': {'name': 'snake', 'version': '1'}},
            'ping': {},
            'tools/list': {'tools': [{'name': 'read', 'inputSchema': {'type': 'object'}}]},
            'tools/call': {'content': [], 'structuredContent': {'value': [sys.prefix, sys.argv[1:]]}},
        }.get(request['method'])
        reply = {'error': {'code': -32601, 'message': 'no'}} if result is None else {'result': result}
        print(json.dumps({'jsonrpc': '2.0', 'id': request['id'], **reply}), flush=True)
`,
    'snake-1.0.dist-info/METADATA': 'Metadata-Version: 2.1\nName: snake\nVersion: 1.0\n',
    'snake-1.0.dist-info/WHEEL': 'Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n',
    'snake-1.0.dist-info/entry_points.txt': '[console_scripts]\nsnake = snake:main\n',
    'snake-1.0.dist-info/RECORD': 'snake/__init__.py,,\n',
  }
  const zip = `import json, sys, zipfile\nwith zipfile.ZipFile(sys.argv[1], 'w') as z:\n for n, t in json.loads(sys.argv[2]).items(): z.writestr(n, t)`
  execFileSync('python3', ['-c', zip, `${scratch}/wheel`, JSON.stringify(files)])
  registry.publishFile('snake-1.0-py3-none-any.whl', readFileSync(`${scratch}/wheel`))
  registry.token = null
  const entry = [...(hasSandbox ? ['--sandbox'] : []), '--set', 'rollout.healthyMs=0']
  const added = await quorate('server', 'add', 'snake', ...entry, '--', 'uvx', 'snake@latest', '-v')
  expect(added).toMatchObject({ code: 0, stderr: expect.stringContaining('has snake 1.0') })
  await registry.stop()
  const [host] = await hostsOf(running(), 'snake')
  await cluster.node(host).kill('SIGKILL')
  const [prefix, args] = await run('snake', '')
  expect([prefix.includes('/packages/snake/'), prefix.includes(`/${host}/`), args]).toEqual([true, false, ['-v']])
})
