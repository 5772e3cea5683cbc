// What the built entry points load, as the source maps of the loaded files tell.
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { expect, it } from 'vitest'
import { repositoryRoot } from '../../../scripts/lib/node-process.ts'

function run(program: string) {
  const script = `import { Session } from 'node:inspector'
    ${program}
    const [session, urls] = [new Session(), []]
    session.connect()
    session.on('Debugger.scriptParsed', ({ params }) => urls.push(params.url))
    session.post('Debugger.enable')
    console.log(JSON.stringify(urls))
    process.exit()`
  const output = execFileSync(process.execPath, ['--input-type=module', '-e', script], { cwd: repositoryRoot })
  return JSON.parse(String(output)).filter((url) => url.startsWith('file:') && !url.includes('[eval'))
}

it.each([
  ['quorate/fastmcp', 'new library.FastMCP'],
  ['quorate', 'library.defineServer'],
])('a lone server of %s loads nothing of the cluster', (entry, create) => {
  const urls = run(`const library = await import('${entry}')
    const server = ${create}({ name: 'a', version: '1.0.0' })
    server.addTool({ name: 'b', execute: () => 'c' })
    await server.start({ transportType: 'stdio' })`)
  const own = urls.filter((url) => !url.includes('/node_modules/')).map((url) => fileURLToPath(url))
  const sources = own.flatMap((file) => JSON.parse(readFileSync(`${file}.map`, 'utf8')).sources)
  expect(sources).toContainEqual(expect.stringContaining('src/library/server/server.ts'))
  expect(
    sources.filter((file) =>
      /\.\.\/src\/(?:node|cluster|state|replica|config|mcp\/upstream|features\/workflows)\//.test(file),
    ),
  ).toEqual([])
  expect(urls.filter((url) => /node_modules\/(?:level|msgpackr|pino|ws)\//.test(url))).toEqual([])
  expect(own.reduce((bytes, file) => bytes + readFileSync(file).length, 0)).toBeLessThan(1_500_000)
})

it('gives every entry point the same classes', () => {
  expect(() =>
    run(`const [main, ...others] = await Promise.all(['', '/fastmcp', '/fastmcp/auth', '/auth'].map((path) => import('quorate' + path)))
    for (const other of others)
      for (const name of Object.keys(other)) if (name in main && other[name] !== main[name]) throw new Error(name)`),
  ).not.toThrow()
})
