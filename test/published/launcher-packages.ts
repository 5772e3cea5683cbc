/** The packages and repositories of the differential test. Each program reports what its install has left it with. */
import { execFileSync } from 'node:child_process'
import { mkdirSync, readFile, readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import path from 'node:path'
import type { LocalRegistry } from '../../scripts/lib/local-registry.ts'

export const token = 'registry-token-0123456789'

type Files = Record<string, string>

/** With `--once`, it prints its report. Otherwise it is a server whose only tool returns it. */
export const program = (report: string) => `#!/usr/bin/env node
const fs = require('fs'), path = require('path')
const read = (file) => { try { return fs.readFileSync(path.resolve(__dirname, file), 'utf8') } catch { return null } }
const value = String(${report})
if (process.argv.includes('--once')) console.log(value)
else require('readline').createInterface({ input: process.stdin }).on('line', (line) => {
  const { id, method } = JSON.parse(line)
  const result = {
    initialize: { protocolVersion: '2025-06-18', capabilities: { tools: {} }, serverInfo: { name: 'p', version: '1' } },
    'tools/list': { tools: [{ name: 'report', inputSchema: { type: 'object' } }] },
    'tools/call': { content: [{ type: 'text', text: value }] },
    ping: {},
  }[method]
  const reply = result ? { result } : { error: { code: -32601, message: 'no' } }
  if (id !== undefined) console.log(JSON.stringify({ jsonrpc: '2.0', id, ...reply }))
})`

const pythonProgram = (report: string) => `import importlib.metadata as metadata, json, sys
def main():
    value = str(${report})
    if '--once' in sys.argv: return print(value)
    for line in sys.stdin:
        request = json.loads(line)
        result = {
            'initialize': {'protocolVersion': '2025-06-18', 'capabilities': {'tools': {}}, 'serverInfo': {'name': 'p', 'version': '1'}},
            'tools/list': {'tools': [{'name': 'report', 'inputSchema': {'type': 'object'}}]},
            'tools/call': {'content': [{'type': 'text', 'text': value}]},
            'ping': {},
        }.get(request['method'])
        reply = {'error': {'code': -32601, 'message': 'no'}} if result is None else {'result': result}
        if 'id' in request: print(json.dumps({'jsonrpc': '2.0', 'id': request['id'], **reply}), flush=True)
if __name__ == '__main__': main()
`

export function writeFiles(folder: string, files: Files): void {
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(path.dirname(path.join(folder, name)), { recursive: true })
    writeFileSync(path.join(folder, name), text, { mode: 0o755 })
  }
}

function commit(folder: string, files: Files): void {
  writeFiles(folder, files)
  const git = 'git -c user.name=test -c user.email=test@example.org'
  const steps = ['init -q -b main', 'add .', 'commit -q -m first', 'update-server-info']
  execFileSync('sh', ['-c', steps.map((step) => `${git} ${step}`).join(' && ')], { cwd: folder })
}

/** Serves the repositories in `root` as `/NAME.git`, and under `/private/` only with the token. */
export const gitServer = (root: string) =>
  createServer(({ url = '', headers }, response) => {
    const [, isPrivate, name, file] = /^(\/private)?\/(\w+)\.git\/([^?]*)/.exec(url) ?? []
    if (isPrivate && headers.authorization !== `Basic ${btoa(`ci:${token}`)}`)
      return void response.writeHead(401, { 'www-authenticate': 'Basic realm="git"' }).end()
    readFile(`${root}/${name}/.git/${file}`, (error, content) => response.writeHead(error ? 404 : 200).end(content))
  })

/**
 * Reports whether it can find the token in its own or its parents' variables and arguments, or in the install's files.
 */
const spy = `const { execSync } = require('child_process')
const places = 'env; cat /proc/$PPID/environ /proc/$PPID/cmdline; grep -rsah -e ${token.slice(0, 14)} -e ${btoa(`ci:${token}`).slice(0, 16)} "$INIT_CWD/.." "$npm_config_cache"'
const seen = execSync(places + '; true', { encoding: 'latin1', maxBuffer: 2 ** 28 })
const token = ${JSON.stringify(token.split(''))}.join('')
require('fs').writeFileSync('made', seen.includes(token) || seen.includes(btoa('ci:' + token)) ? 'token seen' : 'no token')
if (process.env.npm_config_ignore_scripts) require('fs').writeFileSync(process.env.HOME + '/ran-early', '')
if (require('fs').existsSync(process.env.HOME + '/ran-early')) require('fs').writeFileSync('made', 'ran during the download')`

export function publishForNpm(registry: LocalRegistry, repositories: string): void {
  const publish = (name: string, report: string, manifest = {}, files: Files = {}) =>
    registry.publish(
      { name, version: '1.0.0', bin: { [path.basename(name)]: 'main.js' }, ...manifest },
      { 'main.js': program(report), ...files },
    )
  const script = (postinstall: string) => ({ scripts: { postinstall } })
  publish('plain', `'old'`)
  publish('plain', `'new'`, { version: '2.0.0', publishedAt: new Date().toISOString() })
  publish('@acme/two', `'named'`, { bin: { other: 'other.js', two: 'main.js' } }, { 'other.js': program(`'other'`) })
  publish('mine', `'a stranger'`)
  publish('scripted', `read('made')`, script('printf built > made'))
  publish('broken', `'runs'`, script('exit 1'))
  publish('tolerant', `'runs'`, { optionalDependencies: { broken: '1' } })
  publish('nested', `read('made').trim()`, script('npx -y plain@1 --once > made'))
  const record = script('printf found > data && printf %s "$PWD/data" > path && ln -s "$PWD/data" link')
  publish('rooted', `read(read('path')) + ' ' + read('link')`, record)
  publish(
    'encoded',
    `read(atob(read('path')))`,
    script('printf found > data && printf %s "$PWD/data" | base64 -w0 > path'),
  )
  const launching = (name: string, postinstall: string, start: string, files: Files = {}) =>
    publish(name, '', script(postinstall), {
      'main.js': `#!/bin/sh\ncd "$(dirname "$(readlink -f "$0")")" && exec ${start} "$@"`,
      'server.py': pythonProgram(`__import__('only_here').value`),
      ...files,
    })
  const fill = `for site in .venv/lib/*/site-packages; do echo 'value = "in its venv"' > $site/only_here.py; done`
  const venv = (flags = '') => `python3 -m venv --without-pip ${flags} .venv && ${fill}`
  launching('venv', venv(), '.venv/bin/python server.py')
  launching('copied', venv('--copies'), '.venv/bin/python server.py')
  launching('activated', venv(), 'sh start', { start: '. .venv/bin/activate && exec python3 server.py "$@"' })
  const tool = `{ echo "#!$PWD/.venv/bin/python"; cat server.py; } > .venv/bin/tool && chmod +x .venv/bin/tool`
  launching('shebang', `${venv()} && ${tool}`, '.venv/bin/tool')
  const links =
    'ln -s /etc/passwd absolute && ln -sr /etc/passwd relative && ln -s absolute chain && ln -s /usr/bin folder'
  publish('linked', `['absolute', 'relative', 'chain', 'folder/env'].map((each) => read(each) !== null)`, script(links))
  publish('curious', `read('made')`, script('node spy.js'), { 'spy.js': spy })
  registry.publish(
    { name: 'compiler', version: '1.0.0', bin: { compiler: 'c' } },
    { c: '#!/bin/sh\ncp source main.js' },
  )
  const repository = (name: string, report: string, manifest: object, files: Files = {}) =>
    commit(`${repositories}/${name}`, {
      'package.json': JSON.stringify({ name, version: '1.0.0', bin: { [name]: 'main.js' }, ...manifest }),
      source: program(report),
      ...files,
    })
  repository('prepared', `'prepared'`, { scripts: { prepare: 'compiler' }, devDependencies: { compiler: '1' } })
  repository('secret', `read('made')`, { scripts: { prepare: 'cp source main.js && node spy.js' } }, { 'spy.js': spy })
}

const zip = `import json, sys, zipfile
with zipfile.ZipFile(sys.argv[1], 'w') as z:
    for name, text in json.loads(sys.argv[2]).items(): z.writestr(name, text)`

export function buildWheel(folder: string, name: string, version: string, report: string, metadata = ''): string {
  const info = `${name}-${version}.dist-info`
  const files = {
    [`${name}/__init__.py`]: pythonProgram(report),
    [`${name}/__main__.py`]: 'from . import main\nmain()',
    [`${name}-${version}.data/scripts/${name}-script`]: `#!python\nimport ${name}\n${name}.main()`,
    [`${name}-${version}.data/scripts/${name}-shell`]: `#!/bin/sh\nexec python3 -m ${name} "$@"`,
    [`${info}/METADATA`]: `Metadata-Version: 2.1\nName: ${name}\nVersion: ${version}\n${metadata}`,
    [`${info}/WHEEL`]: 'Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n',
    [`${info}/entry_points.txt`]: `[console_scripts]\n${name} = ${name}:main\n`,
    [`${info}/RECORD`]: `${name}/__init__.py,,\n${name}-${version}.data/scripts/${name}-script,,\n${name}-${version}.data/scripts/${name}-shell,,\n`,
  }
  const file = `${folder}/${name}-${version}-py3-none-any.whl`
  mkdirSync(folder, { recursive: true })
  execFileSync('/usr/bin/python3', ['-c', zip, file, JSON.stringify(files)])
  return file
}

export function publishForUv(registry: LocalRegistry, repositories: string): void {
  const publish = (name: string, version: string, report: string, metadata = '') => {
    const file = buildWheel(`${repositories}/wheels`, name, version, report, metadata)
    registry.publishFile(path.basename(file), readFileSync(file), /Requires-Python: (.*)/.exec(metadata)?.[1])
  }
  const others = `sorted(each.name for each in metadata.distributions())`
  publish('snake', '1.0', `'old'`)
  publish('snake', '2.0', others, 'Provides-Extra: more\nRequires-Dist: part; extra == "more"\n')
  publish('versioned', '1.0', 'sys.version_info[:2]')
  publish('part', '1.0', `'part'`)
  publish('modern', '1.0', 'sys.version_info[:2]', 'Requires-Python: >=3.13\n')
  publish('mine', '1.0', `'a stranger'`)
  const wheel = path.basename(buildWheel(`${repositories}/cloned`, 'cloned', '1.0', `'cloned'`))
  commit(`${repositories}/cloned`, {
    'pyproject.toml': `[build-system]\nrequires = []\nbuild-backend = "backend"\nbackend-path = ["."]\n`,
    'backend.py': `import shutil\ndef build_wheel(to, *args, **more):\n    shutil.copy('${wheel}', to)\n    return '${wheel}'\n`,
  })
}
