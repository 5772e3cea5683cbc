/** Wires the check that the machine still has the address that its node advertises. */
import type { HttpListener } from '../../api/http/http-listener.ts'
import { OwnAddresses } from '../../features/cluster/address/own-addresses.ts'
import type { Network } from '../network.ts'
import type { Parts } from '../parts.ts'

export async function checkOwnAddress(
  parts: Parts<'consensus' | 'cluster' | 'peers' | 'selfChecks'>,
  { interfaces }: Pick<Network, 'interfaces'>,
  http: Pick<HttpListener, 'onRequest'>,
): Promise<void> {
  const { node, config, consensus, cluster, peers, selfChecks, disk, stops, log } = parts
  const addresses = await OwnAddresses.open({
    node,
    config,
    interfaces,
    isNew: !consensus.hadState,
    isUnreached: () => peers.dialReports.closedPorts(node).includes('peer'),
    sharesHttpAddress: () =>
      cluster.state.members().some((member) => member.node !== node && member.addresses.http === peers.addresses.http),
    files: disk.files,
    log,
  })
  if (addresses === null) return
  stops.add('own-addresses', () => addresses.close())
  http.onRequest((request) => addresses.requestArrived(request))
  let wasLost = false
  selfChecks.add('address', () => {
    const finding = addresses.check()
    if (finding !== null && !wasLost) log.warn('address-lost', { warning: `${finding.message} ${finding.advice}` })
    wasLost = finding !== null
    return finding
  })
}
