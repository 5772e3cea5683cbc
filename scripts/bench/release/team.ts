/**
 * A call as a team makes it: through `quorate stdio`, over HTTPS, with a key and the audit log, to the user's own
 * sandboxed process on another node. Needs bubblewrap.
 */
import { randomUUID } from 'node:crypto'
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { Agent, setGlobalDispatcher } from 'undici'
import { createAuthority } from '../../../src/features/security/tls/authority.ts'
import { waitFor } from '../../../test/wait.ts'
import type { LocalNode } from '../../lib/local-cluster.ts'
import { repositoryRoot } from '../../lib/node-process.ts'
import type { Benchmark, Settings } from './comparison.ts'
import { drive } from './loads.ts'
import { bridgeCommand, mustCall, openBridge, startCluster } from './systems.ts'

const server = {
  command: process.execPath,
  args: [path.join(repositoryRoot, 'test/sandbox/inspector.mjs')],
  sandbox: true,
  isolation: 'principal',
  placement: { where: { node: 'n1' } },
} as const

export const team: Benchmark = {
  figures: [
    { key: 'lone.us', label: 'A call as a team makes it, µs' },
    { key: 'nodes.cpuUs', label: '  CPU of all nodes, µs' },
    { key: 'bridge.cpuUs', label: '  CPU of the bridge, µs' },
  ],
  rounds: 12,
  async prepare(cli, settings) {
    const { caFile, ...tls } = await writeCertificates(settings)
    const [key, userKey] = [randomUUID(), randomUUID()]
    const apiKeys = [
      { name: 'admin', key, roles: ['admin'] },
      { name: 'user', key: userKey, roles: ['client'] },
    ]
    const cluster = await startCluster(cli, settings, {
      key,
      servers: { own: server },
      config: { tls, auth: { apiKeys } },
    })
    const [home, entry] = [cluster.node('n1'), cluster.node('n3')]
    const env = { QUORATE_API_KEY: userKey, QUORATE_CA_FILE: caFile }
    const client = await openBridge({ ...bridgeCommand(cli, settings, [entry]), env }, settings)
    const call = (): Promise<void> => mustCall(client, 'own__echo')
    const shared = new Set(home.children().map(({ pid }) => pid))
    await call()
    if (home.children().every(({ pid }) => shared.has(pid))) throw new Error('the user got no process of their own')
    await waitFor('the call in the audit log', () => hasAudited(entry))
    await drive({ clients: Array.from({ length: 8 }, () => call) }, 8000 * settings.scale)
    const load = { clients: [call], warmUp: 500, turn: 100 }
    return {
      loads: { nodes: { ...load, pids: cluster.nodes.map(({ pid }) => pid) }, bridge: { ...load, pids: [client.pid] } },
      lone: () => call().then(() => 1),
    }
  },
}

function hasAudited({ dataDir }: LocalNode): boolean {
  const folder = path.join(dataDir, 'audit')
  return readdirSync(folder).some((file) => readFileSync(path.join(folder, file), 'utf8').includes('own__echo'))
}

/** The authorities of all builds' clusters, which this process trusts. */
const trusted: string[] = []

async function writeCertificates({ defer }: Settings): Promise<Record<'caFile' | 'certFile' | 'keyFile', string>> {
  const folder = mkdtempSync(path.join(tmpdir(), 'quorate-tls-'))
  defer(() => rmSync(folder, { recursive: true }))
  const write = (name: string, text: string): string => {
    writeFileSync(path.join(folder, name), text, { mode: 0o600 })
    return path.join(folder, name)
  }
  const authority = await createAuthority(randomUUID(), Date.now())
  const { cert, key } = await authority.issue('node', ['127.0.0.1'])
  trusted.push(authority.cert)
  setGlobalDispatcher(new Agent({ connect: { ca: [...trusted] } }))
  return { caFile: write('ca.pem', authority.cert), certFile: write('cert.pem', cert), keyFile: write('key.pem', key) }
}
