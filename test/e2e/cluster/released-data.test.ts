import { execFileSync } from 'node:child_process'
import { rm } from 'node:fs/promises'
import { expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { builtCli } from '../../../scripts/lib/node-process.ts'
import { releasedBackup, unpackReleasedData } from '../../fixtures/releases/read.ts'
import { getJson } from '../http-json.ts'

it('starts at level 2, and opens a data directory and a backup written by the release', async () => {
  const cluster = await startLocalCluster({ nodes: 1 })
  onTestFinished(async () => void (await cluster.stop()))
  const node = cluster.node('n1')
  const quorate = (...args: string[]) =>
    execFileSync(process.execPath, [builtCli, ...args], { encoding: 'utf8', stdio: 'pipe' })
  const keys = async () => (await getJson(`${node.url}/v1/kv?prefix=key/&limit=1000`))['entries']
  const wipe = () => node.kill('SIGKILL').then(() => rm(node.dataDir, { recursive: true }))
  expect(await getJson(`${node.url}/v1/upgrade`)).toMatchObject({ featureLevel: 2 })

  await wipe()
  const expected = unpackReleasedData(node.dataDir)
  expect(expected).toHaveLength(129)
  await node.restart()
  expect(await keys()).toEqual(expected)
  expect(quorate('upgrade', 'status', '--url', node.url)).toMatch(/^n1\t\S+\t2\tready$/m)

  await wipe()
  quorate('snapshot', 'restore', releasedBackup, '--data-dir', node.dataDir, '--node-id', 'n1')
  await node.restart()
  expect(await keys()).toEqual(expected)
  expect(await (await fetch(`${node.url}/metrics`)).text()).toContain('quorate_feature_level 2')
})
