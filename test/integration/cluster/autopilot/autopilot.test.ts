import { describe, expect, it } from 'vitest'
import { played, textOf } from './lab.ts'

type Row = readonly [sentence: string, phases: readonly string[], does: string]

const dayLong = 24 * 3600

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
    ['stays for deadVoterMs', ['59 s: 1 2 3:dead | 4'], 'not-long-dead 3'],
    ['then has a learner promoted in its place', ['60 s: 1 2 3:dead | 4'], 'promote 4'],
    ['is demoted once the learner votes', ['60 s: 1 2 3:dead | 4', '0 s: 1 2 3:dead 4'], 'demote 3'],
    ['includes one that has left', ['60 s: 1 2 3:left | 4'], 'promote 4'],
    ['includes one that gossip never heard of', ['60 s: 1 2 3:unknown | 4'], 'promote 4'],
    ['excludes one that Raft hears', ['99 s: 1 2 3:gone | 4'], 'enough-voters'],
    ['excludes one that gossip hears', ['99 s: 1 2 3:silent | 4'], 'enough-voters'],
    [
      'restarts its timer if it was alive in between',
      ['50 s: 1 2 3:dead | 4', '0 s: 1 2 3:suspect | 4', '50 s: 1 2 3:dead | 4'],
      'not-long-dead 3',
    ],
    ['is not replaced if it was drained, because it is expected back', ['99 s: 1 2 3:down | 4'], 'awaited 3'],
    ['of five is not demoted when it was drained', ['99 s: 1 2 3 4 5:down'], 'awaited 5'],
    ['is replaced once the drain is cancelled', ['60 s: 1 2 3:down | 4', '0 s: 1 2 3:dead | 4'], 'promote 4'],
    ['of three is not announced as replaced without a learner', ['9 s: 1 2 3:dead'], 'too-few-left 3'],
    ['of three is not demoted without a learner', ['99 s: 1 2 3:dead'], 'too-few-left 3'],
    [
      'of three is not demoted while the learner is not ready',
      ['99 s: 1 2 3:dead | 4:behind'],
      'not-sound 4, too-few-left 3',
    ],
    ['of four is demoted', ['60 s: 1 2 3 4:dead'], 'demote 4'],
    ['of five is demoted', ['60 s: 1 2 3 4 5:dead'], 'demote 5'],
    ['of five is replaced if there is a learner', ['60 s: 1 2 3 4 5:dead | 6'], 'promote 6'],
    [
      'is demoted before a second one is replaced',
      ['60 s: 1 2 3 4:dead 5:dead | 6 7', '0 s: 1 2 3 4:dead 5:dead 6 | 7'],
      'demote 4',
    ],
    [
      'is demoted before one that died more recently',
      ['30 s: 1 2 3 4:dead 5', '30 s: 1 2 3:dead 4:dead 5'],
      'demote 4',
    ],
    ['that was told to leave is still demoted', ['2 s: 1 2 3 4:leave', '60 s: 1 2 3 4:dead'], 'demote 4'],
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
      'not-long-dead 3',
    ],
    [
      'after a gap in its observations',
      ['30 s: 1 2 3:dead | 4', '31 s: blind', '0 s: 1 2 3:dead | 4'],
      'not-long-dead 3',
    ],
    ['about a dead learner for more than a day', [`${dayLong + 5} s: 1 2 3 | 4:dead`], 'enough-voters'],
  ],

  'a demoted member that returns': [
    ['votes again if the voters are even', ['9 s: 1 2 3 4 | 5:dead', '2 s: 1 2 3 4 | 5'], 'promote 5'],
    ['stays a learner if another has its vote', ['9 s: 1 2 4 | 3:dead', '9 s: 1 2 4 | 3'], 'enough-voters'],
  ],

  'with their links, autopilot promotes': [
    ['no two laptops beside one voter', ['9 s: 1 | 2:laptop 3:laptop'], 'no-gain'],
    ['a laptop and a server, which reach each other', ['2 s: 1 | 2:laptop 3:laptop 4'], 'promote 4'],
    ['two servers before any laptop', ['2 s: 1 2 3 | 4:laptop 5:laptop 6 7'], 'promote 6'],
    ['two laptops beside three voters, which any of those can lead', ['2 s: 1 2 3 | 4:laptop 5:laptop'], 'promote 4'],
    ['the second of a pair that has begun', ['2 s: 1 2:laptop | 3:laptop'], 'promote 3'],
    ['a laptop in place of a dead voter', ['60 s: 1 2:laptop 3:dead | 4:laptop'], 'promote 4'],
    ['no replacement that lowers the tolerance', ['9 s: 1 2:laptop 3:novote | 4:laptop'], 'no-gain, vote-needed 3'],
    ['nobody who has not tried them', ['9 s: 1 | 2 3:untried'], 'links-untried 3'],
    ['two others meanwhile', ['9 s: 1 | 2:untried 3 4'], 'promote 3'],
  ],

  'a node with node.voter: false': [
    ['is not promoted', ['9 s: 1 2 | 3:novote'], 'enough-voters'],
    ['is no half of a pair', ['9 s: 1 | 2 3:novote'], 'enough-voters'],
    ['is skipped for another learner', ['2 s: 1 2 | 3:novote 4'], 'promote 4'],
    ['does not replace a dead voter', ['99 s: 1 2 3:dead | 4:novote'], 'too-few-left 3'],
    ['is replaced first if it votes', ['2 s: 1 2 3:novote | 4'], 'promote 4'],
    ['then gives up its vote', ['2 s: 1 2 3:novote 4'], 'demote 3'],
    ['gives up its vote as one of five', ['2 s: 1 2 3 4 5:novote'], 'demote 5'],
    ['gives up its vote as the leader', ['2 s: 1:novote 2 3 4'], 'demote 1'],
    ['gives up its vote if one voter stays', ['2 s: 1 2:novote 3:novote'], 'demote 2'],
    ['keeps its vote if two voters would be left', ['9 s: 1 2 3:novote'], 'vote-needed 3'],
    ['keeps its vote if no other node may have it', ['9 s: 1:novote 2:novote'], 'vote-needed 1, vote-needed 2'],
    ['keeps its vote while another voter is down', ['9 s: 1 2 3 4:dead 5:novote'], 'not-long-dead 4, vote-needed 5'],
  ],
}

describe.each(Object.entries(rules))('%s', (_, rows) => {
  it.each(rows)('%s', (_sentence, phases, does) => {
    expect(textOf(played(phases))).toBe(does)
  })
})

describe('autopilot', () => {
  it.each([
    ['keeps a learner that is down', ['999 s: 1 2 3 | 4:dead'], 'enough-voters'],
    ['removes it after removeAfterMs', ['1000 s: 1 2 3 | 4:dead'], 'remove 4'],
    ['counts that time across an election', ['900 s: 1 2 3 | 4:dead', '100 s: 1 2 3 | 4:dead; term 2'], 'remove 4'],
    [
      'counts it anew after a return',
      ['900 s: 1 2 3 | 4:dead', '0 s: 1 2 3 | 4', '900 s: 1 2 3 | 4:dead'],
      'enough-voters',
    ],
    ['never removes a drained learner', ['1000 s: 1 2 3 | 4:down'], 'enough-voters'],
    ['never removes one of three voters', ['1000 s: 1 2 3:dead'], 'too-few-left 3'],
    [
      'lets a learner boot after the whole cluster was off',
      ['9 s: 1 2 3 | 4:dead', '5000 s: blind', '9 s: 1 2 3 | 4:dead'],
      'enough-voters',
    ],
  ])('%s', (_, phases, does) => {
    expect(textOf(played(phases, { removeAfterMs: 1_000_000 }))).toBe(does)
  })

  it('names candidates before they are stable, and only while it needs a voter', () => {
    expect(played(['0 s: 1 | 2 3 4:novote 5:dead']).candidates).toEqual(['2', '3'])
    expect(played(['9 s: 1 2 3 | 4']).candidates).toEqual([])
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
    expect(later?.map(({ why }) => why)).toEqual(['3 is dead: it will lose its vote after 60 s'])
  })
})
