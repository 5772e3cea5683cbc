/** Runs examples/pipeline on a temporary three-node cluster, through the commands that a user would type. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { Command } from 'commander'
import { startEndpoint } from '../examples/pipeline/endpoint.ts'
import { Workspace } from '../examples/pipeline/workspace.ts'
import { waitFor } from '../test/wait.ts'
import { startLocalCluster, type LocalNode } from './lib/local-cluster.ts'
import { builtCli } from './lib/node-process.ts'
import { api, waitForRun } from './lib/workflow-api.ts'

const options = new Command('npm run example --')
  .description('Train and deploy a recommender across six MCP servers on three local nodes.')
  .option('--fail-deploy', 'make the deployment fail, to show the rollback')
  .option('--kill-node', 'kill the node that is training the model')
  .option('--large', 'move an 85 MB data set and a 125 MB model')
  .option('--keep-running', 'keep the cluster and the endpoint running until Ctrl-C')
  .option('--dir <path>', 'where each server gets its own directory (default: a new temporary directory)')
  .showHelpAfterError()
  .parse()
  .opts<{ failDeploy?: true; killNode?: true; large?: true; keepRunning?: true; dir?: string }>()

const source = path.join(import.meta.dirname, '../examples/pipeline')
const serverNames = ['data', 'compute', 'storage', 'integration', 'security', 'notification']
const shownFolders = [
  'storage/raw',
  'storage/backups',
  'compute/jobs',
  'security/access-log',
  'security/grants',
  'integration/webhooks',
  'notification/alerts',
  'notification/outbox',
  'endpoint/events',
]
const dir = path.resolve(options.dir ?? (await mkdtemp(path.join(tmpdir(), 'quorate-example-'))))
const workspaceOf = (name: string): Workspace => new Workspace(path.join(dir, name))
const endpoint = await startEndpoint(workspaceOf('endpoint'), {
  security: workspaceOf('security'),
  rejectsDeployments: options.failDeploy === true,
})

const serverOf = (name: string) => ({
  command: process.execPath,
  args: [path.join(source, 'servers', `${name}.ts`)],
  env: { PIPELINE_WORKSPACE: path.join(dir, name), PIPELINE_ENDPOINT: endpoint.url },
  placement: { replicas: 1 },
})

const interrupted = Promise.race([once(process, 'SIGINT'), once(process, 'SIGTERM')]).then(() => 130)
const stopping = new AbortController()
console.log('Starting three nodes and six servers...')
const cluster = await startLocalCluster({
  nodes: 3,
  servers: Object.fromEntries(serverNames.map((name) => [name, serverOf(name)])),
  config: { node: { capacity: { gpu: 4 } } },
})
const liveNodes = (): LocalNode[] => cluster.nodes.filter((node) => node.isRunning)
const liveNode = (): LocalNode => liveNodes()[0] ?? cluster.node('n1')
const urls = (): string =>
  liveNodes()
    .map(({ url }) => url)
    .join(',')

try {
  process.exitCode = await Promise.race([runExample(), interrupted])
} finally {
  stopping.abort()
  await cluster.stop()
  endpoint.close()
}
// After an interruption, the example may still be polling.
process.exit()

/** Returns the exit code: 0 if the run ended as the flags intend. */
async function runExample(): Promise<number> {
  for (const node of cluster.nodes) await waitFor('the six servers to start', () => listsAllServers(node), 120_000)
  await quorate('workflow', 'apply', path.relative('.', path.join(source, 'workflow.yaml')))
  await quorate('workflow', 'plan', 'recommender')
  const inputs = options.large ? { dataBytes: 85_000_000, modelBytes: 125_000_000 } : {}
  const { id } = await api(liveNode(), 'POST /v1/workflows/recommender/runs', { inputs })
  const [, killed] = await Promise.all([quorate('run', 'watch', id), options.killNode && killTrainingNode(id)])
  // Printed afterwards, because the live display would overwrite it.
  if (killed) console.log(`\n${killed}`)
  await quorate('run', 'report', id)

  console.log(`\nFiles in ${dir}:`)
  const root = new Workspace(dir)
  for (const folder of shownFolders) console.log(`  ${folder.padEnd(20)}  ${root.list(folder).length}`)
  const { status } = await api(liveNode(), `GET /v1/runs/${id}?values=false`)
  if (options.keepRunning) {
    console.log(`\nDashboard: ${liveNode().url}\nCLI: export QUORATE_URL=${urls()}\nPress Ctrl-C to stop.`)
    await interrupted
  }
  return status === (options.failDeploy ? 'compensated' : 'succeeded') ? 0 : 1
}

async function listsAllServers(node: LocalNode): Promise<boolean> {
  const { tools } = await api<{ tools: { name: string }[] }>(node, 'GET /v1/tools')
  return serverNames.every((server) => tools.some(({ name }) => name.startsWith(`${server}__`)))
}

async function killTrainingNode(id: string): Promise<string> {
  const { steps, owner } = await waitForRun(liveNode(), id, (run) => (run.steps.train?.polls ?? 0) >= 2, 600_000)
  const node = cluster.node(steps.train?.node ?? '')
  await node.kill('SIGKILL')
  return `Killed ${node.id} with SIGKILL after poll ${steps.train?.polls} of the training. The run's owner was ${owner}.`
}

async function quorate(...args: string[]): Promise<void> {
  console.log(`\n$ quorate ${args.join(' ')}`)
  const env = { ...process.env, QUORATE_URL: urls() }
  await once(spawn(process.execPath, [builtCli, ...args], { env, stdio: 'inherit', signal: stopping.signal }), 'exit')
}
