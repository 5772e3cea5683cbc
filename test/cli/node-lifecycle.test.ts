import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, vi } from 'vitest'
import { FakeNode, refuse, runAgainst } from './fake-node.ts'

// The connected node, and another that outlives it.
const node = new FakeNode()
const other = new FakeNode()
let url = ''
let otherUrl = ''
beforeAll(async () => {
  url = await node.open()
  otherUrl = await other.open()
})
afterAll(() => Promise.all([node.close(), other.close()]))
beforeEach(() => {
  node.answers.set('GET /v1/servers', { body: { servers: [] } })
  node.answers.set('GET /v1/settings', { body: { departures: [] } })
  node.answers.set('POST /v1/changes/preview', refuse(404, 'not-found'))
})
afterEach(() => {
  for (const each of [node, other]) {
    each.answers.clear()
    each.seen.length = 0
  }
})

const members = (...list: object[]): { body: unknown } => ({ body: { members: list } })
const n1 = { id: 'n1', status: 'alive', draining: 'no', addresses: { http: 'h:1' } }
const n2 = { id: 'n2', status: 'alive', draining: 'draining', addresses: { http: 'h:2' } }
const asked = (of: FakeNode): string[] =>
  of.seen
    .filter(({ method, url: path }) => method !== 'GET' && path !== '/v1/changes/preview')
    .map(({ method, url: path }) => `${method} ${path}`)

const noMoves = { moves: [], unavailable: [], losesData: [] }

describe('node drain', () => {
  it('waits until the node is drained, and says how to cancel', async () => {
    node.answers.set('POST /v1/nodes/n2/drain', { body: { ...noMoves, id: 'n2', wanted: 'drain' } })
    node.answers.set('GET /v1/members', [members(n1, n2), members(n1, n2), members(n1, { ...n2, draining: 'drained' })])
    expect(await runAgainst(url, ['node', 'drain', 'n2'])).toEqual({
      code: 0,
      stdout: '',
      stderr:
        'n2 is draining; waiting for its servers to move and its calls to finish\n' +
        'n2 is drained and stays drained across restarts; next: stop or upgrade it, or quorate node drain n2 --cancel\n',
    })
    expect(node.seen.filter(({ url: path }) => path === '/v1/members')).toHaveLength(3)
  })

  it('--no-wait reports that the drain has begun, and --json prints the response', async () => {
    node.answers.set('POST /v1/nodes/n2/drain', { body: { ...noMoves, id: 'n2', wanted: 'drain' } })
    expect(await runAgainst(url, ['node', 'drain', 'n2', '--no-wait'])).toEqual({
      code: 0,
      stdout: '',
      stderr: 'n2 is draining; to cancel: quorate node drain n2 --cancel\n',
    })
    const { stdout } = await runAgainst(url, ['node', 'drain', 'n2', '--no-wait', '--json'])
    expect(JSON.parse(stdout)).toEqual({ ...noMoves, id: 'n2', wanted: 'drain' })
  })

  it.each([
    ['waits until the node serves', 0, { ...n2, draining: 'no' }, 'n2 is back in service; next: quorate node list'],
    [
      'says so where the node is down',
      0,
      { ...n2, status: 'left' },
      'n2 is down and will return to service when restarted; next: quorate node list',
    ],
    ['comes too late for a node that has left', 1, n1, 'error: n2 has already left; it is too late to cancel'],
    [
      'comes too late for a node that only gossip still lists',
      1,
      { ...n2, raft: 'none', draining: 'no' },
      'error: n2 has already left; it is too late to cancel',
    ],
  ])('--cancel cancels the drain, and %s', async (_, code, later, text) => {
    node.answers.set('DELETE /v1/nodes/n2/drain', { body: { id: 'n2', wanted: null } })
    node.answers.set('GET /v1/members', [members(n1, n2), members(n1, later)])
    expect(await runAgainst(url, ['node', 'drain', 'n2', '--cancel'])).toMatchObject({ code, stderr: `${text}\n` })
    expect(node.seen.filter(({ method }) => method === 'GET')).toHaveLength(2)
  })

  it('--cancel --no-wait reports only the request', async () => {
    node.answers.set('DELETE /v1/nodes/n2/drain', { body: { id: 'n2', wanted: null } })
    expect(await runAgainst(url, ['node', 'drain', 'n2', '--cancel', '--no-wait'])).toMatchObject({
      code: 0,
      stderr: 'the drain of n2 is cancelled; next: quorate node list\n',
    })
  })

  it.each(['drain', 'leave'])('exits with 1 when its %s is cancelled while it waits', async (what) => {
    node.answers.set('GET /v1/status', { body: { node: 'n1' } })
    node.answers.set(`POST /v1/nodes/n2/${what}`, { body: { ...noMoves } })
    const serving = members(n1, { ...n2, draining: 'no' })
    // Leave reads the members once before it sends the request.
    const before = what === 'leave' ? [serving] : []
    node.answers.set('GET /v1/members', [...before, serving, members(n1, n2), serving])
    const { code, stderr } = await runAgainst(url, ['node', what, 'n2'])
    expect([code, stderr.split('\n')[1]]).toEqual([1, `error: n2 is back in service: its ${what} was cancelled`])
  })

  it.each([
    ['dies', { ...n2, status: 'dead' }, 'n2 died before finishing its drain; to remove it: quorate node remove n2'],
    ['stops', { ...n2, status: 'left' }, 'n2 stopped before the drain finished'],
  ])('exits with 1 when the node %s meanwhile', async (_, gone, message) => {
    node.answers.set('POST /v1/nodes/n2/drain', { body: { ...noMoves } })
    node.answers.set('GET /v1/members', [members(n1, n2), members(n1, gone)])
    const { code, stderr } = await runAgainst(url, ['node', 'drain', 'n2'])
    expect([code, stderr.split('\n')[1]]).toEqual([1, `error: ${message}`])
  })

  it.each([
    [['drain', 'n2'], 'n2 has not received the request to drain: ', '; to cancel: quorate node drain n2 --cancel'],
    [['drain', 'n2', '--cancel'], 'n2 is not back in service yet: ', ''],
  ])('does not wait forever for a node that never sees the request: %s', async (args, begin, end) => {
    node.answers.set('POST /v1/nodes/n2/drain', { body: { ...noMoves } })
    node.answers.set('DELETE /v1/nodes/n2/drain', { body: {} })
    node.answers.set('GET /v1/members', members(n1, { ...n2, draining: 'wanted' }))
    let nowMs = 0
    const clock = vi.spyOn(performance, 'now').mockImplementation(() => (nowMs += 4000))
    const { code, stderr } = await runAgainst(url, ['node', ...args]).finally(() => clock.mockRestore())
    const why = 'the request is still pending; run "quorate status" on that node to find the cause, such as a full disk'
    expect([code, stderr.trimEnd().split('\n').at(-1)]).toEqual([1, `error: ${begin}${why}${end}`])
  })

  it.each([
    ['change-refused', 1],
    ['not-found', 3],
    ['no-leader', 4],
  ])('ends at %s with %i', async (code, exit) => {
    node.answers.set('POST /v1/nodes/n2/drain', refuse(409, code))
    expect(await runAgainst(url, ['node', 'drain', 'n2'])).toMatchObject({
      code: exit,
      stderr: `error: message of ${code}\n`,
    })
  })
})

describe('node leave', () => {
  it('waits until another node is no longer a member', async () => {
    node.answers.set('GET /v1/status', { body: { node: 'n1' } })
    node.answers.set('POST /v1/nodes/n2/leave', { body: { ...noMoves, id: 'n2', wanted: 'leave' } })
    node.answers.set('GET /v1/members', [members(n1, n2), members(n1, n2), members(n1)])
    node.answers.set('GET /v1/raft', { body: { voters: ['n1'] } })
    expect(await runAgainst(url, ['node', 'leave', 'n2'])).toEqual({
      code: 0,
      stdout: '',
      stderr:
        'n2 is draining and will leave when its calls finish\n' +
        `n2 has left and is shutting down; n1 is the only voter now; next: quorate node list --url ${url}\n`,
    })
  })

  it('finishes when the node is out of the Raft configuration, even if gossip still lists it', async () => {
    node.answers.set('GET /v1/status', { body: { node: 'n1' } })
    node.answers.set('POST /v1/nodes/n2/leave', { body: { ...noMoves, id: 'n2', wanted: 'leave' } })
    const leaving = members(n1, { ...n2, raft: 'learner' })
    node.answers.set('GET /v1/members', [leaving, leaving, members(n1, { ...n2, raft: 'none', draining: 'no' })])
    node.answers.set('GET /v1/raft', { body: { voters: ['n1'] } })
    const { code, stderr } = await runAgainst(url, ['node', 'leave', 'n2'])
    expect([code, stderr.split('\n')[1]]).toEqual([0, expect.stringContaining('n2 has left')])
  })

  it('defaults to the connected node, and confirms through another that it has left', async () => {
    const witness = { ...n2, draining: 'no', addresses: { http: new URL(otherUrl).host } }
    node.answers.set('GET /v1/status', { body: { node: 'n1' } })
    node.answers.set('GET /v1/members', members(n1, witness))
    node.answers.set('POST /v1/nodes/n1/leave', { body: { ...noMoves, id: 'n1', wanted: 'leave' } })
    other.answers.set('GET /v1/members', [members(n1, witness), members(witness)])
    other.answers.set('GET /v1/raft', { body: { voters: ['n2', 'n3'] } })
    const { code, stderr } = await runAgainst(url, ['node', 'leave'])
    expect([code, stderr.split('\n')[1]]).toEqual([
      0,
      `n1 has left and is shutting down; the voters are n2, n3 now; next: quorate node list --url ${otherUrl}`,
    ])
    expect(asked(node)).toEqual(['POST /v1/nodes/n1/leave?dryRun=true', 'POST /v1/nodes/n1/leave'])
  })

  it('says how to remove a node that dies meanwhile, through a node that still answers', async () => {
    const witness = { ...n2, draining: 'no', addresses: { http: new URL(otherUrl).host } }
    node.answers.set('GET /v1/status', { body: { node: 'n1' } })
    node.answers.set('GET /v1/members', members(n1, witness))
    node.answers.set('POST /v1/nodes/n1/leave', { body: { ...noMoves, id: 'n1', wanted: 'leave' } })
    other.answers.set('GET /v1/members', members({ ...n1, status: 'dead' }, witness))
    const { code, stderr } = await runAgainst(url, ['node', 'leave'])
    expect([code, stderr.split('\n')[1]]).toEqual([
      1,
      `error: n1 died before finishing its leave; to remove it: quorate node remove n1 --url ${otherUrl}`,
    ])
  })
})

describe('node remove', () => {
  it('lists the remaining members, and says how to replace the node', async () => {
    node.answers.set('DELETE /v1/nodes/n2', { body: { id: 'n2' } })
    node.answers.set('GET /v1/members', [members(n1, { ...n2, status: 'dead' }), members(n1)])
    node.answers.set('GET /v1/raft', { body: { voters: ['n1', 'n3'] } })
    expect(await runAgainst(url, ['node', 'remove', 'n2'])).toEqual({
      code: 0,
      stdout: '',
      stderr: 'removed n2; the voters are n1, n3 now; next, to replace it: quorate token create\n',
    })
    expect(asked(node)).toEqual(['DELETE /v1/nodes/n2'])
  })

  it('--force is passed to the node', async () => {
    node.answers.set('DELETE /v1/nodes/n2', refuse(409, 'change-refused'))
    expect((await runAgainst(url, ['node', 'remove', 'n2', '--force'])).code).toBe(1)
    expect(asked(node)).toEqual(['DELETE /v1/nodes/n2?force=true'])
  })
})
