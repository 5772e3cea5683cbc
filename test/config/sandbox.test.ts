import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { describe, expect, it, onTestFinished } from 'vitest'
import { parse } from 'yaml'
import { sandboxKeysOf } from '../../src/cli/commands/servers/server-sandbox.ts'
import { deriveDevNodes } from '../../src/config/dev.ts'
import { initialFiles } from '../../src/features/security/tls/initial-files.ts'
import { loadConfig, loadConfigObject } from '../../src/config/load.ts'
import { guardRemedy } from '../../src/features/servers/registry/guard-remedy.ts'
import { checkEntry } from '../../src/features/servers/registry/registration.ts'

const load = (file: object, env = {}) => loadConfigObject(file, { needsSecret: false, env })
const loadEntry = (entry: object) => load({ mcpServers: { a: { command: 'a', ...entry } } })
const sandboxOf = (entry: object) => loadEntry(entry).config.mcpServers.a.sandbox

describe('the sandbox key', () => {
  it('takes a flag or a map', () => {
    expect(sandboxOf({ sandbox: true })).toMatchObject({ read: [], network: 'proxy', memory: null })
    expect(sandboxOf({ sandbox: { memory: '512MiB' } })).toMatchObject({ memory: 2 ** 29 })
    expect(sandboxOf({ sandbox: false })).toBeNull()
  })

  it.each([
    [{ sandbox: 'yes' }, 'expected true, false or a map'],
    [{ sandbox: { allowHost: ['a.org'] } }, 'did you mean allowHosts?'],
    [{ sandbox: { allowHosts: ['https://a.org'] } }, 'without a scheme'],
    [{ sandbox: { read: ['/srv/*.txt'] } }, 'without wildcards'],
    [{ sandbox: { memory: 512 } }, 'a size in KiB, MiB or GiB'],
    [{ sandbox: { network: 'host', allowHosts: ['a.org'] } }, 'cannot filter hosts'],
    [{ sandbox: true, command: null, url: 'https://a.org' }, 'does not apply to a server with url'],
    [{ sandbox: false, sandboxEnabled: true }, 'conflicts with sandbox: false'],
    [{ sandbox: { filesystem: { denyAll: true } }, sandboxEnabled: true }, 'unknown key'],
  ])('rejects %j', (entry, message) => {
    expect(() => loadEntry(entry)).toThrow(message)
  })

  it('reads allowCommands from the environment', () => {
    const allowCommands = (value: string) =>
      load({}, { QUORATE_REGISTRY_ALLOW_COMMANDS: value }).config.registry.allowCommands
    expect(['true', 'false', 'sandboxed'].map(allowCommands)).toEqual([true, false, 'sandboxed'])
    expect(() => allowCommands('sandbox')).toThrow('true, false or sandboxed')
  })
})

describe("VS Code's shape", () => {
  const sandbox = {
    filesystem: { allowWrite: ['${workspaceFolder}'], denyRead: ['.env'], denyWrite: ['.git'] },
    network: { allowedDomains: ['*.a.org'], deniedDomains: ['b.a.org'] },
  }

  it('is translated with sandboxEnabled, together with the deny rules of the file', () => {
    const shared = { filesystem: { denyRead: ['~/.ssh'], allowWrite: ['/srv'] } }
    const { config } = load({ servers: { a: { command: 'a', sandboxEnabled: true, sandbox } }, sandbox: shared })
    expect(config.mcpServers.a.sandbox).toMatchObject({
      write: [process.cwd()],
      denyRead: ['.env', '~/.ssh'],
      denyWrite: ['.git'],
      allowHosts: ['*.a.org'],
      denyHosts: ['b.a.org'],
    })
    expect(sandboxOf({ sandboxEnabled: true })).toMatchObject({ write: [] })
  })

  it('warns of allow rules at the top level, and does not apply them', () => {
    const { config, warnings } = load({ servers: { a: { command: 'a', sandboxEnabled: true } }, sandbox })
    expect(config.mcpServers.a.sandbox).toMatchObject({ write: [], allowHosts: [] })
    expect(warnings.join()).toContain('ignoring "allowWrite": allow rules apply only in the sandbox of a server')
    expect(warnings.join()).toContain('ignoring "allowedDomains"')
  })

  it.each([{ sandbox }, { sandbox, sandboxEnabled: false }])('is otherwise ignored with a warning', (entry) => {
    expect(sandboxOf(entry)).toBeNull()
    expect(loadEntry(entry).warnings.join()).toContain('ignoring "sandbox"')
  })
})

describe('a registered entry', () => {
  const check = (entry: object, registry = {}) => {
    const { config } = load({ registry: { allowCommands: 'sandboxed', allowPaths: ['/srv/', './notes'], ...registry } })
    return checkEntry('a', { command: 'a', ...entry }, { config, env: {} } as never)
  }

  it('gets a sandbox where the node requires one', () => {
    expect(check({}).written).toMatchObject({ sandbox: true })
    expect(check({}, { allowCommands: true }).server.sandbox).toBeFalsy()
    expect(check({ command: null, url: 'https://a.org' }).server.sandbox).toBeFalsy()
  })

  it.each(['/srv', '/srv//a/./b', 'notes/a', `${process.cwd()}/notes`])('may name %s', (named) => {
    expect(check({ sandbox: { read: [named] } }).server.sandbox?.read).toEqual([named])
  })

  it.each([
    [false, 'sandbox: false needs registry.allowCommands: true'],
    [{ network: 'host' }, 'needs registry.allowCommands: true'],
    [{ read: ['/srv2'] }, 'sandbox.read: /srv2 is not under registry.allowPaths'],
    [{ write: ['/srv/a/../../etc'] }, 'is not under registry.allowPaths'],
    [{ write: ['/notes'] }, 'is not under registry.allowPaths'],
    [{ allowHosts: ['localhost:8080'] }, 'only an entry in a configuration file'],
    [{ allowHosts: ['[::1]'] }, 'only an entry in a configuration file'],
    [{ allowHosts: ['169.254.169.254'] }, 'link-local'],
  ])('is refused sandbox %j', (sandbox, message) => {
    expect(() => check({ sandbox })).toThrow(message)
  })

  it('keeps within registry.allowHosts', () => {
    const allow = (host: string) => () => check({ sandbox: { allowHosts: [host] } }, { allowHosts: ['*.a.org'] })
    for (const host of ['b.a.org', '*.a.org', 'b.a.org:8443']) expect(allow(host)).not.toThrow()
    for (const host of ['*', '*.org', 'b.org']) expect(allow(host)).toThrow('is not in registry.allowHosts')
  })
})

describe('the remedy for a guard', () => {
  const remedy = (violation: string, secretFile: string, problem: string | null = null, statefulSet = null) => {
    const { config } = load({ registry: { allowPaths: ['/srv/a'] } })
    const node = {
      config: { ...config, cluster: { ...config.cluster, secretFile, statefulSet } },
      configFile: 'cluster.yaml',
    }
    return guardRemedy(violation, ['/srv/b c'], { ...node, sandboxProblem: () => problem })
  }

  it('gives the command that allows a path', () => {
    const violation = 'sandbox.read: /srv/b c is not under registry.allowPaths'
    expect(remedy(violation, 'dev-secret')).toContain(`"quorate dev --allow-path /srv/a --allow-path '/srv/b c'"`)
    expect(remedy(violation, 'secret')).toMatch(
      /set it in cluster\.yaml.*pass --allow-path '\/srv\/b c' to "quorate create"/,
    )
  })

  it("names the chart's values in a pod, whose file is read-only", () => {
    const inPod = (violation: string) => remedy(violation, 'secret', null, 'quorate')
    expect(inPod('command: needs registry.allowCommands: sandboxed or true')).toContain('sandbox.enabled: true')
    expect(inPod('env: K is not in registry.allowEnv')).toContain('under "config"')
  })

  it('says how to repair the sandbox before it mentions running without one', () => {
    const violation = 'command: needs registry.allowCommands: sandboxed or true'
    expect(remedy(violation, 'dev-secret', 'install it')).toMatch(
      /^; this machine cannot run a sandbox: install it.*--allow-commands/,
    )
    expect(remedy(violation, 'dev-secret')).toMatch(
      /^; set it in a file.*If you trust every command, add --allow-commands/,
    )
  })
})

describe('generated configurations', () => {
  it('of init allow sandboxed commands, and hide the keys and the other nodes on the machine', async () => {
    const layout = {
      name: 'a',
      hosts: ['127.0.0.1', '127.0.0.1'],
      port: 6270,
      aliases: [],
      allowPaths: ['/srv'],
      root: '/c',
    }
    const { files } = await initialFiles(layout, Date.now())
    expect(parse(files.get('n1/cluster.yaml') ?? '')).toMatchObject({
      registry: { allowCommands: 'sandboxed', allowPaths: ['/srv'] },
      node: { privatePaths: ['/c/admin.key', '/c/ca-key.pem', '/c/n2'] },
    })
  })

  it('of dev hide the original file and every node, and allow commands on request', () => {
    const dataDir = mkdtempSync(path.join(tmpdir(), 'quorate-dev-'))
    onTestFinished(() => rmSync(dataDir, { recursive: true }))
    const nodes = deriveDevNodes({
      base: load({ registry: { allowPaths: ['/a'] } }),
      baseFile: 'mcp.json',
      count: 3,
      dataDir,
      allowCommands: true,
      allowPaths: ['/b'],
    })
    expect(loadConfig({ file: nodes[0].configFile }).config).toMatchObject({
      registry: { allowCommands: true, allowPaths: ['/a', '/b'] },
      node: { privatePaths: ['mcp.json', ...nodes.map((node) => node.dataDir), path.join(dataDir, 'joined')] },
    })
  })
})

it('turns command-line options into keys that an update can merge', () => {
  expect(sandboxKeysOf({ sandbox: true }, undefined)).toEqual([[['sandbox'], {}]])
  expect(sandboxKeysOf({ sandbox: true }, { read: ['/srv'] })).toEqual([])
  expect(sandboxKeysOf({ allowHost: ['a.org'] }, undefined)).toEqual([[['sandbox', 'allowHosts'], ['a.org']]])
  expect(() => sandboxKeysOf({ sandbox: false, read: ['/srv'] }, undefined)).toThrow('cannot be combined')
})
