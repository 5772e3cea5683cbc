/** Nodes with an admin and two users, for packages that get user volumes. */
import { expect } from 'vitest'
import { apiKeysOf, keyOf, send, sendUntil } from '../security/principals.ts'
import { cluster, quorateWith, running, token, usePackageCluster } from './package-bed.ts'

export function useTeamCluster(allowCommands: true | 'sandboxed', { registry = {}, nodes = 3 } = {}) {
  const apiKeys = apiKeysOf({ admin: 'admin', ada: 'client', bob: 'client' })
  usePackageCluster(() => ({ nodes, config: { registry: { allowCommands, ...registry }, auth: { apiKeys } } }))
}

export const admin = (...args: string[]) => quorateWith({ QUORATE_API_KEY: keyOf('admin') }, ...args)

/** Returns what the command has printed. */
export async function succeeds(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await admin(...args)
  expect(code, stderr).toBe(0)
  return stdout + stderr
}

export const launcher = ['-e', `NPM_TOKEN=${token}`, '--set', 'rollout.healthyMs=0', '--', 'npx', '-y', 'notes']

/** Runs code in the user's process of the server `notes`, and waits until that answers. */
export async function run(who: string, code: string, tool = 'write') {
  const route = `POST /tools/notes__${tool}/call`
  const isAnswer = (body) => body.result !== undefined
  const { result } = await sendUntil(running(), who, route, isAnswer, { arguments: { code } })
  expect(result.isError, JSON.stringify(result)).toBeUndefined()
  return result.structuredContent.value
}

export const shown = async () => (await send(running(), 'admin', 'GET /servers/notes')).body

export async function volumeOf(who: string) {
  return (await sendUntil(running(), who, `GET /volumes?user=${who}`, ({ volumes }) => volumes?.[0]?.bytes)).volumes[0]
}

export async function killNodeOf(who: string) {
  const node = cluster.node((await volumeOf(who)).node)
  await node.kill('SIGKILL')
  return node
}
