import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { text } from 'node:stream/consumers'
import { expect, it, onTestFinished } from 'vitest'
import type { Summary } from '../../../scripts/partition/types.ts'
import { waitFor } from '../../wait.ts'

it('takes steps from stdin, and heals and checks the cluster at its end', { timeout: 300_000 }, async () => {
  const child = spawn(process.execPath, ['scripts/partition.ts', '--live', '--json'])
  onTestFinished(() => void child.kill())
  let printed = ''
  child.stderr.on('data', (chunk) => (printed += String(chunk)))
  const ended = Promise.all([text(child.stdout), once(child, 'exit')])
  const until = (pattern: RegExp) =>
    waitFor(
      () => `${pattern} in\n${printed}`,
      () => pattern.exec(printed),
      180_000,
    )

  const [, url = ''] = await until(/Dashboard of n1: (\S+)/)
  child.stdin.write('isolate n1\n')
  await until(/n1 is dead/)
  expect((await fetch(url, { headers: { accept: 'text/html' } })).status).toBe(200)
  child.stdin.end('status\nflap n1 - n2 every 500s for 600s\n')
  await until(/^n1 .*cut off from n2, n3/m)

  const [json, [code]] = await ended
  const { checks, byNode } = JSON.parse(json) as Summary
  expect({ code, failed: checks.filter(({ isOk }) => !isOk) }).toEqual({ code: 0, failed: [] })
  expect(byNode['n1']?.duringFaults['kv-get'].served).toBe(0)
  expect(byNode['n1']?.duringFaults['kv-get'].refused).toBeGreaterThan(0)
})
