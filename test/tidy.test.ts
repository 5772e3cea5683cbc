import { existsSync, readFileSync, readdirSync } from 'node:fs'
import path from 'node:path'
import { describe, expect, it } from 'vitest'

// The layering of docs/internals/architecture.md as data: which folders each folder of src/ may import, which packages
// it may use (any, if none are listed), and whether it is pure (no clock, timer, randomness, promise or node: module).
type Folder = { imports: readonly string[]; packages?: readonly string[]; pure?: true }

const base = ['std', 'model', 'std/log']
const net = ['net/flow', 'net/wire', 'net/identity', 'net/transport', 'net/peers', 'net/http-client']
const cluster = ['raft', 'gossip', 'gossip-driver', 'autopilot', 'storage', 'consensus'].map(
  (name) => `cluster/${name}`,
)
const mcp = ['protocol', 'routing', 'calls', 'forwarding', 'upstream', 'gateway'].map((name) => `mcp/${name}`)
const belowFeatures = [
  ...base,
  'config',
  'expressions',
  ...net,
  ...cluster,
  'state',
  'blobs',
  ...mcp,
  'process',
  'replica',
  'operations',
]
const table: Record<string, Folder> = {
  std: { imports: [] },
  model: { imports: ['std'], pure: true },
  'std/log': { imports: ['std', 'model'], packages: ['pino'] },
  config: { imports: [...base, 'expressions'] },
  expressions: { imports: base, packages: ['@marcbachmann/cel-js', 're2js', '@rgrove/parse-xml', 'ajv', 'yaml'] },
  'net/flow': { imports: base, packages: [] },
  'net/wire': { imports: base, packages: ['msgpackr', 'zod'] },
  'net/identity': { imports: base },
  'net/transport': { imports: [...base, 'net/wire', 'net/identity'], packages: ['ws'] },
  'net/peers': { imports: [...base, 'net/wire', 'net/identity', 'net/transport'] },
  'net/http-client': { imports: base },
  'cluster/raft': { imports: base, packages: [], pure: true },
  'cluster/gossip': { imports: base, packages: [], pure: true },
  'cluster/gossip-driver': { imports: [...base, ...net, 'cluster/gossip'], packages: [] },
  'cluster/autopilot': { imports: [...base, 'cluster/raft', 'cluster/gossip'], packages: [], pure: true },
  'cluster/storage': { imports: [...base, 'cluster/raft'], packages: ['level'] },
  'cluster/consensus': { imports: [...base, ...net, 'cluster/raft', 'cluster/storage'], packages: ['zod'] },
  state: { imports: [...base, 'cluster/raft', 'cluster/storage'], packages: ['msgpackr', 'zod'] },
  blobs: { imports: [...base, 'net/flow', 'net/peers', 'cluster/storage', 'state'], packages: ['p-limit'] },
  'mcp/protocol': { imports: base },
  'mcp/routing': { imports: [...base, 'mcp/protocol'], pure: true },
  'mcp/calls': { imports: [...base, 'net/flow', 'mcp/protocol', 'mcp/routing'] },
  'mcp/forwarding': { imports: [...base, ...net, 'cluster/gossip-driver', 'mcp/protocol', 'mcp/calls'] },
  process: { imports: [...base, 'net/http-client'], packages: ['smol-toml', 'proxy-chain', 'dns-packet'] },
  'mcp/upstream': {
    imports: [...base, 'net/flow', 'net/http-client', 'process', 'mcp/protocol', 'mcp/routing', 'mcp/calls'],
  },
  'mcp/gateway': { imports: [...base, 'net/flow', 'mcp/protocol', 'mcp/calls', 'mcp/routing'] },
  replica: { imports: [...base, 'process', 'mcp/protocol', 'mcp/routing', 'mcp/calls', 'mcp/upstream'], packages: [] },
  operations: { imports: [...base, 'mcp/calls'] },
  features: { imports: belowFeatures },
  api: {
    imports: [
      ...base,
      'config',
      'net/flow',
      'net/peers',
      'net/http-client',
      'mcp/protocol',
      'mcp/routing',
      'mcp/calls',
      'operations',
      'features',
    ],
  },
  node: { imports: [...belowFeatures, 'features', 'api'] },
  library: { imports: [...belowFeatures, 'features', 'api', 'node'] },
  cli: {
    imports: [
      ...base,
      'config',
      'net/flow',
      'net/identity',
      'net/peers',
      'net/http-client',
      'mcp/protocol',
      'mcp/upstream',
      'process',
      'replica',
      'operations',
      'features',
      'api',
      'node',
    ],
  },
  dashboard: { imports: [] },
}

// What each group of features may import from the other groups: a whole group or one of its folders. Every group may
// use `cluster-state`, which in turn assembles the state of the features.
const featureImports: Record<string, readonly string[]> = {
  kv: [],
  managed: [],
  consequences: ['clients/groups', 'security', 'servers', 'settings', 'workflows'],
  clients: [],
  // Backups cover the files that other features keep beside the log.
  cluster: ['clients/idempotency', 'security/tls'],
  servers: ['cluster', 'clients/sessions'],
  security: [
    'clients/groups',
    'clients/idempotency',
    'clients/listings',
    'clients/run-once',
    'cluster/reload',
    'servers/registry',
  ],
  workflows: ['observability/tracing'],
  settings: ['security/access', 'security/policies', 'servers/registry', 'clients/groups'],
  'user-data-retention': ['servers', 'security'],
  // The list of calls reads successes from the audit log.
  observability: ['cluster', 'clients', 'security/audit', 'servers', 'workflows/views/record', 'workflows/state'],
  'cluster-state': ['kv', 'cluster/membership', 'clients/sessions', 'servers/registry', 'state-modules.ts'],
  'holding-sources.ts': ['cluster', 'clients', 'servers', 'security', 'settings', 'workflows'],
  'state-modules.ts': [
    'cluster',
    'clients',
    'managed',
    'observability/usage',
    'servers',
    'security',
    'settings',
    'user-data-retention',
    'workflows',
  ],
}

// A folder of features/servers/ imports only from those before it. The files beside the folders assemble them.
const serverFolders = [
  'registry',
  'outages',
  'apis',
  'bindings',
  'placement',
  'routing',
  'volumes',
  'packages',
  'user-file-inventory',
  'definition-files',
  'rollout',
  'tool-history',
  'pinning',
  'management',
  '.',
]

// The same for features/workflows/, whose folders are layers. docs/internals/workflows.md describes them.
const workflowFolders = [
  'base',
  'definition',
  'state',
  'core',
  'api',
  'runtime',
  'secret-hiding',
  'webhooks',
  'views',
  'warnings',
  'testing',
  'executor',
  'owner',
  'leader',
  'service',
  '.',
]

const root = path.resolve(import.meta.dirname, '..')
const src = path.join(root, 'src')
/** Replicated state and feature cores are pure wherever they live. */
const pureFile =
  /^(?:features\/.*\/(?:state\.ts$|state\/|core\/)|state\/machine\/|process\/resources\/core\/|mcp\/calls\/retry-rule\.ts$|(?:replica|process)\/(?:lifecycle|instance|model|moves)\.ts$)/
const importPattern =
  /(?:^|\n)\s*(?:import|export)\s(?:[^'"]*?\sfrom\s)?['"]([^'"]+)['"]|import\(\s*['"]([^'"]+)['"]\s*\)/g
/**
 * The dashboard may import the types of operation declarations, which add no code to it, and the rules that it shares
 * with the CLI.
 */
const dashboardImports =
  /^import (?:type [^']*'[./]+(?:features\/[\w/-]+\/operations|operations\/operation)|[^']*'[./]+(?:model\/(?:call-route|consent|shown-states|server\/(?:server-defaults|upload)|cluster\/verdict-rules)|features\/observability\/(?:usage\/report|calls\/gaps)|features\/security\/audit\/shown-outcome|features\/workflows\/base\/(?:step-kinds|verification)|features\/servers\/tool-history\/text|std\/same-value|std\/text\/(?:bytes|decode-text|duration|plural|progress)))\.ts'$/gm

function sourceFiles(folder: string): string[] {
  return readdirSync(folder, { withFileTypes: true }).flatMap((entry) => {
    const full = path.join(folder, entry.name)
    if (entry.isDirectory()) return sourceFiles(full)
    return /\.tsx?$/.test(entry.name) ? [full] : []
  })
}

function importsOf(file: string): string[] {
  const text = readFileSync(file, 'utf8')
  const checked = folderOf(file) === 'dashboard' ? text.replaceAll(dashboardImports, '') : text
  return [...checked.matchAll(importPattern)].map((match) => match[1] ?? match[2] ?? '')
}

function folderOf(file: string): string {
  const [layer = '', part = ''] = path.relative(src, file).split(path.sep)
  return layer in table && !(`${layer}/${part}` in table) ? layer : `${layer}/${part}`
}

function withoutComments(text: string): string {
  return text.replaceAll(/\/\*[\s\S]*?\*\//g, '').replaceAll(/(^|\s)\/\/.*$/gm, '$1')
}

const files = sourceFiles(src).filter((file) => path.relative(src, file) !== 'index.ts')

/** The relative imports of the files below a folder of src/ that stay below it, as paths from that folder. */
function importsWithin(folder: string): { from: string; to: string }[] {
  const top = path.join(src, folder)
  return sourceFiles(top)
    .flatMap((file) =>
      importsOf(file)
        .filter((target) => target.startsWith('.'))
        .map((target) => ({
          from: path.relative(top, file),
          to: path.relative(top, path.resolve(path.dirname(file), target)),
        })),
    )
    .filter(({ to }) => !to.startsWith('..'))
}

describe('source layout', () => {
  it('has only folders that the table knows', () => {
    expect([...new Set(files.map(folderOf))].filter((folder) => !(folder in table))).toEqual([])
  })

  it('imports across folders only what the table allows', () => {
    const violations: string[] = []
    for (const file of files) {
      const folder = folderOf(file)
      const rules = table[folder]
      if (rules === undefined) continue
      for (const target of importsOf(file)) {
        const from = path.relative(root, file)
        if (target.startsWith('node:')) continue
        if (target.startsWith('.')) {
          const resolved = path.resolve(path.dirname(file), target)
          if (!existsSync(resolved)) violations.push(`${from}: ${target} is not a .ts file that exists`)
          const targetFolder = folderOf(resolved)
          if (targetFolder !== folder && !rules.imports.includes(targetFolder))
            violations.push(`${from}: ${targetFolder}/`)
          continue
        }
        const name = target
          .split('/')
          .slice(0, target.startsWith('@') ? 2 : 1)
          .join('/')
        if (rules.packages?.includes(name) === false) violations.push(`${from}: package ${name}`)
      }
    }
    expect(violations).toEqual([])
  })

  it('imports across feature groups only what their table allows', () => {
    const violations = importsWithin('features').filter(({ from, to }) => {
      const [group] = from.split('/')
      return ![group, 'cluster-state', ...featureImports[group]].some((allowed) => `${to}/`.startsWith(`${allowed}/`))
    })
    expect(violations).toEqual([])
  })

  it.each([
    ['features/servers', serverFolders],
    ['features/workflows', workflowFolders],
  ])('has the folders of %s/ import one way', (top, order) => {
    const rankOf = (file) => order.indexOf(file.includes('/') ? file.split('/')[0] : '.')
    const imports = importsWithin(top)
    expect(imports.filter(({ from, to }) => rankOf(to) === -1 || rankOf(to) > rankOf(from))).toEqual([])
  })

  it('keeps the two eras of the gateway apart', () => {
    const violations = importsWithin('mcp/gateway').filter(
      ({ from, to }) => from.includes('/') && ![from.split('/')[0], 'shared'].includes(to.split('/')[0]),
    )
    expect(violations).toEqual([])
  })

  it('has a folder graph without cycles', () => {
    const done = new Set<string>()
    const visit = (folder: string, trail: readonly string[]): void => {
      expect(trail, `cycle through ${folder}`).not.toContain(folder)
      if (done.has(folder)) return
      for (const next of table[folder]?.imports ?? []) visit(next, [...trail, folder])
      done.add(folder)
    }
    for (const folder of Object.keys(table)) visit(folder, [])
  })

  it('keeps clocks, timers, randomness, promises and node: modules out of the pure folders', () => {
    const banned = [
      /\bDate\b/,
      /\bperformance\b/,
      /\bset(?:Timeout|Interval|Immediate)\b/,
      /\bMath\.random\b/,
      /\basync\b|\bawait\b|\bPromise\b/,
      /\bprocess\./,
      /['"]node:/,
    ]
    const violations: string[] = []
    for (const file of files.filter((file) => table[folderOf(file)]?.pure || pureFile.test(path.relative(src, file)))) {
      const text = withoutComments(readFileSync(file, 'utf8'))
      for (const pattern of banned) if (pattern.test(text)) violations.push(`${path.relative(root, file)}: ${pattern}`)
    }
    expect(violations).toEqual([])
  })

  it('sends outbound HTTP only through net/http-client', () => {
    const clients = [
      /(?<![.#\w]|async |\n +)fetch\(|\n +fetch\([^:]*\)[.\n]|globalThis\.fetch|new EventSource\(/,
      /import (?!type )[^']*'(?:undici|https?-proxy-agent|node:http2|axios|got|node-fetch|ws)'|import\('(?:undici|node:http.?)'\)/,
      /import (?:\* as \w+|\w+|\{[^}]*(?<!type )\b(?:request|get|Agent)\b[^}]*\}) from 'node:https?'/,
    ]
    // These libraries use Node's own clients unless they are handed another.
    const replacements = {
      createRemoteJWKSet: 'customFetch',
      OTLPTraceExporter: 'collectorAgent',
      'oauth.*Request\\(': 'customFetch',
    }
    // Links between nodes are direct, the sandbox's proxy applies the settings itself, and the dashboard runs in a
    // browser.
    const exempt = /^(?:net\/(?:http-client|transport|peers)\/|dashboard\/|process\/sandbox\/egress(?:-proxy)?\.ts)/
    const violations = files.filter((file) => {
      const text = withoutComments(readFileSync(file, 'utf8'))
      const bypasses =
        clients.some((pattern) => pattern.test(text)) ||
        Object.entries(replacements).some(([use, needed]) => new RegExp(use).test(text) && !text.includes(needed))
      return bypasses && !exempt.test(path.relative(src, file))
    })
    expect(violations.map((file) => path.relative(root, file))).toEqual([])
  })

  it('compares feature levels with rows of levelOf, never with numbers', () => {
    const bareLevel = /(?:[fF]eatureLevel(?:\(\)| \?\? 1\))?|levels\.current) (?:[<>]=?|[=!]==) \d|requireLevel\(\d/
    expect(files.filter((file) => bareLevel.test(readFileSync(file, 'utf8')))).toEqual([])
  })

  it('leaves it to model/server/sharing.ts to compare the isolation of a server', () => {
    const comparison =
      /[iI]solation(?:'\]|\(\))? [=!]== (?!undefined|null)|includes\([\w.?]*(?:\[')?isolation\b|isolations\.includes|switch \([\w.?]*isolation\)/
    // These write the key, validate it or print it.
    const exempt = [
      'cli/commands/servers/routing.ts',
      'cli/commands/servers/server-defaults.ts',
      'config/sections/volume.ts',
      'features/servers/management/whole-entries.ts',
      'model/server/kept-defaults.ts',
      'model/server/server-defaults.ts',
    ]
    const comparing = files.filter((file) => comparison.test(withoutComments(readFileSync(file, 'utf8'))))
    expect(comparing.map((file) => path.relative(src, file)).sort()).toEqual([...exempt, 'model/server/sharing.ts'])
  })

  it('describes every folder of src/ in docs/internals/architecture.md', () => {
    const page = readFileSync(path.join(root, 'docs/internals/architecture.md'), 'utf8')
    expect([...new Set(files.map(folderOf))].filter((folder) => !page.includes(`\`${folder}/\``))).toEqual([])
  })

  it('begins every source file with what it is', () => {
    const bare = files.filter(
      (file) => !/^(?:#!.*\n)?(?:import [^;]*?['"]\n|\n)*\/\*\*/.test(readFileSync(file, 'utf8')),
    )
    expect(bare.map((file) => path.relative(root, file))).toEqual([])
  })

  it('exports nothing that no other file uses', () => {
    const texts = new Map(
      [
        ...sourceFiles(src),
        ...['test', 'scripts', 'examples'].flatMap((folder) => sourceFiles(path.join(root, folder))),
      ].map((file) => [file, readFileSync(file, 'utf8')]),
    )
    const users = new Map<string, number>()
    for (const text of texts.values())
      for (const word of new Set(text.match(/\w+/g))) users.set(word, (users.get(word) ?? 0) + 1)
    const dead: string[] = []
    for (const file of files) {
      for (const match of (texts.get(file) ?? '').matchAll(
        /^export (?:async )?(?:const|function|class|type) ([A-Za-z0-9_]+)/gm,
      )) {
        const name = match[1] ?? ''
        const word = new RegExp(`\\b${name}\\b`)
        const usedElsewhere = (users.get(name) ?? 0) > 1
        const usedInSignature = (texts.get(file) ?? '').split(word).length > 2
        if (!usedElsewhere && !usedInSignature) dead.push(`${path.relative(root, file)}: ${name}`)
      }
    }
    expect(dead).toEqual([])
  })
})
