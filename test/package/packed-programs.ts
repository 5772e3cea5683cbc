import { execFile } from 'node:child_process'
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { promisify } from 'node:util'
import { onTestFinished } from 'vitest'
import { repositoryRoot } from '../../scripts/lib/node-process.ts'
import { captures } from '../markdown.ts'

const run = promisify(execFile)
const inRepository = (file: string) => path.join(repositoryRoot, file)

/**
 * Compiles the library's examples, and the code in its manual and its doc comments, in a project that has the packed package. Returns the
 * errors.
 */
export async function compilePrograms(app: string): Promise<string> {
  for (const scope of ['@types', '@hono']) mkdirSync(path.join(app, 'node_modules', scope), { recursive: true })
  for (const name of ['@types/node', 'valibot', 'express', '@hono/node-server'])
    if (!existsSync(path.join(app, 'node_modules', name)))
      symlinkSync(inRepository(`node_modules/${name}`), path.join(app, 'node_modules', name))
  cpSync(inRepository('test/library/fastmcp-programs'), path.join(app, 'fastmcp'), { recursive: true })
  cpSync(inRepository('examples/library'), app, { recursive: true })
  cpSync(inRepository('test/library/types.fixture.ts'), path.join(app, 'types.ts'))
  // The reference on servers continues the program of the guide.
  for (const pages of [
    ['README.md'],
    ['docs/library/servers.md', 'docs/reference/library/servers.md'],
    ['docs/reference/library/proxies.md'],
    ['docs/reference/library/embedding.md'],
    ['docs/reference/library/fastmcp.md'],
  ] as const) {
    const blocks = pages.flatMap((page) => captures(readFileSync(inRepository(page), 'utf8'), /^```ts\n(.*?)^```/gms))
    writeFileSync(path.join(app, `${path.basename(pages[0])}.ts`), blocks.join('\n'))
  }
  writeFileSync(path.join(app, 'comments.ts'), examplesOfComments())
  writeFileSync(path.join(app, 'package.json'), JSON.stringify({ type: 'module' }))
  writeFileSync(
    path.join(app, 'tsconfig.json'),
    JSON.stringify({ compilerOptions: { strict: true, module: 'nodenext', target: 'esnext' } }),
  )
  return run(process.execPath, [inRepository('node_modules/typescript/bin/tsc')], { cwd: app }).then(
    () => '',
    (error) => `${error.message}${error.stdout}`,
  )
}

/** Each example is a block of its own, which may use the names that are declared here. */
function examplesOfComments(): string {
  const files = readdirSync(inRepository('src/library'), { recursive: true, encoding: 'utf8' })
  const examples = ['../index.ts', ...files.filter((file) => file.endsWith('.ts'))].flatMap((file) =>
    captures(readFileSync(inRepository(`src/library/${file}`), 'utf8'), /@example\n([^]*?)\*\//g),
  )
  if (examples.length === 0) throw new Error('the doc comments have no examples')
  return `import { readFile } from 'node:fs/promises'
import { connect, connectServers, createNode, defineServer, proxy, UserError } from 'quorate'
import type { QuorateNode, RemoteCluster, Server } from 'quorate'
import { z } from 'zod'
declare const server: Server, node: QuorateNode, cluster: RemoteCluster
${examples.map((code) => `void (async () => {\n${code.replaceAll(/^ *\* ?/gm, '')}\n})`).join('\n')}`
}

/** Runs Node in the project, with free ports. The promise resolves only if the process ends by itself with code 0. */
export function runProgram(app: string, ...args: string[]) {
  const listen = Object.fromEntries(['HTTP', 'PEER', 'RAFT'].map((name) => [`QUORATE_LISTEN_${name}`, '127.0.0.1:0']))
  const running = run(process.execPath, args, { cwd: app, env: { PATH: process.env.PATH, ...listen }, timeout: 60_000 })
  onTestFinished(() => void running.child.kill('SIGKILL'))
  return running
}
