/**
 * Runs the tests that call `recordDuration`, one file at a time, and prints each duration as a share of its budget.
 * Arguments select files by substring. Exits with 1 if a test fails or a budget is exceeded, so use an idle machine.
 */
import { spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { repositoryRoot } from '../lib/node-process.ts'
import { printTable } from '../lib/table.ts'

type Duration = { readonly test: string; readonly ms: number; readonly budgetMs: number }

const filters = process.argv.slice(2)
const files = readdirSync(path.join(repositoryRoot, 'test'), { recursive: true, encoding: 'utf8' })
  .filter((file) => file.endsWith('.test.ts') && (filters.length === 0 || filters.some((part) => file.includes(part))))
  .map((file) => path.join(repositoryRoot, 'test', file))
  .filter((file) => readFileSync(file, 'utf8').includes('recordDuration('))
if (files.length === 0) throw new Error(`no test file that records durations matches ${filters.join(', ')}`)

const dir = mkdtempSync(path.join(tmpdir(), 'quorate-durations-'))
const output = path.join(dir, 'durations.jsonl')
writeFileSync(output, '')
const { status } = spawnSync(
  process.execPath,
  ['node_modules/vitest/vitest.mjs', 'run', '--no-file-parallelism', ...files],
  {
    cwd: repositoryRoot,
    env: { ...process.env, QUORATE_DURATIONS_FILE: output },
    stdio: ['ignore', process.stderr, process.stderr],
  },
)
const durations = readFileSync(output, 'utf8')
  .split('\n')
  .filter(Boolean)
  .map((line) => JSON.parse(line) as Duration)
rmSync(dir, { recursive: true })

printTable(
  ['ms', 'budget ms', 'x budget', 'test'],
  durations.map(({ test, ms, budgetMs }) => [ms.toFixed(0), String(budgetMs), (ms / budgetMs).toFixed(2), test]),
)
const exceeded = durations.filter(({ ms, budgetMs }) => ms >= budgetMs).length
console.log(`${exceeded} of ${durations.length} durations exceeded their budget`)
process.exitCode = status === 0 && exceeded === 0 ? 0 : 1
