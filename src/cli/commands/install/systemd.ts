/** What `install` and `uninstall` ask of systemd, and the text of the unit that runs another version. */
import { existsSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { OperatingError } from '../../../model/operating-error.ts'
import { realFiles, syncFolder } from '../../../std/os/files.ts'
import { archiveUnitText, isUneditedUnit, quoted } from '../setup/service-unit.ts'
import { lastLinesIn } from './last-lines.ts'
import { archivePaths, installationAt, installationOf, type Installation } from './layout.ts'
import { outputOf, runProgram } from './programs.ts'

export type Unit = {
  /** The first word of its `ExecStart`, with drop-ins applied. */
  readonly program: string
  readonly file: string
  readonly dropIns: readonly string[]
  /** A service that fails again and again is `stopped` between its attempts. */
  readonly state: 'running' | 'stopped' | 'changing'
  readonly pid: string
}

const name = 'quorate'
export const unitFile = `/etc/systemd/system/${name}.service`
/** The unit's own limits for a stop and a start, and a minute. */
export const restartLimitMs = 17 * 60_000
const journalEntriesMax = 500

const hasSystemd = (): boolean => existsSync('/run/systemd/system')

/** Null if the machine has no such service. */
export async function findUnit(): Promise<Unit | null> {
  if (!hasSystemd()) return null
  const names = 'LoadState,ActiveState,SubState,MainPID,ExecStart,FragmentPath,DropInPaths'
  const shown = await systemctl('show', name, `--property=${names}`)
  const value = (property: string): string => new RegExp(`^${property}=(.*)$`, 'm').exec(shown)?.[1] ?? ''
  const isStopped = ['inactive', 'failed'].includes(value('ActiveState')) || value('SubState') === 'auto-restart'
  if (value('LoadState') === 'not-found' && isStopped) return null
  const isRunning = ['active', 'reloading'].includes(value('ActiveState'))
  return {
    program: /^\{ path=(.*?) ; argv/.exec(value('ExecStart'))?.[1] ?? '',
    file: value('FragmentPath'),
    dropIns: value('DropInPaths').split(' ').filter(Boolean),
    state: isStopped ? 'stopped' : isRunning ? 'running' : 'changing',
    pid: value('MainPID'),
  }
}

/** A service that npm's package runs belongs to the usual installation, which takes it over. */
export function installationOfUnit({ program }: Unit): Installation {
  return installationOf(path.resolve(program, '../..')) ?? installationAt()
}

/** The variables that systemd's and the unit's settings give the node at its next start, and the files that add more. */
export async function unitEnvironment(): Promise<{ variables: Record<string, string>; files: string[] }> {
  const shown = await systemctl('show', name, '--property=Environment,EnvironmentFiles')
  const own = /^Environment=(.*)$/m.exec(shown)?.[1] ?? ''
  const patterns = Array.from(
    shown.matchAll(/^EnvironmentFiles=(.*) \(ignore_errors=\w+\)$/gm),
    ([, file = '']) => file,
  )
  return {
    variables: { ...assignmentsIn(await systemctl('show-environment')), ...assignmentsIn(own) },
    files: await filesMatching(patterns),
  }
}

/** Expands wildcards, as systemd does. With an empty `IFS`, the shell does nothing else to an unquoted variable. */
export async function filesMatching(patterns: readonly string[]): Promise<string[]> {
  const script = 'IFS=; for pattern do printf "%s\\n" $pattern; done'
  return (await outputOf('sh', ['-c', script, 'sh', ...patterns])).split('\n').filter(Boolean)
}

/** systemctl prints an assignment with special characters as `"NAME=a b"` or as `NAME=$'a b'`. */
export function assignmentsIn(text: string): Record<string, string> {
  const escapes: Record<string, string> = { n: '\n', r: '\r', t: '\t' }
  const unescaped = (value: string): string => value.replaceAll(/\\(.)/g, (_, each: string) => escapes[each] ?? each)
  const found = text.matchAll(/"(\w+)=((?:[^"\\]|\\.)*)"|(\w+)=(?:\$'((?:[^'\\]|\\.)*)'|(\S*))/g)
  return Object.fromEntries(
    Array.from(found, ([, quotedName, quotedValue, plainName = '', escaped, plain = '']) => [
      quotedName ?? plainName,
      unescaped(quotedValue ?? escaped ?? '') || plain,
    ]),
  )
}

/** Returns the text of the unit's file. Throws if changing that file would not change the program. */
export function switchableText({ file, dropIns }: Pick<Unit, 'file' | 'dropIns'>): string {
  if (file !== unitFile)
    throw cannotSwitch(`its unit is ${file === '' ? 'missing' : `in ${file}`}`, `put the unit in ${unitFile}`)
  const overriding = dropIns.find((each) => /^\s*ExecStart\s*=/m.test(readFileSync(each, 'utf8')))
  if (overriding !== undefined)
    throw cannotSwitch(`${overriding} sets ExecStart=`, "remove that setting, and put its flags into the node's file")
  return readFileSync(unitFile, 'utf8')
}

/** The forms in which Quorate's own units name the program. */
const knownProgram = String.raw`(?:/usr/bin/env quorate|"[^"\n]+/bin/quorate"|"[^"\n]+" "[^"\n]+/main\.js")`
const usualStart = ' start --config cluster.yaml --data-dir /var/lib/quorate'

/** The unit that runs the version in `root`. Of a unit that an admin has edited, only the program changes. */
export function switchedUnit(present: string, shipped: string, root: string): string {
  if (present === shipped || isUneditedUnit(present)) return archiveUnitText(shipped, root, present)
  const starts = present.match(/^\s*ExecStart\s*=.*/gm) ?? []
  if (starts.length !== 1 || !new RegExp(`^ExecStart=${knownProgram}${usualStart}(?: |$)`).test(starts[0]))
    throw cannotSwitch(
      `ExecStart= in ${unitFile} was changed by hand`,
      `let it begin with "/usr/bin/env quorate${usualStart}"`,
    )
  const launcher = quoted(path.join(root, archivePaths.launcher))
  return present.replaceAll(new RegExp(`(?<=^Exec(?:Start|Reload)=)${knownProgram}(?= )`, 'gm'), () => launcher)
}

function cannotSwitch(cause: string, remedy: string): OperatingError {
  return new OperatingError(
    'conflict',
    `the service cannot be switched to another version, because ${cause}; ${remedy}, and run this command again`,
  )
}

export async function writeUnit(text: string): Promise<void> {
  if (readFileSync(unitFile, 'utf8') !== text) {
    rmSync(`${unitFile}.new`, { force: true })
    writeFileSync(`${unitFile}.new`, text, { mode: 0o644, flush: true })
    renameSync(`${unitFile}.new`, unitFile)
    await syncFolder(realFiles, path.dirname(unitFile))
  }
  await reloadUnits()
}

export async function reloadUnits(): Promise<void> {
  await systemctl('daemon-reload')
}

/** Resolves when the node has opened its ports and data, or has failed to. systemd goes on if this command is killed. */
export async function startUnit(verb: 'start' | 'restart', signal: AbortSignal): Promise<void> {
  await runProgram('systemctl', [verb, name], { limitMs: restartLimitMs, signal })
}

/** It is disabled first, so that it does not return if the machine restarts meanwhile. */
export async function stopUnitForGood(): Promise<void> {
  // This fails for a unit without a file, which cannot start again anyway.
  await runProgram('systemctl', ['disable', name])
  await outputOf('systemctl', ['stop', name], { limitMs: restartLimitMs })
}

/** Call this when the unit's file is gone. */
export async function forgetUnit(): Promise<void> {
  if (!hasSystemd()) return
  await reloadUnits()
  // This fails unless the service had failed.
  await runProgram('systemctl', ['reset-failed', name])
}

/** When the node's process was started, in ms since the epoch. */
export async function startedAt(): Promise<number> {
  const microseconds = await systemctl('show', name, '--property=ExecMainStartTimestampMonotonic', '--value')
  return Date.now() - (Number(process.hrtime.bigint()) / 1000 - Number(microseconds)) / 1000
}

/** The service's last lines since that time, without its routine log. */
export async function journalSince(ms: number): Promise<string[]> {
  // Without --reverse, --lines beside --since selects the first entries in systemd before 254.
  const newestFirst = await journal(
    ms,
    `--unit=${name}`,
    '--reverse',
    `--lines=${journalEntriesMax}`,
    '--output=json',
    '--all',
  )
  return lastLinesIn(newestFirst.split('\n').toReversed().join('\n'))
}

/** systemd's line covers a node whose log level hides its own. */
export async function hasReloadedSince(ms: number): Promise<boolean> {
  const reloadDone = ['MESSAGE_ID=7b05ebc668384222baa8881179cfda54', 'JOB_RESULT=done', `UNIT=${name}.service`]
  const found = await journal(ms, ...reloadDone)
  return found !== '' || (await journal(ms, `--unit=${name}`, '--grep=config-reloaded')) !== ''
}

async function journal(sinceMs: number, ...args: string[]): Promise<string> {
  await runProgram('journalctl', ['--sync'])
  const since = `--since=@${(sinceMs / 1000).toFixed(3)}`
  return (await runProgram('journalctl', [since, '--output=cat', '--quiet', ...args])).stdout
}

function systemctl(...args: string[]): Promise<string> {
  return outputOf('systemctl', args)
}
