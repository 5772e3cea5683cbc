/**
 * Servers record the paths of their files, but the directory of a volume differs between nodes and between owners. So
 * a sandbox shows a volume at the one path that its record has. `/volume` and the node's own path lead there too.
 *
 * Agents save documents in /tmp. So where the volume is the home, /tmp is a folder of it, and `TMPDIR` names a folder in
 * memory for the scratch files of programs.
 */
import fs from 'node:fs'
import path from 'node:path'
import { isWithin } from '../../model/server/sandbox.ts'
import { fixedVolumePath, tmpFolder } from '../../model/server/volume.ts'
import type { CommandLineOptions } from './command-line.ts'
import { mountAround, withMoved, type Mount } from './mount-plan.ts'
import { keepIfKind, makeMountPoints } from './mount-points.ts'
import { realPath } from './real-path.ts'

export type ShownVolume = {
  /** On the node. */
  readonly directory: string
  readonly path: string
  readonly wantsTmp: boolean
}

export class VolumeView {
  /** False if the entry shows the node's own /tmp. */
  readonly keepsTmp: boolean
  readonly #directory: string
  readonly #real: string
  /** Null if the volume stays at the node's path. */
  readonly #movedTo: string | null
  readonly #hasLink: boolean
  /** What /tmp held at the start. */
  #keptNames: ReadonlySet<string> = new Set()

  /** `mounts` have the node's paths. */
  constructor({ directory, path: wanted, wantsTmp }: ShownVolume, mounts: readonly Mount[]) {
    this.#directory = directory
    this.#real = realPath(directory).path
    const around = mountAround(wanted, mounts)
    // The node's files at that path may be what the entry asks for, and no mount point can be made among them.
    const isFree = around === undefined || (around.kind === 'hide-directory' && around.path !== wanted)
    this.#movedTo = isFree ? wanted : null
    this.#hasLink = wanted !== fixedVolumePath && !mounts.some((mount) => isWithin(mount.path, fixedVolumePath))
    this.keepsTmp = wantsTmp && mountAround('/tmp', mounts) === undefined
  }

  /** The further paths at which the server finds the volume, for the rules that explain a failed call. */
  get aliases(): Mount[] {
    const paths = [this.#movedTo ?? [], this.#hasLink ? fixedVolumePath : []].flat()
    return paths.map((each) => ({ kind: 'write', path: each }))
  }

  /** Puts the path in the sandbox in place of the node's. */
  readonly shown = (text: string): string => {
    const movedTo = this.#movedTo
    if (movedTo === null) return text
    return text.replaceAll(
      new RegExp(`${RegExp.escape(this.#real)}|${RegExp.escape(this.#directory)}`, 'g'),
      () => movedTo,
    )
  }

  /** Also prepares the volume's directory. */
  apply(options: CommandLineOptions): CommandLineOptions {
    const { shown } = this
    const { homeLinks } = options
    const cwd = shown(options.cwd)
    return {
      ...options,
      mounts: this.#mountsOf(options.mounts, cwd),
      homeLinks: homeLinks && { ...homeLinks, home: shown(homeLinks.home) },
      cwd,
      command: options.command.map(shown),
      env: Object.fromEntries(Object.entries(options.env).map(([name, value]) => [name, value && shown(value)])),
    }
  }

  /** Whether the output names something that an earlier process has left in /tmp, such as a lock. */
  isKeptFileIn(lines: readonly string[]): boolean {
    const names = lines.flatMap((line) => line.match(/(?<=(?<![\w.])\/tmp\/)[^\s/'"`:,;)]+/g) ?? [])
    return names.some((name) => this.#keptNames.has(name.replace(/\.$/, '')))
  }

  #mountsOf(planned: readonly Mount[], cwd: string): Mount[] {
    const [real, movedTo] = [this.#real, this.#movedTo]
    const mounts = (movedTo === null ? [...planned] : withMoved(planned, real, movedTo)).map((mount): Mount =>
      mount.kind === 'text' ? { ...mount, text: this.shown(mount.text) } : mount,
    )
    if (this.#hasLink) mounts.push({ kind: 'symlink', path: fixedVolumePath, target: (movedTo ?? real).slice(1) })
    const ofNode = planned.map((mount) => mount.path).filter((each) => !isWithin(each, real))
    if (movedTo !== null) mounts.push(...makeMountPoints({ path: movedTo, source: real }, [...ofNode, real], mounts))
    if (this.keepsTmp) {
      const tmp = { kind: 'write', path: '/tmp', source: path.join(real, tmpFolder) } as const
      if (keepIfKind(tmp.source, 'directory')) removeSockets(tmp.source)
      else fs.mkdirSync(tmp.source, 0o755)
      mounts.push(tmp, ...makeMountPoints(tmp, [...mounts.map((mount) => mount.path), cwd], mounts))
      const isShown = (name: string): boolean => !mounts.some((mount) => mount.path === `/tmp/${name}`)
      this.#keptNames = new Set(fs.readdirSync(tmp.source).filter(isShown))
    }
    return mounts.sort((a, b) => a.path.length - b.path.length)
  }
}

/** No checkpoint has a socket or a FIFO, and one that an earlier process has left on this node could fail the start. */
function removeSockets(folder: string): void {
  const pending = [folder]
  for (const directory of pending)
    try {
      for (const entry of fs.readdirSync(directory, { withFileTypes: true }))
        if (entry.isDirectory()) pending.push(path.join(directory, entry.name))
        else if (entry.isSocket() || entry.isFIFO()) fs.unlinkSync(path.join(directory, entry.name))
    } catch {
      // The server has made the directory unreadable or read-only.
    }
}
