/** The frozen data of the releases between the first and the last. test/e2e/cluster opens that of those two. */
import { globSync, rmSync } from 'node:fs'
import path from 'node:path'
import { it } from 'vitest'
import { releases } from '../../scripts/lib/released-build.ts'
import { execCli } from '../e2e/built-cli.ts'
import { describeReleasedCluster } from '../e2e/cluster/released-cluster.ts'
import { describeReleasedData, expectFilesBesideCode, prepareNode, restore } from '../e2e/cluster/released-data.ts'
import { frozenCliEnv } from '../fixtures/releases/frozen-node.ts'
import { filesBesideCode, heldConfig } from '../fixtures/releases/level-13.ts'

for (const release of releases.slice(1, -1)) {
  describeReleasedData(release)
  if (release.featureLevel >= 10) describeReleasedCluster(release)
}

it('stores the files that a server has written while its code was too large for a volume of level 12', async () => {
  const { frozen, node } = await prepareNode('1c7bf82cc', 'held-directory', heldConfig)
  // The copies were frozen before they counted as flushed, and a node discards those after a reboot.
  for (const marker of globSync(`${node.dataDir}/packages/*/*/unflushed`)) rmSync(marker)
  // Only written files move into a volume, so a deleted one comes back from the upload.
  const files = { ...filesBesideCode, 'deleted.txt': 'shipped' }
  await node.restart()
  await expectFilesBesideCode(node, frozen.writer, files)
  await node.restart()
  const backup = path.join(node.dataDir, '../backup.snap')
  await execCli(['snapshot', 'save', backup, '--url', node.url], { env: frozenCliEnv })
  await node.kill('SIGKILL')
  rmSync(node.dataDir, { recursive: true })
  restore(node, backup)
  await node.restart()
  await expectFilesBesideCode(node, frozen.writer, files)
})
