import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { OperatingError } from '../../model/operating-error.ts'

/** Writes the files of `quorate init`, all private except the CA certificate. It never overwrites one. */
export function writeAll(dir: string, files: ReadonlyMap<string, string>): void {
  const taken = [...files.keys()].find((name) => existsSync(path.join(dir, name)))
  if (taken !== undefined)
    throw new OperatingError('bad-request', `${dir} already contains ${taken}; choose another directory`)
  try {
    for (const [name, text] of files) {
      const file = path.join(dir, name)
      mkdirSync(path.dirname(file), { recursive: true, mode: 0o700 })
      writeFileSync(file, text, { mode: name === 'ca.pem' ? 0o644 : 0o600, flag: 'wx' })
    }
  } catch (cause) {
    throw new OperatingError('bad-request', `cannot write to ${dir}`, { cause })
  }
}
