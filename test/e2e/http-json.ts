import { expect } from 'vitest'

/** Plain requests to a node's admin API, as an operator's script makes them. */
export type Answer = { readonly status: number; readonly headers: Headers; readonly body: Record<string, unknown> }

export async function request(url: string, init: RequestInit = {}): Promise<Answer> {
  const response = await fetch(url, { signal: AbortSignal.timeout(30_000), ...init })
  const text = await response.text()
  return {
    status: response.status,
    headers: response.headers,
    body: text === '' ? {} : (JSON.parse(text) as Record<string, unknown>),
  }
}

export async function getJson(url: string): Promise<Record<string, unknown>> {
  const answer = await request(url)
  expect(answer.status, JSON.stringify(answer.body)).toBe(200)
  return answer.body
}

export function errorCode(answer: Answer): string {
  return String((answer.body['error'] as Record<string, unknown> | undefined)?.['code'])
}

/**
 * Retries a write until it is acknowledged, but only after responses that prove that it never entered a log. The caller
 * handles any other response.
 */
export async function putUntilDone(url: string, value: unknown, deadlineMs = 15_000): Promise<Answer> {
  const deadline = performance.now() + deadlineMs
  for (;;) {
    const answer = await request(url, { method: 'PUT', body: JSON.stringify(value) })
    if (answer.status !== 503 || performance.now() > deadline) return answer
    await new Promise((resolve) => setTimeout(resolve, 20))
  }
}

/**
 * For a write that may happen twice. An election, as on a busy machine, can leave the outcome of one attempt unknown.
 */
export async function putRepeatedly(url: string, value: unknown): Promise<Answer> {
  for (let attempt = 1; ; attempt += 1) {
    const answer = await putUntilDone(url, value)
    if (answer.status !== 504 || attempt === 5) return answer
  }
}
