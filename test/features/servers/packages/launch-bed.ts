/**
 * Starts versions of a server from real copies and a real volume directory, without a process or a cluster. A move
 * takes to a new data directory exactly what a checkpoint would store.
 */
import fs from 'node:fs'
import path from 'node:path'
import { Copies } from '../../../../src/features/servers/packages/copies.ts'
import { unstoredCode, unstoredFiles } from '../../../../src/features/servers/packages/copy-layout.ts'
import { termsOf, type Terms } from '../../../../src/features/servers/packages/core/layout.ts'
import { prepareLaunch } from '../../../../src/features/servers/packages/launch.ts'
import {
  filesLostBy,
  leftCopies,
  storesAllFiles,
  unseenFiles,
} from '../../../../src/features/servers/packages/stored-files.ts'
import { exclusionOf } from '../../../../src/features/servers/volumes/core/exclusions.ts'
import { realClock } from '../../../../src/std/clock.ts'
import { sha256Hex } from '../../../../src/std/hash.ts'
import { directoryWith, tarOf } from './archives.ts'

/**
 * `-> TARGET` is a symbolic link. With `installed`, it is a package from npm, and that is its own directory.
 * `dependencies` are the files that the cluster has installed for an upload.
 */
export type Version = {
  readonly files: Record<string, string>
  readonly command: readonly string[]
  readonly env?: Record<string, string>
  readonly installed?: string
  readonly dependencies?: Record<string, string>
}

export const bytesMax = 40_000

export class LaunchBed {
  /** False leaves the files as releases up to 0.10.0 did, which moved no module of an upload into the volume. */
  storesModules = true
  bytesMax = bytesMax
  volume: string
  /** The directory from which the running version finds `node_modules`. */
  root: string
  /** The command as it would run. */
  located
  #copies: Copies
  #copy: string
  #terms: Terms
  #isExcluded = exclusionOf()
  readonly #archives = new Map<string, Buffer>()

  /** With an account, the server has a volume for each user. */
  account: string | undefined

  constructor() {
    this.#newNode()
  }

  async start(version: Version): Promise<void> {
    const { server, runnable } = this.#definitionOf(version)
    const ports = { copies: this.#copies, volumeOf: () => this.volume, onCopied() {}, log: { warn() {} } }
    const launch = await prepareLaunch(server, runnable, ports)
    const link = { ...server.link, env: { ...server.link.env, QUORATE_VOLUME: this.volume } }
    const located = await launch.locate({ server: { ...server, account: this.account }, link }, { hasFailed: false })
    this.#isExcluded = exclusionOf(launch.server.volume.exclude)
    this.#terms = termsOf(server)
    this.#copy = path.dirname(located.package.directory)
    this.located = located
    this.root = version.installed ? located.package.directory : located.cwd
  }

  /** Returns a function that moves the server back. */
  move(): () => void {
    const [copies, volume] = [this.#copies, this.volume]
    this.#takeVolume(() => this.#newNode())
    return () =>
      this.#takeVolume(() => {
        fs.rmSync(volume, { recursive: true })
        this.#copies = copies
        this.volume = volume
      })
  }

  #takeVolume(changeNode: () => void): void {
    const [from, isExcluded] = [this.volume, this.#isExcluded]
    changeNode()
    const filter = (file: string) => !isExcluded(path.relative(from, file))
    fs.cpSync(from, this.volume, { recursive: true, verbatimSymlinks: true, filter })
  }

  /** A process finds its Python environment by a variable, and everything else from its working directory. */
  #placeOf(file: string): string {
    const [, inEnvironment] = file.split('.quorate-env/')
    return inEnvironment ? path.join(this.located.env.VIRTUAL_ENV, inEnvironment) : path.join(this.root, file)
  }

  read(file: string): string | null {
    const place = this.#placeOf(file)
    return fs.existsSync(place) && fs.statSync(place).isFile() ? fs.readFileSync(place, 'utf8') : null
  }

  write(file: string, text: string): void {
    const place = this.#placeOf(file)
    fs.mkdirSync(path.dirname(place), { recursive: true })
    fs.writeFileSync(place, text)
    // A real process needs longer to start than a tick of the file system's clock.
    const soon = new Date(Date.now() + 20)
    fs.utimesSync(place, soon, soon)
  }

  /** The files that `server show` names. */
  async warnings() {
    const stray = [...(await this.#copies.strayFiles(this.#copy, Infinity)), ...(await unstoredFiles(this.volume))]
    return { stray, ...(await unseenFiles({ copy: this.#copy, volume: this.volume })) }
  }

  /** The files that the plan of an update names. */
  async forecast(version: Version): Promise<string[]> {
    return (await this.plan(version)).files
  }

  plan(version: Version) {
    const { server, runnable } = this.#definitionOf(version)
    const next = { code: version.installed ? 'installed' : runnable.archive, terms: termsOf(server) }
    return filesLostBy(this.#copies, { copy: this.#copy, volume: this.volume, volumes: [this.volume] }, next)
  }

  /** Whether the next start takes the written files into the volume. */
  storesAllFiles(): Promise<boolean> {
    return storesAllFiles(this.#copies, { copy: this.#copy, volume: this.volume }, this.#terms)
  }

  /** The texts of the files that `server show` names in earlier copies. */
  async leftTexts(): Promise<string[]> {
    return (await leftCopies(this.#copies, this.#copy)).flatMap(({ directory, files }) =>
      files.map((file) => fs.readFileSync(`${directory}/code/${file}`, 'utf8')),
    )
  }

  /** Makes the running copy a base, and goes on in a user's layer over it. */
  addLayer(): void {
    const [base, layer] = [`${this.#copy}@base`, `${this.#copy}@ada`]
    fs.renameSync(this.#copy, base)
    this.#copies.addLayer(layer, base)
    this.root = `${layer}/code/.own`
    this.#copy = layer
  }

  unstoredCode() {
    return unstoredCode(this.#copy, this.#terms)
  }

  /** Leaves in the stamp of the root only what releases up to 0.10.0 wrote. */
  downgradeStamp(): void {
    const file = `${this.volume}/.package/code.json`
    const { digest, shipped } = JSON.parse(fs.readFileSync(file, 'utf8'))
    fs.writeFileSync(file, JSON.stringify({ digest, shipped }))
  }

  #newNode(): void {
    const dataDir = fs.realpathSync(directoryWith({ 'volume/': '' }))
    const archives = this.#archives
    const blobs = {
      async *stream({ key }) {
        yield archives.get(key)
      },
    }
    this.volume = `${dataDir}/volume`
    this.#copies = new Copies(dataDir, { blobs, clock: realClock })
  }

  #definitionOf({ files, command: [command, ...args], env = {}, installed, dependencies }: Version) {
    const digest = sha256Hex(JSON.stringify([files, dependencies]))
    const isPython = command === 'uv'
    const archive = {
      ...this.#stored(files),
      own: installed ?? '',
      dependencies: dependencies && this.#stored(dependencies),
    }
    const server = {
      name: 'notes',
      packageId: digest,
      package: installed || !this.storesModules ? {} : { upload: digest },
      volume: { bytesMax: this.bytesMax, ...(this.account && { per: 'principal' }) },
      link: { kind: 'stdio', command, args, env, cwd: null },
    }
    const build = { program: `${installed}/index.js`, directories: {} }
    const parts = { build, isPython, runtime: { program: process.execPath, kind: 'any' } }
    return { server, runnable: { archive, installed: installed && parts, dependencies: dependencies && parts } }
  }

  #stored(files: Record<string, string>) {
    const members = Object.entries(files).map(([name, text]) =>
      text.startsWith('-> ') ? { path: name, type: 'SymbolicLink', linkpath: text.slice(3) } : { path: name, text },
    )
    const key = `packages/${sha256Hex(JSON.stringify(files))}`
    this.#archives.set(key, tarOf(members))
    return { key }
  }
}
