/**
 * Finds processes through /proc, or ps where there is none. A process is identified by pid and start time, because a
 * pid may be reused before it is signalled.
 */
import { spawnSync } from 'node:child_process'
import { existsSync, readFileSync, readdirSync } from 'node:fs'

export type ProcessName = { readonly pid: number; readonly started: string }
type ProcessEntry = ProcessName & { readonly parent: number }

/** Linux counts CPU time in ticks of 1/100 s for user space, whatever the kernel's own. */
const tickMs = 10
const hasProc = existsSync('/proc/self/stat')

/** The running process with this pid. Null if there is none or it is a zombie. */
export function findProcess(pid: number): ProcessName | null {
  const entry = entryOf(pid)
  return entry === null ? null : { pid: entry.pid, started: entry.started }
}

export function isAlive(pid: number): boolean {
  return entryOf(pid) !== null
}

export function parentOf(pid: number): number | undefined {
  return entryOf(pid)?.parent
}

export function isRunning(name: ProcessName): boolean {
  return findProcess(name.pid)?.started === name.started
}

/** Signals exactly this process; false when it has ended. */
export function signalProcess(name: ProcessName, signal: NodeJS.Signals): boolean {
  if (!isRunning(name)) return false
  try {
    process.kill(name.pid, signal)
    return true
  } catch {
    return false
  }
}

/** All current descendants of the process. */
export function descendantsOf(pid: number): ProcessName[] {
  const all = hasProc ? listFromProc() : listWithPs('-A')
  const found: ProcessName[] = []
  const pending = [pid]
  for (let parent = pending.pop(); parent !== undefined; parent = pending.pop()) {
    for (const entry of all.filter((entry) => entry.parent === parent)) {
      found.push({ pid: entry.pid, started: entry.started })
      pending.push(entry.pid)
    }
  }
  return found
}

/** The process's user and system time in ms, or null if the system does not report it. */
export function cpuMs(pid: number): number | null {
  const fields = readStat(pid)
  if (fields === null) return null
  return (Number(fields[11]) + Number(fields[12])) * tickMs
}

/** The process's resident memory in bytes, or null if the system does not report it. */
export function residentBytes(pid: number): number | null {
  if (!hasProc) return Number(ps('-o', 'rss=', '-p', String(pid))) * 1024 || null
  try {
    const kib = /^VmRSS:\s+(\d+) kB$/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]
    return kib === undefined ? null : Number(kib) * 1024
  } catch {
    return null
  }
}

function entryOf(pid: number): ProcessEntry | null {
  return hasProc ? readEntry(pid) : (listWithPs('-p', String(pid))[0] ?? null)
}

function listFromProc(): ProcessEntry[] {
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .flatMap((name) => readEntry(Number(name)) ?? [])
}

function readEntry(pid: number): ProcessEntry | null {
  const fields = readStat(pid)
  if (fields === null || fields[0] === 'Z' || fields[0] === 'X') return null
  return { pid, parent: Number(fields[1]), started: fields[19] ?? '' }
}

/** The fields of /proc/PID/stat behind the command name, which may itself hold spaces and parentheses. */
function readStat(pid: number): string[] | null {
  try {
    const text = readFileSync(`/proc/${pid}/stat`, 'utf8')
    return text.slice(text.lastIndexOf(')') + 2).split(' ')
  } catch {
    return null
  }
}

/** Prints nothing if no process matches. */
function ps(...args: string[]): string {
  const { stdout, error } = spawnSync('ps', args, { encoding: 'utf8' })
  if (error !== undefined) throw error
  return stdout
}

function listWithPs(...selection: string[]): ProcessEntry[] {
  // POSIX takes all that follows a "=" for the column's title, so each column has its own option.
  const text = ps(...selection, ...['pid=', 'ppid=', 'stat=', 'lstart='].flatMap((column) => ['-o', column]))
  return text.split('\n').flatMap((line) => {
    const [, pid, parent, state = '', started] = /^\s*(\d+)\s+(\d+)\s+(\S+)\s+(.+?)\s*$/.exec(line) ?? []
    if (pid === undefined || started === undefined || state.startsWith('Z')) return []
    return [{ pid: Number(pid), parent: Number(parent), started }]
  })
}
