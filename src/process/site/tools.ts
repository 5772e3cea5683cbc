/**
 * The tool whose settings a launcher follows. Every start of a process loads this file, and only a launcher loads the
 * rest.
 */
import path from 'node:path'

export type Tool = 'npm' | 'uv'

export function toolOf(command: string): Tool | null {
  const name = path.basename(command)
  if (/^(?:npx|npm|pnpx|pnpm|yarn|bunx)$/.test(name)) return 'npm'
  return /^uvx?$/.test(name) ? 'uv' : null
}
