/** `quorate start --service`: installs or updates the service of a node that has its files already, and starts it. */
import { existsSync } from 'node:fs'
import path from 'node:path'
import { hasClusterCertificate } from '../../../config/cluster-certificate.ts'
import { loadConfig } from '../../../config/load.ts'
import { parseAddress } from '../../../model/addresses.ts'
import { usualFile } from '../../config-file.ts'
import { exitCodes, type ExitCode } from '../../exit-codes.ts'
import { say, type Terminal } from '../../printers/terminal.ts'
import { warnOfLostAddress } from './lost-address.ts'
import { awaitService } from './new-node.ts'
import { checkService, serviceEnvironment, servicePlace, startService } from './service.ts'
import { badUsage } from './setup-options.ts'

export async function startAsService(terminal: Terminal): Promise<ExitCode> {
  const { self } = terminal
  const place = { ...servicePlace, configFile: path.join(servicePlace.dir, usualFile), isService: true }
  checkService()
  if (!existsSync(place.configFile))
    throw badUsage(
      `${place.configFile} does not exist; make this machine a node with "${self} create --service" or "${self} join LINK --service"`,
    )
  await startService(terminal)
  if (terminal.interrupted.aborted) return exitCodes.failed
  const { config } = loadConfig({
    file: place.configFile,
    env: await serviceEnvironment(),
    flags: [{ key: 'node.dataDir', flag: '--data-dir', value: place.dataDir }],
    needsSecret: false,
  })
  await warnOfLostAddress(terminal, config)
  const listen = parseAddress(config.listen.http)
  const address = parseAddress(config.advertise.http ?? config.listen.http)
  const sayNext = (): void =>
    say(terminal, `next: "${self} status" shows the cluster, and "${self} token create" adds a machine`)
  if (hasClusterCertificate(config) && listen && address)
    return awaitService(terminal, { place, node: { id: config.node.id ?? '', ...address, listen }, sayNext })
  // The first node of a cluster from `init` cannot be ready before the others have started.
  say(terminal, `the node has started; "${self} status" shows when it is ready`)
  return exitCodes.done
}
