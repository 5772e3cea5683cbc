/**
 * Runs an ASCII CommonJS bundle in `scriptWrapper` with V8's compiled code from an earlier run, which `node:vm`
 * offers only for scripts. The cache lies beside the bundle, so whoever can replace it can replace the bundle too. A
 * process that cannot write there uses the cache that `quorate precompile` has left, if there is one.
 */
import {
  accessSync,
  closeSync,
  constants,
  fchmodSync,
  openSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import Module from 'node:module'
import path from 'node:path'
import { Script } from 'node:vm'
import { crc32 } from 'node:zlib'

export type CachedModule = {
  readonly exports: unknown
  /** Whether the cache was used. */
  readonly isCached: boolean
  /**
   * Stores the code compiled so far, unless the cache was used or has been stored. Call it before changing a V8 flag.
   */
  readonly saveCache: () => void
}

type Wrapper = (module: { exports: unknown }, require: NodeJS.Require, file: string, folder: string) => void

/** The build wraps a bundle, because doing it here would copy the source. */
export const scriptWrapper = { start: '(function (module, require, __filename, __dirname) {', end: '})' }

const checksumBytes = 4
/** V8's data begins with a magic number and the hashes of its version, the source's length and its flags. */
const headerBytes = 16

/** Runs that use different parts of the bundle keep separate caches, by `purpose`. */
export function loadWithCodeCache(file: string, purpose = 'all'): CachedModule {
  const { source, sourceChecksum, cacheFile, data } = read(file, purpose)
  const script = new Script(source.toString('latin1'), { filename: file, ...(data && { cachedData: data }) })
  const module = { exports: {} }
  ;(script.runInThisContext() as Wrapper)(module, Module.createRequire(file), file, path.dirname(file))
  const isCached = script.cachedDataRejected === false
  return {
    exports: module.exports,
    isCached,
    saveCache: isCached ? () => undefined : saver(script, cacheFile, sourceChecksum),
  }
}

/** Whether a process like this one would find an intact cache. */
export function hasCodeCache(file: string, purpose = 'all'): boolean {
  return read(file, purpose).data !== undefined
}

type Stored = { source: Buffer; sourceChecksum: number; cacheFile: string; data: Buffer | undefined }

function read(file: string, purpose: string): Stored {
  const source = readFileSync(file)
  // V8 checks only its own version and flags and the length of the source, and crashes on damaged data.
  const sourceChecksum = crc32(source)
  // `v8.cachedDataVersionTag()` also depends on the CPU's features, which bytecode does not. With that tag, an image
  // would lose its cache on any other kind of machine than the one that built it.
  const tag = crc32(new Script('').createCachedData().subarray(0, headerBytes))
  // V8 does not check the system that compiled the code, and WSL shares folders with Windows.
  const cacheFile = `${file}.${process.platform}-${process.arch}.${purpose}.${tag}.cache`
  const data = attempt(() => {
    const stored = readFileSync(cacheFile)
    const code = stored.subarray(0, -checksumBytes)
    return stored.readUInt32LE(code.length) === crc32(code, sourceChecksum) ? code : undefined
  })
  return { source, sourceChecksum, cacheFile, data }
}

function saver(script: Script, cacheFile: string, sourceChecksum: number): () => void {
  let isTried = false
  return () => {
    if (isTried) return
    isTried = true
    // One process may run several consensus threads.
    const temporary = `${cacheFile}.${process.pid}.${Math.random().toString(36).slice(2)}`
    attempt(() => {
      accessSync(path.dirname(cacheFile), constants.W_OK)
      const data = script.createCachedData()
      const checksum = Buffer.alloc(checksumBytes)
      checksum.writeUInt32LE(crc32(data, sourceChecksum))
      const descriptor = openSync(temporary, 'wx', 0o644)
      try {
        // Other users must be able to read what root has written, whatever its umask.
        fchmodSync(descriptor, 0o644)
        writeFileSync(descriptor, Buffer.concat([data, checksum]))
      } finally {
        closeSync(descriptor)
      }
      renameSync(temporary, cacheFile)
    })
    attempt(() => rmSync(temporary, { force: true }))
  }
}

/** A missing cache only makes the start slower. */
function attempt<Value>(work: () => Value): Value | undefined {
  try {
    return work()
  } catch {
    return undefined
  }
}
