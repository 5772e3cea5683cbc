import { expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { Links } from '../../scripts/partition/links.ts'
import { setWays } from '../../scripts/partition/step-links.ts'
import { card, expectAccessible, expectText, open, stat } from './browser.ts'

it('shows a relayed link at both of its ends, until it is direct again', async () => {
  const links = new Links(1)
  onTestFinished(() => links.close())
  const cluster = await startLocalCluster({
    nodes: 3,
    config: { alerts: { resolveAfterMs: 0, rules: { link_down: { forMs: 0 } } } },
    fronted: (plans) => Promise.all(plans.map(({ id, fronts }) => links.add(id, fronts))),
  })
  onTestFinished(() => cluster.stop())
  const page = await open(cluster.node('n1').url)
  await expectText(stat(page, 'Failure tolerance'), '1 node')
  const between = (pair) => card(page, 'Topology').getByLabel(`Link ${pair}`)
  await expectText(between('n2 to n3'), /\d ms/)
  setWays(links, { from: ['n2'], to: ['n3'], isBothWays: true }, { isCut: true })
  for (const id of ['n2', 'n3'])
    await expectText(page.getByLabel(`Node ${id}`), /n2 cannot reach n3 on its peer port; n1 relays.*Raft port/)
  await expectText(stat(page, 'Failure tolerance'), '0 nodes')
  await expectText(between('n2 to n3'), 'via n1')
  const { y, height } = await card(page, 'Topology').boundingBox()
  expect(y + height, 'the topology is on the first screen').toBeLessThan(page.viewportSize().height)
  await expectText(card(page, 'Needs attention'), /n2\/n3\/peer n2 cannot reach n3.*Check the firewall/)
  await expectAccessible(page, 'relayed-link')
  links.heal()
  await expectText(stat(page, 'Failure tolerance'), '1 node')
  await expect.poll(() => page.innerText('main')).not.toContain('cannot reach')
})
