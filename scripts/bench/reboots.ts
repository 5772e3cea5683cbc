/**
 * Reboots five real nodes in turn, as a round of kernel updates does, while clients call two servers and write. Nobody
 * runs a command. A request that the rebooting node refuses does not count, because a load balancer would send it to
 * another node. Exits with 1 if a write is lost, or a node does not return as a voter.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { waitFor } from '../../test/wait.ts'
import { commandLine, wholeNumber } from '../lib/command-line.ts'
import { getJson } from '../lib/node-process.ts'
import { printTable } from '../lib/table.ts'
import { isMismatch } from '../partition/deeds.ts'
import { countingServer } from '../partition/executions.ts'
import { printChecks, printFailures, runMeasured, type Stepping } from '../partition/measurement.ts'

const { seconds, kill } = commandLine(
  'bench -- reboots',
  'Reboot five temporary nodes in turn, and count failed requests.',
)
  .option('--seconds <n>', 'how long each node is off', wholeNumber(1), 90)
  .option('--kill', 'stop the nodes with SIGKILL instead of SIGTERM')
  .parse()
  .opts<{ seconds: number; kill?: true }>()

type Reboot = { id: string; fromUs: number; toUs: number; cells: string[] }

async function reboot({ cluster, recorder, step }: Stepping, id: string): Promise<Reboot> {
  const isVoter = async (): Promise<boolean> => {
    const voters = (await getJson(`${cluster.node(id === 'n1' ? 'n2' : 'n1').url}/v1/raft`))?.['voters']
    return Array.isArray(voters) && voters.includes(id)
  }
  const secondsSince = (us: number): string => ((recorder.now() - us) / 1e6).toFixed(1)
  const cells = [(await cluster.leader()) === id ? 'yes' : 'no']
  const fromUs = recorder.now()
  await step(`${kill ? 'kill' : 'stop'} ${id}`)
  cells.push(secondsSince(fromUs))
  await sleep(seconds * 1000)
  cells.push((await isVoter()) ? 'no' : 'yes')
  const startedUs = recorder.now()
  await step('restart')
  cells.push(secondsSince(startedUs))
  await waitFor(`${id} to vote`, isVoter, 60_000)
  return { id, fromUs, toUs: recorder.now(), cells: [...cells, secondsSince(startedUs)] }
}

const servers = (dir: string) => ({
  everywhere: countingServer(dir),
  two: { ...countingServer(dir), placement: { replicas: 2 } },
})
const load = { paceMs: 80, tools: ['everywhere__count', 'two__count'] }
const reboots: Reboot[] = []
const run = await runMeasured({ name: 'reboots', nodes: 5, servers, load }, async (stepping) => {
  await sleep(2000)
  for (const { id } of stepping.cluster.nodes) reboots.push(await reboot(stepping, id))
})

const rows = reboots.map(({ id, fromUs, toUs, cells }) => {
  const counted = run.history
    .filter(({ calledUs }) => calledUs >= fromUs && calledUs < toUs)
    .filter((request) => !isMismatch(request) && !(request.node === id && request.outcome === 'refused'))
  const counts = ['call', 'kv-put'].flatMap((kind) => {
    const sent = counted.filter((request) => request.kind === kind)
    const failed = sent.filter(({ outcome }) => outcome !== 'ok')
    printFailures(failed)
    return [sent.length, failed.length]
  })
  return [id, ...cells, ...counts.map(String)]
})
printTable(['node', 'led', 'stop s', 'demoted', 'ready s', 'votes s', 'calls', 'failed', 'writes', 'failed'], rows)
printChecks(run)
