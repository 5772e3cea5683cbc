/** Uploads of a server with a volume that runs the code in its arguments. */
import { readFileSync } from 'node:fs'
import path from 'node:path'
import { expect } from 'vitest'
import { directoryWith } from '../../features/servers/packages/archives.ts'
import { api } from '../server-api.ts'
import { quorate, run, running } from './package-bed.ts'

export const fixture = path.resolve(import.meta.dirname, '../../fixtures/volume-server.mjs')
export const code = `globalThis.here = new URL('.', import.meta.url).pathname\n${readFileSync(fixture, 'utf8')}`
export const quick = ['--set', 'rollout.healthyMs=0', '--set', 'placement.leaseMs=3000']
export const add = async (name: string, files: Record<string, string>, script: string, ...flags: string[]) => {
  const upload = ['--upload', directoryWith(files), ...quick, ...flags]
  expect(await quorate('server', 'add', name, '--volume', ...upload, '--', 'node', script)).toMatchObject({ code: 0 })
}
export const update = (name: string, files: Record<string, string>, ...flags: string[]) =>
  quorate('server', 'update', name, '--upload', directoryWith(files), '--yes', ...flags)
export const write = (name: string, file: string) => run(name, `fs.writeFileSync(${file}, 'mine')`, { tool: 'write' })
export const read = (name: string, file: string) =>
  run(name, `return fs.existsSync(${file}) && fs.readFileSync(${file}, 'utf8')`)
export const warningsOf = async (name: string) =>
  (await api(running(), `GET /servers/${name}`)).body.warnings.join('\n')
