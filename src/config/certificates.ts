/** Reads and validates PEM files. Every failure is `bad-config` and names the setting. */
import { createPrivateKey, X509Certificate } from 'node:crypto'
import { createSecureContext } from 'node:tls'
import { OperatingError } from '../model/operating-error.ts'
import { readPemFile } from '../std/os/pem-files.ts'
import type { Config } from './schema.ts'

export type ServerCertificate = { readonly cert: string; readonly key: string; readonly leaf: X509Certificate }

/** Null if TLS is off. */
export function readServerCertificate({ certFile, keyFile }: Config['tls']): ServerCertificate | null {
  if (certFile === null || keyFile === null) return null
  const cert = readCertificates('tls.certFile', certFile)
  const key = readPem('tls.keyFile', keyFile)
  // Without a passphrase, OpenSSL would prompt for one.
  const privateKey = orFail(`tls.keyFile: ${keyFile} is not an unencrypted PEM private key`, () =>
    createPrivateKey({ key, passphrase: '' }),
  )
  const leaf = new X509Certificate(cert)
  if (!leaf.checkPrivateKey(privateKey))
    throw new OperatingError(
      'bad-config',
      `tls.keyFile: ${keyFile} does not match the first certificate in ${certFile}; the server certificate must come before its issuers`,
    )
  orFail(`tls.certFile: cannot serve ${certFile}`, () => createSecureContext({ cert, key, ca: [] }))
  return { cert, key, leaf }
}

export function readCertificates(setting: string, file: string): string {
  const pem = readPem(setting, file)
  orFail(`${setting}: ${file} is not a PEM certificate ("-----BEGIN CERTIFICATE-----")`, () => new X509Certificate(pem))
  return pem
}

function readPem(setting: string, file: string): string {
  // Repeating the value would put a private key in the log.
  if (file.includes('-----BEGIN')) throw new OperatingError('bad-config', `${setting} must be a path, not PEM text`)
  return orFail(`${setting}: cannot read ${file}`, () => readPemFile(file))
}

function orFail<T>(message: string, attempt: () => T): T {
  try {
    return attempt()
  } catch (cause) {
    throw new OperatingError('bad-config', message, { cause })
  }
}
