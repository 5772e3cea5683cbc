/**
 * Clients whose calls a policy holds, an approver, and the comparison of each approval's status with what the server
 * did.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Random } from '../../src/std/random.ts'
import { countingTool, readExecutions } from './executions.ts'
import type { NodeTarget } from './types.ts'

export const heldCallPolicy = {
  name: 'held',
  tools: [countingTool],
  when: 'arguments.id.startsWith("held-")',
  approval: {},
}

type Approval = { id: string; status: string; arguments: { id: string } }
type Body = { approvals?: Approval[]; next?: string; result?: unknown; error?: { code: string } }

const settleMs = 60_000
const executedMin = 10
const openStatuses = new Set(['pending', 'approved', 'running'])

export class HeldCallLoad {
  readonly #targets: () => readonly NodeTarget[]
  readonly #random: Random
  readonly #answered = new Set<string>()
  readonly #clients: Promise<void>[]
  #isCalling = true
  #isDeciding = true

  constructor(clients: number, targets: () => readonly NodeTarget[], random: Random) {
    this.#targets = targets
    this.#random = random
    this.#clients = Array.from({ length: clients }, (_, client) => this.#call(client))
    if (clients > 0) void this.#decide()
  }

  stop(): void {
    this.#isCalling = false
    this.#isDeciding = false
  }

  /** Waits until every approval has ended, and returns what is wrong. */
  async finish(dir: string): Promise<string[]> {
    if (this.#clients.length === 0) return []
    this.#isCalling = false
    await Promise.all(this.#clients)
    let approvals = await this.#list()
    for (const deadline = Date.now() + settleMs; Date.now() < deadline; approvals = await this.#list()) {
      if (approvals?.every(({ status }) => !openStatuses.has(status))) break
      await sleep(500)
    }
    this.stop()
    if (approvals === null) return ['the approvals could not be listed']
    const ran = new Set((await readExecutions(dir)).map(({ key }) => key).filter((key) => key.startsWith('held-')))
    const callsWith = (...statuses: string[]): Set<string> =>
      new Set(approvals.filter(({ status }) => statuses.includes(status)).map((each) => each.arguments.id))
    const [executed, mayHaveRun] = [callsWith('executed'), callsWith('executed', 'unknown')]
    return [
      ...[...callsWith(...openStatuses)].map((id) => `the approval of ${id} has not ended`),
      ...[...executed, ...this.#answered]
        .filter((id) => !ran.has(id))
        .map((id) => `${id} was answered, and not executed`),
      ...[...ran].filter((id) => !mayHaveRun.has(id)).map((id) => `${id} was executed, which its approval denies`),
      ...(executed.size < executedMin ? [`only ${executed.size} held calls were executed`] : []),
    ]
  }

  /** Half of the clients use idempotency keys. Some calls are abandoned, so that the leader has to run them. */
  async #call(client: number): Promise<void> {
    for (let count = 0; ; count += 1) {
      if (!this.#isCalling) return
      const id = `held-${client}-${count}`
      const hasKey = client % 2 === 0
      const input = { arguments: { id, attempt: 1 }, timeoutMs: 1500, ...(hasKey && { idempotencyKey: id }) }
      for (let tries = this.#random.below(4) === 0 ? 1 : 20; tries > 0 && this.#isCalling; tries -= 1) {
        const body = await this.#request(`/tools/${countingTool}/call`, input)
        if (body?.result !== undefined) this.#answered.add(id)
        // Without a key, a retry after a lost answer would be a new call.
        const mayRetry = hasKey
          ? body?.result === undefined && body?.error?.code !== 'denied'
          : body?.error?.code === 'approval-pending'
        await sleep(100)
        if (!mayRetry) break
      }
    }
  }

  async #decide(): Promise<void> {
    while (this.#isDeciding) {
      const pending = (await this.#request('/approvals?status=pending'))?.approvals ?? []
      await Promise.all(
        pending.map(({ id }) =>
          this.#request(`/approvals/${id}/${this.#random.below(5) === 0 ? 'reject' : 'approve'}`, {}),
        ),
      )
      await sleep(300)
    }
  }

  async #list(after?: string): Promise<Approval[] | null> {
    const page = await this.#request(`/approvals?limit=1000${after === undefined ? '' : `&after=${after}`}`)
    const rest = page?.next === undefined ? [] : await this.#list(page.next)
    return page?.approvals === undefined || rest === null ? null : [...page.approvals, ...rest]
  }

  /** Through a random node. Null if there is no response. */
  async #request(path: string, input?: object): Promise<Body | null> {
    const targets = this.#targets()
    const target = targets[this.#random.below(Math.max(1, targets.length))]
    if (target === undefined) return null
    const post = input && {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(input),
    }
    return fetch(`${target.url}/v1${path}`, { ...post, signal: AbortSignal.timeout(input ? 8000 : 3000) })
      .then((response) => response.json() as Promise<Body>)
      .catch(() => null)
  }
}
