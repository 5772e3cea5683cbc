/** An MCP server, an HTTP API, a guard and a model with bad habits, and the ledger of what they have done. */
import type { Choices } from './choices.ts'
import type { Definitions } from './definitions.ts'
import { marker } from './zones.ts'

/** One request for a write or an undo. It takes effect, if at all, at the moment of its arrival. */
export type Entry = {
  readonly at: number
  readonly tool: string
  readonly isUndo: boolean
  readonly path: string
  readonly run: string
  readonly root: string
  readonly key: string
  readonly habit: string
  readonly isApplied: boolean
  /** The server knew the idempotency key of a step that is marked as idempotent. */
  readonly isReplay: boolean
  readonly hasMarker: boolean
}

/** Whether a request that meets the habit takes effect. With `maybe`, the answer does not tell. */
export const habits = {
  error: 'no',
  'error as text': 'no',
  'protocol error': 'no',
  429: 'no',
  409: 'no',
  502: 'maybe',
  silence: 'maybe',
  reset: 'maybe',
  oversized: 'yes',
  'no file': 'yes',
}
export const guardHabits = ['guard denies', 'guard fails', 'guard is silent', 'guard redacts']

export const retryAfterMs = 3000

/** Stands in for the limit of 32 MiB. */
export const valueBytes = 20_000

const never = new Promise(() => undefined)
const text = (value: string) => ({ content: [{ type: 'text', text: value }] })

export class Servers {
  readonly ledger: Entry[] = []
  isHealthy = false
  /** The habit of every request for now. `down` refuses the API's connections. */
  outage: string | null = null
  time
  readonly #choices: Choices
  readonly #definitions: Definitions
  readonly #note: (kind: string, detail?: string) => void
  readonly #percent: number

  constructor(choices: Choices, definitions: Definitions, note: (kind: string, detail?: string) => void) {
    this.#choices = choices
    this.#definitions = definitions
    this.#note = note
    this.#percent = choices.pick([10, 25, 45])
  }

  policies(): object[] {
    const check = (on: string) => ({ tool: 's__guard', on, timeoutMs: 1000 })
    const flagged = (flag: string): string => `arguments.?body.?${flag}.orValue(false) == true`
    return [
      { name: 'deny', when: flagged('isDenied'), deny: 'not today' },
      { name: 'hold', when: flagged('isHeld'), approval: {} },
      { name: 'check arguments', check: check('arguments') },
      { name: 'check results', check: check('result') },
    ]
      .filter(({ name }) => this.#choices.has(name, name === 'check arguments' ? 15 : 40))
      .map((policy) => ({ ...policy, tools: ['s__*', 'api__*'] }))
  }

  mcp = (process) => {
    const tool = async ({ body }, { name, _meta }, request) => {
      const habit = this.#receive(name, body, _meta['quorate/idempotencyKey'])
      if (body.dir && habit !== 'no file') process.machine.disk.system.put(`${body.dir}/made`, 'content')
      await process.sleep(this.#choices.pick([1, 20, 300]))
      if (habit === 'silence') return never
      if (habit === 'reset') return request.fail('unknown')
      if (habit === '429' || habit === '502') return request.fail({ status: Number(habit) })
      if (habit === 'protocol error') return { rpcError: { code: -32602, message: 'invalid' } }
      return { ...text(this.#textFor(habit)), isError: habit === 'error' || habit === '409' }
    }
    return {
      tools: { read: tool, write: tool, undo: tool, guard: this.#guard },
      listings: { read: { annotations: { readOnlyHint: true } } },
    }
  }

  api = Object.assign(
    async ({ method, json, headers }) => {
      const habit = this.#receive(method.toLowerCase(), json, headers['idempotency-key'])
      await this.time.sleep(this.#choices.pick([1, 20, 300]))
      if (habit === 'silence') return never
      if (habit === 'reset') return 'reset'
      if (habit === '429' || habit === '409')
        return { status: Number(habit), headers: { 'retry-after': String(retryAfterMs / 1000) } }
      return { status: { error: 400, 'protocol error': 409, 502: 502 }[habit], body: { said: this.#textFor(habit) } }
    },
    { isDown: () => this.outage === 'down' },
  )

  /** Calls its tool once, and then answers whatever the tool has said. */
  model = ({ messages }) => {
    const [path, root, run] = messages[0].text.split(' ')
    return messages.length > 1 ? '{}' : { toolCalls: [{ name: 'write', arguments: { body: { path, root, run } } }] }
  }

  #guard = ({ on, arguments: given, result }) => {
    const habit = this.#habitAmong(guardHabits)
    if (habit !== 'ok') this.#note(habit, `${on} of ${given.body?.path}`)
    if (habit === 'guard is silent') return never
    if (habit === 'guard fails') throw new Error('out of order')
    if (habit === 'guard redacts') return JSON.stringify({ decision: 'redact', arguments: given, result })
    return JSON.stringify({ decision: habit === 'ok' ? 'allow' : 'deny' })
  }

  #textFor(habit: string): string {
    if (habit === 'oversized') return 'x'.repeat(valueBytes)
    return habit === 'error as text' ? 'declined' : this.#choices.pick(['ready', 'ready', 'busy', 'ready'.repeat(900)])
  }

  #habitAmong(names: string[]): string {
    const { has, chance, pick } = this.#choices
    return (!this.isHealthy && chance(this.#percent) && pick(names.filter((name) => has(name, 50)))) || 'ok'
  }

  #receive(tool: string, body, key: string): string {
    let habit = this.outage in habits ? this.outage : this.#habitAmong(Object.keys(habits))
    if (tool === 'read' || tool === 'get' || body === undefined) return habit
    const { path, run, root } = body
    const isUndo = tool === 'undo' || tool === 'delete'
    const { source } = this.#definitions.along(path).at(-1)
    const { idempotent = false, failWhen } = isUndo ? source.compensate : source
    if (habit === 'error as text' && failWhen === undefined) habit = 'error'
    const isAccepted = habits[habit] === 'maybe' ? this.#choices.chance(50) : habits[habit] !== 'no'
    const isReplay = isAccepted && idempotent && this.ledger.some((each) => each.key === key && each.isApplied)
    const isApplied = isAccepted && !isReplay
    const hasMarker = JSON.stringify(body).includes(marker)
    const at = this.time.elapsed
    this.ledger.push({ at, tool, isUndo, path, run, root, key, habit, isApplied, isReplay, hasMarker })
    if (hasMarker) this.#note('marker', `${tool} ${path}`)
    this.#note(habit, `${tool} ${path} by ${run}: ${isApplied ? 'applied' : isReplay ? 'replayed' : 'not applied'}`)
    return habit
  }
}
