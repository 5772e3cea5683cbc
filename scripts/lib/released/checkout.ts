/** A built copy of the project: that of a release, or this one. The same code reads both, so that they compare. */
import { readFileSync, readdirSync } from 'node:fs'
import path from 'node:path'
import { pathToFileURL } from 'node:url'
import { repositoryRoot } from '../node-process.ts'

export class Checkout {
  readonly root: string

  constructor(root = repositoryRoot) {
    this.root = root
  }

  pathOf(file: string): string {
    return path.join(this.root, file)
  }

  read(file: string): string {
    return readFileSync(this.pathOf(file), 'utf8')
  }

  /** Sorted paths from the root. */
  filesIn(folder: string, pattern: RegExp): string[] {
    return readdirSync(this.pathOf(folder), { recursive: true, encoding: 'utf8' })
      .map((file) => `${folder}/${file}`)
      .filter((file) => pattern.test(file))
      .toSorted()
  }

  load(file: string) {
    return import(pathToFileURL(this.pathOf(file)).href)
  }
}
