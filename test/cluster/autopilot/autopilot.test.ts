import { describe, expect, it } from 'vitest'
import { deadLearnerMs } from '../../../src/cluster/autopilot/limits.ts'
import { played, textOf } from './lab.ts'

type Row = readonly [sentence: string, phases: readonly string[], does: string]

const dayLong = deadLearnerMs / 1000

const rules: Readonly<Record<string, readonly Row[]>> = {
  'autopilot promotes': [
    ['nobody when three or four nodes already have enough voters', ['9 s: 1 2 3 | 4'], 'enough-voters'],
    ['the first of two learners that take three voters to five', ['2 s: 1 2 3 | 4 5'], 'promote 4'],
    ['the second learner immediately, with four voters', ['2 s: 1 2 3 | 4 5', '0 s: 1 2 3 4 | 5'], 'promote 5'],
    ['nobody beyond maxVoters', ['9 s: 1 2 3 4 5 | 6 7'], 'enough-voters'],
    ['both learners of a single voter', ['2 s: 1 | 2 3'], 'promote 2'],
    ['not the only learner of a single voter', ['9 s: 1 | 2'], 'enough-voters'],
    ['a third voter when there are two', ['2 s: 1 2 | 3'], 'promote 3'],
    ['a replacement for a voter that leaves', ['2 s: 1 2 3:leave | 4'], 'promote 4'],
    ['no replacement for a voter that is only drained', ['9 s: 1 2 3:drain | 4'], 'enough-voters'],
  ],

  'autopilot does not promote a learner': [
    ['until it has been healthy for stabilizationMs', ['1 s: 1 2 | 3'], 'not-steady 3'],
    ['that was unhealthy in between', ['1 s: 1 2 | 3', '0 s: 1 2 | 3:suspect', '1 s: 1 2 | 3'], 'not-steady 3'],
    ['that would make the number of voters even', ['9 s: 1 2 3 | 4 5:behind'], 'not-sound 5, alone 4'],
    ['that is suspect in gossip', ['9 s: 1 2 | 3:suspect'], 'not-sound 3'],
    ['that is dead in gossip, though Raft hears it', ['9 s: 1 2 | 3:gone'], 'not-sound 3'],
    ['that Raft does not hear, though gossip does', ['9 s: 1 2 | 3:silent'], 'not-sound 3'],
    ['that is receiving a snapshot', ['9 s: 1 2 | 3:snapshot'], 'not-sound 3'],
    ['that is being probed', ['9 s: 1 2 | 3:probe'], 'not-sound 3'],
    ['that is more than 1000 entries behind', ['9 s: 1 2 | 3:behind'], 'not-sound 3'],
    ['that is recovering', ['9 s: 1 2 | 3:recovering'], 'not-sound 3'],
    ['whose disk is full', ['9 s: 1 2 | 3:full'], 'not-sound 3'],
    ['that is draining', ['9 s: 1 2 | 3:drain'], 'not-sound 3'],
    ['that is leaving, and does not count on it', ['9 s: 1 2 | 3:leave'], 'enough-voters'],
    ['that is dead, and does not count on it', ['9 s: 1 2 | 3:dead'], 'enough-voters'],
  ],

  'a dead voter': [
    ['stays for deadVoterMs', ['59 s: 1 2 3:dead | 4'], 'enough-voters, not-long-dead 3'],
    ['then has a learner promoted in its place', ['60 s: 1 2 3:dead | 4'], 'promote 4'],
    ['is removed once the learner votes', ['60 s: 1 2 3:dead | 4', '0 s: 1 2 3:dead 4'], 'remove 3'],
    ['includes one that has left', ['60 s: 1 2 3:left | 4'], 'promote 4'],
    ['includes one that gossip never heard of', ['60 s: 1 2 3:unknown | 4'], 'promote 4'],
    ['excludes one that Raft hears', ['99 s: 1 2 3:gone | 4'], 'enough-voters'],
    ['excludes one that gossip hears', ['99 s: 1 2 3:silent | 4'], 'enough-voters'],
    [
      'restarts its timer if it was alive in between',
      ['50 s: 1 2 3:dead | 4', '0 s: 1 2 3:suspect | 4', '50 s: 1 2 3:dead | 4'],
      'enough-voters, not-long-dead 3',
    ],
    [
      'is not replaced if it was drained, because it is expected back',
      ['99 s: 1 2 3:down | 4'],
      'enough-voters, awaited 3',
    ],
    ['of five is not removed when it was drained', ['99 s: 1 2 3 4 5:down'], 'awaited 5'],
    ['is replaced once the drain is cancelled', ['60 s: 1 2 3:down | 4', '0 s: 1 2 3:dead | 4'], 'promote 4'],
    ['of three is not announced as replaced without a learner', ['9 s: 1 2 3:dead'], 'too-few-left 3'],
    ['of three is not removed without a learner', ['99 s: 1 2 3:dead'], 'too-few-left 3'],
    [
      'of three is not removed while the learner is not ready',
      ['99 s: 1 2 3:dead | 4:behind'],
      'not-sound 4, too-few-left 3',
    ],
    ['of four is removed', ['60 s: 1 2 3 4:dead'], 'remove 4'],
    ['of five is removed', ['60 s: 1 2 3 4 5:dead'], 'remove 5'],
    ['of five is replaced if there is a learner', ['60 s: 1 2 3 4 5:dead | 6'], 'promote 6'],
    [
      'is removed before a second one is replaced',
      ['60 s: 1 2 3 4:dead 5:dead | 6 7', '0 s: 1 2 3 4:dead 5:dead 6 | 7'],
      'remove 4',
    ],
    [
      'is removed before one that died more recently',
      ['30 s: 1 2 3 4:dead 5', '30 s: 1 2 3:dead 4:dead 5'],
      'remove 4',
    ],
    ['that was told to leave is still removed', ['2 s: 1 2 3 4:leave', '60 s: 1 2 3 4:dead'], 'remove 4'],
  ],

  'autopilot does nothing': [
    ['while a majority of the voters is unhealthy', ['99 s: 1 2:suspect 3:dead 4:suspect 5'], 'no-sure-majority 3'],
    [
      'while one resulting voter is draining and another is dead',
      ['99 s: 1 2:drain 3:dead | 4'],
      'no-sure-majority 4, too-few-left 3',
    ],
    [
      'while one resulting voter is recovering and another is dead',
      ['99 s: 1 2:recovering 3:dead | 4'],
      'no-sure-majority 4, too-few-left 3',
    ],
    ['while a change is in progress', ['99 s: 1 2 3:dead | 4; changing'], 'changing'],
    ['while its own node is draining', ['99 s: 1:drain 2 3:dead | 4'], 'not-fit 1'],
    ['while its own node is recovering', ['99 s: 1:recovering 2 3:dead | 4'], 'not-fit 1'],
    [
      'in a new term, until it has observed for long enough',
      ['99 s: 1 2 3:dead | 4', '59 s: 1 2 3:dead | 4; term 2'],
      'enough-voters, not-long-dead 3',
    ],
    [
      'after a gap in its observations',
      ['30 s: 1 2 3:dead | 4', '31 s: blind', '0 s: 1 2 3:dead | 4'],
      'enough-voters, not-long-dead 3',
    ],
    ['about a dead learner for a day', [`${dayLong - 1} s: 1 2 3 | 4:dead`], 'enough-voters'],
  ],
}

describe.each(Object.entries(rules))('%s', (_, rows) => {
  it.each(rows)('%s', (_sentence, phases, does) => {
    expect(textOf(played(phases))).toBe(does)
  })
})

describe('autopilot', () => {
  it('removes a learner that has been dead for a day, unless it was drained', () => {
    expect(textOf(played([`${dayLong} s: 1 2 3 | 4:dead`]))).toBe('remove 4')
    expect(textOf(played([`${dayLong} s: 1 2 3 | 4:down`]))).toBe('enough-voters')
  })

  it.each([
    ['1', 1],
    ['1 | 2', 1],
    ['1 2', 1],
    ['1 2 3 | 4', 3],
    ['1 2 3 | 4 5', 5],
    ['1 2 3 | 4 5:dead', 3],
    ['1 2 3 | 4 5:leave', 3],
    ['1 2 3 | 4 5:drain', 5],
    ['1 2 3 4 5 | 6 7 8', 5],
    ['1 2 3:dead', 3],
    ['1 2 3:dead 4:dead', 3],
    ['1 2 3:leave', 3],
    ['1 2 3:down | 4 5', 5],
    ['1 2 3 4 5 6 7', 7],
  ])('with %s targets %i voters', (cluster, target) => {
    expect(played([`0 s: ${cluster}`]).voterTarget).toBe(target)
  })

  it('targets an odd number of voters when maxVoters is even', () => {
    expect(played(['0 s: 1 2 3 | 4 5'], { votersMax: 4 }).voterTarget).toBe(3)
  })

  it.each([
    ['1 2 3', 1],
    ['1 2 3 4', 1],
    ['1 2 3 4 5', 2],
    ['1 2 3 4:suspect 5:dead', 0],
    ['1 2 3:dead | 4', 0],
    ['1 2:dead 3:dead', 0],
  ])('gives %s a failure tolerance of %i', (cluster, tolerance) => {
    expect(played([`0 s: ${cluster}`]).failureTolerance).toBe(tolerance)
  })

  it('explains its decisions in stable sentences', () => {
    expect(played(['60 s: 1 2 3:dead | 4']).decision?.why).toBe('it replaces 3')
    const [earlier, later] = ['3 s: 1 2 3:dead 4 5', '9 s: 1 2 3:dead 4 5'].map((phase) => played([phase]).holds)
    expect(earlier).toEqual(later)
    expect(later?.map(({ why }) => why)).toEqual(['3 is dead: it will be replaced or removed after 60 s'])
  })
})
