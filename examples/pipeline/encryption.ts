/** AES-256-GCM under a key in the security server's directory, which stands in for a key management service. */
import { createCipheriv, createDecipheriv, randomBytes } from 'node:crypto'
import type { Workspace } from './workspace.ts'

const ivBytes = 12
const tagBytes = 16

export function encrypt(keys: Workspace, content: Buffer): Buffer {
  const iv = randomBytes(ivBytes)
  const cipher = createCipheriv('aes-256-gcm', keyOf(keys), iv)
  return Buffer.concat([iv, cipher.update(content), cipher.final(), cipher.getAuthTag()])
}

export function decrypt(keys: Workspace, encrypted: Buffer): Buffer {
  const decipher = createDecipheriv('aes-256-gcm', keyOf(keys), encrypted.subarray(0, ivBytes))
  decipher.setAuthTag(encrypted.subarray(-tagBytes))
  return Buffer.concat([decipher.update(encrypted.subarray(ivBytes, -tagBytes)), decipher.final()])
}

function keyOf(keys: Workspace): Buffer {
  const { path } = keys.create('key.json', randomBytes(32).toString('hex'))
  return Buffer.from(keys.read(path) as string, 'hex')
}
