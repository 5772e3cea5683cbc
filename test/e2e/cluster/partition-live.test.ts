import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { text } from 'node:stream/consumers'
import { expect, it, onTestFinished } from 'vitest'
import type { Summary } from '../../../scripts/partition/types.ts'
import { waitFor } from '../../wait.ts'

function startLive() {
  const child = spawn(process.execPath, ['scripts/partition.ts', '--live', '--json'])
  onTestFinished(() => void child.kill())
  let printed = ''
  child.stderr.on('data', (chunk) => (printed += String(chunk)))
  const ended = Promise.all([text(child.stdout), once(child, 'exit')])
  return {
    input: child.stdin,
    until: (pattern: RegExp) =>
      waitFor(
        () => `${pattern} in\n${printed}`,
        () => pattern.exec(printed),
        180_000,
      ),
    result: async () => {
      const [json, [code]] = await ended
      const { checks, byNode } = JSON.parse(json) as Summary
      return { code, byNode, failed: checks.filter(({ isOk }) => !isOk) }
    },
  }
}

it('takes steps from stdin, and heals and checks the cluster at its end', { timeout: 300_000 }, async () => {
  const { input, until, result } = startLive()
  const [, url = ''] = await until(/Dashboard of n1: (\S+)/)
  input.write('isolate n1\n')
  await until(/n1 is dead/)
  expect((await fetch(url, { headers: { accept: 'text/html' } })).status).toBe(200)
  input.end('status\nflap n1 - n2 every 500s for 600s\n')
  await until(/^n1 .*cut off from n2, n3/m)
  const { code, failed, byNode } = await result()
  expect({ code, failed }).toEqual({ code: 0, failed: [] })
  expect(byNode['n1']?.duringFaults['kv-get'].served).toBe(0)
  expect(byNode['n1']?.duringFaults['kv-get'].refused).toBeGreaterThan(0)
})

it('fails if a piped step is impossible', { timeout: 300_000 }, async () => {
  const { input, result } = startLive()
  input.end('isolate n4\n')
  const failed = [{ check: 'converged', detail: expect.stringContaining('line 1, isolate n4: n4 is not a member') }]
  expect(await result()).toMatchObject({ code: 1, failed })
})
