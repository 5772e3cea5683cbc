/** Reads PEM files, and checks the certificates of a TLS client. No error quotes their content. */
import { createPrivateKey, X509Certificate } from 'node:crypto'
import { readFileSync, statSync } from 'node:fs'
import { createSecureContext } from 'node:tls'
import { decodeText } from '../text/decode-text.ts'

type Part = 'cert' | 'key' | 'ca'

const pemBytesMax = 4 * 1024 * 1024

export function readPemFile(file: string): string {
  if (statSync(file).size > pemBytesMax) throw new RangeError(`larger than ${pemBytesMax} bytes`)
  return decodeText(readFileSync(file)).replaceAll(/\r\n?/g, '\n')
}

/** Each part is given as PEM text or as a file. An error names it as a key of `tls`. */
export function readClientTls(
  given: Readonly<Record<Part | `${Part}File`, string | null>>,
): Record<Part, string | undefined> {
  const nameOf = (part: Part): string => `tls.${part}${given[`${part}File`] === null ? '' : 'File'}`
  function read(part: Part, what: string, parse: (pem: string) => unknown): string | undefined {
    const file = given[`${part}File`]
    const pem = file === null ? given[part] : orFail(`${nameOf(part)}: cannot read ${file}`, () => readPemFile(file))
    if (pem !== null) orFail(`${nameOf(part)}: ${file ?? 'the credential'} is not ${what}`, () => parse(pem))
    return pem ?? undefined
  }
  const cert = read('cert', 'a PEM certificate', (pem) => new X509Certificate(pem))
  // Without a passphrase, OpenSSL would prompt for one.
  const key = read('key', 'an unencrypted PEM private key', (pem) => createPrivateKey({ key: pem, passphrase: '' }))
  const ca = read('ca', 'a PEM certificate', (pem) => new X509Certificate(pem))
  if (cert === undefined || key === undefined) return { cert: undefined, key: undefined, ca }
  if (!new X509Certificate(cert).checkPrivateKey(createPrivateKey(key)))
    throw new Error(`${nameOf('key')} does not match the first certificate in ${nameOf('cert')}`)
  orFail(`${nameOf('cert')}: TLS cannot use it`, () => createSecureContext({ cert, key, ca: [] }))
  return { cert, key, ca }
}

function orFail<T>(message: string, attempt: () => T): T {
  try {
    return attempt()
  } catch (cause) {
    throw new Error(message, { cause })
  }
}
