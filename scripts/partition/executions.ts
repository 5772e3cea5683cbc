/**
 * The workload's counting server: its `mcpServers` entry, and its executions as read from the file that its processes
 * share.
 */
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import path from 'node:path'
import { scriptCommand } from '../lib/child-script.ts'
import type { ServerPlan } from '../lib/cluster-plan.ts'
import type { Execution, ReadExecutions, Weakening } from './types.ts'

/** The tool under its public name. */
export const countingTool = 'counting__count'

const modes: Readonly<Partial<Record<Weakening, string>>> = { 'execute-twice': 'twice', 'skip-calls': 'skip' }

/** Without `replicas` every node runs the server, so a node that is cut off serves itself. */
export function serversFor(
  dir: string,
  replicas: number | undefined,
  weaken: Weakening | null,
): Record<string, ServerPlan> {
  const mode = weaken === null ? undefined : modes[weaken]
  return { counting: { ...countingServer(dir, mode), ...(replicas !== undefined && { placement: { replicas } }) } }
}

export function countingServer(dir: string, mode?: string): ServerPlan {
  return scriptCommand('counting-server', fileIn(dir), ...(mode === undefined ? [] : [mode]))
}

export const readExecutions: ReadExecutions = async (dir) => {
  // No server has ever started.
  if (!existsSync(fileIn(dir))) return []
  const text = await readFile(fileIn(dir), 'utf8')
  const lines = text.split('\n').filter((line) => line !== '')
  return lines.map((line): Execution => {
    const { id, attempt } = JSON.parse(line) as { id: string; attempt: number }
    return { key: id, attempt }
  })
}

function fileIn(dir: string): string {
  return path.join(dir, 'executions.jsonl')
}
