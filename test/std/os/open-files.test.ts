import { expect, it } from 'vitest'
import { OpenFiles } from '../../../src/std/os/open-files.ts'

it('stops clients before their work, and both before the reserve, with few counts', () => {
  let [open, counts, now] = [50, 0, 0]
  const files = new OpenFiles(
    256,
    () => ((counts += 1), open),
    () => now,
  )
  while (files.take('client')) open += 1
  expect([open, counts < 12]).toEqual([176, true])
  while (files.take('work', 4)) open += 4
  expect(open).toBe(216)
  ;[open, now] = [100, 1000]
  expect(files.take('client')).toBe(true)
  expect(files.advice).toContain('limit of 256 on open files')
})
