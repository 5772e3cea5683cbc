import { Readable } from 'node:stream'
import { ReadStream } from 'node:tty'
import { expect, it, onTestFinished } from 'vitest'
import { FakeNode, runAgainst } from './fake-node.ts'

const id = '01b8dac5-b4d5-7eb9-b0c8-0b4528d2ee38'
const items = ['unknown', 'succeeded', 'unknown'].map((status, index) => ({ key: `pay[${index}]`, status }))
const steps = { ask: { key: 'ask', kind: 'approval', status: 'waiting' }, pay: { kind: 'tool', items } }
const run = { id, workflow: 'w', status: 'paused', createdAt: 0, updatedAt: 0, steps }

/** Without `typed`, there is no terminal. */
async function decide(verb: string, rest: string[], typed?: string) {
  const node = new FakeNode()
  onTestFinished(() => node.close())
  node.answers.set(`GET /v1/runs/${id}`, { body: run })
  node.answers.set(`POST /v1/runs/${id}/${verb}`, { body: { ...run, warnings: ['from the node'] } })
  const stdin = new Proxy(Readable.from([`${typed}\n`]), { getPrototypeOf: () => ReadStream.prototype })
  const { stderr } = await runAgainst(await node.open(), ['run', verb, id, ...rest], {
    stdin,
    isTTY: typed !== undefined,
  })
  return { stderr, sent: node.seen.flatMap(({ method, body }) => (method === 'POST' ? JSON.parse(body) : [])) }
}

it('leaves the data of an approval to the node, also on a terminal', async () => {
  expect(await decide('approve', [], '')).toEqual({ sent: [{}], stderr: expect.stringContaining('from the node') })
})

it.each([
  ['n', [], 0, /pay\[0\]\D+2\].*never have been sent/],
  ['y', [], 1, /Resolve them all/],
  ['n', ['--yes'], 1, /from the node/],
  [undefined, [], 1, /from the node/],
])('resolves all items after the answer %j with %j', async (typed, flags, count, text) => {
  const { sent, stderr } = await decide('resolve', ['pay', '--all', '--outcome', 'succeeded', ...flags], typed)
  expect([sent.length, stderr]).toEqual([count, expect.stringMatching(text)])
})
