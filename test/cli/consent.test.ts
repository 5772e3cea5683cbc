/**
 * A command that loses more than the object that it names, or repeats an effect, shows that first and needs consent.
 * Every command that changes something must be listed here, as one that asks or with the reason why it need not.
 */
import { mkdtempDisposableSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { Readable } from 'node:stream'
import { ReadStream } from 'node:tty'
import type { Command } from 'commander'
import { describe, expect, it, onTestFinished } from 'vitest'
import { confirmPlan } from '../../src/cli/apply/consent.ts'
import { confirmRestart } from '../../src/cli/commands/cluster/drain-warnings.ts'
import { memoryUseOf, orphanWarnings } from '../../src/features/workflows/core/memory/orphans.ts'
import { endedSecretText } from '../../src/features/workflows/webhooks/secrets.ts'
import { unusedFilesText, unusedVolume } from '../../src/model/server/volume.ts'
import { commandTree } from './command-tree.ts'
import { FakeNode, refuse, runAgainst } from './fake-node.ts'

const onlyReads =
  /(?:^| )(?:list|show|status|logs|metrics|history|headroom|credentials|diff|export|search|plan|draft|lint|validate|test|schema|download|step|eval|watch|report|inspect|get|read|gather|print|whoami|verify|usage|offer|version|completion|__complete|help)$|^resource resolve$/

/** These ask too. Their own tests need files or a machine. */
const askElsewhere = `apply, workflow run, run resolve, server restore, server volume delete, person transfer,
  raft recover, install, uninstall`

const excused = {
  'it loses nothing': `dev, create, join, init, start, server add, server allow, server enable, server disable,
    server login, server approve, workflow pause, workflow resume, run pause, run resume, config adopt, config reload,
    token create, upgrade finalize, snapshot save, secret rotate, raft transfer, raft add-learner, raft promote, connect,
    client install, login, stdio, invite, key create, person readmit, session mount, precompile`,
  'it replaces or ends only what it names': `server restart, server free-names, server logout, server unpin,
    server volume import, workflow webhook, run terminate, run cancel, run delete, token revoke, kv put, kv delete, logout,
    group apply, group delete, key update, key rotate, grant revoke, credential set, credential delete, session close,
    session unmount, key revoke`,
  'its effect is what the user asks for': `tool call, query, run rerun, run approve, run reject, run signal,
    approval approve, approval reject`,
  'it can be undone for 7 days': 'server remove',
  'it refuses to lose data without --force': 'node remove, node replace, raft remove, snapshot restore',
}

const id = '01b8dac5-b4d5-7eb9-b0c8-0b4528d2ee38'
const stored = { keys: new Map([['send', 'item']]), names: [] }
const [renamed] = orphanWarnings('w', stored, { keys: new Map(), names: [] })
const [deleted] = orphanWarnings('w', stored, undefined)
const leftFiles = unusedFilesText('s', 'the files of all users in volumes', false)
const plan = (reason: string) => ({ moves: [], unavailable: [], losesData: [{ server: 's', reason }] })
const held = (kind: string) => ({ isActive: true, deletes: [{ kind, text: '1 thing' }], leaves: [] })
const forecast = (text: string) => ({ consequences: [{ kind: 'workflow', name: 'w', text }] })
const drain = (verb: string) => ({
  line: 'n2',
  change: `POST /v1/nodes/n2/${verb}`,
  loss: [plan('it writes notes.db'), 'notes.db'],
  harmless: [{ losesData: [] }, plan(`${unusedVolume}, so`)],
})
const serverChange = (line: string, change: string) => ({
  line,
  change,
  loss: [{ warnings: [leftFiles] }, leftFiles],
  harmless: [{ warnings: [] }, { warnings: ['this change gives 2 users a new process'] }],
})

/** `loss` is an answer to the preview, and what the command then shows. Without `preview`, that is a dry run. */
const asking = {
  'node drain': drain('drain'),
  'node leave': drain('leave'),
  'server update': serverChange('s --replicas 2', 'PATCH /v1/servers/s'),
  'server rollback': serverChange('s', 'POST /v1/servers/s/rollback'),
  'person remove': {
    line: 'ada',
    preview: 'GET /v1/people/ada',
    change: 'DELETE /v1/people/ada',
    loss: [{ id: 'ada', name: null, removal: { ends: held('volumes').deletes, runsToUndo: [] } }, '1 thing'],
    harmless: [],
  },
}

/** For these, the node decides, and refuses a request without `confirm`. */
const askingForNode = {
  'run retry': [id, `POST /v1/runs/${id}/retry`],
  'workflow delete': ['w', 'DELETE /v1/workflows/w'],
  'workflow rollback': ['w', 'POST /v1/workflows/w/rollback'],
  'workflow memory': ['w --forget', 'POST /v1/workflows/w/memory/forget'],
  'workflow apply': ['FILE', 'PUT /v1/workflows/w'],
}

function leavesOf(command: Command, words: string[] = []): [string, Command][] {
  if (command.commands.length === 0) return [[words.join(' '), command]]
  return command.commands.flatMap((each) => leavesOf(each, [...words, each.name()]))
}

it('knows of every command that changes something whether it asks', () => {
  const namesIn = (list: string): string[] => list.split(/,\s+/)
  const changing = leavesOf(commandTree().program).filter(([name]) => !onlyReads.test(name))
  const asks = [...Object.keys({ ...asking, ...askingForNode }), ...namesIn(askElsewhere)]
  const listed = [...asks, ...Object.values(excused).flatMap(namesIn)]
  expect(changing.map(([name]) => name).toSorted()).toEqual(listed.toSorted())
  const withYes = changing.filter(([, { options }]) => options.some(({ long }) => long === '--yes'))
  expect(withYes.map(([name]) => name)).toEqual(expect.arrayContaining(asks))
})

const typing = (typed?: string) => ({
  stdin: new Proxy(Readable.from([`${typed}\n`]), { getPrototypeOf: () => ReadStream.prototype }),
  isTTY: typed !== undefined,
})

describe.each(Object.entries(asking))('%s', (name, { line, change, preview = change, loss, harmless }) => {
  const [lossy, shown] = loss

  /** The node refuses the change itself, so that the command ends there. Without `typed`, there is no terminal. */
  async function run(body: object, flags: string[] = [], typed?: string) {
    const node = new FakeNode()
    onTestFinished(() => node.close())
    node.answers.set('GET /v1/status', { body: { node: 'n1' } })
    node.answers.set('GET /v1/members', { body: { members: [] } })
    node.answers.set('GET /v1/settings', { body: { departures: [] } })
    node.answers.set('GET /v1/servers', { body: { servers: [] } })
    node.answers.set('GET /v1/servers/s', { body: { definition: { command: 'notes' } } })
    node.answers.set('POST /v1/changes/preview', refuse(403, 'denied'))
    node.answers.set(preview, { body })
    const previews = preview === change && !flags.includes('--yes') ? [{ body }] : []
    node.answers.set(change, [...previews, refuse(409, 'conflict')])
    const args = [...`${name} ${line}`.split(' '), ...flags]
    const { code, stderr } = await runAgainst(await node.open(), args, typing(typed))
    const isSent = node.seen.some(
      (seen) => `${seen.method} ${seen.url.split('?')[0]}` === change && !/dryRun\W+true/.test(seen.url + seen.body),
    )
    return { code, stderr, isSent }
  }

  it.each([[[]], [['--json']]])('shows the loss and changes nothing in a script with %j', async (flags) => {
    const { stderr, ...rest } = await run(lossy, flags)
    expect(stderr).toMatch(/nothing was changed.*add --yes/)
    expect(stderr).toContain(shown)
    expect(rest).toEqual({ code: 1, isSent: false })
  })

  it.each([
    [['--yes'], undefined, true],
    [[], 'y', true],
    [[], 'n', false],
    [[], '', false],
  ])('obeys %j and the answer %j', async (flags, typed, isSent) => {
    expect(await run(lossy, flags, typed)).toMatchObject({ isSent })
  })

  for (const body of harmless)
    it(`needs no consent for ${JSON.stringify(body)}`, async () => {
      expect(await run(body)).toMatchObject({ isSent: true })
    })
})

it.each(['sessions', 'accounts', 'files', 'webhooks', 'invitations', 'grants', 'runs'])(
  'lets a script revoke a key with %s at once',
  async (kind) => {
    const node = new FakeNode()
    onTestFinished(() => node.close())
    node.answers.set('GET /v1/keys/ada/holdings', { body: held(kind) })
    node.answers.set('DELETE /v1/keys/ada', { body: { name: 'ada', revoked: true, unconfirmed: [] } })
    const { code, stderr } = await runAgainst(await node.open(), ['key', 'revoke', 'ada'], typing(undefined))
    expect([code, stderr]).toEqual([0, expect.stringContaining('revoked key ada')])
  },
)

describe.each(Object.entries(askingForNode))('%s', (name, [line, change]) => {
  /** The node ends the command at the request with consent. Returns whether each request had it. */
  async function run(flags: string[], typed?: string) {
    const node = new FakeNode()
    onTestFinished(() => node.close())
    const directory = mkdtempDisposableSync(path.join(tmpdir(), 'quorate-consent-'))
    onTestFinished(() => directory.remove())
    const file = path.join(directory.path, 'w.yaml')
    writeFileSync(file, 'name: w\nsteps: { a: { value: 1 } }')
    const error = { code: 'change-refused', message: 'refused', details: { confirm: [renamed] } }
    const hasDryRun =
      name === 'run retry' ? typed !== undefined : name === 'workflow rollback' && !flags.includes('--yes')
    const dryRuns = hasDryRun ? [{ body: { repeats: [{}], warnings: [renamed] } }] : []
    node.answers.set('POST /v1/workflows/w/validate', { body: { warnings: [] } })
    node.answers.set(change, [...dryRuns, { status: 409, body: { error } }, refuse(409, 'conflict')])
    const args = [...name.split(' '), ...(line === 'FILE' ? [file] : line.split(' ')), ...flags]
    const { code, stderr } = await runAgainst(await node.open(), args, typing(typed))
    const isConfirmed = node.seen.some(({ url, body }) => /confirm\W+true/.test(url + body))
    return { code, stderr, isConfirmed }
  }

  it.each([[[]], [['--json']]])("shows the node's reason and changes nothing in a script with %j", async (flags) => {
    const { stderr, ...rest } = await run(flags)
    expect(stderr).toMatch(/nothing was changed.*add --yes/)
    expect([stderr.split(renamed).length - 1, rest]).toEqual([1, { code: 1, isConfirmed: false }])
  })

  it.each([
    [['--yes'], undefined, true],
    [[], 'y', true],
    [[], 'n', false],
    [[], '', false],
  ])('obeys %j and the answer %j', async (flags, typed, isConfirmed) => {
    expect(await run(flags, typed)).toMatchObject({ isConfirmed })
  })
})

describe('apply', () => {
  const w = { kind: 'workflow', name: 'w' }
  const adding = (step: object) => ({
    changes: [{ kind: 'workflow', name: 'new', action: 'add' }],
    declared: [{ kind: 'workflow', name: 'new', value: { steps: { send: { tool: 't', ...step } } } }],
  })

  function confirm(losses: object, yes: boolean, typed?: string) {
    const { stdin, isTTY } = typing(typed)
    const output = { write: () => true, isTTY }
    const interrupted = new AbortController().signal
    const terminal = { stdin, stdout: output, stderr: output, env: {}, self: 'quorate', interrupted }
    const none = { declared: [], changes: [], consequences: [], liftedRules: [], pruned: [] }
    return confirmPlan(terminal, { yes }, { ...none, ...losses }).then(() => 'applied', String)
  }

  it.each([
    ['step', forecast(renamed)],
    ['workflow', { ...forecast(deleted), pruned: [w], ...adding({ once: 'item' }) }],
  ])('repeats the items of a renamed %s only after an answer, and not for --yes', async (_, losses) => {
    expect(await confirm(losses, true)).toContain('quorate workflow memory w --forget')
    expect(await confirm(losses, true, 'y')).toBe('applied')
  })

  it.each([
    ['prunes a workflow that remembers', { ...forecast(deleted), pruned: [w] }],
    ['also adds one that does not', { ...forecast(deleted), pruned: [w], ...adding({}) }],
    ['leaves files behind', { leavesFiles: true }],
    ['drops a remembered value', forecast('workflow w loses the remembered value "n"')],
    ["ends a webhook's secret", forecast(`after this change, ${endedSecretText('w')}`)],
    ['lifts a rule', { liftedRules: ['deny restricts get'] }],
  ])('needs --yes if it %s', async (_, losses) => {
    expect([await confirm(losses, false), await confirm(losses, true)]).toEqual([
      expect.stringContaining('add --yes'),
      'applied',
    ])
  })

  const workflow = (steps: object, more = {}) => memoryUseOf({ steps, remember: { n: '1' }, ...more })
  const send = { tool: 't', once: 'item.id' }
  it.each([
    ['changes nothing', workflow({ send })],
    ['calls another tool', workflow({ send: { ...send, tool: 'u' } })],
    ['has other arguments', workflow({ send: { ...send, arguments: { to: 'ada' } } })],
    ['gets another step with once', workflow({ send, log: send })],
    ['gets a step before it', workflow({ read: { tool: 'r' }, send })],
    ['puts its key into braces', workflow({ send: { ...send, once: '${{ item.id }}' } })],
    ['writes its key in the long form', workflow({ send: { ...send, once: { key: ' item.id ' } } })],
    ['gets a finally step', workflow({ send }, { finally: { clean: { tool: 'c' } } })],
    ['remembers another value too', workflow({ send }, { remember: { n: '1', m: '2' } })],
    ['computes its value in another way', workflow({ send }, { remember: { n: '2' } })],
  ])('needs no consent if a workflow with a memory %s', (_, next) => {
    expect(orphanWarnings('w', workflow({ send }), next)).toEqual([])
  })

  it.each([{}, adding({ once: 'item' }), forecast('workflow parent calls w')])(
    'needs no consent for %j',
    async (losses) => {
      expect(await confirm(losses, false)).toBe('applied')
    },
  )
})

describe('install', () => {
  const s = [{ server: 's', reason: 'it writes notes.db' }]
  const other = [{ server: 'other', reason: 'it moves' }]

  function confirm(effects: object, yes = false) {
    const output = { write: () => true }
    const terminal = { stdout: output, stderr: output, env: {} }
    const none = { moves: [], unavailable: [], losesData: [] }
    return confirmRestart(terminal, 'n1', { ...none, ...effects }, { yes }).then(() => 'restarted', String)
  }

  it('needs --yes if a server moves without its files', async () => {
    expect(await confirm({ moves: s, losesData: s })).toContain('add --yes')
    expect(await confirm({ moves: s, losesData: s }, true)).toBe('restarted')
  })

  it.each([
    ['there is no server', {}],
    ['a server moves with its volume', { moves: s }],
    ['several do', { moves: [...s, ...other] }],
    ['a server is down meanwhile', { unavailable: s }],
    ['one is down, and another moves', { unavailable: s, moves: other }],
    ['a server with files waits for the node', { unavailable: s, losesData: s }],
    ['it waits, and another moves', { unavailable: s, losesData: s, moves: other }],
    ['a server with files runs on every node', { losesData: s }],
    ['it does, and another moves', { losesData: s, moves: other }],
    ['its files are only a guess', { ...plan(`${unusedVolume}, so`), moves: s }],
  ])('needs no consent if %s', async (_, effects) => {
    expect(await confirm(effects)).toBe('restarted')
  })
})
