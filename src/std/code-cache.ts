/**
 * Runs an ASCII CommonJS bundle with V8's compiled code from an earlier run, which Node 20 offers only for scripts. The cache
 * lies beside the bundle, so whoever can replace it can replace the bundle too. In a read-only folder there is no cache.
 */
import { createHash, type Hash } from 'node:crypto'
import { accessSync, constants, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import Module from 'node:module'
import path from 'node:path'
import { cachedDataVersionTag } from 'node:v8'
import { Script } from 'node:vm'

export type CachedModule = {
  readonly exports: unknown
  /** Whether the cache was used. */
  readonly isCached: boolean
  /** Stores the code compiled so far, unless the cache was used. Call it before changing a V8 flag. */
  readonly saveCache: () => void
}

type Wrapper = (module: { exports: unknown }, require: NodeJS.Require, file: string, folder: string) => void

const checksumBytes = 20

export function loadWithCodeCache(file: string): CachedModule {
  const source = readFileSync(file)
  // V8 checks only its own version and flags and the length of the source, and crashes on damaged data.
  const sourceHash = createHash('sha1').update(source)
  const cacheFile = `${file}.${cachedDataVersionTag()}.cache`
  const stored = attempt(() => readFileSync(cacheFile))
  const data = stored?.subarray(checksumBytes)
  const isIntact =
    data !== undefined && stored?.subarray(0, checksumBytes).equals(checksumOf(sourceHash, data)) === true
  const script = new Script(
    `(function (module, require, __filename, __dirname) {${source.toString('latin1')}\n})`,
    isIntact ? { filename: file, cachedData: data } : { filename: file },
  )
  const module = { exports: {} }
  ;(script.runInThisContext() as Wrapper)(module, Module.createRequire(file), file, path.dirname(file))
  const isCached = script.cachedDataRejected === false
  return {
    exports: module.exports,
    isCached,
    saveCache: isCached ? () => undefined : saver(script, cacheFile, sourceHash),
  }
}

function checksumOf(sourceHash: Hash, data: Uint8Array): Buffer {
  return sourceHash.copy().update(data).digest()
}

function saver(script: Script, cacheFile: string, sourceHash: Hash): () => void {
  return () => {
    const temporary = `${cacheFile}.${process.pid}`
    attempt(() => {
      accessSync(path.dirname(cacheFile), constants.W_OK)
      const data = script.createCachedData()
      writeFileSync(temporary, Buffer.concat([checksumOf(sourceHash, data), data]), { mode: 0o644, flag: 'wx' })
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
