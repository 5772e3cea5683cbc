/**
 * An npm registry and a Python index on loopback, for tests of packages. It can ask for a token, stall, stop and start
 * again.
 */
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  realpathSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { createSync, listSync } from 'tar'

export type Manifest = { readonly name: string; readonly version: string } & Readonly<Record<string, unknown>>

type Published = { readonly manifest: Manifest; readonly tarball: Buffer }

export class LocalRegistry {
  /** The path of every request so far. */
  readonly requests: string[] = []
  /** With a token, every request needs it: as a bearer token, or as the password of any user. */
  token: string | null
  /** While true, requests get no answer. */
  isStalled = false
  readonly #server = createServer((request, response) => this.#answer(request, response))
  readonly #packages = new Map<string, { latest: string; readonly versions: Map<string, Published> }>()
  readonly #files = new Map<string, Buffer>()
  readonly #requiredPythons = new Map<string, string>()
  #port = 0

  private constructor(token: string | null) {
    this.token = token
  }

  static async start({ token = null }: { readonly token?: string | null } = {}): Promise<LocalRegistry> {
    const registry = new LocalRegistry(token)
    await registry.resume()
    return registry
  }

  /** For `npm_config_registry`. */
  get url(): string {
    return `http://127.0.0.1:${this.#port}/`
  }

  /** For `UV_DEFAULT_INDEX`. */
  get indexUrl(): string {
    return `${this.url}simple/`
  }

  /** Publishes a package with these files as `latest`. */
  publish(manifest: Manifest, files: Readonly<Record<string, string>> = {}): void {
    const folder = mkdtempSync(path.join(tmpdir(), 'quorate-publish-'))
    try {
      for (const [name, text] of Object.entries({ ...files, 'package.json': JSON.stringify(manifest) })) {
        mkdirSync(path.dirname(path.join(folder, name)), { recursive: true })
        writeFileSync(path.join(folder, name), text)
      }
      this.publishDirectory(folder)
    } finally {
      rmSync(folder, { recursive: true })
    }
  }

  /** Publishes a directory without its `node_modules` as `latest`. */
  publishDirectory(folder: string): Manifest {
    const manifest = JSON.parse(readFileSync(path.join(folder, 'package.json'), 'utf8')) as Manifest
    const names = readdirSync(folder).flatMap((name) => (name === 'node_modules' ? [] : `./${name}`))
    const options = { cwd: folder, prefix: 'package', gzip: { level: 1 }, portable: true }
    this.#add({ manifest, tarball: Buffer.concat([...createSync(options, names)]) })
    return manifest
  }

  /** Publishes the result of `npm pack` as `latest`. */
  publishTarball(file: string): void {
    let text = ''
    const filter = (name: string): boolean => /^[^/]+\/package\.json$/.test(name)
    listSync({ file, filter, onEntry: (entry) => void (text = entry.text()) })
    this.#add({ manifest: JSON.parse(text) as Manifest, tarball: readFileSync(file) })
  }

  /** Publishes a package that is installed in or above `from`, with everything that it depends on. */
  publishInstalled(name: string, from = process.cwd(), seen = new Set<string>()): void {
    let above = from
    while (above !== '/' && !existsSync(path.join(above, 'node_modules', name))) above = path.dirname(above)
    const found = path.join(above, 'node_modules', name)
    if (seen.size === 0 && !existsSync(found)) throw new Error(`${name} is not installed in or above ${from}`)
    if (seen.has(found) || !existsSync(found)) return
    seen.add(found)
    const manifest = this.publishDirectory(found)
    for (const key of ['dependencies', 'optionalDependencies', 'peerDependencies'])
      for (const other of Object.keys(manifest[key] ?? {})) this.publishInstalled(other, realpathSync(found), seen)
  }

  /** Serves a file at `files/NAME`. A wheel also appears in the Python index. */
  publishFile(name: string, content: Buffer, requiresPython?: string): void {
    this.#files.set(name, content)
    if (requiresPython)
      this.#requiredPythons.set(name, ` data-requires-python="${requiresPython.replace('>', '&gt;')}"`)
  }

  /** Refuses connections until `resume`. */
  async stop(): Promise<void> {
    if (!this.#server.listening) return
    this.#server.close().closeAllConnections()
    await once(this.#server, 'close')
  }

  /** Listens on the same port again. */
  async resume(): Promise<void> {
    if (this.#server.listening) return
    await once(this.#server.listen(this.#port, '127.0.0.1'), 'listening')
    this.#port = (this.#server.address() as AddressInfo).port
  }

  #add(published: Published): void {
    const { name, version } = published.manifest
    const versions = this.#packages.get(name)?.versions ?? new Map<string, Published>()
    this.#packages.set(name, { latest: version, versions: versions.set(version, published) })
  }

  #answer({ url = '/', headers }: IncomingMessage, response: ServerResponse): void {
    const wanted = decodeURIComponent(new URL(url, this.url).pathname.slice(1))
    this.requests.push(wanted)
    if (this.isStalled) return
    const [scheme, value = ''] = (headers.authorization ?? '').split(' ')
    const given =
      scheme === 'Basic'
        ? Buffer.from(value, 'base64')
            .toString()
            .replace(/^[^:]*:/, '')
        : value
    const isAllowed = this.token === null || given === this.token
    const content = isAllowed ? this.#contentOf(wanted, `http://${headers.host}/`) : undefined
    const type = wanted.startsWith('simple/') ? 'text/html' : 'application/json'
    response.writeHead(content !== undefined ? 200 : isAllowed ? 404 : 401, {
      'content-type': Buffer.isBuffer(content) ? 'application/octet-stream' : type,
    })
    response.end(content ?? JSON.stringify({ error: isAllowed ? 'Not found' : 'Unauthorized' }))
  }

  #contentOf(wanted: string, base: string): string | Buffer | undefined {
    if (wanted.startsWith('files/')) return this.#files.get(wanted.slice('files/'.length))
    if (wanted.startsWith('simple/')) {
      const prefix = `${wanted.split('/')[1]?.replaceAll(/[-.]/g, '_')}-`
      const wheels = [...this.#files.keys()].filter((file) =>
        file.toLowerCase().replaceAll('.', '_').startsWith(prefix),
      )
      return (
        wheels
          .map((file) => `<a href="${base}files/${file}"${this.#requiredPythons.get(file) ?? ''}>${file}</a>`)
          .join('\n') || undefined
      )
    }
    const [name = '', file] = wanted.split('/-/')
    const found = this.#packages.get(name)
    if (found === undefined || file !== undefined)
      return found?.versions.get(path.basename(file ?? '', '.tgz'))?.tarball
    const versions = Array.from(found.versions, ([version, { manifest, tarball }]) => {
      const integrity = `sha512-${createHash('sha512').update(tarball).digest('base64')}`
      return [version, { ...manifest, dist: { tarball: `${base}${name}/-/${version}.tgz`, integrity } }] as const
    })
    const time = Object.fromEntries(
      Array.from(found.versions, ([version, { manifest }]) => [
        version,
        manifest['publishedAt'] ?? '2020-01-01T00:00:00Z',
      ]),
    )
    return JSON.stringify({ name, 'dist-tags': { latest: found.latest }, versions: Object.fromEntries(versions), time })
  }
}
