/** The text of the systemd unit that `--service` installs: the shipped one, with the paths of this installation. */
import path from 'node:path'
import { sha256Hex } from '../../../std/hash.ts'

export type Program = { readonly node: string; readonly script: string }

const systemdPath = ['/usr/local/sbin', '/usr/local/bin', '/usr/sbin', '/usr/bin', '/sbin', '/bin']

export function unitText(shipped: string, { node, script }: Program): string {
  // Servers look for `node` and `npx` in the node's PATH.
  const folder = path.dirname(node)
  const search = systemdPath.includes(folder)
    ? ''
    : `Environment=${quoted(`PATH=${[folder, ...systemdPath].join(':')}`)}\n`
  const body = shipped
    .replaceAll('/usr/bin/env quorate', () => `${quoted(node)} ${quoted(script)}`)
    .replace(/^(?=ExecStart=)/m, () => search)
  return headOf(body) + body
}

/** snapd deletes the folder of a revision after two refreshes, but keeps the link `current` beside it up to date. */
export function lastingPath(file: string): string {
  return file.replace(/^((?:\/var\/lib\/snapd)?\/snap\/[^/]+)\/x?\d+\//, '$1/current/')
}

/** False for a unit that an admin has written or changed. */
export function isUneditedUnit(text: string): boolean {
  const body = text.slice(text.indexOf('\n') + 1)
  return text === headOf(body) + body
}

function headOf(body: string): string {
  return `# Written by quorate, which replaces this file only if it is unchanged. Checksum: ${sha256Hex(body).slice(0, 16)}\n`
}

function quoted(word: string): string {
  return JSON.stringify(word.replaceAll('%', '%%'))
}
