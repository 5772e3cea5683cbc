import 'reflect-metadata'
import { KeyObject } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:https'
import { createServer as createTcpServer } from 'node:net'
import { SubjectAlternativeNameExtension, X509CertificateGenerator } from '@peculiar/x509'
import { onTestFinished } from 'vitest'

/** Answers every request with `body`, and begins each handshake after `delayMs`. */
export async function slowTlsServer(body: object, delayMs: number) {
  const algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' }
  const keys = await crypto.subtle.generateKey(algorithm, true, ['sign', 'verify'])
  const extensions = [new SubjectAlternativeNameExtension([{ type: 'ip', value: '127.0.0.1' }])]
  const cert = (
    await X509CertificateGenerator.createSelfSigned({ name: 'CN=test', keys, signingAlgorithm: algorithm, extensions })
  ).toString('pem')
  const key = KeyObject.from(keys.privateKey).export({ type: 'pkcs8', format: 'pem' })
  const server = createServer({ key, cert }, (_, response) =>
    response.setHeader('content-type', 'application/json').end(JSON.stringify(body)),
  )
  const front = createTcpServer({ pauseOnConnect: true }, (socket) => {
    const timer = setTimeout(() => server.emit('connection', socket), delayMs)
    onTestFinished(() => (clearTimeout(timer), void socket.destroy()))
  })
  onTestFinished(() => void front.close())
  await once(front.listen(0, '127.0.0.1'), 'listening')
  return { url: `https://127.0.0.1:${front.address().port}`, cert }
}
