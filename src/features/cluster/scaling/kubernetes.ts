/** Reads the size of a StatefulSet, which is the only request that a node sends to Kubernetes. */
import { readFile } from 'node:fs/promises'
import path from 'node:path'
import { z } from 'zod'
import { formatAddress } from '../../../model/addresses.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { fetchOnce } from '../../../net/http-client/fetch-once.ts'
import type { Environment } from '../../../net/http-client/proxy-settings.ts'
import type { Scale } from './core/rules.ts'

/** Kubernetes omits a count of zero. */
const replicas = z.object({ replicas: z.int().min(0).default(0) }).prefault({})
const scaleObject = z.object({ kind: z.literal('Scale'), spec: replicas, status: replicas })

const timeoutMs = 3000

/**
 * Fails with `not-found` if the StatefulSet is gone. The files are read each time, because the kubelet renews the
 * token.
 */
export async function readScale(name: string, serviceAccountDir: string, env: Environment): Promise<Scale> {
  const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port } = env
  if (!host || !port)
    throw new OperatingError(
      'bad-config',
      'KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT are not set, so this is no pod',
    )
  const read = async (file: string): Promise<string> =>
    (await readFile(path.join(serviceAccountDir, file), 'utf8')).trim()
  const [token, ca, namespace] = await Promise.all([read('token'), read('ca.crt'), read('namespace')])
  const origin = `https://${formatAddress({ host, port: Number(port) })}`
  const response = await fetchOnce(`${origin}/apis/apps/v1/namespaces/${namespace}/statefulsets/${name}/scale`, {
    purpose: 'Kubernetes API',
    timeoutMs,
    headers: { authorization: `Bearer ${token}` },
    direct: { ca },
  })
  if (response.status === 404) throw new OperatingError('not-found', `it does not exist in namespace ${namespace}`)
  if (response.status === 401 || response.status === 403)
    throw new OperatingError(
      'denied',
      `the Kubernetes API answered ${response.status}; allow the pod's service account to get statefulsets/scale`,
    )
  const { data } = scaleObject.safeParse(await response.json().catch(() => null))
  if (!response.ok || data === undefined)
    throw new OperatingError('connection-failed', `the Kubernetes API answered ${response.status} without a size`)
  return { name, desired: data.spec.replicas, existing: data.status.replicas }
}
