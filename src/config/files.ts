/** Reads the configuration file and the files that it refers to. */
import { existsSync, readFileSync, statSync } from 'node:fs'
import { dirname, isAbsolute, resolve } from 'node:path'
import { describeError, OperatingError } from '../model/operating-error.ts'
import { decodeText } from '../std/text/decode-text.ts'
import { readClientTls } from '../std/os/pem-files.ts'
import { describePasted } from './document/pasted.ts'
import { keyText } from './document/tree.ts'
import { parseEnvFile } from './env-file.ts'
import type { Config } from './schema.ts'
import { placeText, type Source } from './source.ts'

export const configBytesMax = 4_194_304
const secretBytesMax = 4096
/** ASCII text in UTF-16 of either byte order, with one character for each byte. */
// oxlint-disable-next-line no-control-regex -- every other byte is zero
const utf16Ascii = /^(?:(?:\xFF\xFE)?(?:[ -~\r\n]\0)+|(?:\xFE\xFF)?(?:\0[ -~\r\n])+)$/

export function readConfigFile(file: string): string {
  try {
    return decodeText(readBounded(file, configBytesMax))
  } catch (error) {
    throw unreadableConfig(file, error)
  }
}

export function unreadableConfig(file: string, error: unknown): OperatingError {
  return new OperatingError(
    'bad-config',
    `cannot read configuration file ${file} (${reasonOf(error)}); check the path given with --config`,
  )
}

export function readSecretFile({ cluster }: Config, source: Source): void {
  const file = cluster.secretFile
  if (file === null) return
  const path = ['cluster', 'secretFile']
  if (cluster.secret !== null)
    return source.reject(
      path,
      `conflicts with cluster.secret (${placeText(source.placeOf(['cluster', 'secret']))}); keep one`,
    )
  const generate = `generate one with: openssl rand -hex 32 > ${file}`
  try {
    const bytes = readBounded(file, secretBytesMax)
    if (utf16Ascii.test(bytes.toString('latin1')))
      source.warnings.push(
        `secret file ${file} is UTF-16 and is not decoded; every node needs an exact copy, because the same text in UTF-8 is a different secret`,
      )
    // Decoding would change the secret of an existing cluster.
    cluster.secret = bytes.toString().trim()
    source.places.set('cluster.secret', { kind: 'file', file, line: 1 })
    if (Buffer.byteLength(cluster.secret) < 32)
      source.reject(path, `the secret in ${file} is shorter than 32 bytes; ${generate}`)
    if ((statSync(file).mode & 0o077) !== 0)
      source.warnings.push(`secret file ${file} is readable by other users; run: chmod 600 ${file}`)
  } catch (error) {
    const reason = reasonOf(error)
    // Never suggest overwriting a file that may hold the cluster's secret.
    const ifMissing = adviceIfBeside(file, source) ?? `copy it from another node, or for a new cluster ${generate}`
    const remedy = reason === 'ENOENT' ? ifMissing : 'check the path and its permissions'
    const where = isAbsolute(file) ? '' : ` in the working directory ${process.cwd()}`
    source.reject(path, `cannot read ${file}${where} (${reason}); ${remedy}`)
  }
}

/** `quorate init` writes relative paths, so its files work only in their own folder. */
function adviceIfBeside(file: string, source: Source): string | null {
  const origin = source.placeOf([])
  if (origin.kind !== 'file') return null
  const folder = dirname(resolve(origin.file))
  return existsSync(resolve(folder, file)) ? `run the command in ${folder}, which has that file` : null
}

/** Merges each server's `envFile` into its `env`, which takes precedence. */
export function readEnvFiles(config: Config, source: Source): void {
  for (const [name, server] of Object.entries(config.mcpServers)) {
    if (server.envFile === null) continue
    const path = ['mcpServers', name, 'envFile']
    try {
      const { variables, invalidLine, warnings } = parseEnvFile(decodeText(readBounded(server.envFile, configBytesMax)))
      // The line is not quoted, because it may hold a secret.
      if (invalidLine !== null)
        source.reject(path, `${server.envFile}:${invalidLine}: expected NAME=value or a # comment`)
      for (const { line, text } of warnings.slice(0, 10)) source.warn(path, `${server.envFile}:${line}: ${text}`)
      for (const [variable, value] of Object.entries(variables))
        if (value.includes('\uFFFD'))
          source.reject(path, `${server.envFile}: ${variable} contains ${describePasted('\uFFFD')}`)
      for (const variable of Object.keys(variables))
        if (!Object.hasOwn(server.env, variable))
          source.places.set(keyText(['mcpServers', name, 'env', variable]), source.placeOf(path))
      server.env = { ...variables, ...server.env }
    } catch (error) {
      source.rejectUnresolved(
        path,
        `cannot read ${server.envFile} (${reasonOf(error)}); relative paths start at ${process.cwd()}`,
      )
    }
  }
}

/** Only warns, because the files are read again for every renewal, and the server may not run on this node. */
export function checkTlsFiles({ mcpServers }: Config, source: Source): void {
  for (const [name, { tls, disabled }] of Object.entries(mcpServers)) {
    const path = ['mcpServers', name, 'tls']
    if (tls === null || disabled || source.hasProblemIn(path)) continue
    try {
      readClientTls({ ...tls, cert: null, key: null, ca: null })
    } catch (error) {
      source.warn(path, describeError(error))
    }
  }
}

function readBounded(file: string, bytesMax: number): Buffer {
  if (statSync(file).size > bytesMax) throw new RangeError(`larger than ${bytesMax} bytes`)
  return readFileSync(file)
}

function reasonOf(error: unknown): string {
  const { code, message } = error as NodeJS.ErrnoException
  return code ?? message
}
