/** A host on which Docker runs, and has the stand-in for the base image. The clone is at /mnt/clone. */
import path from 'node:path'
import { repositoryRoot } from '../../scripts/lib/node-process.ts'
import { bootHost, forContainers, type Host } from './host.ts'
import { cache } from './places.ts'

const baseImage = 'node:26-trixie-slim'

export async function bootDockerHost(address: string): Promise<Host> {
  // Docker's layers are kept for as long as the base image is.
  const host = await bootHost(address, [
    ...forContainers(path.join(cache, 'base/docker'), '/var/lib/docker'),
    `--bind-ro=${cache}/base/image.tar:/mnt/base.tar`,
    `--bind-ro=${repositoryRoot}:/mnt/clone`,
  ])
  await host.sh(`systemctl start docker
    docker image inspect ${baseImage} ||
      docker import --change 'ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin' /mnt/base.tar ${baseImage}`)
  return {
    ...host,
    async stop() {
      await host.sh('docker image prune --force; systemctl stop docker')
      await host.stop()
    },
  }
}
