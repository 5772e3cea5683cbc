/** `quorate start --service`: installs or updates the service of a node that has its files already, and starts it. */
import { existsSync } from 'node:fs'
import { hasClusterCertificate } from '../../../config/cluster-certificate.ts'
import { readNodeKeys } from '../../../config/needed-keys.ts'
import { addOriginRecord } from '../../../config/origin.ts'
import { parseAddress } from '../../../model/addresses.ts'
import { exitCodes, type ExitCode } from '../../exit-codes.ts'
import { asOwner, ownerOf } from '../../offline/owner.ts'
import { readNodeFile } from '../../offline/stopped-node.ts'
import { say, type Terminal } from '../../printers/terminal.ts'
import { warnOfLostAddress } from './lost-address.ts'
import { awaitService } from './new-node.ts'
import { placeOfService } from './place.ts'
import { checkService, serviceEnvironment, startService } from './service.ts'
import { badUsage } from './setup-options.ts'
import { adminSelf } from '../../machine-login.ts'

export async function startAsService(terminal: Terminal): Promise<ExitCode> {
  const { self } = terminal
  const place = placeOfService()
  checkService()
  if (!existsSync(place.configFile))
    throw badUsage(
      `${place.configFile} does not exist; make this machine a node with "sudo ${self} create --service" or "sudo ${self} join LINK --service"`,
    )
  await startService(terminal)
  if (terminal.interrupted.aborted) return exitCodes.failed
  const config = readNodeKeys(await readNodeFile(place.configFile), {
    env: await serviceEnvironment(),
    flags: [{ key: 'node.dataDir', flag: '--data-dir', value: place.dataDir }],
    needs: [],
  })
  await asOwner(ownerOf(place.dataDir), () => warnOfLostAddress(terminal, config))
  const { id } = config.node
  await asOwner(ownerOf(place.dir), () => addOriginRecord(config, place.configFile))
  const listen = parseAddress(config.listen.http)
  const address = parseAddress(config.advertise.http ?? config.listen.http)
  const admin = adminSelf(terminal, true)
  const sayNext = (): void =>
    say(terminal, `next: "${admin} status" shows the cluster, and "${admin} token create" adds a machine`)
  if (hasClusterCertificate(config) && listen && address)
    return awaitService(terminal, {
      place,
      node: { id: id ?? '', ...address, listen, peers: config.cluster.join },
      sayNext,
    })
  // The first node of a cluster from `init` cannot be ready before the others have started.
  say(terminal, `the node has started; "${admin} status" shows when it is ready`)
  return exitCodes.done
}
