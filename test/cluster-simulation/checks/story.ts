/** Invents histories for the tests of the checks. */
import { History } from '../history.ts'

export const [ann, bob, cy] = ['ann', 'bob', 'cy'].map((name) => ({ name, mark: `~${name}~` }))
export const notice = { code: 'outcome-unknown', message: "server a lost this session's state" }
export const broken = { code: 'connection-lost' }

/** Writes a history one step after another. Unless a step says otherwise, Ann's client calls server `a`. */
export class Story {
  now = 0
  readonly server = { name: 'a', isolation: 'principal', policy: 'none' }
  readonly history = new History({ heldAt: null, servers: [this.server], users: [ann, bob, cy] }, () => this.now)
  readonly client = { name: 0, person: ann, server: 'a', kind: 'session', state: 'principal' }

  span(ms = 10) {
    return { began: (this.now += 10), ended: (this.now += ms) }
  }

  start(node = 'n1', fields = {}) {
    const { began: openedAt, ended: startedAt } = this.span()
    const process = { server: 'a', node, openedAt, startedAt, closedAt: Infinity, exitedAt: Infinity, ...fields }
    this.history.processes.push(process)
    return process
  }

  call({ ms, ...fields }) {
    const call = { client: this.client, tool: 'get', via: fields.process?.node ?? 'n1', ...this.span(ms), ...fields }
    this.history.calls.push(call)
    return call
  }

  put(process, fields = {}) {
    const call = this.call({ tool: 'put', word: 'w', box: 'mine', process, ...fields })
    this.history.effects.push(call.word)
    this.history.storedAt.set(call.word, call.ended)
    return call
  }

  get(process, fields = {}) {
    return this.call({ text: 'ok', box: 'mine', process, ...fields })
  }

  write(fields) {
    this.history.writes.push({ store: 'kv', name: 'v', via: 'n1', outcome: 'acknowledged', ...this.span(), ...fields })
  }

  /** These nodes complete a write, twice, so that each has also heard of the others. */
  reachMajority(...nodes: string[]) {
    for (const via of [...nodes, ...nodes]) this.write({ via })
  }

  trouble(kind: string, ...nodes: string[]) {
    this.history.troubles.add({ kind, nodes, from: (this.now += 10), to: Infinity })
  }

  /** A trouble that is over at once. */
  pastTrouble(kind: string, ...nodes: string[]) {
    const { began: from, ended: to } = this.span()
    this.history.troubles.add({ kind, nodes, from, to })
  }

  changeNetwork() {
    this.history.faultsBeganAt = 0
    this.history.networkChanges.push((this.now += 10))
  }

  partition() {
    this.changeNetwork()
    this.trouble('cut', 'n1', 'n2', 'n3')
  }

  stop(node: string) {
    this.changeNetwork()
    this.history.stops.push({ node, at: this.now })
  }
}

export type Tale = (story: Story, isWrong: boolean) => unknown

export function historyOf(tale: Tale, isWrong: boolean): History {
  const story = new Story()
  tale(story, isWrong)
  return story.history
}
