/**
 * The seeds are only as good as their checks. Each safety check must reject a small invented history, and accept its
 * correct twin.
 */
import { describe, expect, it } from 'vitest'
import { repositoryRoot } from '../../../scripts/lib/node-process.ts'
import { isBroken } from '../../markdown.ts'
import { allExemptions } from './exemptions.ts'
import { disturbedCalls } from './planned.ts'
import { lostWrites } from './promises.ts'
import { safetyChecks } from './safety.ts'
import { ann, bob, broken, cy, historyOf, notice, Story, type Tale } from './story.ts'

const toldTooLate =
  (error): Tale =>
  (story, isWrong) => {
    story.put(story.start())
    const next = story.start()
    if (!isWrong) story.call({ error })
    story.get(next)
    story.now += 600_000
    story.call({ error })
  }

const lostFrom =
  (store: string): Tale =>
  (story, isWrong) => {
    story.write({ store, outcome: isWrong ? 'acknowledged' : 'unknown' })
    story.history.reads.push({ store, found: [], via: 'n2', ...story.span() })
  }

const inLedger =
  (right: string[], wrong: string[]): Tale =>
  ({ history }, isWrong) => {
    for (const [tool, entry, run] of (isWrong ? wrong : right).map((line) => line.split(' ')))
      history.ledger.push({ tool, entry, run })
  }

const tales: Record<keyof typeof safetyChecks, Record<string, Tale>> = {
  'own-writes': {
    'a silent loss with a notice ten minutes later': toldTooLate(notice),
    'a silent loss with a broken connection ten minutes later': toldTooLate(broken),
    'a silent loss on the majority side of a partition, whose node stops soon after'(story, isWrong) {
      story.partition()
      if (isWrong) story.reachMajority('n1', 'n2')
      story.put(story.start('n1'))
      story.get(story.start(isWrong ? 'n1' : 'n2'))
      story.stop('n1')
    },
    'a silent loss after the kill of a node that had reached a majority'(story, isWrong) {
      story.put(story.start('n1'))
      if (isWrong) story.reachMajority('n1', 'n2')
      story.stop('n1')
      story.get(story.start('n2'))
    },
    'a notice that does not come after a node has reconnected'(story, isWrong) {
      story.partition()
      story.put(story.start('n3'))
      const process = story.start('n1')
      story.get(process)
      story.changeNetwork()
      story.reachMajority('n1', 'n3')
      if (isWrong) story.get(process)
      story.call({ error: notice })
    },
    'a notice that came with the lost write itself'(story, isWrong) {
      story.put(story.start(), { isNotice: true })
      story.get(story.start(), { isNotice: !isWrong })
    },
    "a notice to only the user's other client"(story, isWrong) {
      story.put(story.start())
      story.call({ client: { ...story.client, name: isWrong ? 1 : 0 }, error: notice })
      story.get(story.start())
    },
    'a loss within one process after a broken connection'(story, isWrong) {
      const { process } = story.put(story.start())
      story.call({ error: broken })
      story.get(process, { text: isWrong ? 'ok' : 'ok w' })
    },
    'an old answer of the same process'(story, isWrong) {
      story.get(story.put(story.start()).process, { text: isWrong ? 'ok' : 'ok w' })
    },
    "a volume that lacks another client's write, even with a notice"(story, isWrong) {
      story.client.state = 'durable'
      story.put(story.start(), { client: { ...story.client } })
      story.get(story.start(), { isNotice: true, text: isWrong ? 'ok' : 'ok w' })
    },
  },
  notice: {
    'a notice beside a parallel answer, after which the process still serves'(story, isWrong) {
      const { process } = story.put(story.start())
      const { began } = story.call({ error: notice })
      story.get(process, { began })
      story.get(isWrong ? process : story.start())
    },
    'a notice without a new process'(story, isWrong) {
      const { process } = story.put(story.start())
      story.get(isWrong ? process : story.start(), { isNotice: true })
    },
  },
  stored: {
    'a lost value': lostFrom('kv'),
    'a lost setting': lostFrom('settings'),
    'a lost run': lostFrom('runs'),
    'an uncertain write that is read and then gone'(story, isWrong) {
      story.write({ outcome: 'unknown' })
      for (const found of isWrong ? [['v'], []] : [[], ['v']])
        story.history.reads.push({ store: 'kv', found, via: 'n2', ...story.span() })
    },
    'a refused write that was applied'(story, isWrong) {
      story.write({ outcome: isWrong ? 'refused' : 'unknown' })
      story.history.reads.push({ store: 'kv', only: 'v', found: ['v'], via: 'n2', ...story.span() })
    },
  },
  'applied-once': {
    'a keyed write with two revisions': (story, isWrong) => story.write({ revisions: [7, isWrong ? 9 : 7] }),
  },
  effects: {
    'an acknowledged call without an effect': (story, isWrong) =>
      story.call({ tool: 'put', word: 'w', error: isWrong ? undefined : broken }),
    'a refused call with an effect': (story, isWrong) =>
      story.put(undefined, { error: isWrong ? { code: 'denied' } : broken }),
    'an uncertain call that ran twice'(story, isWrong) {
      story.put(undefined, { error: { code: 'outcome-unknown' } })
      if (isWrong) story.history.effects.push('w')
    },
  },
  keys: {
    'a marked tool that runs again while its first node is cut off'(story, isWrong) {
      story.server.retry = true
      story.partition()
      story.call({ tool: 'repeat', first: story.get(story.start('n1')), text: isWrong ? 'other' : 'ok' })
    },
    'a repeat with another answer': (story, isWrong) =>
      story.call({ tool: 'repeat', first: story.get(story.start()), text: isWrong ? 'other' : 'ok' }),
  },
  result: { 'a damaged result': (story, isDamaged) => story.get(story.start(), { isDamaged }) },
  leak: {
    'the mark of an earlier holder of the name': ({ history }, isWrong) =>
      history.sights.push({ mark: '~bob3~', text: isWrong ? '~bob2~1' : '~bob3~1' }),
  },
  message: {
    "a question about another user's call": ({ history }, isWrong) =>
      history.messages.push({ mark: '~bob~', text: `a question for ${isWrong ? '~ann~' : '~bob~'}` }),
  },
  unasked: {
    'an editor whose server learns that nobody can answer': ({ history }, canAnswer) =>
      history.unanswerable.push({ mark: '~bob~', canAnswer }),
  },
  dismissed: {
    'a success on a dismissed question': (story, isWrong) =>
      story.call(isWrong ? { text: 'dismissed @1' } : { error: { code: 'dismissed', message: 'dismissed @1' } }),
  },
  'shared-process': {
    'a second process of one version'(story, isWrong) {
      Object.assign(story.server, { isolation: 'shared', transport: 'stdio' })
      story.start('n1', { definition: 1 })
      story.start('n1', { definition: isWrong ? 1 : 2 })
    },
  },
  access: {
    'a request past a role': ({ history }, isWrong) =>
      history.forbidden.push({ what: 'GET /keys', status: isWrong ? 200 : 403 }),
    'a removed person on a node that has heard of the removal'(story, isWrong) {
      story.partition()
      const since = story.now
      story.reachMajority(isWrong ? 'n1' : 'n2')
      story.history.forbidden.push({ ...story.put(story.start('n1')), what: 'a write', since })
    },
  },
  rights: {
    'a queued call on a node that has heard of the revocation'(story, isWrong) {
      const { word, client } = story.put(story.start('n1'))
      story.history.dismissedAt.set(client.person.mark, story.now)
      story.reachMajority(isWrong ? 'n1' : 'n2')
      story.history.sends.push({ word, node: 'n1', at: story.now })
    },
  },
  policy: {
    'a denied write during a partition'(story, isRisky) {
      story.partition()
      story.server.policy = 'deny'
      story.put(story.start(), { isRisky })
    },
    'a write before its approval'(story, isWrong) {
      story.server.policy = 'approval'
      const { began, ended } = story.put(story.start(), { isRisky: true })
      story.history.approvedAt.set('w', isWrong ? ended + 1 : began)
    },
  },
  invitation: {
    'two keys for one link': ({ history }, isWrong) =>
      history.invitations.push({ name: 'guest', winners: isWrong ? 2 : 1, isUsed: true }),
  },
  'own-process': {
    'a process that serves two users'(story, isWrong) {
      const { process } = story.get(story.start())
      story.get(isWrong ? process : story.start(), { client: { ...story.client, person: bob } })
    },
  },
  'one-process': {
    'a return to an earlier process without a fault'(story, isWrong) {
      const { process } = story.put(story.start('n1'))
      if (!isWrong) story.partition()
      story.get(story.start('n2'))
      story.get(process)
    },
  },
  'early-start': {
    "a start while the user's last process exits"(story, isWrong) {
      story.start('n1', { owner: 'ann', closedAt: 21, exitedAt: isWrong ? 1000 : 22 })
      story.start('n1', { owner: 'ann' })
    },
  },
  room: {
    'three processes where two fit'(story, isWrong) {
      story.server.room = 'tight'
      const calls = [ann, bob, cy].map((person) => story.get(story.start(), { client: { ...story.client, person } }))
      for (const { process, client } of calls.slice(isWrong ? 0 : 1)) story.get(process, { client })
    },
  },
  exclusive: {
    'two processes of a volume while a link is relayed'(story, isWrong) {
      story.server.volume = true
      story.start('n1', { volume: 'a' })
      if (isWrong) story.pastTrouble('unrelayed', 'n1', 'n2')
      else story.trouble('unrelayed', 'n1', 'n2')
      story.start('n2', { volume: 'a' })
    },
    'two processes of a volume just after the wire between their nodes is cut'(story, isWrong) {
      story.server.volume = true
      story.start('n1', { volume: 'a' })
      story.trouble('cut', 'n1', 'n2')
      if (isWrong) story.now += 20_000
      story.start('n2', { volume: 'a' })
    },
    'two processes of a volume just after the relay between their nodes has restarted'(story, isWrong) {
      story.server.volume = true
      story.start('n1', { volume: 'a' })
      story.trouble('cut', 'n1', 'n2')
      story.now += 20_000
      story.pastTrouble('down', 'n3')
      if (isWrong) story.now += 20_000
      story.start('n2', { volume: 'a' })
    },
    'an exclusive server on both sides of a partition'(story, isWrong) {
      story.server.exclusive = true
      story.start('n1')
      if (isWrong) story.partition()
      else story.trouble('freeze', 'n1')
      story.start('n2')
    },
    'an exclusive server that stays on after its node has thawed and caught up'(story, isWrong) {
      story.server.exclusive = true
      story.start('n1')
      story.history.troubles.add({ kind: 'freeze', nodes: ['n1'], from: story.now, to: (story.now += 10) })
      if (isWrong) story.reachMajority('n1')
      story.start('n2')
    },
    'two processes of a volume after a third node has stopped'(story, isWrong) {
      story.server.volume = true
      story.start('n1', { volume: 'a' })
      story.stop('n3')
      story.reachMajority(...(isWrong ? ['n1', 'n2'] : ['n2']))
      story.start('n2', { volume: 'a' })
    },
    'two processes of a volume on nodes that are in touch'(story, isWrong) {
      story.server.volume = true
      story.start('n1', { volume: 'a' })
      if (!isWrong) story.partition()
      story.start('n2', { volume: 'a' })
    },
  },
  drained: {
    'a call on a drained node after another node has stopped'(story, isWrong) {
      story.trouble('drain', 'n1')
      story.trouble('drained', 'n1')
      story.stop('n3')
      if (isWrong) story.reachMajority('n1')
      story.get(story.start('n1'))
    },
    'a call on a drained node'(story, isWrong) {
      story.trouble('drain', 'n1')
      story.trouble('drained', 'n1')
      story.get(story.start(isWrong ? 'n1' : 'n2'))
    },
  },
  'bad-version': {
    'a bad version of a personal server that has a user, during a drain'(story, isWrong) {
      story.server.credential = 'personal'
      if (isWrong) story.get(story.start())
      story.trouble('drain', 'n1')
      story.history.badRollouts.push({ server: 'a', status: 'complete', ...story.span() })
    },
  },
  release: { 'a newer release without an update': (story, isUnwanted) => story.start('n1', { isUnwanted }) },
  'step-order': {
    'a step before the one that it depends on': inLedger(['book room', 'book seat'], ['book seat', 'book room']),
    'a rollback in the wrong order': inLedger(
      ['book room', 'book seat', 'cancel seat', 'cancel room'],
      ['book room', 'book seat', 'cancel room', 'cancel seat'],
    ),
  },
  schedule: { 'two runs for one time': inLedger(['tick noon r1', 'tick noon r1'], ['tick noon r1', 'tick noon r2']) },
}

it('has a history for every safety check', () => {
  expect(Object.keys(tales).sort()).toEqual(Object.keys(safetyChecks).sort())
})

describe.each(Object.entries(tales))('the check %s', (name, ofCheck) => {
  it.each(Object.entries(ofCheck))('rejects %s', (_, tale) => {
    expect(safetyChecks[name](historyOf(tale, true))).not.toEqual([])
    expect(safetyChecks[name](historyOf(tale, false))).toEqual([])
  })
})

it('rejects a late lost-state notification on real nodes too, whose answers name no process', () => {
  const lost = (isWrong: boolean) =>
    lostWrites(historyOf(toldTooLate(notice), isWrong).calls.map((call) => Object.assign(call, { process: undefined })))
  expect([lost(true).length, lost(false).length]).toEqual([1, 0])
})

it.each([
  [{ ms: 4000 }, /waited 4000 ms/],
  [{ error: broken }, /failed with connection-lost/],
])('rejects a call with %o during a planned change', (fields, problem) => {
  const story = new Story()
  story.server.start = 'slow'
  story.put(story.start())
  story.trouble('update', 'a')
  story.get(story.start(), fields)
  expect(disturbedCalls(story.history, 0)).toEqual([expect.stringMatching(problem)])
})

describe('an exemption', () => {
  it('refers to a section of the manual', () => {
    const unfounded = allExemptions.filter(([, { statedIn }]) => {
      const [page, anchor] = statedIn.split('#')
      return isBroken(repositoryRoot, { file: `docs/${page}`, anchor })
    })
    expect(unfounded.map(([name]) => name)).toEqual([])
  })

  it('is counted when it excuses something', () => {
    const history = historyOf(toldTooLate(broken), false)
    safetyChecks['own-writes'](history)
    expect([...history.exemptionsUsed]).toEqual([['no-notice', 1]])
  })
})
