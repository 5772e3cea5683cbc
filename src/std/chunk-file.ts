/**
 * Loads parts of the program on first use, because V8 keeps a script's whole source in memory. The build splits the
 * program into chunks. Those that every node runs are in the script, and the others are in one file beside it.
 *
 * That file is opened at the start and stays open. So a running node can load its chunks after an upgrade has
 * replaced or deleted the file, and when it has no file descriptor left. This does not hold for `dist/vendor/`, which
 * has the HTTP client, or for the programs of worker threads: those are still read by path.
 */
import { openSync, readSync } from 'node:fs'
import Module from 'node:module'
import path from 'node:path'
import { Script } from 'node:vm'
import { crc32 } from 'node:zlib'

/** The place of a chunk in the file. It is ASCII CommonJS in `scriptWrapper`. */
export type ChunkPlace = {
  readonly offset: number
  readonly bytes: number
  /** The number of lines before it, for stack traces. */
  readonly lines: number
  readonly checksum: number
}

export type Chunks = {
  readonly placeOf: (name: string) => ChunkPlace | undefined
  /** The chunks in the script that the others import. Each function returns one's exports. */
  readonly inScript: Readonly<Record<string, () => unknown>>
}

type Require = (name: string) => unknown
type Wrapper = (module: { exports: unknown }, require: Require, file: string, folder: string) => void

/** Returns a `require` that also knows the chunks. */
export function openChunkFile(file: string, { placeOf, inScript }: Chunks): Require {
  const descriptor = openSync(file, 'r')
  const loaded = new Map<string, unknown>()
  const requireFile = Module.createRequire(file)

  function evaluate({ offset, bytes, lines, checksum }: ChunkPlace): unknown {
    const source = Buffer.allocUnsafe(bytes)
    if (readSync(descriptor, source, 0, bytes, offset) !== bytes || crc32(source) !== checksum)
      throw new Error(`${file} is damaged or was overwritten; install Quorate again, and restart it`)
    const script = new Script(source.toString('latin1'), { filename: file, lineOffset: lines })
    const module = { exports: {} }
    ;(script.runInThisContext() as Wrapper)(module, load, file, path.dirname(file))
    return module.exports
  }

  function load(name: string): unknown {
    if (loaded.has(name)) return loaded.get(name)
    const place = placeOf(name)
    const exports = place === undefined ? (inScript[name] ?? requireFile)(name) : evaluate(place)
    loaded.set(name, exports)
    return exports
  }

  return Object.assign(load, { resolve: requireFile.resolve })
}
