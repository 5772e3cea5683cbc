/**
 * `--service` of `create`, `join` and `start`: runs the node under systemd, with the unit that the package ships.
 *
 * Every step can be repeated, so `start --service` finishes an installation that has failed, and updates one after an
 * upgrade of the package.
 */
import { execFile, type ExecFileOptions } from 'node:child_process'
import { chmodSync, existsSync, mkdirSync, readFileSync, realpathSync, renameSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { promisify } from 'node:util'
import { describeError, OperatingError } from '../../../model/operating-error.ts'
import { handOver } from '../../offline/hand-over.ts'
import type { Account } from '../../offline/owner.ts'
import { servicePlace } from '../../offline/stopped-node.ts'
import { say, shellWord, warn, type Terminal } from '../../printers/terminal.ts'
import { archivePaths, installationOf, ownArchive } from '../install/layout.ts'
import { journalSince, unitFile } from '../install/systemd.ts'
import { cacheFolders, precompile } from './precompile.ts'
import { archiveUnitText, isUneditedUnit, lastingPath, unitText, type Program } from './service-unit.ts'
import { badUsage } from './setup-options.ts'

export const startServiceCommand = 'sudo quorate start --service'

/** The name of the unit, of its user and of its group. */
const name = 'quorate'
/** The unit hides these from the node. */
const hiddenFolders = /^\/(?:home|root|run\/user|tmp|var\/tmp)\//
export const firstPersonalUid = 1000

export function checkService(): void {
  if (!existsSync('/run/systemd/system'))
    throw badUsage(
      '--service needs systemd, which does not run on this machine; omit it to run the node in the foreground',
    )
  if (process.getuid?.() !== 0) throw badUsage('--service installs a systemd unit, so run this command with sudo')
  const root = ownArchive()?.root
  if (root !== undefined && installationOf(root) === null)
    throw badUsage(
      `a service cannot run from an archive that is only unpacked; run "sudo ${shellWord(path.join(root, archivePaths.launcher))} install", and then repeat this command with "sudo quorate"`,
    )
  const hidden = (root === undefined ? Object.values(program()) : [root]).find((file) => hiddenFolders.test(file))
  const remedy =
    root === undefined
      ? 'install Node.js and Quorate for all users, for example under /usr/local'
      : 'install Quorate without --prefix'
  if (hidden !== undefined)
    throw badUsage(
      `the service cannot read ${hidden}, because its unit hides home and temporary directories; ${remedy}`,
    )
}

/** Root can listen on any port, so trying it would not show that the service cannot. */
export function checkServicePort(port: number): void {
  const setting = '/proc/sys/net/ipv4/ip_unprivileged_port_start'
  const lowest = existsSync(setting) ? Number(readFileSync(setting, 'utf8')) : 1024
  if (port < lowest)
    throw badUsage(
      `the service does not run as root, so it cannot listen on port ${port}; choose a --port from ${lowest}`,
    )
}

/** Resolves once the node has opened its ports and data, or at an interrupt. A node that runs is left running. */
export async function startService(terminal: Terminal): Promise<void> {
  say(terminal, `installing and starting the systemd service "${name}"`)
  const wasRunning = await isRunning()
  const account = await ensureAccount(terminal)
  if (!wasRunning) handOverFiles(account)
  writeUnit(terminal)
  await run('systemctl', ['daemon-reload'])
  await run('systemctl', ['enable', name])
  await storeCompiledCode(terminal, account)
  if (wasRunning)
    return say(
      terminal,
      `the service was already running; to load a new version or unit: sudo systemctl restart ${name}`,
    )
  const since = Date.now()
  await succeeds('systemctl', ['start', name], { signal: terminal.interrupted })
  // systemctl also reports success if the unit's condition has kept a refused node from starting.
  if (!terminal.interrupted.aborted) await checkStillRunning(since)
}

/** Throws if the node has exited. `since` is the time from which the journal may say why. */
export async function checkStillRunning(since: number): Promise<void> {
  if (!(await isRunning())) throw await serviceFailure(since)
}

/** The variables of the running node, which its file may refer to. */
export async function serviceEnvironment(): Promise<Record<string, string>> {
  const pid = await run('systemctl', ['show', name, '--property=MainPID', '--value'])
  const pairs = readFileSync(`/proc/${pid}/environ`, 'utf8').matchAll(/([^\0=]+)=([^\0]*)/g)
  return Object.fromEntries(Array.from(pairs, ([, key = '', value = '']) => [key, value]))
}

function isRunning(): Promise<boolean> {
  return succeeds('systemctl', ['is-active', name])
}

/** The absolute paths of Node.js and of this program, because systemd's PATH may have neither. */
function program(): Program {
  return { node: lastingPath(realpathSync(process.execPath)), script: lastingPath(realpathSync(process.argv[1] ?? '')) }
}

/** The user and the group may each exist already. */
async function ensureAccount(terminal: Terminal): Promise<Account> {
  if (!(await succeeds('getent', ['group', name]))) await run('groupadd', ['--system', name])
  if (!(await succeeds('getent', ['passwd', name])))
    await run('useradd', [
      '--system',
      '--gid',
      name,
      '--home-dir',
      '/nonexistent',
      '--shell',
      '/usr/sbin/nologin',
      name,
    ])
  const idIn = async (database: string): Promise<number> =>
    Number((await run('getent', [database, name])).split(':')[2])
  const account = { uid: await idIn('passwd'), gid: await idIn('group') }
  if (account.uid >= firstPersonalUid)
    warn(
      terminal,
      `the service runs as the existing user "${name}"; whoever can sign in as that user can read the cluster's secret`,
    )
  return account
}

/**
 * Gives the node's files, which root wrote in `create`, `join` or a restore, to the service's user. Subfolders of
 * /etc/quorate are left alone, because they may belong to another program.
 */
function handOverFiles(account: Account): void {
  const { dir, dataDir } = servicePlace
  try {
    mkdirSync(dataDir, { recursive: true, mode: 0o700 })
    handOver(dir, account, { isDeep: false })
    handOver(dataDir, account, { isDeep: true })
  } catch (error) {
    throw new OperatingError(
      'internal',
      `the node is set up, but its files cannot be given to the user "${name}": ${describeError(error)}\nremove the cause, and run: ${startServiceCommand}`,
    )
  }
}

function writeUnit(terminal: Terminal): void {
  const shippedFile = path.resolve(program().script, `../../../examples/deploy/systemd/${name}.service`)
  const shipped = readFileSync(shippedFile, 'utf8')
  const present = existsSync(unitFile) ? readFileSync(unitFile, 'utf8') : shipped
  if (present !== shipped && !isUneditedUnit(present))
    return warn(
      terminal,
      `kept ${unitFile}, because it was written or changed by hand; to get the unit of this version, move your settings to "systemctl edit ${name}", delete the file, and run: ${startServiceCommand}`,
    )
  const temporary = `${unitFile}.new`
  const root = ownArchive()?.root
  const text = root === undefined ? unitText(shipped, program()) : archiveUnitText(shipped, root, present)
  writeFileSync(temporary, text, { flush: true })
  chmodSync(temporary, 0o644)
  renameSync(temporary, unitFile)
}

/** Runs `precompile`. Without that the node only starts more slowly, so a failure is a warning. */
async function storeCompiledCode(terminal: Terminal, account: Account): Promise<void> {
  try {
    for (const folder of cacheFolders())
      if (await succeeds('test', ['-w', folder], account))
        throw badUsage(`the user "${name}" can change the program in ${folder}; give the installation to root`)
    await precompile(terminal)
  } catch (error) {
    if (!terminal.interrupted.aborted)
      warn(terminal, `the node will start more slowly, because its code was not precompiled: ${describeError(error)}`)
  }
}

async function serviceFailure(since: number): Promise<OperatingError> {
  const said = await journalSince(since)
  return new OperatingError(
    'internal',
    [
      'the node is set up, but its service has failed',
      ...said.map((line) => `  ${line}`),
      `see "journalctl -u ${name}", remove the cause, and run: ${startServiceCommand}`,
    ].join('\n'),
  )
}

/** `su` without a dash leaves the folders of `useradd` out of PATH. */
function execute(command: string, args: readonly string[], options: ExecFileOptions = {}): Promise<{ stdout: string }> {
  const env = { ...process.env, PATH: `${process.env['PATH'] ?? '/usr/bin:/bin'}:/usr/sbin:/sbin` }
  return promisify(execFile)(command, args, { ...options, env, encoding: 'utf8' })
}

function succeeds(command: string, args: readonly string[], options?: ExecFileOptions): Promise<boolean> {
  return execute(command, args, options).then(
    () => true,
    () => false,
  )
}

async function run(command: string, args: readonly string[]): Promise<string> {
  try {
    return (await execute(command, args)).stdout.trim()
  } catch (error) {
    const reason = (error as { stderr?: string }).stderr?.trim() || describeError(error)
    throw new OperatingError(
      'internal',
      `the node is set up, but "${command} ${args.join(' ')}" has failed: ${reason}\nremove the cause, and run: ${startServiceCommand}`,
    )
  }
}
