/**
 * An exemption must be no wider than its sentence. Each history here lies just outside one, and its twin just inside.
 */
import { describe, expect, it } from 'vitest'
import { idleMs } from '../options.ts'
import { isExempt } from './exemptions.ts'
import { disturbedCalls } from './planned.ts'
import { safetyChecks } from './safety.ts'
import { broken, historyOf, notice, Story, type Tale } from './story.ts'

const checks = { ...safetyChecks, planned: (history) => disturbedCalls(history, 0) }

const effectDespite =
  (code: string): Tale =>
  (story, isWrong) =>
    story.put(undefined, { error: isWrong ? { code } : broken })

function healPartition(story: Story, { isKnown }: { isKnown: boolean }): void {
  story.pastTrouble('cut', 'n1', 'n2', 'n3')
  story.changeNetwork()
  if (isKnown) story.reachMajority('n1', 'n2', 'n3')
}

/** The wrong history differs by `other` in the attempt that takes the unwanted release. */
const installAfterFault =
  (other: object): Tale =>
  (story, isWrong) => {
    const attempt = { server: 'a', request: 'first' }
    story.trouble('update', 'a', 'b')
    story.history.installs.push({ ...attempt, isUnwanted: false, at: story.now })
    story.pastTrouble('down', 'n1')
    story.history.installs.push({ ...attempt, isUnwanted: true, at: story.now, ...(isWrong && other) })
    story.start('n2', { isUnwanted: true })
  }

const launchedAfter =
  (status: string): Tale =>
  (story, isWrong) => {
    story.get(story.start())
    story.history.badRollouts.push({ server: 'a', status, ...story.span() })
    if (isWrong) story.reachMajority('n1')
    story.start('n1', { version: 'bad', startedAt: undefined })
  }

const tales: Partial<Record<keyof typeof checks, Record<string, Tale>>> = {
  effects: {
    'an effect behind an internal error': effectDespite('internal'),
    "an effect behind a tool's error": effectDespite('tool-error'),
  },
  keys: {
    'a repeat that gets no answer on a healthy cluster'(story, isWrong) {
      const first = story.put(story.start())
      if (!isWrong) story.partition()
      story.call({ tool: 'repeat', first, error: { code: 'outcome-unknown' } })
    },
    'a repeat that is refused as another call during a partition'(story, isWrong) {
      story.partition()
      const first = story.put(story.start())
      story.call({ tool: 'repeat', first, error: { code: isWrong ? 'bad-request' : 'no-leader' } })
    },
  },
  'own-writes': {
    'a silent change between two processes whose nodes have heard from each other'(story, isKnown) {
      const other = story.start('n2')
      story.put(story.start('n1'))
      story.reachMajority('n1', 'n2')
      healPartition(story, { isKnown })
      story.get(other)
    },
    'a read on the other side of a partition, without a return to the first process'(story, isWrong) {
      const { process } = story.put(story.start('n1'))
      story.partition()
      const other = story.get(story.start('n2')).process
      healPartition(story, { isKnown: true })
      story.get(isWrong ? other : process, { text: 'w' })
    },
  },
  notice: {
    'a repeated notice without a fault'(story, isWrong) {
      story.put(story.start())
      if (!isWrong) story.partition()
      const { process } = story.get(story.start(), { isNotice: true })
      story.get(process, { isNotice: true })
    },
    'repeats that persist after the nodes have heard from each other'(story, isWrong) {
      story.put(story.start())
      healPartition(story, { isKnown: true })
      const process = story.start()
      for (const isNotice of [true, true, isWrong]) story.get(process, { isNotice })
    },
    'a false notice after the nodes have heard from each other'(story, isKnown) {
      healPartition(story, { isKnown })
      story.get(story.put(story.start()).process, { isNotice: true })
    },
    'a notice that the client has read before its call'(story, isWrong) {
      const { process, began } = story.get(story.start(), { isNotice: true })
      story.get(process, { isNotice: true, ...(!isWrong && { began }) })
    },
  },
  'one-process': {
    'two processes after their nodes have heard from each other'(story, isKnown) {
      healPartition(story, { isKnown })
      const { process } = story.put(story.start('n1'))
      story.get(story.start('n2'))
      story.get(process)
    },
    'two processes on one node during a partition'(story, isWrong) {
      story.partition()
      const { process } = story.put(story.start('n1'))
      story.get(story.start(isWrong ? 'n1' : 'n2'))
      story.get(process)
    },
  },
  policy: {
    'a write during a reload that both policies forbid'(story, isWrong) {
      story.server.policy = isWrong ? 'approval' : 'none'
      story.trouble('policy')
      story.put(story.start(), { isRisky: true })
    },
    'a write under the previous policy after a reload'(story, isWrong) {
      if (isWrong) story.pastTrouble('policy')
      else story.trouble('policy')
      story.put(story.start(), { isRisky: true })
    },
  },
  'bad-version': {
    'a bad version that stays although it is reported as rolled back': launchedAfter('rolled-back'),
    'a bad version that gets no rollout': launchedAfter('none'),
    "an untried personal version while another node than the user's is down"(story, isWrong) {
      const node = isWrong ? 'n3' : 'n1'
      story.server.credential = 'personal'
      story.get(story.start('n1'))
      story.stop(node)
      story.trouble('down', node)
      story.history.badRollouts.push({ server: 'a', status: 'complete', ...story.span() })
    },
  },
  release: {
    "a newer release after a fault in another server's install": installAfterFault({ server: 'b' }),
    'a newer release from an install that nobody has asked for': installAfterFault({ request: 'second' }),
  },
  planned: {
    'a denial without a policy'(story, isWrong) {
      story.server.policy = isWrong ? 'none' : 'deny'
      story.call({ tool: 'put', isRisky: true, error: { code: 'denied' } })
    },
    'a loss of state in the update of another server'(story, isWrong) {
      story.trouble('update', isWrong ? 'b' : 'a')
      story.call({ error: notice })
    },
    'a loss of state before the process could fall asleep'(story, isWrong) {
      story.server.sleep = true
      story.put(story.start())
      if (!isWrong) story.now += idleMs
      story.call({ error: notice })
    },
    'a dismissed question of a server that never asks'(story, isWrong) {
      story.server.questions = isWrong || 'asks'
      story.call({ error: { code: 'dismissed', message: 'dismissed @1' } })
    },
    'a repeat that fails in another way than its first call'(story, isWrong) {
      story.trouble('drain', 'n1')
      const first = story.call({ error: { code: 'approval-pending' } })
      story.call({ tool: 'repeat', first, error: isWrong ? broken : first.error })
    },
  },
}

describe.each(Object.entries(tales))('the check %s', (name, ofCheck) => {
  it.each(Object.entries(ofCheck))('rejects %s', (_, tale) => {
    expect(checks[name](historyOf(tale, true))).not.toEqual([])
    expect(checks[name](historyOf(tale, false))).toEqual([])
  })
})

describe('after the faults', () => {
  it('a server and its steps may wait only if a machine has lacked its program', () => {
    const story = new Story()
    story.server.start = 'one-machine'
    const verdicts = () => [
      isExempt(story.history, 'unservedServer', { server: 'a' }),
      isExempt(story.history, 'openRun', { status: 'running', steps: [{ tool: 'a__put', status: 'running' }] }),
    ]
    story.start('n1')
    expect(verdicts()).toEqual([false, false])
    story.start('n2', { startedAt: undefined })
    expect(verdicts()).toEqual([true, true])
  })

  it('a client of a server with tight capacity may go without a read only if it is evicted', () => {
    const { server, history } = new Story()
    server.room = 'tight'
    const mayStay = (call: object) => isExempt(history, 'unservedClient', { server: 'a', calls: [call] })
    expect([mayStay({ tool: 'put' }), mayStay({ error: notice })]).toEqual([false, true])
  })

  it.each([
    ['paused', 'a__put', true],
    ['running', 'a__put', false],
    ['paused', 'ledger__book', false],
  ])('a %s run whose call of %s has an unknown outcome may stay: %s', (status, tool, mayStay) => {
    expect(isExempt(new Story().history, 'openRun', { status, steps: [{ tool, status: 'unknown' }] })).toBe(mayStay)
  })
})
