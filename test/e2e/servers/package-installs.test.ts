/** What an install sees and keeps, other kinds of node, and servers from files. */
import { mkdirSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { expect, it } from 'vitest'
import { serverWhen } from '../server-api.ts'
import { cluster, hasSandbox, publish, publishPart, quorate, registry, run, running } from './package-bed.ts'
import { scratch, token, usePackageCluster } from './package-bed.ts'

usePackageCluster(() => {
  // The Node.js of n3 claims another ABI.
  const bin = path.join(scratch, 'other/bin')
  mkdirSync(bin, { recursive: true })
  const script = `#!/bin/sh\n[ "$2" = process.versions.modules ] && echo 999 && exit\nOTHER=1 exec ${process.execPath} "$@"\n`
  writeFileSync(`${bin}/node`, script, { mode: 0o755 })
  publish('declared', '1.0.0')
  const declared = { command: 'npx', args: ['-y', 'declared'], package: true, rollout: { healthyMs: 0 } }
  return {
    servers: { declared: { ...declared, placement: { replicas: 1 } } },
    config: { registry: { allowCommands: true } },
    envOf: (id) => (id === 'n3' ? { PATH: `${bin}:${process.env['PATH']}` } : {}),
  }
})

const server = (...args: string[]) => quorate('server', ...args)
const confined = ['--sandbox', '--where', 'node=n1', '-e', `NPM_TOKEN=${token}`]
const withScript = (code: string) => [{ scripts: { postinstall: 'node script.js' } }, { 'script.js': code }] as const

it("installs a file's server, and moves it to a newer package only on a restart", async () => {
  expect(await run('declared', 'return version')).toBe('1.0.0')
  publish('declared', '1.1.0')
  await server('disable', 'declared')
  await server('enable', 'declared')
  expect(await run('declared', 'return version')).toBe('1.0.0')
  expect(await server('restart', 'declared')).toMatchObject({ code: 0 })
  expect(await run('declared', 'return version')).toBe('1.1.0')
})

it('builds the same versions once for another ABI, and says why a node cannot', async () => {
  const script = `require('fs').writeFileSync('built', process.env.OTHER ? 'other' : 'usual')`
  publish('native', '1.0.0', ...withScript(script))
  expect(await server('add', 'native', '--where', 'node=n1', '--', 'npx', 'native')).toMatchObject({ code: 0 })
  const built = `return [dependency, fs.readFileSync(here + 'built', 'utf8')]`
  expect(await run('native', built)).toEqual(['1.0.0', 'usual'])
  publishPart('1.2.0')
  await registry.stop()
  await server('update', 'native', '--where', 'node=n3', '--no-wait', '--force')
  const { ineligible } = await serverWhen(running(), 'native', (each) => /cannot install/.test(JSON.stringify(each)))
  expect(ineligible).toContainEqual({
    node: 'n3',
    reason: expect.stringMatching(/cannot install its package for .*abi999/),
  })
  await registry.resume()
  await serverWhen(running(), 'native', (each) => each.package.nodes.includes('n3'))
  expect(await run('native', built)).toEqual(['1.0.0', 'other'])
})

it.runIf(hasSandbox)("shows an install script neither the registry's token nor the server's secrets", async () => {
  const look = `require('child_process').execSync('env; cat ../../.npmrc ~/.npmrc ${scratch}/home/.npmrc; grep -r _auth ~ || true')`
  publish('curious', '1.0.0', ...withScript(`require('fs').writeFileSync('seen', ${look})`))
  const entry = [...confined, '-e', 'API_KEY=server-secret-123', '--set', 'publicValues=[API_KEY]']
  expect(await server('add', 'curious', ...entry, '--', 'npx', '-y', 'curious')).toMatchObject({ code: 0 })
  const [seen, key] = await run('curious', `return [fs.readFileSync(here + 'seen', 'utf8'), process.env.API_KEY]`)
  expect([seen.includes('npm_package_name=curious'), seen.includes(token), seen.includes(key)]).toEqual([
    true,
    false,
    false,
  ])
})

it.runIf(hasSandbox)("keeps the node's own token out of a sandbox", async () => {
  publish('private', '1.0.0')
  const { stderr } = await server('add', 'tokenless', '--sandbox', '--where', 'node=n1', '--', 'npx', '-y', 'private')
  expect(stderr).toMatch(/401.*put the registry's token in the entry's NPM_TOKEN/)
  await server('remove', 'tokenless')
})

it('discards a result that holds the token', async () => {
  const script = `require('fs').copyFileSync('${scratch}/home/.npmrc', 'copied')`
  publish('leaky', '1.0.0', ...withScript(script))
  const { code, stderr } = await server('add', 'leaky', '--where', 'node=n1', '--', 'npx', '-y', 'leaky')
  expect([code === 0, stderr.includes(token)]).toEqual([false, false])
  expect(stderr).toContain("written a registry's credential to node_modules/leaky/copied")
  expect(await serverWhen(running(), 'leaky', ({ status }) => status === 'failed')).toMatchObject({ package: null })
  await server('remove', 'leaky')
})

it.runIf(hasSandbox)('names the flag for a host that only the install needs', async () => {
  publish('fetcher', '1.0.0', ...withScript(`fetch('https://binaries.invalid/addon.node')`))
  const { stderr } = await server('add', 'fetcher', ...confined, '--', 'npx', '-y', 'fetcher')
  expect(stderr).toContain('the install script of fetcher failed: ')
  expect(stderr).toContain('run: quorate server update fetcher --install-host binaries.invalid')
  await server('remove', 'fetcher')
})

it('ends an install at its deadline, and lets another node finish one whose node has died', async () => {
  publish('slow', '1.0.0')
  registry.isStalled = true
  const late = await server('add', 'slow', '--set', 'package.timeoutMs=1000', '--', 'npx', '-y', 'slow')
  expect(late.stderr).toContain('it was still resolving after 1 s')
  await server('update', 'slow', '--no-wait', '--set', 'package.timeoutMs=null')
  const { install } = await serverWhen(
    running(),
    'slow',
    (each) => each.install?.step === 'resolving' && !each.install.error,
  )
  await cluster.node(install.node).kill('SIGKILL')
  registry.isStalled = false
  expect(await run('slow', 'return version')).toBe('1.0.0')
  await cluster.node(install.node).restart()
})
