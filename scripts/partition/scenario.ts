/**
 * The language of scenarios: a comment that describes the scenario, then one directive per line. Errors name the line.
 * docs/internals/partition-scenarios.md describes the directives.
 */
import { Line, ScenarioError } from './scenario-line.ts'
import type { Expectation } from './types.ts'

export type NodeName = string

/** From every node of `from` to every node of `to`, and back if `isBothWays` is set. */
export type Ways = {
  readonly from: readonly NodeName[]
  readonly to: readonly NodeName[]
  readonly isBothWays: boolean
}

export type Action =
  | { readonly verb: 'isolate'; readonly node: NodeName }
  | { readonly verb: 'split'; readonly sides: readonly (readonly NodeName[])[] }
  | { readonly verb: 'cut'; readonly ways: Ways }
  | { readonly verb: 'bridge'; readonly node: NodeName }
  | { readonly verb: 'ring' }
  | { readonly verb: 'flap'; readonly ways: Ways; readonly everyMs: number; readonly forMs: number }
  | { readonly verb: 'delay'; readonly ways: Ways; readonly delayMs: number; readonly jitterMs: number }
  | { readonly verb: 'loss'; readonly ways: Ways; readonly loss: number }
  | { readonly verb: 'bandwidth'; readonly ways: Ways; readonly bytesPerSecond: number }
  | {
      readonly verb: 'pause' | 'kill' | 'stop' | 'join' | 'leave' | 'drain' | 'replace' | 'copy' | 'swap'
      readonly node: NodeName
    }
  /** Null: all that were paused, killed or drained. */
  | { readonly verb: 'resume' | 'restart' | 'undrain'; readonly node: NodeName | null }
  | { readonly verb: 'heal' }
  /** Waits for the steps in progress. */
  | { readonly verb: 'wait' }
  /** Runs a random step at each interval, drawn from the run's seed. */
  | { readonly verb: 'storm'; readonly everyMs: number; readonly forMs: number }

export type Step = { readonly line: number; readonly atMs: number; readonly text: string; readonly action: Action }

export type Scenario = {
  readonly about: string
  readonly nodes: number
  readonly replicas?: number | undefined
  readonly approvals?: number | undefined
  readonly hasRelays?: boolean | undefined
  /** In the order in which they run. */
  readonly steps: readonly Step[]
  /** Ids of the nodes that join. */
  readonly joining: readonly string[]
  readonly endMs: number
  readonly expectations: readonly Expectation[]
  /** Name of a weakening or of a mutant. */
  readonly failsWith: string | null
}

export const nodesMin = 3
export const nodesMax = 7
const endMsMax = 10 * 60_000
const directives = 'nodes, at, end, expect, fails, replicas, approvals, relays'

export function parseScenario(text: string): Scenario {
  const about: string[] = []
  const steps: Step[] = []
  const expectations: Expectation[] = []
  let nodes: number | null = null
  let replicas: number | null = null
  let approvals: number | null = null
  let hasRelays: boolean | null = null
  let endMs: number | null = null
  let failsWith: string | null = null
  const lines = text.split(/\r\n|\r|\n/)
  for (const [index, raw] of lines.entries()) {
    const line = new Line(index + 1, raw)
    if (raw.trimStart().startsWith('#') && nodes === null) about.push(raw.replace(/^\s*#/, '').trim())
    if (line.isEmpty) continue
    const directive = line.word(`a directive: ${directives}`)
    if (directive === 'nodes') nodes = once(line, nodes, () => line.integer(nodesMin, nodesMax))
    else if (directive === 'replicas') replicas = once(line, replicas, () => line.integer(1, nodesMax))
    else if (directive === 'approvals') approvals = once(line, approvals, () => line.integer(1, 50))
    else if (directive === 'relays') hasRelays = once(line, hasRelays, () => parseRelays(line))
    else if (directive === 'end') endMs = once(line, endMs, () => line.duration())
    else if (directive === 'at') steps.push(parseStep(line))
    else if (directive === 'expect') expectations.push(parseExpectation(line))
    else if (directive === 'fails') failsWith = once(line, failsWith, () => parseFailure(line))
    else throw line.error(`"${directive}" cannot start a line; use one of ${directives}, as in "at 2s heal"`)
    line.end()
  }
  const last = lines.length
  if (nodes === null) throw new ScenarioError(last, 'nodes is missing; add a line such as "nodes 3"')
  if (endMs === null) throw new ScenarioError(last, 'end is missing; add a line such as "end 15s"')
  if (endMs > endMsMax) throw new ScenarioError(last, `end is later than ${endMsMax / 1000}s`)
  const sorted = steps.toSorted((a, b) => a.atMs - b.atMs)
  const joining = checkSteps(sorted, { nodes, endMs })
  return {
    about: about.join(' '),
    nodes,
    replicas: replicas ?? undefined,
    approvals: approvals ?? undefined,
    hasRelays: hasRelays ?? undefined,
    steps: sorted,
    joining,
    endMs,
    expectations,
    failsWith,
  }
}

type LiveLine = Pick<Step, 'atMs' | 'text'> & { readonly action: Action | 'end' | 'help' | 'status' }

/** A line of `--live`, where `at TIME` is optional. Null if the line is empty. */
export function parseLiveLine(number: number, input: string): LiveLine | null {
  const line = new Line(number, input)
  if (line.isEmpty) return null
  let atMs = line.skip('at') ? line.duration() : 0
  const text = line.rest
  let action: LiveLine['action']
  if (line.skip('help')) action = 'help'
  else if (line.skip('status')) action = 'status'
  else if (line.skip('end', 'exit', 'quit')) action = 'end'
  else action = parseAction(line)
  if (action === 'end' && !line.isEmpty) atMs = line.duration()
  line.end()
  return { atMs, text, action }
}

function parseRelays(line: Line): boolean {
  const word = line.word('on or off')
  if (word !== 'on' && word !== 'off') throw line.error(`"${word}" is neither on nor off`)
  return word === 'on'
}

function parseFailure(line: Line): string {
  line.expect('with')
  return line.word('the name of a flaw')
}

function once<T>(line: Line, before: T | null, read: () => T): T {
  if (before !== null) throw line.error('this setting appears twice')
  return read()
}

/** Validates the steps before anything runs. Returns the nodes that join. */
function checkSteps(steps: readonly Step[], { nodes, endMs }: { nodes: number; endMs: number }): string[] {
  const known = new Set(Array.from({ length: nodes }, (_, index) => `n${index + 1}`))
  const joining: string[] = []
  const last = nodes + steps.filter(({ action }) => action.verb === 'join').length
  const hasFixedMembers = !steps.some(({ action }) => action.verb === 'join' || action.verb === 'leave')
  for (const { line, atMs, action } of steps) {
    if (atMs > endMs) throw new ScenarioError(line, 'the step comes after the end')
    if ((action.verb === 'flap' || action.verb === 'storm') && atMs + action.forMs > endMs)
      throw new ScenarioError(line, 'the step lasts beyond the end')
    if (action.verb === 'join') {
      if (!/^n\d+$/.test(action.node))
        throw new ScenarioError(line, `"${action.node}" cannot join; an id such as n4 can`)
      if (known.has(action.node)) throw new ScenarioError(line, `${action.node} is already a member`)
      if (Number(action.node.slice(1)) > last)
        throw new ScenarioError(line, `nodes that join take the next ids, from n${nodes + 1}`)
      known.add(action.node)
      joining.push(action.node)
    }
    for (const name of namesOf(action))
      if (/^n\d+$/.test(name) && !known.has(name)) throw new ScenarioError(line, `there is no node ${name} then`)
    if (action.verb === 'split' && hasFixedMembers) {
      const names = namesOf(action)
      if (!names.includes('others') && names.length < nodes)
        throw new ScenarioError(line, `a split must name all ${nodes} nodes; "others" stands for the rest`)
    }
  }
  return joining
}

export function namesOf(action: Action): readonly NodeName[] {
  if ('ways' in action) return [...action.ways.from, ...action.ways.to]
  if ('sides' in action) return action.sides.flat()
  return 'node' in action && action.node !== null ? [action.node] : []
}

function parseStep(line: Line): Step {
  const atMs = line.duration()
  const text = line.rest
  return { line: line.number, atMs, text, action: parseAction(line) }
}

const verbs =
  'isolate, split, cut, bridge, ring, flap, delay, loss, bandwidth, pause, resume, kill, stop, restart, join, leave, replace, copy, swap, drain, undrain, heal, wait, storm'

export const stepsHelp = `Steps (a node is n1, n2, ..., leader or follower1; "others" is the rest):
  isolate leader                    cut all of a node's links
  split n1 n2 | others              keep only the links within each side
  cut n1 - n2, cut n1 -> n2         cut a link, or one direction of it
  bridge n3                         connect two halves only through this node
  ring                              connect each node only to its neighbours
  flap n1 - n2 every 500ms for 5s   cut and restore a link in turn
  delay n1 - others 200ms +-100ms   delay traffic
  loss n1 - n2 20%                  lose packets
  bandwidth n1 - n2 64KiB/s         limit bandwidth
  heal                              repair all links
  kill n1, restart [n1]             crash a node, and start it from its disk
  stop n1                           shut a node down with SIGTERM, and wait for it
  pause n1, resume [n1]             freeze a node, and let it continue
  drain n1, undrain [n1]            take a node out of service, and back in
  join n4, leave n1                 add or remove a member
  replace n1                        replace a killed node, and keep its old disk
  copy n1                           keep a copy of a killed node's disk
  swap n1                           exchange a killed node's disk with the kept one
  storm every 1s for 20s            start and end random faults
  wait                              wait for restarts, joins, leaves and drains`

function parseAction(line: Line): Action {
  const verb = line.word('a step')
  switch (verb) {
    case 'isolate':
    case 'bridge':
    case 'pause':
    case 'kill':
    case 'stop':
    case 'join':
    case 'leave':
    case 'replace':
    case 'copy':
    case 'swap':
    case 'drain':
      return { verb, node: line.node() }
    case 'resume':
    case 'restart':
    case 'undrain':
      return { verb, node: line.isEmpty ? null : line.node() }
    case 'ring':
    case 'heal':
    case 'wait':
      return { verb }
    case 'split':
      return { verb, sides: parseSides(line) }
    case 'cut':
      return { verb, ways: parseWays(line) }
    case 'flap':
      return { verb, ways: parseWays(line), ...parsePace(line) }
    case 'storm':
      return { verb, ...parsePace(line) }
    case 'delay': {
      const ways = parseWays(line)
      const delayMs = line.duration()
      return { verb, ways, delayMs, jitterMs: line.isEmpty ? 0 : line.jitter() }
    }
    case 'loss':
      return { verb, ways: parseWays(line), loss: line.percent() }
    case 'bandwidth':
      return { verb, ways: parseWays(line), bytesPerSecond: line.bandwidth() }
    default:
      throw line.error(`"${verb}" is not a step; use one of ${verbs}`)
  }
}

function parsePace(line: Line): { everyMs: number; forMs: number } {
  line.expect('every')
  const everyMs = line.duration()
  if (everyMs < 50) throw line.error('the interval must be at least 50ms')
  line.expect('for')
  const forMs = line.duration()
  if (forMs > endMsMax) throw line.error(`a step lasts at most ${endMsMax / 1000}s`)
  return { everyMs, forMs }
}

function parseWays(line: Line): Ways {
  const from = line.nodes()
  const arrow = line.word('-> or -')
  if (arrow !== '->' && arrow !== '-') throw line.error(`"${arrow}" is neither -> nor -`)
  const to = line.nodes()
  checkNamedOnce(line, [from, to])
  return { from, to, isBothWays: arrow === '-' }
}

function parseSides(line: Line): NodeName[][] {
  const sides = [line.nodes()]
  while (!line.isEmpty) {
    line.expect('|')
    sides.push(line.nodes())
  }
  if (sides.length < 2) throw line.error('a split has sides with | between them')
  checkNamedOnce(line, sides)
  return sides
}

function checkNamedOnce(line: Line, sides: readonly (readonly NodeName[])[]): void {
  const all = sides.flat()
  const twice = all.find((name, index) => all.indexOf(name) !== index)
  if (twice !== undefined) throw line.error(`${twice} is named twice`)
}

const subjects = {
  gap: 'time',
  'node-gap': 'time',
  recovery: 'time',
  availability: 'share',
  leaders: 'count',
  'failed-calls': 'count',
} as const

function parseExpectation(line: Line): Expectation {
  const text = line.rest
  const subject = line.word('a subject')
  if (!isSubject(subject))
    throw line.error(`there is no figure "${subject}"; use one of ${Object.keys(subjects).join(', ')}`)
  const comparison = line.word('<= or >=')
  if (comparison !== '<=' && comparison !== '>=') throw line.error(`"${comparison}" is neither <= nor >=`)
  const kind = subjects[subject]
  const value = kind === 'time' ? line.duration() : kind === 'share' ? line.percent() : line.integer(0, 1000)
  return { line: line.number, text, subject, comparison, value }
}

function isSubject(text: string): text is keyof typeof subjects {
  return Object.hasOwn(subjects, text)
}

/** Formats an action as a scenario line. */
export function describeAction(action: Action): string {
  const { verb } = action
  if ('ways' in action) {
    const { from, to, isBothWays } = action.ways
    return `${verb} ${from.join(' ')} ${isBothWays ? '-' : '->'} ${to.join(' ')}${measureOf(action)}`
  }
  if ('sides' in action) return `${verb} ${action.sides.map((side) => side.toSorted().join(' ')).join(' | ')}`
  return 'node' in action && action.node !== null ? `${verb} ${action.node}` : verb
}

function measureOf(action: Action): string {
  if (action.verb === 'delay') return ` ${action.delayMs}ms +-${action.jitterMs}ms`
  if (action.verb === 'loss') return ` ${Math.round(action.loss * 100)}%`
  return action.verb === 'bandwidth' ? ` ${action.bytesPerSecond}B/s` : ''
}
