import { expect, it } from 'vitest'
import { stepDetail } from '../../src/cli/printers/run-printers.ts'

it.each([
  [{ progress: 9_961_632, message: '9961632 bytes' }, '9961632 bytes'],
  [{ progress: 3, message: '30 pages are left' }, '3 30 pages are left'],
  [{ progress: 1, total: 4, message: 'reading' }, '25% reading'],
  [{ progress: 1, total: 4 }, '25%'],
  [{ message: 'reading' }, 'reading'],
])('shows the progress %j of a step as "%s"', (progress, text) => {
  expect(stepDetail({ status: 'running', attempts: 1, progress })).toBe(text)
})
