/**
 * Looks for files that a server has written outside its volume, which stay behind when it moves.
 *
 * A sandboxed server can write only to its home, to its temporary directories and to `sandbox.write`. The home is its
 * own, so whatever lies there is evidence, and so is a working directory among the temporary ones.
 *
 * Other servers share their directories with the machine. For those, the evidence comes from Linux's
 * /proc: files that a process has open for writing, and files beside its script or in its working directory that
 * changed after it started. Others write to such directories too, so a file there counts only if it last changed while
 * the server ran a tool. That is too little evidence in a home, or once the volume explains why the process writes. There,
 * the server's code or entry must also mention the file or its folder, and it must not change while the server is idle.
 *
 * Caches and logs do not count, no link is followed, and a search reads a bounded number of directory entries.
 */
import type { Dirent } from 'node:fs'
import { lstat, opendir, readdir, readlink, realpath, statfs } from 'node:fs/promises'
import { uptime } from 'node:os'
import path from 'node:path'
import { homeLinksRecord, isWithin, temporaryFolders, type SandboxSettings } from '../../../model/server/sandbox.ts'
import { processTree, readProc } from '../../../std/os/process-tree.ts'
import { mentionedNames } from './mentioned-names.ts'

export type StraySubject = {
  readonly name: string
  /** The name of its sandbox's home, if that is not the server's name. */
  readonly home?: string | undefined
  readonly sandbox: Pick<SandboxSettings, 'write'> | null
  /** The processes that the node has started for the server. */
  readonly pids: readonly number[]
  /** Whether the server was running a tool at that wall time. */
  readonly wasInCall: (time: number) => boolean
  /** See `CallEvidence`. */
  readonly hasOtherWriter?: (file: string, changedAt: number) => boolean
  /** The arguments and the values of the variables in its entry. */
  readonly words?: readonly string[]
  /** Holds the volumes and the homes of sandboxes. */
  readonly dataDir: string
  /** The volume has data, so the files of earlier processes may have been superseded. */
  readonly ignoresOldFiles: boolean
  /** The directory of its volume on this node. It may hold files that no checkpoint has yet. */
  readonly volume?: string | undefined
  /** Its processes belong to single users, so the names of their files are private. */
  readonly isPrivate?: boolean
  /** Which of its sandbox's homes to search. Default: all. */
  readonly homes?: 'callers' | 'none' | undefined
}

/** One sandbox home, in which only files that were modified after the wall time `since` count. */
export type HomeSubject = { readonly dataDir: string; readonly directory: string; readonly since: number }

/** Up to three paths. In a server's search, callers' homes appear as a pattern, because their file names are private. */
export async function findStrayFiles(subject: StraySubject | HomeSubject): Promise<string[]> {
  const dataDir = await realpath(subject.dataDir)
  if ('directory' in subject) {
    const search = new Search(dataDir, () => true)
    await search.home(subject.directory, subject.since, undefined)
    return [...search.found]
  }
  const search = new Search(dataDir, subject.wasInCall)
  const startedAt = Math.min(...subject.pids.map(startTimeOf))
  if (subject.sandbox === null) {
    const unstored = subject.volume === undefined ? [] : await readdir(subject.volume).catch(() => [])
    const hasVolumeData = subject.ignoresOldFiles || unstored.length > 0
    for (const pid of subject.pids.slice(0, processesMax)) await search.process(pid, hasVolumeData)
    // A server's processes have the same code and places, so one stands for all.
    const [first] = subject.pids
    if (first !== undefined) await search.mentioned(first, subject, startedAt)
  } else {
    const homes = path.join(dataDir, 'sandboxes')
    const { home = subject.name } = subject
    const isWanted = (each: string): boolean =>
      subject.homes !== 'none' && (each.startsWith(`${home}@`) || (each === home && subject.homes === undefined))
    const names = (await readdir(homes).catch(() => [])).filter(isWanted)
    for (const name of names.sort().slice(0, processesMax)) {
      const label = name.includes('@') ? path.join(homes, `${home}@*`) : undefined
      await search.home(path.join(homes, name), subject.ignoresOldFiles ? startedAt : 0, label)
    }
    for (const pid of subject.pids.slice(0, processesMax)) await search.temporaryCwd(pid, subject.isPrivate === true)
    for (const directory of subject.sandbox.write) await search.shared(path.resolve(directory), startedAt)
  }
  return [...search.found]
}

class Search {
  readonly found = new Set<string>()
  readonly #dataDir: string
  readonly #wasInCall: StraySubject['wasInCall']
  #entriesLeft = entriesMax

  constructor(dataDir: string, wasInCall: StraySubject['wasInCall']) {
    this.#wasInCall = wasInCall
    this.#dataDir = dataDir
  }

  async home(home: string, since: number, label: string | undefined): Promise<void> {
    const skips = (file: string): boolean =>
      tooling.test(path.relative(home, file)) || file === path.join(home, homeLinksRecord)
    await this.#walk(home, { since, depth: 8, label, skips })
    // A package that npx has installed may keep its data beside its own code.
    const installs = path.join(home, '.npm', '_npx')
    for (const install of await this.#entriesOf(installs)) {
      const bin = path.join(installs, install.name, 'node_modules', '.bin')
      for (const { name } of await this.#entriesOf(bin)) {
        const script = await realpath(path.join(bin, name)).catch(() => '')
        if (!isWithin(script, installs)) continue
        const installedAt = (await installTimeOf(script)) ?? Infinity
        await this.#walk(codeDirectoryOf(script), {
          since: Math.max(since, installedAt),
          depth: 2,
          label,
          skips: isCode,
        })
      }
    }
  }

  async process(root: number, hasVolumeData: boolean): Promise<void> {
    const startedAt = startTimeOf(root)
    for (const pid of processTree(root).slice(0, processesMax)) {
      const cwd = await readlink(`/proc/${pid}/cwd`).catch(() => null)
      if (cwd === null) continue
      await this.#openFiles(pid)
      const word =
        readProc(`${pid}/cmdline`)
          .split('\0')
          .slice(1)
          .find((each) => !each.startsWith('-')) ?? ''
      const script = await realpath(path.resolve(cwd, word)).catch(() => '')
      const isScript = code.test(script)
      const installedAt = isScript ? await installTimeOf(script) : undefined
      if (installedAt !== undefined) await this.#top(codeDirectoryOf(script), { since: installedAt })
      // Others write to these directories too, and only this process is known to have written at all. A volume explains
      // that.
      if (hasVolumeData) continue
      for (const directory of isScript && installedAt === undefined ? [codeDirectoryOf(script), cwd] : [cwd])
        if (await mayHaveWritten(pid, directory)) await this.shared(directory, startedAt)
    }
  }

  /** The files that the entry names, and what the server mentions in its home and in its working directory. */
  async mentioned(root: number, subject: StraySubject, since: number): Promise<void> {
    const { words = [], hasOtherWriter, isPrivate } = subject
    const evidence = { since, isShared: true, hasOtherWriter } as const
    const paths = words.map((word) => word.replace(/^--?[\w-]+=/, ''))
    for (const file of paths.filter((each) => path.isAbsolute(each)).slice(0, processesMax))
      if (!isWithin(file, this.#dataDir) && !disposable.test(path.basename(file))) await this.#consider(file, evidence)
    const names = [new Set(paths.map((each) => path.normalize(each).split('/')[0] ?? '')) as ReadonlySet<string>]
    const places = new Map<string, 'cwd' | 'home'>()
    for (const pid of processTree(root).slice(0, processesMax)) {
      const cwd = await readlink(`/proc/${pid}/cwd`).catch(() => null)
      if (cwd === null) continue
      if (!places.has(cwd)) places.set(cwd, 'cwd')
      for (const folder of await homeFoldersOf(pid)) places.set(folder, 'home')
      for (const script of await scriptsOf(pid, cwd)) names.push(await mentionedNames(script, String(root)))
    }
    for (const [place, kind] of places) {
      const isOwn = (name: string): boolean =>
        names.some((each) => each.has(name)) || (kind === 'home' && name.replace(/^\./, '') === subject.name)
      for (const entry of isWithin(place, this.#dataDir) ? [] : await this.#entriesOf(place)) {
        const top = path.join(place, entry.name)
        // A folder that holds the data directory may hold those of other nodes too.
        const isForeign = isWithin(this.#dataDir, top) || sharedFolders.test(entry.name) || tooling.test(entry.name)
        if (!isOwn(entry.name) || isForeign || disposable.test(entry.name) || isCode(top)) continue
        if (entry.isFile()) await this.#consider(top, { ...evidence, label: isPrivate ? `${place}/*` : undefined })
        else if (entry.isDirectory())
          await this.#walk(top, { ...evidence, depth: 6, label: isPrivate ? `${top}/*` : undefined, skips: isCode })
      }
    }
  }

  /**
   * A sandbox's working directory is read-only, unless it lies below /tmp or /dev/shm. Those are the sandbox's own, so a
   * write there succeeds, and is lost with the process. Only /proc shows them to the node.
   */
  async temporaryCwd(sandbox: number, isPrivate: boolean): Promise<void> {
    const deviceOf = async (place: string): Promise<number | undefined> => (await lstat(place).catch(() => null))?.dev
    const searched = new Set<string>()
    for (const pid of processTree(sandbox).slice(0, processesMax)) {
      const root = `/proc/${pid}/root`
      const cwd = await readlink(`/proc/${pid}/cwd`).catch(() => '')
      const top = temporaryFolders.find((each) => isWithin(cwd, each))
      const device = top === undefined ? undefined : await deviceOf(root + top)
      // The first processes are outside the sandbox. Other devices below the directory are the node's own files.
      if (top === undefined || device === undefined || device === (await deviceOf(top)) || searched.has(cwd)) continue
      // A volume may keep /tmp.
      if (device === (await deviceOf(this.#dataDir))) continue
      searched.add(cwd)
      const label = isPrivate ? `${cwd}/*` : undefined
      await this.#walk(root + cwd, { since: 0, depth: 8, label, inside: { root, device }, skips: () => false })
    }
  }

  /** A directory that is not the server's alone. */
  shared(directory: string, since: number): Promise<void> {
    return this.#top(directory, { since, isShared: true })
  }

  async #top(directory: string, evidence: Evidence): Promise<void> {
    if (isWithin(directory, this.#dataDir)) return
    const skips = (file: string): boolean =>
      file === this.#dataDir || path.basename(file).startsWith('.') || isCode(file)
    await this.#walk(directory, { ...evidence, depth: 2, skips })
  }

  async #openFiles(pid: number): Promise<void> {
    for (const { name } of await this.#entriesOf(`/proc/${pid}/fd`)) {
      const flags = Number.parseInt(/^flags:\s*(\d+)/m.exec(readProc(`${pid}/fdinfo/${name}`))?.[1] ?? '0', 8)
      if (Number(name) <= 2 || (flags & accessMode) === 0) continue
      const file = await readlink(`/proc/${pid}/fd/${name}`).catch(() => '')
      const isData = path.isAbsolute(file) && !isWithin(file, this.#dataDir) && !file.includes('/.cache/')
      if (isData && !disposable.test(path.basename(file))) await this.#consider(file, { since: 0 })
    }
  }

  async #walk(directory: string, walk: Walk): Promise<void> {
    if (walk.inside && (await lstat(directory).catch(() => null))?.dev !== walk.inside.device) return
    for (const entry of await this.#entriesOf(directory)) {
      const file = path.join(directory, entry.name)
      if (disposable.test(entry.name) || walk.skips(file)) continue
      if (entry.isFile()) await this.#consider(file, walk)
      else if (entry.isDirectory() && walk.depth > 1) await this.#walk(file, { ...walk, depth: walk.depth - 1 })
    }
  }

  async #consider(file: string, { since, label, isShared, hasOtherWriter, inside }: Evidence): Promise<void> {
    const stats = this.found.size < foundMax ? await lstat(file).catch(() => null) : null
    if (stats?.isFile() !== true || stats.size === 0 || stats.mtimeMs <= since) return
    if (inside !== undefined && stats.dev !== inside.device) return
    if (hasOtherWriter?.(file, stats.mtimeMs) === true) return
    const shown = file.slice(inside?.root.length).slice(0, pathLengthMax)
    if (isShared !== true || this.#wasInCall(stats.mtimeMs)) this.found.add(label ?? shown)
  }

  async #entriesOf(directory: string): Promise<Dirent[]> {
    const entries: Dirent[] = []
    if (this.found.size >= foundMax || this.#entriesLeft <= 0) return entries
    try {
      for await (const entry of await opendir(directory)) if (entries.push(entry) >= directoryEntriesMax) break
    } catch {
      // A directory that is gone or unreadable holds no evidence.
    }
    this.#entriesLeft -= entries.length
    return entries
  }
}

type Evidence = {
  /** Only files that were modified after this wall time count. */
  readonly since: number
  /** Others may have written the file. */
  readonly isShared?: true
  readonly hasOtherWriter?: StraySubject['hasOtherWriter']
  /** Reported in place of a file's path. */
  readonly label?: string | undefined
  /** The root of a sandbox, and the only one of its file systems that counts. */
  readonly inside?: { readonly root: string; readonly device: number }
}

type Walk = Evidence & { readonly depth: number; readonly skips: (file: string) => boolean }

const foundMax = 3
const entriesMax = 2000
const directoryEntriesMax = 500
const processesMax = 16
const pathLengthMax = 300
const accessMode = 0o3
const tmpfs = 0x01021994
const ticksPerSecond = 100

const disposable = /cache|^(?:node_modules|logs?|tmp)$|\.(?:log|pid|lock|pyc|tmp)$/i
const code = /\.(?:[cm]?[jt]s|py|rb|sh|php|jar)$/
/** What package managers keep in a home. */
const tooling =
  /^\.(?:npm|node-gyp|yarn|bun|deno|cargo|rustup|m2|local\/(?:bin|lib|(?:share|state)\/(?:uv|pipx|pnpm)))$/

/** In a home, these hold a folder for each program. */
const programFolders = { XDG_DATA_HOME: '.local/share', XDG_STATE_HOME: '.local/state', XDG_CONFIG_HOME: '.config' }
/** A mention of one of these says nothing about who writes there. */
const sharedFolders = /^(?:\.local|\.config|\.git|uv|pipx|pnpm)$/

/** The home of a process, and the folders in which programs keep their data. */
async function homeFoldersOf(pid: number): Promise<string[]> {
  const variables = readProc(`${pid}/environ`).split('\0')
  const valueOf = (name: string): string | undefined =>
    variables.find((each) => each.startsWith(`${name}=/`))?.slice(name.length + 1)
  const home = valueOf('HOME')
  if (home === undefined) return []
  const folders = Object.entries(programFolders).map(([name, usual]) => valueOf(name) ?? path.join(home, usual))
  return (await Promise.all([home, ...folders].map((folder) => realpath(folder).catch(() => [])))).flat()
}

/** The arguments of a process that are source files, or programs of an installed package. */
async function scriptsOf(pid: number, cwd: string): Promise<string[]> {
  const words = readProc(`${pid}/cmdline`).split('\0').slice(1, processesMax)
  const scripts = words.filter((word) => isCode(word) || /(?:^|\/)\.?bin\/[^/]+$/.test(word))
  return (await Promise.all(scripts.map((word) => realpath(path.resolve(cwd, word)).catch(() => [])))).flat()
}

function isCode(file: string): boolean {
  return code.test(file)
}

function codeDirectoryOf(script: string): string {
  const directory = path.dirname(script)
  return /^(?:dist|build|bin|lib|src)$/.test(path.basename(directory)) ? path.dirname(directory) : directory
}

/** When npm finished installing the package of this script. Undefined if npm has not installed it. */
async function installTimeOf(script: string): Promise<number | undefined> {
  const at = script.indexOf('/node_modules/')
  if (at === -1) return undefined
  return (await lstat(`${script.slice(0, at)}/node_modules/.package-lock.json`).catch(() => null))?.mtimeMs
}

/** In wall time. Infinity if the process has ended. */
function startTimeOf(pid: number): number {
  const stat = readProc(`${pid}/stat`)
  const ticks = Number(stat.slice(stat.lastIndexOf(')') + 2).split(' ')[19] ?? Infinity)
  return Date.now() - (uptime() - ticks / ticksPerSecond) * 1000
}

/** The kernel counts what a process writes to files, unless they are in memory. */
async function mayHaveWritten(pid: number, directory: string): Promise<boolean> {
  if (!/^write_bytes: 0$/m.test(readProc(`${pid}/io`))) return true
  return (await statfs(directory).catch(() => null))?.type === tmpfs
}
