/** How `install` reaches the node of this machine and its cluster: by the node's file, and with the machine's key. */
import { existsSync, readFileSync } from 'node:fs'
import path from 'node:path'
import type { ApiClient } from '../../../api/client/client.ts'
import { readServerCertificate } from '../../../config/certificates.ts'
import { checkStart } from '../../../config/check.ts'
import { loadConfig } from '../../../config/load.ts'
import type { Config } from '../../../config/schema.ts'
import { parseSchedule } from '../../../features/cluster/backup/schedule.ts'
import { upgradeStatus } from '../../../features/cluster/upgrades/operations.ts'
import { kvDelete, kvGet, kvPut } from '../../../features/kv/operations.ts'
import { clusterStatus, nodeReady } from '../../../features/observability/status/operations.ts'
import { rootOf } from '../../../features/security/invitations/certificates.ts'
import { serverList } from '../../../features/servers/management/operations.ts'
import { describeError, OperatingError } from '../../../model/operating-error.ts'
import { trustedCa } from '../../cluster-address.ts'
import { variablesIn } from '../../offline/environment-file.ts'
import { asOwner, ownerOf } from '../../offline/owner.ts'
import { urlsOfService } from '../../offline/service-address.ts'
import { serviceFile, servicePlace } from '../../offline/stopped-node.ts'
import type { Terminal } from '../../printers/terminal.ts'
import { unitEnvironment } from './systemd.ts'
import type { Cluster } from './upgrade.ts'

export type NodeAddress = { readonly url: string; readonly ca: string | null }

/** The variables of the node's next start. Its settings may have changed since the running process got its own. */
async function nextEnvironment(pid: string | null): Promise<Record<string, string>> {
  const pairs = (pid === null ? '' : readFileSync(`/proc/${pid}/environ`, 'utf8')).matchAll(/([^\0=]+)=([^\0]*)/g)
  const ofProcess = Array.from(pairs, ([, name = '', value = '']) => [name, value] as const)
  const isFromSystemd = /^(?:HOME|USER|LOGNAME|(?:CREDENTIALS|STATE|CACHE|RUNTIME|LOGS|CONFIGURATION)_DIRECTORY)$/
  const { variables, files } = await unitEnvironment()
  const env = { ...Object.fromEntries(ofProcess.filter(([name]) => isFromSystemd.test(name))), ...variables }
  for (const file of files) Object.assign(env, await variablesIn(file))
  return env
}

/** Checks the node's file as this release would at the next start, as the user of the running process. */
export async function checkNodeFile(
  terminal: Terminal,
  pid: string,
): Promise<{ address: NodeAddress; config: Config }> {
  const env = await nextEnvironment(pid)
  const status = readFileSync(`/proc/${pid}/status`, 'utf8')
  const ids = (field: string): number[] =>
    (new RegExp(`^${field}:(.*)$`, 'm').exec(status)?.[1]?.match(/\d+/g) ?? []).map(Number)
  const [[uid = 0], [gid = 0]] = [ids('Uid'), ids('Gid')]

  // The operator means a file in the directory in which the command was typed.
  const { QUORATE_CA_FILE: caFile = '' } = terminal.env
  const ownEnv = existsSync(caFile) ? { ...terminal.env, QUORATE_CA_FILE: path.resolve(caFile) } : terminal.env
  // The file's paths are relative to the unit's working directory.
  process.chdir(servicePlace.dir)
  try {
    return await asOwner({ uid, gid }, () => {
      // The unit may add groups, such as one that can read a certificate's key.
      process.seteuid?.(0)
      process.setgroups?.([gid, ...ids('Groups')])
      process.seteuid?.(uid)
      const config = loadNodeFile(env)
      // Whether the node may listen without TLS is up to its unit.
      checkStart(config, { insecure: true })
      if (config.backup.dir !== null) parseSchedule(config.backup.schedule, Date.now())
      const chain = readServerCertificate(config.tls)?.cert
      const ca = (chain === undefined ? null : rootOf(chain)) ?? null
      return { url: urlsOfService(config)[0] ?? '', ca, config }
    }).then(({ url, ca, config }) => ({ address: { url, ca: ca ?? trustedCa(ownEnv) ?? null }, config }))
  } catch (error) {
    throw new OperatingError(
      'bad-config',
      `the node would not start with this release, so nothing was changed: ${describeError(error)}`,
    )
  } finally {
    process.chdir('/')
  }
}

/** The file of a node that does not run. Null if it cannot be loaded, which the node will report when it starts. */
export async function readStoppedNodeFile(): Promise<Config | null> {
  try {
    const env = await nextEnvironment(null)
    process.chdir(servicePlace.dir)
    return await asOwner(ownerOf(servicePlace.dataDir), () => loadNodeFile(env))
  } catch {
    return null
  } finally {
    process.chdir('/')
  }
}

function loadNodeFile(env: Record<string, string>): Config {
  const flags = [{ key: 'node.dataDir', flag: '--data-dir', value: servicePlace.dataDir }]
  return loadConfig({ file: serviceFile, env, flags }).config
}

/** `own` asks this machine's node, and `any` asks the other members while that is down. */
export function clusterThrough(own: ApiClient, any: ApiClient): Cluster {
  const unlessMissing = (error: unknown): null => {
    if (error instanceof OperatingError && error.code === 'not-found') return null
    throw error
  }
  return {
    store: {
      get: (key) => any.call(kvGet, { key }).catch(unlessMissing),
      async put(key, value, ifRevision) {
        await any.call(kvPut, { key, value, ifRevision })
      },
      async delete(key, ifRevision) {
        await any.call(kvDelete, { key, ifRevision }).catch(unlessMissing)
      },
    },
    status: () => own.call(clusterStatus, {}),
    supportedLevel: async () => (await own.call(upgradeStatus, {})).supportedLevel,
    async whyNotReady() {
      const { ready, reasons } = await own.call(nodeReady, {}, { acceptsFailingStatus: true })
      return ready ? null : reasons.join('; ')
    },
    servers: async () => (await own.call(serverList, {})).servers,
    featureLevel: async () => (await any.call(upgradeStatus, {})).featureLevel,
  }
}
