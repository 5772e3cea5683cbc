/** Python projects and wheels for the nodes of package-bed.ts. */
import { mkdirSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { zipOf } from '../features/servers/packages/archives.ts'
import { registry, scratch } from '../e2e/servers/package-bed.ts'

/** Its tool runs the Python expression that it is sent. */
export const serve = (version: number) => `
import json, os, pathlib, sys, part
version = ${version}
def main():
    for line in sys.stdin:
        request = json.loads(line)
        if 'id' not in request: continue
        method, params, result = request['method'], request.get('params', {}), {}
        if method == 'initialize':
            result = {'protocolVersion': params['protocolVersion'], 'capabilities': {'tools': {}}, 'serverInfo': {'name': 's', 'version': '1'}}
        elif method == 'tools/list':
            result = {'tools': [{'name': name, 'inputSchema': {'type': 'object'}} for name in ['read', 'write']]}
        elif method == 'tools/call':
            result = {'content': [], 'structuredContent': {'value': eval(params['arguments']['code'])}}
        reply = {'result': result} if result or method == 'ping' else {'error': {'code': -32601, 'message': 'Method not found'}}
        print(json.dumps({'jsonrpc': '2.0', 'id': request['id'], **reply}), flush=True)
if __name__ == '__main__': main()
`

export function publishWheel(name: string, version: string, index = registry): void {
  const info = `${name}-${version}.dist-info`
  const files = {
    [`${name}.py`]: `version = '${version}'`,
    [`${info}/METADATA`]: `Metadata-Version: 2.1\nName: ${name}\nVersion: ${version}\n`,
    [`${info}/WHEEL`]: 'Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n',
    [`${info}/RECORD`]: `${name}.py,,\n`,
  }
  index.publishFile(
    `${name}-${version}-py3-none-any.whl`,
    zipOf(Object.entries(files).map(([file, text]) => ({ path: file, text }))),
  )
}

export function write(name: string, files: Record<string, string>): string {
  for (const [file, text] of Object.entries(files)) {
    mkdirSync(path.dirname(path.join(scratch, name, file)), { recursive: true })
    writeFileSync(path.join(scratch, name, file), text)
  }
  return path.join(scratch, name)
}

export const manifest = (dependencies: string, more = '') =>
  `[project]\nname = "app"\nversion = "1"\nrequires-python = ">=3.10"\ndependencies = [${dependencies}]\n${more}\n`

export const consoleScript =
  '[project.scripts]\napp = "app:main"\n[build-system]\nrequires = ["uv_build"]\nbuild-backend = "uv_build"'
