import { parseXml } from '@rgrove/parse-xml'
import { describe, expect, it } from 'vitest'
import { leaderPeriods, resultsByNode } from '../../../scripts/partition/node-results.ts'
import { drawPicture } from '../../../scripts/partition/picture.ts'
import { printSummary, summarize } from '../../../scripts/partition/summary.ts'
import type { Run, TimelineEntry } from '../../../scripts/partition/types.ts'
import { call, ended, madeRun, put, refused } from './made-run.ts'

const second = 1_000_000
const failed = [{ check: 'expectations', isOk: false, detail: '' }]

function sees(seenBy: string, leader: string | null, term: number, seconds: number): TimelineEntry {
  return { kind: 'leader', seenBy, leader, term, atUs: seconds * second }
}

const run = madeRun({
  timeline: [
    sees('n1', 'n1', 2, 0),
    { kind: 'faults', isWhole: false, conditions: { n1: 'cut off from n2, n3' }, atUs: 2 * second },
    sees('n2', 'n2', 3, 3),
    sees('n1', null, 2, 4),
    { kind: 'faults', isWhole: true, conditions: {}, atUs: 6 * second },
  ],
  history: [
    put('in flight at the cut', [1990, 2010]),
    put('timed out', [1995, null], { endedUs: 3.5 * second }),
    refused(put('retried', [4000, 4010])),
    put('retried', [4100, 4110], { node: 'n2', attempt: 2 }),
    refused(put('conflict', [4200, 4210], { node: 'n2' }), '412 revision-mismatch'),
    call('local', [5000, 5010]),
    put('waited for the healing', [5900, 7000]),
  ],
})

describe("a node's row", () => {
  it('counts each attempt where it arrived, and no success from before or after a fault as during it', () => {
    expect(resultsByNode(run)['n1']?.total['kv-put']).toEqual({ served: 2, refused: 1, unknown: 1 })
    const lines = printSummary(run, summarize(run, []))
      .replaceAll(' / ', '/')
      .replaceAll(/ +/g, ' ')
      .replaceAll('/ ', '/')
    expect(lines).toContain('during 4.00 s of faults')
    expect(lines).toContain(
      'n1 0/1/1 0/0/0 1/0/0 leader in term 2; cut off from n2, n3\nn2 2/0/0 0/0/0 0/0/0 leader in term 3',
    )
  })

  it('keeps separate faults apart, and says if a condition held for only part of one', () => {
    const later: TimelineEntry[] = [
      { kind: 'faults', isWhole: false, conditions: { n3: 'down' }, atUs: 6.5 * second },
      { kind: 'faults', isWhole: false, conditions: { n3: 'starting' }, atUs: 6.8 * second },
    ]
    const twice = { ...run, timeline: [...run.timeline, ...later], history: [...run.history, put('b', [6600, 6610])] }
    const [, first, next] = printSummary(twice, summarize(twice, [])).split('Requests served')
    expect(first).toMatch(/^n1 +0 .*cut off from n2, n3$/m)
    expect(next).toMatch(/^n1 +1 [ /0]*$/m)
    expect(next).toMatch(/^n3 .*down for 0.30 s; starting for 0.20 s$/m)
  })

  it('shows it as leader only by its own report, and only while it runs', () => {
    const signal = (what: 'paused' | 'resumed', seconds: number): TimelineEntry => ({
      kind: 'process',
      node: 'n1',
      what,
      how: null,
      isExpected: true,
      atUs: seconds * second,
    })
    const timeline = [
      sees('n1', 'n1', 2, 0),
      signal('paused', 1),
      signal('resumed', 2),
      ended('n1', 3000, true),
      sees('n2', 'n1', 2, 4),
    ]
    const periods = leaderPeriods({ ...run, timeline }, 'n1')
    expect(periods.map(({ fromUs, toUs }) => `${fromUs / second}-${toUs / second}`)).toEqual(['0-1', '2-3'])
  })
})

describe('the picture', () => {
  it('draws each request once, on its side of the fault', () => {
    const svg = drawPicture(run, summarize(run, []))
    const [, left = 0, width = 0] = /<rect x="(\d+)" width="(\d+)"[^>]*dasharray/.exec(svg)?.map(Number) ?? []
    const lane = /<g id="n1-kv-put".*?<\/g>/s.exec(svg)?.[0] ?? ''
    const cells = Array.from(
      lane.matchAll(/<rect x="(\d+)" width="(\d+)"[^>]*><title>([^<]*)/g),
      ([, x, size, count]) => {
        if (Number(x) + Number(size) <= left) return `${count} before`
        return `${count} ${Number(x) >= left + width ? 'after' : 'during'}`
      },
    )
    expect(cells).toEqual(['1 served before', '1 unknown during', '1 refused during', '1 served after'])
  })

  it("keeps a scenario's text as text, and shows a failure", () => {
    const odd = { ...run, scenario: 'a&b', about: '<script>"x"</script>\u0001' }
    const shown = parseXml(drawPicture(odd, summarize(odd, failed))).text
    expect(shown).toContain('<script>"x"</script>')
    expect(shown).toContain('FAILED: expectations')
    expect(shown).not.toContain('passed')
  })
})

describe('a failed run', () => {
  const printed = (machine: Partial<Run['machine']>): string => {
    const loaded = { ...run, machine: { ...run.machine, loadAverage: 19, ...machine } }
    return printSummary(loaded, summarize(loaded, failed))
  }

  it('names who was starved, and still fails', () => {
    expect(printed({ cpuWait: { script: 0.9, n1: 0.1, n2: 0.7 } })).toMatch(/this script 90%, n2 70%\..*made FAILED/s)
    expect(printed({ stallMs: 1200 })).toContain('stalled for up to 1.2 s')
  })

  it('does not blame a load that did not reach its processes', () => {
    expect(printed({ stallMs: 40, cpuWait: { script: 0.1, n1: 0.2 } })).not.toContain('starved')
  })
})
