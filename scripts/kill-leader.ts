/**
 * Measures failover as clients see it. Each round kills the leader of three nodes with SIGKILL, and reports the time to
 * the first successful write and call that began after the kill. Each node runs a server of its own, which is called
 * through all nodes. A call counts only if both its node and its server's node have survived.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { waitFor } from '../test/wait.ts'
import { commandLine, wholeNumber } from './lib/command-line.ts'
import { isRunning } from './lib/processes.ts'
import { median, printTable } from './lib/table.ts'
import { countingServer } from './partition/executions.ts'
import { verdict } from './partition/kv-checks.ts'
import { printChecks, runMeasured, type Stepping } from './partition/measurement.ts'
import type { Operation } from './partition/types.ts'

const about =
  'Kill the leader of three temporary nodes under load, and measure how soon writes and calls succeed again.'
const { rounds } = commandLine('kill-leader', about)
  .option('--rounds <n>', 'how often to kill the leader', wholeNumber(1), 10)
  .addHelpText('after', '\nExits with 1 if a write is lost, a call fails or a process is left behind.')
  .parse()
  .opts<{ rounds: number }>()

const ids = ['n1', 'n2', 'n3']
const toolOn = (id: string): string => `${id}__count`
const steadyMs = 1500
const recoveryMs = 60_000
const pollMs = 250

type Round = { killed: string; killedUs: number; untilUs: number; orphans: string[] }

async function playRound({ cluster, recorder, workload, step }: Stepping): Promise<Round> {
  const untilServed = (what: string, sinceUs: number, wanted: Partial<Operation>[]): Promise<unknown> => {
    const isServed = (): boolean => {
      const served = workload.history().filter(({ calledUs, outcome }) => calledUs >= sinceUs && outcome === 'ok')
      return wanted.every((fields) => served.some((operation) => hasFields(operation, fields)))
    }
    return waitFor(what, isServed, recoveryMs, pollMs)
  }
  const everyCall = ids.flatMap((node) => ids.map((id) => ({ node, tool: toolOn(id) })))
  await untilServed('a call of each server through each node', recorder.now(), everyCall)
  await sleep(steadyMs)
  const leader = cluster.node(await cluster.leader())
  const children = leader.children()
  const killedUs = recorder.now()
  await step(`kill ${leader.id}`)
  await sleep(steadyMs)
  await untilServed('a write and a call after the kill', killedUs, [{ kind: 'kv-put' }, { kind: 'call' }])
  const untilUs = recorder.now()
  await step('restart')
  const orphans = children.filter(isRunning).map(({ pid }) => `process ${pid} has outlived the restart of ${leader.id}`)
  return { killed: leader.id, killedUs, untilUs, orphans }
}

function hasFields(operation: Operation, fields: Partial<Operation>): boolean {
  return Object.entries(fields).every(([name, value]) => operation[name as keyof Operation] === value)
}

const played: Round[] = []
const servers = (dir: string) =>
  Object.fromEntries(
    ids.map((node) => [node, { ...countingServer(dir, 'stubborn'), placement: { where: { node }, replicas: 1 } }]),
  )
const load = { paceMs: 20, tools: ids.map(toolOn) }
const run = await runMeasured({ name: 'kill-leader', nodes: ids.length, servers, load }, async (stepping) => {
  while (played.length < rounds) {
    console.error(`round ${played.length + 1} of ${rounds}`)
    played.push(await playRound(stepping))
  }
})

const results = played.map(({ killed, killedUs, untilUs }) => {
  const during = run.history.filter(({ calledUs, endedUs }) => endedUs >= killedUs && calledUs < untilUs)
  const writes = during.filter(({ kind }) => kind === 'kv-put')
  const calls = during.filter(({ kind, node, tool }) => kind === 'call' && node !== killed && tool !== toolOn(killed))
  const firstMs = (operations: Operation[]): number => {
    const served = operations.filter(({ calledUs, outcome }) => calledUs >= killedUs && outcome === 'ok')
    return Math.round((Math.min(...served.map(({ endedUs }) => endedUs)) - killedUs) / 1000)
  }
  const failed = calls.filter(({ outcome }) => outcome !== 'ok')
  return { killed, write: firstMs(writes), call: firstMs(calls), calls: calls.length, failed }
})
printTable(
  ['killed', 'first write ms', 'first call ms', 'calls', 'failed'],
  results.map(({ killed, write, call, calls, failed }) => [killed, write, call, calls, failed.length].map(String)),
)
for (const kind of ['write', 'call'] as const) {
  const times = results.map((result) => result[kind])
  console.log(`first ${kind} after the kill: median ${median(times).toFixed(0)} ms, worst ${Math.max(...times)} ms`)
}
const failures = results.flatMap(({ failed }) => failed.map(({ tool, node, why }) => `${tool} through ${node}: ${why}`))
const orphans = played.flatMap((round) => round.orphans)
printChecks(
  run,
  verdict('no-failed-call', failures, 'on the surviving nodes'),
  verdict('no-orphan', orphans, 'each restart has ended the servers of the killed process'),
)
