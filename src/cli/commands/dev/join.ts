/**
 * `quorate dev --join`: adds a node to the running local cluster as an operator would, with a join token. The node
 * gets the configuration of the others, and runs until this process ends.
 *
 * The "recipe" is what `quorate dev` has saved about how it was started, such as its working directory and variables
 * (see config/dev-recipe.ts).
 */
import { once } from 'node:events'
import { existsSync, mkdirSync, realpathSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { devFolder, existingFolders, tokenFileIn, type DevFolder } from '../../../config/dev-folders.ts'
import { isLauncherVariable } from '../../../config/dev-files.ts'
import { keptRecipeIn, loadDevBase, writeJoinedNode, type KeptRecipe } from '../../../config/dev-recipe.ts'
import { devNodeOf, devNodesIn, type DevNode } from '../../../config/dev.ts'
import type { Config } from '../../../config/schema.ts'
import { nodeList, tokenCreate } from '../../../features/cluster/membership/operations.ts'
import type { MemberView } from '../../../features/cluster/membership/schemas.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { exitCodes, type ExitCode } from '../../exit-codes.ts'
import { areFree, isTaken } from '../../local-ports.ts'
import { say, shellWord, type Terminal } from '../../printers/terminal.ts'
import { devCommand, Launcher } from './launcher.ts'
import { startDevNode } from './process.ts'
import { reportFailure, reportOutcome, reportUntilEnd } from './report.ts'
import { recordedProcess, runningNodes } from './running.ts'
import { awaitOutcomes, hasFailed } from './startup.ts'

const numberMax = 50

export async function joinCluster(terminal: Terminal, givenDir: string): Promise<ExitCode> {
  const notRunning = new OperatingError(
    'connection-failed',
    `no local cluster is running in ${givenDir}; start it in another terminal with "${devCommand(terminal, givenDir, 'dev')}", or name its directory with --data-dir`,
  )
  const recipe = keptRecipeIn(givenDir)
  if (recipe === undefined || !describes(recipe, givenDir)) throw notRunning
  const { dataDir, count } = recipe
  const { base } = loadDevBase(recipe, enterEnvironment(terminal, recipe))
  const { config } = base
  const nodes = (): DevNode[] => devNodesIn(config, dataDir, count)
  const running = await runningNodes(nodes())
  const [first] = running
  if (first === undefined) {
    await refuseUnrecordedProcess(nodes(), devCommand(terminal, givenDir, 'dev'))
    throw notRunning
  }
  const launcher = new Launcher({ terminal, config, dataDir, nodes })
  try {
    const client = launcher.clientOf(...running)
    const { token } = await client.call(tokenCreate, { note: 'quorate dev --join' }).catch((error: unknown) => {
      const stopped = nodes().filter(({ id }) => !running.some((each) => each.id === id))
      throw withStoppedNodes(error, stopped, devCommand(terminal, dataDir, 'dev'))
    })
    const folder = await claimFolder(config, dataDir, (await client.call(nodeList, {})).members)
    const tokenFile = tokenFileIn(folder.path)
    writeFileSync(tokenFile, `${token}\n`, { mode: 0o600 })
    const node = writeJoinedNode(
      recipe,
      base,
      folder,
      running.map(({ number }) => number),
    )
    const peers = shellWord(running.map(({ listen }) => listen.peer).join(','))
    say(terminal, `adding node ${node.id}, as these commands would:`)
    say(terminal, `  ${launcher.commandAt(first, `token create --out ${shellWord(tokenFile)}`)}`)
    say(terminal, `  ${launcher.startCommand(node)} --join ${peers} --token-file ${shellWord(tokenFile)}`)
    return await runNode(launcher, node)
  } finally {
    await launcher.close()
  }
}

/** Whatever listens on a node's port without a recorded process is not that node. */
async function refuseUnrecordedProcess(nodes: readonly DevNode[], startCommand: string): Promise<void> {
  for (const { dataDir, listen, httpUrl } of nodes) {
    if (recordedProcess(dataDir) !== undefined || !(await isTaken(listen.http))) continue
    throw new OperatingError(
      'connection-failed',
      `${httpUrl} is in use by another program; stop it and start the cluster with "${startCommand}", or name another cluster's directory with --data-dir`,
    )
  }
}

/** A joined node outlives `dev`, so a node may answer although the majority has stopped. */
function withStoppedNodes(error: unknown, stopped: readonly DevNode[], startCommand: string): unknown {
  if (!(error instanceof OperatingError) || stopped.length === 0) return error
  const mayLackQuorum = ['no-leader', 'no-quorum', 'outcome-unknown'].includes(error.code)
  if (!mayLackQuorum) return error
  const ids = stopped.map(({ id }) => id).join(', ')
  return new OperatingError(
    error.code,
    `${error.message}; a join needs a majority, and these nodes are not running: ${ids}; restart the cluster with "${startCommand}"`,
  )
}

/** Whether the recipe is for this directory. In a copy of a data directory, it still names the original. */
function describes({ cwd, dataDir }: KeptRecipe, givenDir: string): boolean {
  const named = path.resolve(cwd, dataDir)
  return existsSync(named) && realpathSync(named) === realpathSync(givenDir)
}

/** Moves to the working directory of `dev`, and returns the variables with which it read the configuration. */
function enterEnvironment(terminal: Terminal, { cwd, variables, inherited = [] }: KeptRecipe): Terminal['env'] {
  const missing = inherited.filter((name) => terminal.env[name] === undefined)
  if (missing.length > 0)
    throw new OperatingError(
      'bad-config',
      `the cluster's configuration uses variables that are not set here: ${missing.join(', ')}; give them the values that "quorate dev" has`,
    )
  if (cwd !== process.cwd()) {
    say(terminal, `the cluster runs in ${cwd}, where the following paths start`)
    process.chdir(cwd)
  }
  return {
    ...Object.fromEntries(Object.entries(terminal.env).filter(([name]) => !isLauncherVariable(name))),
    ...variables,
  }
}

/** Creates the folder with the lowest number whose id, folder and ports are unused. */
async function claimFolder(config: Config, dataDir: string, members: readonly MemberView[]): Promise<DevFolder> {
  // After `node replace`, the cluster awaits a node under the old id, which it may already have recorded as down.
  const isAwaited = ({ raft, status }: MemberView): boolean =>
    raft === 'learner' && ['unknown', 'dead'].includes(status)
  const ids = new Set(members.filter((each) => each.raft !== 'none' && !isAwaited(each)).map(({ id }) => id))
  const numbers = new Set(existingFolders(dataDir).map(({ number }) => number))
  for (let number = 1; number <= numberMax; number += 1) {
    const folder = devFolder(dataDir, number, false)
    const { id, listen } = devNodeOf(config, folder)
    if (numbers.has(number) || ids.has(id) || !(await areFree(Object.values(listen)))) continue
    // Undefined if another `dev --join` has just created it.
    if (mkdirSync(folder.path, { recursive: true, mode: 0o700 }) !== undefined) return folder
  }
  throw new OperatingError(
    'bad-request',
    `the ids or ports of n1 to n${numberMax} are all in use; delete the folders of removed nodes in ${dataDir}`,
  )
}

async function runNode(launcher: Launcher, node: DevNode): Promise<ExitCode> {
  const { terminal } = launcher
  const child = startDevNode(node, terminal.env)
  try {
    const [outcome] = await awaitOutcomes(launcher, () => [{ node, pid: child.pid, child }], { needsAll: false })
    if (terminal.interrupted.aborted || outcome === undefined) {
      say(
        terminal,
        `the join of ${node.id} was interrupted; it continues when the cluster next starts, or with: ${launcher.startCommand(node)}`,
      )
      return exitCodes.done
    }
    if (hasFailed(outcome)) {
      reportFailure(launcher, outcome, 'error')
      return exitCodes.failed
    }
    reportOutcome(launcher, outcome)
    say(
      terminal,
      `Ctrl-C stops ${node.id}; to take it out of the cluster: ${launcher.commandAt(node, `node leave ${node.id}`)}`,
    )
    const code = await reportUntilEnd(launcher, [child])
    if (child.ending !== null) return code
    // The rest of the cluster goes on, so the node hands its work over first.
    say(
      terminal,
      `node ${node.id} is stopping, and stays a member; start it again with: ${launcher.startCommand(node)}`,
    )
    await Promise.race([child.drain(), once(terminal.insisted, 'abort')])
    return code
  } finally {
    await child.stop()
  }
}
