/** Workflow requests over HTTP, and the effects that effects-server.ts recorded. */
import { existsSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { request } from 'undici'
import { waitFor } from '../../test/wait.ts'
import type { RunView } from '../../src/features/workflows/api/schemas.ts'
import type { Effect } from './effects-server.ts'

type Node = { readonly url: string }

/** `route` is a method and a path. Rejects unless the status is 2xx. */
export async function api<Body = RunView>(node: Node, route: string, body?: unknown, headers = {}): Promise<Body> {
  const [method = 'GET', target] = route.split(' ')
  const response = await request(`${node.url}${target}`, {
    method,
    headers: { 'content-type': 'application/json', ...headers },
    body: body === undefined ? null : JSON.stringify(body),
  })
  const text = await response.body.text()
  if (response.statusCode >= 300) throw new Error(`${route}: ${response.statusCode} ${text}`)
  return JSON.parse(text) as Body
}

/** Polls through outages. */
export function waitForRun(
  node: Node,
  id: string,
  isReached: string | ((run: RunView) => unknown),
  deadlineMs = 60_000,
): Promise<RunView> {
  let last: unknown
  return waitFor(
    () => `run ${id} to reach ${String(isReached)}: ${JSON.stringify(last)}`,
    async () => {
      const run = await api(node, `GET /v1/runs/${id}?values=false`).catch(
        (error: Error) => void (last = error.message),
      )
      last = run ?? last
      return (
        run !== undefined && Boolean(typeof isReached === 'string' ? run.status === isReached : isReached(run)) && run
      )
    },
    deadlineMs,
  )
}

/** Makes each step depend on the one before it. */
export function chain(steps: readonly object[]): Record<string, object> {
  return Object.fromEntries(steps.map((step, at) => [`s${at}`, { dependsOn: at === 0 ? [] : [`s${at - 1}`], ...step }]))
}

/** The keys of one run's calls in the order of the event, without the run id. */
export function effectsOf(folder: string, run: string, wanted: Effect['event'] = 'start'): string[] {
  const file = path.join(folder, 'effects')
  const lines = existsSync(file) ? readFileSync(file, 'utf8').split('\n').slice(0, -1) : []
  const effects = lines.filter((line) => line.includes(run)).map((line) => JSON.parse(line) as Effect)
  return effects.filter(({ event }) => event === wanted).map(({ key }) => key.slice(run.length + 1))
}
