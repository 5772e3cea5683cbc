/** The files of a new cluster with authentication and TLS. Imports the X.509 library, so load this module on demand. */
import { randomBytes } from 'node:crypto'
import path from 'node:path'
import { stringify } from 'yaml'
import { isLoopbackHost } from '../../../model/addresses.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { createAuthority, newAuthorityName } from './authority.ts'
import { certificateNames, nodeAddresses } from './node-addresses.ts'

export type ClusterLayout = {
  readonly name: string
  /** One per node. Nodes that share a host get ports 10 apart. */
  readonly hosts: readonly string[]
  readonly port: number
  /** Further names of every node, such as a load balancer's. */
  readonly aliases: readonly string[]
  /** For `registry.allowPaths`. */
  readonly allowPaths?: readonly string[]
  /** The absolute output directory, or null for paths relative to each node's directory. */
  readonly root: string | null
}

export type InitialFiles = {
  readonly nodes: readonly { readonly id: string; readonly host: string; readonly url: string }[]
  /** Contents by relative path. */
  readonly files: ReadonlyMap<string, string>
}

export async function initialFiles(
  { name, hosts, port, aliases, root, allowPaths = [] }: ClusterLayout,
  now: number,
): Promise<InitialFiles> {
  const authority = await createAuthority(newAuthorityName(), now)
  const secret = randomBytes(32).toString('hex')
  const adminKey = randomBytes(32).toString('hex')
  const files = new Map([
    ['ca.pem', authority.cert],
    ['ca-key.pem', authority.key],
    ['admin.key', `${adminKey}\n`],
  ])
  const nodes = hosts.map((host, index) => {
    const first = port + 10 * hosts.slice(0, index).filter((other) => other === host).length
    return { id: `n${index + 1}`, host, ...nodeAddresses(host, first) }
  })
  const join = nodes.map(({ advertise }) => advertise.peer)
  // Nodes that share a machine must also hide each other's directories from their sandboxes.
  const privatePathsOf = (own: string, directory: string): string[] =>
    ['admin.key', 'ca-key.pem', ...nodes.map(({ id }) => id).filter((id) => id !== own)].map((name) =>
      path.join(directory, name),
    )
  for (const { id, host, listen, advertise } of nodes) {
    const at = (file: string): string => (root === null ? file : path.join(root, id, file))
    const config = {
      cluster: { name, join, bootstrapExpect: nodes.length, secretFile: at('secret') },
      node: { id, dataDir: at('data'), ...(root !== null && { privatePaths: privatePathsOf(id, root) }) },
      listen,
      ...(!isLoopbackHost(host) && { advertise }),
      ...(aliases.length > 0 && {
        http: { allowedHosts: aliases.map((each) => (each.includes(':') ? `[${each}]` : each)) },
      }),
      tls: { certFile: at('cert.pem'), keyFile: at('key.pem') },
      // A private cluster may be unable to fetch a client's metadata document.
      auth: {
        apiKeys: [{ name: 'admin', sha256: sha256Hex(adminKey), roles: ['admin'] }],
        authorizationServer: { clientDocuments: false },
      },
      registry: { allowCommands: 'sandboxed', ...(allowPaths.length > 0 && { allowPaths }) },
      mcpServers: {},
    }
    const { cert, key } = await authority.issue(id, certificateNames(host, aliases))
    files.set(
      `${id}/cluster.yaml`,
      `# docs/reference/configuration.md describes every key.\n${stringify(config, { lineWidth: 0 })}`,
    )
    // The chain ends with the CA, so that the node can pin it in invitations.
    files
      .set(`${id}/secret`, `${secret}\n`)
      .set(`${id}/cert.pem`, cert + authority.cert)
      .set(`${id}/key.pem`, key)
  }
  return { files, nodes: nodes.map(({ id, host, advertise }) => ({ id, host, url: `https://${advertise.http}` })) }
}
