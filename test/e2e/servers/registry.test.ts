/** Servers on one real node: the CLI, the node's file, and what reaches its disk. */
import { existsSync } from 'node:fs'
import { readFile, rm } from 'node:fs/promises'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { startLocalCluster, type LocalCluster, type LocalNode } from '../../../scripts/lib/local-cluster.ts'
import { waitFor } from '../../wait.ts'
import { execCli, tryCli } from '../built-cli.ts'
import { api, call, editConfig, fixture, hostsOf, pidOf, serverWhen } from '../server-api.ts'
import { storedText } from '../stored-text.ts'

let cluster: LocalCluster
let node: LocalNode
const echo = { ...fixture('echo'), rollout: { healthyMs: 200 } }
const crashing = ['-e', 'console.error("unknown flag --prot"); process.exit(2)']
const cli = (...args: string[]) => tryCli(['--url', node.url, ...args])

beforeAll(async () => {
  cluster = await startLocalCluster({
    nodes: 1,
    env: { ALLOWED: 'value-of-allowed' },
    config: { registry: { allowCommands: true, allowEnv: ['ALLOWED'] }, node: { onSighup: 'reload' } },
    servers: { filed: echo, nowhere: { ...echo, placement: { where: { node: 'n9' } } } },
  })
  node = cluster.node('n1')
  await hostsOf(node, 'filed')
})
afterAll(async () => {
  const leaked = await cluster.stop()
  if (leaked.length > 0) throw new Error(`processes were left behind: ${JSON.stringify(leaked)}`)
})

/** For a test that stops its node. */
async function ownNode(): Promise<LocalNode> {
  const own = await startLocalCluster({ nodes: 1, config: { registry: { allowCommands: true } } })
  onTestFinished(() => own.stop())
  return own.node('n1')
}

describe('the registry', () => {
  it('adds a command with its own flags, and gives it an allowed variable', async () => {
    const flags = ['--where', 'node=n1', '-e', 'FRESH=${ALLOWED}']
    const added = await cli('server', 'add', 'live', ...flags, '--', echo.command, ...echo.args, '--json')
    expect(added).toMatchObject({ code: 0, stdout: expect.stringMatching(/^live\tready\tn1:ready/) })
    expect(added.stderr).toContain('each gets a process')
    expect((await api(node, 'GET /servers/live')).body.warnings).toEqual([])
    expect(JSON.stringify(await call(node, 'live__environment'))).toContain('FRESH')
    await api(node, 'DELETE /servers/live')
  })

  it('lists a sleeping server, whose process has ended', async () => {
    await api(node, 'POST /servers', { name: 'lazy', ...fixture('notebook'), placement: { idleMs: 300 } })
    const { pid } = (await call(node, 'lazy__count')).body.result.structuredContent
    await serverWhen(node, 'lazy', ({ status }) => status === 'sleeping')
    await waitFor('its process to end', () => !node.children().some((child) => child.pid === pid))
    expect((await cli('server', 'list')).stdout).toMatch(/^lazy\tsleeping\tn1:sleeping\t.*\t-$/m)
  })

  it('explains pending and crashed servers, and keeps secrets out of answers and data files', async () => {
    const { pending } = await serverWhen(node, 'nowhere', ({ status }) => status === 'pending')
    expect(pending.reason).toContain('lacks label node=n9')
    const args = [
      '-e',
      'console.error("login refused", process.env.K, process.argv[2])',
      '--',
      '--token',
      'hunter2-argument',
    ]
    await api(node, 'POST /servers', {
      name: 'crash',
      command: echo.command,
      args,
      env: { K: 'hunter2-variable' },
    })
    const shown = await serverWhen(node, 'crash', ({ replicas }) => replicas[0]?.stderr?.length)
    expect(shown.definition.env).toEqual({ K: '[redacted]' })
    expect(JSON.stringify(shown)).not.toContain('hunter2')
    expect((await cli('server', 'list')).stderr).toContain('login refused [redacted] [redacted]')
    expect((await call(node, 'crash__any')).body.error.message).toContain('server "crash" has failed')
    expect((await api(node, 'GET /servers/crash/logs?limit=1')).body.lines).toMatchObject([{ node: 'n1' }])

    const stream = await fetch(`${node.url}/v1/servers/crash/logs?follow=true&limit=0`)
    await api(node, 'POST /servers/crash/restart')
    let text = ''
    for await (const chunk of stream.body) if ((text += Buffer.from(chunk).toString()).includes('login refused')) break
    expect(text).toContain('event: line')

    const stored = storedText(node.dataDir, 'children')
    expect([stored.includes('crash'), stored.includes('hunter2')]).toEqual([true, false])
    await api(node, 'DELETE /servers/crash')
  })

  it('shows failed lists and omitted entries', async () => {
    await api(node, 'POST /servers', {
      name: 'faulty',
      ...fixture('faulty-lists'),
      env: { DATABASE: 'hunter2-hunter2' },
    })
    await serverWhen(node, 'faulty', ({ problems }) => problems.length === 3)
    const { stdout } = await cli('server', 'show', 'faulty')
    for (const problem of ['prompts/list', 'without a name', 'repeats "twice"'])
      expect(stdout).toMatch(new RegExp(`^problem.n1\t.*${problem}`, 'm'))
    expect(stdout).not.toContain('hunter2')
  })
})

describe('config reload', () => {
  it.each([
    ['shared', {}],
    ['exclusive', { placement: { exclusive: true } }],
  ])('makes config reload fail if the new process fails (%s)', async (name, settings) => {
    const reload = (entry: object, ...flags: string[]) => {
      editConfig(node, (config) => ((config.mcpServers ??= {})[name] = { ...echo, ...settings, ...entry }))
      return cli('config', 'reload', ...flags)
    }
    await reload({})
    await hostsOf(node, name)
    const bad = await reload({ args: ['-e', `setTimeout(() => { ${crashing[1]} }, 500)`] })
    expect(bad).toMatchObject({ code: 1, stdout: `changed\t${name}\n` })
    expect(bad.stderr).toContain(`server ${name} still runs its previous definition on n1`)
    await hostsOf(node, name)
    expect((await call(node, `${name}__pid`)).status).toBe(200)
    expect(await cli('config', 'reload')).toMatchObject({ code: 1, stdout: '' })
    expect((await reload({ env: { FIXED: '1' } })).code).toBe(0)
    expect(JSON.stringify(await call(node, `${name}__environment`))).toContain('FIXED')
    expect((await reload({ args: crashing }, '--no-wait')).code).toBe(0)
    editConfig(node, (config) => delete config.mcpServers[name])
    await api(node, 'POST /config/reload')
  })

  it('says in the status that a key waits for a restart', async () => {
    const restore = editConfig(node, (config) => (config.gossip = { ...config.gossip, probeIntervalMs: 900 }))
    expect((await api(node, 'POST /config/reload')).status).toBe(409)
    await waitFor('the warning', async () => String((await api(node, 'GET /status')).body.warnings).includes('gossip.'))
    expect((await cli('status')).stdout).toMatch(/^warning\t.*gossip.probeIntervalMs needs a restart/m)
    restore()
    await api(node, 'POST /config/reload')
  })

  it("follows SIGHUP, and leaves other servers' calls alone", async () => {
    const record = path.join(cluster.dir, 'slow.txt')
    editConfig(node, (config) => (config.mcpServers.slow = { ...fixture('slow'), env: { SLOW_RECORD: record } }))
    await node.kill('SIGHUP')
    await hostsOf(node, 'slow')
    const pid = await pidOf(node, 'filed')
    const inFlight = call(node, 'slow__count', { steps: 5, delayMs: 100 })
    await waitFor('the call to start', () => existsSync(record))
    editConfig(node, (config) => (config.mcpServers.more = echo))
    expect((await api(node, 'POST /config/reload')).body).toMatchObject({ added: ['more'], changed: [], removed: [] })
    expect(JSON.stringify(await inFlight)).toContain('counted to 5')
    expect(await pidOf(node, 'filed')).toBe(pid)
  })

  it('applies tightened guards to new and to running servers', async () => {
    await api(node, 'POST /servers', { name: 'guarded', ...echo })
    await hostsOf(node, 'guarded')
    const restore = editConfig(node, (config) => (config.registry.allowCommands = false))
    expect(await cli('config', 'reload')).toMatchObject({ code: 0, stdout: 'settings\tregistry.allowCommands\n' })
    expect((await api(node, 'POST /servers', { name: 'other', ...echo })).status).toBe(403)
    await serverWhen(node, 'guarded', ({ pending }) => pending?.reason.includes('registry.allowCommands'))
    restore()
    await api(node, 'POST /config/reload')
  })

  it('runs registered servers again after a restart, and follows the file with watchConfig', async () => {
    const node = await ownNode()
    await api(node, 'POST /servers', { name: 'kept', ...echo })
    editConfig(node, (config) => (config.node.watchConfig = true))
    await node.restart()
    await hostsOf(node, 'kept')
    const restore = editConfig(node, (config) => (config.mcpServers = { watched: echo }))
    await hostsOf(node, 'watched')
    restore()
    await waitFor('the server to go', async () => (await api(node, 'GET /servers/watched')).status === 404)
  })
})

it('restores registered servers from a backup, with or without their secrets', async () => {
  const node = await ownNode()
  const cli = (...args: string[]) => execCli(args, { env: { QUORATE_URL: node.mcpUrl } })
  const entry = { ...echo, env: { DATABASE: 'hunter2-hunter2' } }
  const file = path.join(node.dataDir, '../backup')
  const restore = async (...flags: string[]) => {
    await node.kill('SIGKILL')
    await rm(node.dataDir, { recursive: true })
    await cli('snapshot', 'restore', file, '--data-dir', node.dataDir, '--node-id', 'n1', ...flags)
    await node.restart()
  }
  await api(node, 'POST /servers', { name: 'only', ...entry, placement: { exclusive: true } })
  await api(node, 'POST /servers', { name: 'off', ...entry, disabled: true })
  await hostsOf(node, 'only')
  await cli('snapshot', 'save', file)
  expect(await readFile(file, 'latin1')).not.toContain('hunter2')

  await restore()
  await hostsOf(node, 'only')
  expect(JSON.stringify(await call(node, 'only__environment'))).toContain('DATABASE')
  expect((await api(node, 'GET /servers/off')).body).toMatchObject({ source: 'api', status: 'disabled', replicas: [] })

  await restore('--discard-secrets')
  const failed = await serverWhen(node, 'only', ({ status }) => status === 'failed')
  expect(failed.replicas[0].reason).toContain('remove the server and add it again')
  await api(node, 'DELETE /servers/only')
  expect((await api(node, 'POST /servers', { name: 'only', ...entry })).status).toBe(201)
  expect(await hostsOf(node, 'only')).toEqual(['n1'])
})
