import { readServerCertificate, type ServerCertificate } from '../../../config/certificates.ts'
import type { Config } from '../../../config/schema.ts'
import { assert } from '../../../std/assert.ts'
import type { Clock } from '../../../std/clock.ts'
import type { Files } from '../../../std/os/files.ts'
import type { Log } from '../../../std/log/log.ts'
import { watchFile } from '../../cluster/reload/watch-file.ts'
import { chainEnds } from './chain.ts'
import type { CertificateEnd } from './expiry.ts'

/** Follows the certificate files. While they are invalid or half replaced, the previous certificate stays in use. */
export class CertificateWatcher {
  readonly #options: CertificateWatcherOptions
  #current: ServerCertificate
  #watching = new AbortController()

  constructor(files: Config['tls'], current: ServerCertificate, options: CertificateWatcherOptions) {
    this.#options = options
    this.#current = current
    this.#reportEnds()
    this.#watch(files)
  }

  get chain(): string {
    return this.#current.cert
  }

  get current(): ServerCertificate {
    return this.#current
  }

  get expiresAt(): number {
    return Date.parse(this.#current.leaf.validTo)
  }

  /** Validates other files, and returns the step that switches to them. */
  prepare(files: Config['tls']): () => void {
    const next = readServerCertificate(files)
    assert(next !== null, 'turning TLS off needs a restart')
    return () => {
      this.#use(next)
      this.#watch(files)
    }
  }

  stop(): void {
    this.#watching.abort()
  }

  #watch(files: Config['tls']): void {
    this.stop()
    this.#watching = new AbortController()
    const options = { ...this.#options, signal: this.#watching.signal }
    for (const file of new Set([files.certFile, files.keyFile]))
      if (file !== null) void watchFile(file, () => this.#reload(files), options)
  }

  #reload(files: Config['tls']): void {
    try {
      this.#use(readServerCertificate(files) ?? this.#current)
    } catch (error) {
      this.#options.log.error('certificate-reload-failed', { error })
    }
  }

  #use(next: ServerCertificate): void {
    if (next.cert === this.#current.cert) return
    const { apply, publish, log } = this.#options
    apply(next)
    this.#current = next
    const facts = { fingerprint: next.leaf.fingerprint256, expiresAt: this.expiresAt }
    log.info('certificate-reloaded', facts)
    publish('certificate-reloaded', facts)
    this.#reportEnds()
  }

  #reportEnds(): void {
    const { announce, clock, log } = this.#options
    const ends = chainEnds(this.#current.cert)
    announce(ends)
    for (const { kind, expiresAt } of ends)
      if (expiresAt < clock.now()) log.warn('certificate-expired', { certificate: kind, expiresAt })
  }
}

export type CertificateWatcherOptions = {
  readonly apply: (certificate: ServerCertificate) => void
  /** Tells the other nodes when the chain in use ends. */
  readonly announce: (ends: readonly CertificateEnd[]) => void
  readonly publish: (event: string, data: Readonly<Record<string, unknown>>) => void
  readonly files: Files
  readonly clock: Clock
  readonly log: Log
}
