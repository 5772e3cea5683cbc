/**
 * The logins of `quorate login` and `quorate connect`, in one file that only its owner can read.
 *
 * A login's secrets go only to its own addresses, under its own CA. `secretsFor` is the only way to read them, and it
 * takes the destination. Addresses and a CA are saved only by the rules in sign-in-destination.ts.
 */
import { randomBytes } from 'node:crypto'
import { existsSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { readCertificates } from '../config/certificates.ts'
import { OperatingError } from '../model/operating-error.ts'
import { sha256Hex } from '../std/hash.ts'
import type { Terminal } from './printers/terminal.ts'
import { isFileInUse, replaceFile, userConfigFolder } from '../std/os/platform.ts'

/** Nodes, and the certificates that they must have. A `ca` of null stands for the system's authorities. */
export type Destination = { readonly urls: readonly string[]; readonly ca: string | null }

export type Secrets = { token: string; session: string | null }

export type SavedLogin = {
  /** The URLs at which the user logged in. */
  urls: string[]
  /** The addresses of the cluster's nodes. The token goes to these and to `urls`, and nowhere else. */
  members: string[]
  principal: string
  renewAt: number
  expiresAt: number
  /** The token is an API key. */
  isKey?: boolean | undefined
  /** The certificates to trust at these URLs. */
  caFile?: string | undefined
  /** Without `caFile`: the login was made under the system's authorities. Releases up to 0.5.0 did not record that. */
  trustsSystem?: boolean | undefined
  /** Commands go to this cluster unless they are told otherwise. */
  isDefault?: boolean | undefined
  /** Commands add the nodes that join the cluster to `urls`. */
  followsMembers?: boolean | undefined
  /** What the user has chosen for their clients. connect-choice.ts reads it. */
  choices?: unknown
}

type StoredLogin = SavedLogin & Secrets
/** Without secrets, the login keeps those that it has. */
type ChangedLogin = (SavedLogin & Partial<Secrets>) | undefined

export class SavedLogins {
  readonly file: string
  readonly #env: Terminal['env']

  constructor(file: string, env: Terminal['env'] = {}) {
    this.file = file
    this.#env = env
  }

  /** Undefined if the environment names no home directory. */
  static of(env: Terminal['env']): SavedLogins | undefined {
    const directory = userConfigFolder(env)
    return directory ? new SavedLogins(path.join(directory, 'quorate', 'logins.json'), env) : undefined
  }

  static require(env: Terminal['env']): SavedLogins {
    const store = SavedLogins.of(env)
    if (store !== undefined) return store
    throw new OperatingError('not-configured', 'there is no place to save a login; set HOME or XDG_CONFIG_HOME')
  }

  get all(): SavedLogin[] {
    return this.#read().flatMap((login) => withoutSecrets(login) ?? [])
  }

  get default(): SavedLogin | undefined {
    return withoutSecrets(this.#read().find(({ isDefault }) => isDefault))
  }

  /** The fields of a login that is made under this CA. */
  saveCa(ca: string | null): Pick<SavedLogin, 'caFile' | 'trustsSystem'> {
    if (ca === null) return { caFile: undefined, trustsSystem: true }
    return this.#guarded(() => {
      const short = this.#beside('ca', ca, '.pem')
      // The short hash can be forged, and the file may be another login's CA.
      const isTaken = existsSync(short) && readFileSync(short, 'utf8') !== ca
      const caFile = isTaken ? path.join(path.dirname(short), `ca-${sha256Hex(ca)}.pem`) : short
      if (!existsSync(caFile)) writeFileSync(caFile, ca, { mode: 0o644, flush: true })
      return { caFile, trustsSystem: undefined }
    })
  }

  /**
   * A new secret that is on disk before a node hears of it. So if a response is lost or the command is killed, the same
   * command finishes the exchange. `replaces` is the link or the secret that is exchanged for it.
   */
  pendingKey(replaces: string): { readonly key: string; readonly isRepeat: boolean; forget(): void } {
    const file = this.#beside('pending', replaces, '.key')
    return this.#guarded(() => {
      const earlier = existsSync(file) ? readFileSync(file, 'utf8') : ''
      const key = earlier || `qk1.${randomBytes(32).toString('base64url')}`
      if (key !== earlier) writeFileSync(file, key, { mode: 0o600, flush: true })
      return { key, isRepeat: key === earlier, forget: () => rmSync(file, { force: true }) }
    })
  }

  #beside(kind: string, subject: string, extension: string): string {
    const directory = path.dirname(this.file)
    this.#guarded(() => mkdirSync(directory, { recursive: true, mode: 0o700 }))
    return path.resolve(directory, `${kind}-${sha256Hex(subject).slice(0, 12)}${extension}`)
  }

  find(url: string): SavedLogin | undefined {
    return withoutSecrets(loginAt(this.#read(), url))
  }

  /** Those of the URLs that belong to a login, with its CA. Of several logins, the first that is wanted counts. */
  destinationAmong(
    urls: readonly string[],
    isWanted: (login: SavedLogin) => boolean = () => true,
  ): (Destination & { readonly login: SavedLogin }) | undefined {
    const logins = this.#read()
    const stored = urls.map((url) => loginAt(logins, url)).find((each) => each !== undefined && isWanted(each))
    const login = withoutSecrets(stored)
    if (login === undefined) return undefined
    const own = urls.filter((url) => loginAt(logins, url) === stored)
    return { login, urls: own, ca: usesTls([...own, ...login.urls]) ? this.#caOf(login) : null }
  }

  /** Undefined unless all the URLs belong to one login, and the CA is that login's. */
  secretsFor(to: Destination | { readonly urls: readonly string[]; readonly isPrinted: true }): Secrets | undefined {
    const logins = this.#read()
    const [login, ...others] = to.urls.map((url) => loginAt(logins, url))
    if (login === undefined || others.some((other) => other !== login)) return undefined
    if ('ca' in to && usesTls(to.urls) && !isSameCa(to.ca, this.#caOf(login))) return undefined
    return { token: login.token, session: login.session }
  }

  /**
   * `quorate login` of 0.5.0 and earlier saved no CA, so such a login follows QUORATE_CA_FILE. `connect` always saved
   * one.
   */
  #caOf({ caFile, trustsSystem, isDefault }: SavedLogin): string | null {
    if (caFile !== undefined) return readCertificates('the CA of the saved login', caFile)
    return trustsSystem || isDefault ? null : environmentCa(this.#env)
  }

  /**
   * Replaces a login. Other processes wait meanwhile, because an issuer ends a login whose refresh token is used twice.
   */
  async update(
    url: string,
    change: (login: SavedLogin | undefined) => ChangedLogin | Promise<ChangedLogin>,
  ): Promise<void> {
    const lock = `${this.file}.lock`
    while (!this.#guarded(() => tryLock(lock))) await sleep(50)
    try {
      const before = loginAt(this.#read(), url)
      const shown = withoutSecrets(before)
      const changed = await change(shown)
      if (changed === shown) return
      const { token = before?.token, session = before?.session ?? null } = changed ?? {}
      const after = changed === undefined || token === undefined ? undefined : { ...changed, token, session }
      const others = this.#read()
        .filter((login) => login.token !== before?.token)
        .map((login) => ({ ...login, urls: login.urls.filter((each) => !after?.urls.includes(each)) }))
        .filter(({ urls }) => urls.length > 0)
        .map((login) => (after?.isDefault && login.isDefault ? notDefault(login) : login))
      this.#guarded(() => this.#write(after === undefined ? others : [after, ...others]))
    } finally {
      rmSync(lock, { recursive: true, force: true })
    }
  }

  /** A missing or damaged file holds no logins. */
  #read(): StoredLogin[] {
    try {
      const { logins } = JSON.parse(readFileSync(this.file, 'utf8')) as { logins: unknown }
      return Array.isArray(logins) && logins.every(isLogin) ? logins : []
    } catch {
      return []
    }
  }

  #write(logins: readonly StoredLogin[]): void {
    const temporary = `${this.file}.tmp`
    rmSync(temporary, { force: true })
    writeFileSync(temporary, JSON.stringify({ logins }, null, 2), { mode: 0o600, flag: 'wx', flush: true })
    replaceFile(temporary, this.file)
  }

  #guarded<Result>(work: () => Result): Result {
    try {
      return work()
    } catch (cause) {
      const wayOut = isFileInUse(cause)
        ? 'close any program that has it open, and run this command again'
        : 'set XDG_CONFIG_HOME to a writable directory'
      throw new OperatingError('storage-failed', `cannot write ${this.file}; ${wayOut}`, { cause })
    }
  }
}

function loginAt(logins: readonly StoredLogin[], url: string): StoredLogin | undefined {
  if (!URL.canParse(url)) return undefined
  const key = clusterUrl(url)
  return logins.find(({ urls }) => urls.includes(key)) ?? logins.find(({ members }) => members.includes(key))
}

function withoutSecrets(stored: StoredLogin | undefined): SavedLogin | undefined {
  if (stored === undefined) return undefined
  const { token: _token, session: _session, ...login } = stored
  return login
}

function notDefault(login: StoredLogin): StoredLogin {
  return { ...login, isDefault: undefined, trustsSystem: login.caFile === undefined || undefined }
}

export function usesTls(urls: readonly string[]): boolean {
  return urls.some((url) => URL.canParse(url) && new URL(url).protocol === 'https:')
}

export function environmentCa(env: Terminal['env']): string | null {
  const file = env['QUORATE_CA_FILE']
  return file ? readCertificates('QUORATE_CA_FILE', file) : null
}

/** Ignores the order of the certificates, line breaks and comments. */
export function isSameCa(one: string | null, other: string | null): boolean {
  if (one === other || one === null || other === null) return one === other
  const blocksOf = (pem: string): string => {
    const blocks = pem.replaceAll(/\s/g, '').split('-----BEGIN').slice(1)
    return [...new Set(blocks.map((block) => block.split('-----END')[0] ?? ''))].sort().join()
  }
  return blocksOf(one) === blocksOf(other)
}

/** Checked by hand, because loading zod would be a third of the stdio bridge's start. */
function isLogin(login: Partial<Record<keyof StoredLogin, unknown>>): login is StoredLogin {
  const { urls, members, principal, token, session, renewAt, expiresAt } = login
  const { isKey = false, caFile = '', isDefault = false, trustsSystem = false } = login
  const areAll = (type: string, values: unknown): boolean =>
    Array.isArray(values) && values.every((value) => typeof value === type)
  return (
    [urls, members, [principal, token, session === null ? '' : session, caFile]].every((texts) =>
      areAll('string', texts),
    ) &&
    areAll('number', [renewAt, expiresAt]) &&
    areAll('boolean', [isKey, isDefault, trustsSystem])
  )
}

/** A node's URL without the path of an MCP endpoint. */
export function clusterUrl(url: string): string {
  const { origin, pathname } = new URL(url)
  return origin + pathname.replace(/\/mcp(?:\/group)?(?:\/[^/]+)?\/*$|\/+$/, '')
}

/** The fields of a login that a new token changes. */
export function tokenFields(issued: {
  readonly token: string
  readonly session: string | null
  readonly expiresInMs: number
}): Secrets & Pick<SavedLogin, 'renewAt' | 'expiresAt'> {
  const { token, session, expiresInMs } = issued
  const expiresAt = Date.now() + expiresInMs
  return { token, session, expiresAt, renewAt: expiresAt - Math.min(60_000, expiresInMs / 4) }
}

/** The fields of a login with an API key, which needs no renewal. */
export function keyFields(key: string): ReturnType<typeof tokenFields> & { isKey: true } {
  return {
    token: key,
    session: null,
    renewAt: Number.MAX_SAFE_INTEGER,
    expiresAt: Number.MAX_SAFE_INTEGER,
    isKey: true,
  }
}

/** Longer than a renewal can take. A killed process leaves its lock behind. */
const lockLifeMs = 45_000

function tryLock(lock: string): boolean {
  mkdirSync(path.dirname(lock), { recursive: true, mode: 0o700 })
  try {
    mkdirSync(lock)
    return true
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error
    const takenAt = statSync(lock, { throwIfNoEntry: false })?.mtimeMs ?? Date.now()
    if (Math.abs(Date.now() - takenAt) > lockLifeMs) rmSync(lock, { recursive: true, force: true })
    return false
  }
}
