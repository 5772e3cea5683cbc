/** Runs an example as a process, against a checkout's build. */
import { execFile } from 'node:child_process'
import { mkdir, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { promisify } from 'node:util'
import { transform } from 'esbuild'
import type { Checkout } from './checkout.ts'
import type { Example } from './examples.ts'

export async function inFolder<Value>(files: Record<string, string>, work: (folder: string) => Value): Promise<Value> {
  const folder = await mkdtemp(path.join(tmpdir(), 'quorate-example-'))
  try {
    for (const [name, text] of Object.entries(files)) await writeFile(path.join(folder, name), text)
    return await work(folder)
  } finally {
    await rm(folder, { recursive: true })
  }
}

async function outputOf(cwd: string, args: string[]): Promise<string> {
  const listen = Object.fromEntries(['HTTP', 'PEER', 'RAFT'].map((name) => [`QUORATE_LISTEN_${name}`, '127.0.0.1:0']))
  // The default of five seconds would make an example's result depend on the machine's load.
  const env = { PATH: process.env['PATH'], HOME: cwd, QUORATE_GATHER_TIMEOUT_MS: '60000', ...listen }
  return (await promisify(execFile)(process.execPath, args, { cwd, env, timeout: 90_000 })).stdout
}

/** A program that waits for Ctrl-C gets it after its last line. */
export async function runProgram(checkout: Checkout, { text }: Example): Promise<unknown> {
  const ending = text.includes("'SIGINT'") ? "\nprocess.emit('SIGINT')" : ''
  const { code } = await transform(text + ending, { loader: 'ts', target: 'node20' })
  return inFolder({}, async (folder) => {
    // The program finds the package beside itself, and other packages one folder up.
    const app = path.join(folder, 'app')
    await mkdir(path.join(app, 'node_modules'), { recursive: true })
    await symlink(checkout.root, path.join(app, 'node_modules/quorate'))
    await symlink(checkout.pathOf('node_modules'), path.join(folder, 'node_modules'))
    await writeFile(path.join(app, 'main.mjs'), code)
    const output = await outputOf(app, ['main.mjs'])
    return { output: output.replaceAll(/(?<=(?:127\.0\.0\.1|localhost):)\d+|\d+(?= ms\b)/g, 'N') }
  })
}

/** The test holds the expected results, and the command fails if one differs. */
export function runWorkflowTest(checkout: Checkout, { from, text, workflow = '' }: Example): Promise<unknown> {
  const name = path.basename(from)
  return inFolder({ [name]: text, [name.replace('.test', '')]: workflow }, async (folder) => {
    const output = await outputOf(folder, [checkout.pathOf('dist/cli/main.js'), 'workflow', 'test', name, '--json'])
    // A new warning is no break.
    return JSON.parse(output, (key, value) => (key === 'warnings' ? undefined : value))
  })
}
