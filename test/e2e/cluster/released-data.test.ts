/** The frozen data of the first and the last release. test/upgrades opens that of the others. */
import { describe, expect, it } from 'vitest'
import { firstRelease, lastRelease } from '../../../scripts/lib/released-build.ts'
import { supportedFeatureLevel } from '../../../src/model/cluster/feature-level.ts'
import { releasedBackup, releasedReport, unpackReleasedData } from '../../fixtures/releases/read.ts'
import { execCli } from '../built-cli.ts'
import { getJson } from '../http-json.ts'
import { describeReleasedCluster } from './released-cluster.ts'
import { describeReleasedData, plannedNode, restore } from './released-data.ts'

it('starts a new cluster at the newest level', async () => {
  const node = await plannedNode()
  await node.restart()
  expect(await getJson(`${node.url}/v1/upgrade`)).toMatchObject({ featureLevel: supportedFeatureLevel })
})

describe(`the data of ${firstRelease.version}`, () => {
  const { commit } = firstRelease
  const { entries } = releasedReport(commit).listing
  const entriesOn = async ({ url }) => (await getJson(`${url}/v1/kv?prefix=key/&limit=1000`))['entries']

  it('opens as a data directory', async () => {
    const node = await plannedNode()
    unpackReleasedData(commit, node.dataDir)
    await node.restart()
    expect(entries).toHaveLength(129)
    expect(await entriesOn(node)).toEqual(entries)
    const { stdout } = await execCli(['upgrade', 'status', '--url', node.url])
    expect(stdout).toMatch(new RegExp(`^n1\\t\\S+\\t${supportedFeatureLevel}\\tready$`, 'm'))
  })

  it('restores from a backup', async () => {
    const node = await plannedNode()
    restore(node, releasedBackup(commit))
    await node.restart()
    expect(await entriesOn(node)).toEqual(entries)
    expect(await (await fetch(`${node.url}/metrics`)).text()).toContain(
      `quorate_feature_level ${supportedFeatureLevel}`,
    )
  })
})

describeReleasedData(lastRelease)
describeReleasedCluster(lastRelease)
