/**
 * What the code cache saves in a read-only installation. Each of three copies of the build runs a cluster of three nodes.
 * In each round, each cluster is started from its data, and its nodes' CPU time is read at the first write. Then
 * `quorate status` runs once. `--rounds` sets the number of rounds. Needs Linux, and `setpriv` for root.
 */
import { execFile } from 'node:child_process'
import { cpSync, mkdtempSync, readdirSync, rmSync, symlinkSync } from 'node:fs'
import { loadavg, tmpdir } from 'node:os'
import path from 'node:path'
import { parseArgs, promisify } from 'node:util'
import { waitFor } from '../../test/wait.ts'
import { startLocalCluster, type LocalCluster } from '../lib/local-cluster.ts'
import { repositoryRoot } from '../lib/node-process.ts'
import { median, printTable } from '../lib/table.ts'
import { api } from '../lib/workflow-api.ts'
import { cpuUsOf } from './release/threads.ts'

type Installation = { name: string; cli: string; cluster: LocalCluster; nodeMs: number[]; statusMs: number[] }

const { values } = parseArgs({ options: { rounds: { type: 'string', default: '7' } } })
const run = promisify(execFile)
const root = mkdtempSync(path.join(tmpdir(), 'quorate-code-cache-'))
/** Root would write into a read-only folder. */
const wrapper = process.getuid?.() === 0 ? ['setpriv', '--bounding-set=-dac_override', '--inh-caps=-dac_override'] : []
const installations: Installation[] = []

const cachesOf = (dir: string): string[] =>
  readdirSync(path.join(dir, 'dist'), { recursive: true, encoding: 'utf8' }).filter((file) => file.endsWith('.cache'))

async function install(name: string, { isWritable = false, isPrecompiled = false }): Promise<void> {
  const dir = mkdtempSync(path.join(root, 'copy-'))
  const filter = (file: string): boolean => !file.endsWith('.cache')
  for (const each of ['package.json', 'dist'])
    cpSync(path.join(repositoryRoot, each), path.join(dir, each), { recursive: true, filter })
  symlinkSync(path.join(repositoryRoot, 'node_modules'), path.join(dir, 'node_modules'))
  const cli = path.join(dir, 'dist/cli/main.js')
  if (isPrecompiled) await run(process.execPath, [cli, 'precompile'])
  if (!isWritable) await run('chmod', ['-R', 'a-w', path.join(dir, 'dist')])
  const installation = {
    name,
    cli,
    cluster: await startLocalCluster({ nodes: 3, cli, wrapper }),
    nodeMs: [],
    statusMs: [],
  }
  installations.push(installation)
  await statusCpuMs(installation)
  await killAll(installation.cluster)
  if (cachesOf(dir).length > 0 !== (isWritable || isPrecompiled))
    throw new Error(`the installation "${name}" has ${cachesOf(dir).length} caches`)
}

function killAll({ nodes }: LocalCluster): Promise<unknown> {
  return Promise.all(nodes.map((node) => node.kill('SIGKILL')))
}

/** The shell's `time` counts the whole process, its exit included. */
async function statusCpuMs({ cli, cluster }: Installation): Promise<number> {
  const command = [...wrapper, process.execPath, cli, 'status', '--url', cluster.node('n1').url]
  const script = 'TIMEFORMAT="%3U %3S"; time "$@"'
  const { stderr } = await run('bash', ['-c', script, 'bash', ...command], { env: { ...process.env, LC_ALL: 'C' } })
  const [user = 0, system = 0] = stderr.trim().split(/\s/).slice(-2).map(Number)
  return (user + system) * 1000
}

async function sample(installation: Installation): Promise<void> {
  const { cluster, nodeMs, statusMs } = installation
  const write = (): Promise<unknown> => api(cluster.node('n1'), 'PUT /v1/kv/start', 1).catch(() => false)
  await Promise.all([...cluster.nodes.map((node) => node.restart()), waitFor('a write', write, 60_000, 50)])
  nodeMs.push(cpuUsOf(cluster.nodes.map(({ pid }) => pid)) / 1000 / cluster.nodes.length)
  statusMs.push(await statusCpuMs(installation))
  await killAll(cluster)
}

try {
  await install('writable', { isWritable: true })
  await install('read-only', {})
  await install('read-only, precompiled', { isPrecompiled: true })
  for (let round = 0; round < Number(values.rounds); round += 1) for (const each of installations) await sample(each)
  printTable(
    ['installation', 'CPU of a node to the first write, ms', 'CPU of quorate status, ms'],
    installations.map(({ name, nodeMs, statusMs }) => [name, median(nodeMs).toFixed(0), median(statusMs).toFixed(0)]),
  )
  console.log(`load average: ${loadavg()[0]?.toFixed(1)}`)
} finally {
  await Promise.all(installations.map(({ cluster }) => cluster.stop()))
  await run('chmod', ['-R', 'u+w', root])
  rmSync(root, { recursive: true })
}
