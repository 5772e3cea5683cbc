/** The server routes of a real node, for the registry and placement tests. */
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import type { LocalNode } from '../../scripts/lib/local-cluster.ts'
import { asWritten } from '../as-written.ts'
import { waitFor } from '../wait.ts'

export function fixture(name: string) {
  return { command: process.execPath, args: [path.resolve(import.meta.dirname, `../fixtures/${name}.mjs`)] }
}

export async function api(node: LocalNode, route: string, body?: object) {
  const [method, url] = route.split(' ')
  const init = body && { body: JSON.stringify(asWritten(route, body)), headers: { 'content-type': 'application/json' } }
  const response = await fetch(`${node.url}/v1${url}`, { method, ...init })
  return { status: response.status, body: JSON.parse(await response.text()) }
}

export const call = (node: LocalNode, tool: string, input = {}) =>
  api(node, `POST /tools/${tool}/call`, { arguments: input })

export async function pidOf(node: LocalNode, server: string): Promise<number> {
  const { status, body } = await call(node, `${server}__pid`)
  if (status !== 200) throw new Error(JSON.stringify(body))
  return (body.result ?? body).structuredContent.pid
}

export async function serverWhen(node: LocalNode, name: string, condition: (server) => unknown) {
  let server
  const probe = async () => {
    server = (await api(node, `GET /servers/${name}`)).body
    if (server.replicas !== undefined && condition(server)) return server
    await new Promise((resolve) => setTimeout(resolve, 40))
    return false
  }
  return waitFor(() => `${String(condition)}: ${JSON.stringify({ ...server, definition: null })}`, probe, 120_000)
}

/** Waits until the server has exactly `count` replicas, all ready and none on `except`. Returns their nodes. */
export async function hostsOf(node: LocalNode, name: string, count = 1, except = ''): Promise<string[]> {
  const isGood = (replica) => replica.status === 'ready' && replica.node !== except
  const { replicas } = await serverWhen(node, name, (s) => s.replicas.length === count && s.replicas.every(isGood))
  return replicas.map((replica) => replica.node)
}

/** Returns a function that restores the file. */
export function editConfig(node: LocalNode, edit: (config) => unknown): () => void {
  const file = path.join(node.dataDir, '../cluster.yaml')
  const text = readFileSync(file, 'utf8')
  const config = JSON.parse(text)
  edit(config)
  writeFileSync(file, JSON.stringify(config))
  return () => writeFileSync(file, text)
}

/** Starts a joiner that knows the present members, which need not be those that formed the cluster. */
export async function joinThrough(node: LocalNode, members: readonly LocalNode[], token: string): Promise<void> {
  const addressOf = ({ dataDir }) => JSON.parse(readFileSync(path.join(dataDir, '../cluster.yaml'), 'utf8')).listen.peer
  editConfig(node, (config) => (config.cluster.join = members.map(addressOf)))
  await node.join(token)
}
