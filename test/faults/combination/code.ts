/** Where the server's program comes from: a path on every node, a package in a registry, or an upload. */
import { copyFileSync, mkdirSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { buffer } from 'node:stream/consumers'
import { create } from 'tar'
import { LocalRegistry } from '../../../scripts/lib/local-registry.ts'

const source = path.join(import.meta.dirname, 'server.mjs')
/** Only a start that resolves the package again can run this release. */
const unwanted = `import fs from 'node:fs'\nfs.appendFileSync(process.env.FOLDER + '/unwanted', 'started\\n')`

export class Code {
  readonly program: string
  readonly #kind: string
  #registry: LocalRegistry | undefined
  #releases = 0

  constructor(kind: string, folder: string) {
    this.#kind = kind
    this.program = path.join(folder, 'code/server.mjs')
    mkdirSync(path.dirname(this.program))
    copyFileSync(source, this.program)
  }

  /** Returns the nodes' environment. */
  async start() {
    if (this.#kind !== 'package') return {}
    this.#registry = await LocalRegistry.start()
    return { npm_config_registry: this.#registry.url }
  }

  /** The keys of the server's entry that name its program. */
  async keys(node, key: string) {
    if (this.#kind === 'path') return { command: process.execPath, args: [this.program] }
    if (this.#kind === 'package') return { command: 'npx', args: ['-y', 'boxes'], package: true }
    const body = await buffer(create({ cwd: path.dirname(this.program), gzip: true }, ['server.mjs']))
    const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/octet-stream' }
    const response = await fetch(`${node.url}/v1/packages`, { method: 'POST', headers, body })
    if (!response.ok) throw new Error(await response.text())
    return { command: process.execPath, args: ['server.mjs'], package: { upload: (await response.json()).digest } }
  }

  /** The registry's latest release is a new, good one during the change, and an unwanted one at all other times. */
  async during(change: () => Promise<unknown>) {
    this.#publish(readFileSync(source, 'utf8'))
    await change()
    this.#publish(unwanted)
  }

  #publish(text: string) {
    const manifest = { name: 'boxes', version: `${(this.#releases += 1)}.0.0`, bin: { boxes: 'main.mjs' } }
    this.#registry?.publish(manifest, { 'main.mjs': `#!/usr/bin/env node\n${text}` })
  }

  stop() {
    return this.#registry?.stop()
  }
}
