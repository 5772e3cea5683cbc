/** Fixed limits of the workflow engine. docs/reference/workflows/write.md lists them. */
import { jsonBudget } from '../../../std/json/json-budget.ts'

const KiB = 1024
const MiB = 1024 * KiB

export const limits = {
  workflows: 10_000,
  definitionBytes: MiB,
  /** Versions of one workflow in its history, including the current one. */
  versions: 10,
  /** Steps of one definition, including `finally` and those in blocks. */
  steps: 5000,
  /** Items of one `forEach` step. */
  items: 10_000,
  itemsPerRun: 50_000,
  /** Blocks within one another. */
  blockDepth: 8,
  /** The name of a step together with those of its blocks, such as `each.save`. */
  nameLength: 128,
  /** The highest `pages.max`. */
  pages: 10_000,
  /** The highest `model.turnsMax`. */
  modelTurns: 100,
  modelTools: 128,
  /** Levels of child runs below a top-level run. */
  nesting: 8,
  unfinishedRuns: 50_000,
  /** Idempotency keys that outlive their run. */
  expiredRunKeys: 250_000,
  /** Deduplication keys in the cluster. The heap decides between these, and one workflow may take nine tenths. */
  onceKeys: { min: 120_000, max: 500_000 },
  /** The values of `remember`, as JSON. */
  memoryBytes: 16 * KiB,
  /** Control requests that a run's owner has not processed yet. */
  pendingControls: 256,
  /** Words and symbols in all expressions of one definition. */
  expressionTokens: 250_000,
  /** Evaluating one field loads no more stored values once it has read this many. 64 characters count as one value. */
  readValues: 1_500_000,
  valueDepth: jsonBudget.depth,
  /** Inputs, arguments, a result or outputs. */
  valueBytes: jsonBudget.bytes,
  /** A larger value is stored as a blob instead of in the Raft log. */
  inlineBytes: 4 * KiB,
  /** Blob data that one response about a run includes. */
  viewBytes: 64 * MiB,
  viewValues: jsonBudget.values + 10_000,
  errorLength: 2000,
  /** The message of a tool's progress. */
  progressLength: 500,
  /** How long a step without `timeoutMs` follows an MCP task. */
  toolTaskMs: 24 * 3_600_000,
  /** The highest `expose.waitMs`. It must end before the call times out. */
  exposedWaitMs: 12 * 3_600_000,
  /** The body of a webhook's delivery. GitHub sends up to 25 MB. */
  deliveryBytes: 25 * MiB,
  durationMs: 366 * 24 * 3_600_000,
} as const

/** The limits on the one-off runs of a principal that may not store workflows. */
export const quota = {
  definitionBytes: 64 * KiB,
  steps: 200,
  /** Steps that start a stored workflow or ask a model. */
  children: 10,
  modelTurns: 10,
  /** `retry.maxAttempts` of a compensation or a `finally` step. */
  cleanupAttempts: 10,
  inputBytes: MiB,
  itemsPerRun: 1000,
  /** Commits of one run. */
  updates: 10_000,
  /** Arguments and results of one run that are too large for the log. */
  storedBytes: 32 * MiB,
  unfinishedRuns: 10,
  retainedRuns: 50,
} as const
