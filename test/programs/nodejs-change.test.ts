/**
 * A rolling change of the servers' Node.js, under a package whose install script compiles an addon for one ABI. Needs
 * micromamba for the other Node.js, and the distribution's `cc`, because the install's sandbox hides a compiler in /opt.
 */
import { execFileSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { expect, it } from 'vitest'
import { repositoryRoot } from '../../scripts/lib/node-process.ts'
import { waitFor } from '../wait.ts'
import { api } from '../e2e/server-api.ts'
import { cluster, hasSandbox, publish, quorate, registry, run, running } from '../e2e/servers/package-bed.ts'
import { scratch, token, usePackageCluster } from '../e2e/servers/package-bed.ts'

const ask = (expression: string): string =>
  execFileSync('bash', ['scripts/with-node.sh', '24', 'node', '-p', expression], {
    cwd: repositoryRoot,
    encoding: 'utf8',
  }).trim()

/** Holds the folder of the Node.js that a node finds in PATH at its next start. */
const choice = path.join(scratch, 'nodejs')
const choose = (program: string) => writeFileSync(choice, path.dirname(program))

usePackageCluster(() => {
  choose(process.execPath)
  return {
    config: { registry: { allowCommands: hasSandbox ? 'sandboxed' : true } },
    wrapper: ['sh', '-c', 'PATH=$(cat "$0"):$PATH; exec "$@"', choice],
  }
})

const build = `
require('fs').writeFileSync('addon.c', 'void node_register_module_v' + process.versions.modules + '(void) {}')
require('child_process').execSync('PATH=/usr/bin:/bin cc -shared -fPIC addon.c -o addon.node')`
const state = `
if (!globalThis.isLoaded) process.dlopen({ exports: {} }, here + 'addon.node')
globalThis.isLoaded = true
return [process.versions.modules, version, fs.readFileSync(here + 'data', 'utf8')]`

async function until(isDone) {
  let shown
  const probe = async () => isDone((shown = (await api(running(), 'GET /servers/native')).body))
  await waitFor(() => `${isDone}: ${JSON.stringify(shown)}`, probe, 150_000, 200)
}

it('rebuilds the same version for the new Node.js, and keeps the volume', { timeout: 600_000 }, async () => {
  const publishNative = (version: string) =>
    publish('native', version, { scripts: { install: 'node build.cjs' } }, { 'build.cjs': build })
  publishNative('1.0.0')
  const options = ['-e', `NPM_TOKEN=${token}`, '--volume', '--set', 'placement.leaseMs=3000']
  expect(await quorate('server', 'add', 'native', ...options, '--', 'npx', '-y', 'native')).toMatchObject({ code: 0 })
  await run('native', `fs.writeFileSync(here + 'data', 'kept')`, { tool: 'write' })
  await until((each) => each.package.nodes.length === 3)
  publishNative('2.0.0')

  // Without the registry, the changed node cannot build, and leaves the server to the others.
  await registry.stop()
  choose(ask('process.execPath'))
  await cluster.node('n1').restart()
  await until(({ ineligible }) => ineligible.some(({ node, reason }) => node === 'n1' && /cannot install/.test(reason)))
  expect(await run('native', state)).toEqual([process.versions.modules, '1.0.0', 'kept'])

  await registry.resume()
  await until((each) => each.package.nodes.includes('n1'))

  // The others fetch that build.
  await registry.stop()
  for (const id of ['n2', 'n3']) {
    await cluster.node(id).restart()
    expect((await run('native', state)).slice(1)).toEqual(['1.0.0', 'kept'])
  }
  expect(await run('native', state)).toEqual([ask('process.versions.modules'), '1.0.0', 'kept'])
})
