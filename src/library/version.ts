import { readFileSync } from 'node:fs'
import path from 'node:path'
import { packageRoot } from '../std/package-root.ts'

/** Quorate's own version. */
export function packageVersion(): string {
  return (JSON.parse(readFileSync(path.join(packageRoot, 'package.json'), 'utf8')) as { version: string }).version
}
