/** `--set volume.KEY` never chooses whose data a server keeps. */
import { expect, it, onTestFinished } from 'vitest'
import { newServerDefaults } from '../../src/model/server/server-defaults.ts'
import { FakeNode, refuse, runAgainst } from './fake-node.ts'

const limit = '--set volume.bytesMax=2GiB'
const home = { home: true, exclude: ['.cache'] }
const ofUsers = { ...home, per: 'principal', bytesMax: '2GiB' }
const ofTeam = { ...home, bytesMax: '2GiB' }

/** The change that the command sends. The node refuses it, so that the command ends there. */
async function sentBy(line: string, stored = {}) {
  const node = new FakeNode()
  onTestFinished(() => node.close())
  node.answers.set('GET /v1/servers/s', { body: { definition: { command: 'notes', ...stored } } })
  for (const route of ['POST /v1/servers', 'PATCH /v1/servers/s']) node.answers.set(route, refuse(409, 'conflict'))
  const { stderr } = await runAgainst(await node.open(), ['server', ...line.split(' ')])
  const request = node.seen.find(({ method }) => method !== 'GET')
  return request === undefined ? stderr : JSON.parse(request.body)
}

/** The entry that a node would store. */
async function added(flags: string) {
  const { name: _, state, ...entry } = await sentBy(`add s ${flags}`.trim() + (flags.includes('{"') ? '' : ' -- notes'))
  return { ...entry, ...newServerDefaults(entry, state, { authentication: true }).keys }
}

it.each(['', '--stateful', '--user-volumes', '--volume', '--exclusive', '--replicas 2', '-e HOME=/srv'])(
  'changes only the limit of a server that is added with "%s"',
  async (flags) => {
    const plain = await added(flags)
    expect(plain.volume.bytesMax).toBe('1GiB')
    expect(await added(`${limit} ${flags}`)).toEqual({ ...plain, volume: { ...plain.volume, bytesMax: '2GiB' } })
  },
)

it.each([
  ['--set volume={bytesMax:\t2GiB}', ofUsers],
  ['--set volume.exclude=[tmp]', { ...ofUsers, exclude: ['tmp'], bytesMax: '1GiB' }],
  ['--set volume.totalBytesMax=9GiB', { ...ofUsers, bytesMax: '1GiB', totalBytesMax: '9GiB' }],
  ['--set volume.home=false', { home: false, per: 'principal', bytesMax: '1GiB' }],
  [`${limit} --set isolation=principal`, ofUsers],
  [`${limit} --set volume.per=principal`, ofUsers],
  [`${limit} --set volume.per=server`, { ...ofTeam, per: 'server' }],
  [`${limit} --set isolation=shared`, ofTeam],
  ['--volume --set volume.home=false', { home: false, bytesMax: '1GiB' }],
  [`${limit} {"command":"notes"}`, ofUsers],
  [`${limit} {"command":"notes","volume":true}`, { bytesMax: '2GiB' }],
])('adds the right volume with %s', async (flags, volume) => {
  expect((await added(flags)).volume).toEqual(volume)
})

const separate = { isolation: 'principal', lostState: 'notify' }

it.each([
  ['a volume for each user', '', { ...separate, volume: { per: 'principal' } }, { volume: { bytesMax: '2GiB' } }],
  ["the team's volume", '', { volume: true }, { volume: { bytesMax: '2GiB' } }],
  ['a process for each user', '', { isolation: 'principal' }, { ...separate, volume: ofUsers }],
  ['no data', '', { isolation: 'shared' }, { ...separate, volume: ofUsers }],
  ['no data', '--volume', { isolation: 'shared' }, { volume: ofTeam }],
  ['no data', '--stateful', { isolation: 'shared' }, { isolation: 'principal', lostState: 'fail', volume: ofUsers }],
  ['an exclusive placement', '', { placement: { exclusive: true } }, { volume: ofTeam }],
])('updates the limit of a server with %s, with "%s"', async (_, flags, stored, patch) => {
  expect(await sentBy(`update s --yes ${limit} ${flags}`.trim(), stored)).toEqual(patch)
})

it('gives no volume to a server whose limit is removed', async () => {
  expect(await sentBy('update s --yes --set volume.bytesMax=null', { isolation: 'shared' })).toEqual({})
})

it.each([`add s --stateless ${limit} -- notes`, `update s --stateless ${limit}`])('refuses "%s"', async (line) => {
  expect(await sentBy(line)).toContain('--stateless is for a server without a volume')
})
