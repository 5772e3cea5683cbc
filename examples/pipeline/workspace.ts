/** The directory of one server, which no other server reads. Every write is atomic. */
import { randomUUID } from 'node:crypto'
import fs from 'node:fs'
import path from 'node:path'

export class Workspace {
  readonly #root: string

  constructor(root: string) {
    this.#root = path.resolve(root)
  }

  has(file: string): boolean {
    return fs.existsSync(this.#resolve(file))
  }

  read(file: string): unknown {
    return JSON.parse(fs.readFileSync(this.#resolve(file), 'utf8'))
  }

  list(folder: string): string[] {
    return this.has(folder) ? fs.readdirSync(this.#resolve(folder)).map((name) => `${folder}/${name}`) : []
  }

  readAll(folder: string): unknown[] {
    return this.list(folder).map((file) => this.read(file))
  }

  /** Does nothing if the file exists, so the first of several concurrent writers wins. */
  create(file: string, value: unknown): { path: string } {
    return this.#publish(file, (temporary) => fs.writeFileSync(temporary, JSON.stringify(value), { mode: 0o600 }))
  }

  /** Like `create`, with the content of a file outside the directory. */
  copyIn(file: string, source: string): { path: string } {
    return this.#publish(file, (temporary) => fs.copyFileSync(source, temporary))
  }

  copyOut(file: string, target: string): void {
    fs.copyFileSync(this.#resolve(file), target)
  }

  #publish(file: string, write: (temporary: string) => void): { path: string } {
    const target = this.#resolve(file)
    const temporary = this.#resolve(`.${randomUUID()}.tmp`)
    fs.mkdirSync(path.dirname(target), { recursive: true })
    write(temporary)
    try {
      fs.linkSync(temporary, target)
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error
    } finally {
      fs.rmSync(temporary)
    }
    return { path: file }
  }

  remove(file: string): { removed: string } {
    fs.rmSync(this.#resolve(file), { recursive: true, force: true })
    return { removed: file }
  }

  #resolve(file: string): string {
    const resolved = path.resolve(this.#root, file)
    if (!resolved.startsWith(this.#root + path.sep)) throw new Error(`path "${file}" is outside the workspace`)
    return resolved
  }
}
