import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { alertsSection } from '../../../../src/config/sections/alerts.ts'
import { isHeldBelow } from '../../../../src/features/cluster/upgrades/core/readiness.ts'
import { Alerts } from '../../../../src/features/observability/alerts/alerts.ts'
import { noQuorum } from '../../../../src/features/observability/alerts/core/rules.ts'
import { realDisk } from '../../../../src/node/disk.ts'
import { OperationRegistry } from '../../../../src/operations/registry.ts'
import { silentLog } from '../../../../src/std/log/log.ts'
import { Metrics } from '../../../../src/std/metrics.ts'

it('shows no alert in the status that the status contradicts', async () => {
  const folder = mkdtempSync(path.join(tmpdir(), 'quorate-alerts-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const seen = { cluster: 'c', node: 'n1', hasLeader: false, voters: 3, reachableVoters: 1 }
  let [elapsed, evaluate] = [0, () => {}]
  const after = (_, fire) => ((evaluate = fire), { cancel() {} })
  const alerts = new Alerts({
    file: path.join(folder, 'alerts.json'),
    disk: realDisk,
    files: realDisk.files,
    sender: { cluster: 'c', node: 'n1' },
    settings: () => alertsSection.parse({}),
    observe: () => noQuorum(seen),
    isSender: () => false,
    isCaughtUp: () => true,
    publish() {},
    operations: new OperationRegistry(),
    metrics: new Metrics(),
    clock: { now: () => elapsed, monotonic: () => elapsed, after },
    log: silentLog,
  })
  for (; elapsed <= 6000; elapsed += 2000) evaluate()
  seen.reachableVoters = 2
  expect(alerts.current).toMatchObject([{ rule: 'no_quorum', message: expect.stringContaining('2 of 3') }])
  seen.hasLeader = true
  expect([alerts.current, alerts.firing.length]).toEqual([[], 1])
  await alerts.stop()
})

it.each([
  ['a ready node', { supports: 5 }, false, false],
  ['a node whose link is opening', { supports: null }, true, false],
  ['a node that is down', { supports: null }, false, true],
  ['an outdated node', { supports: 4 }, true, true],
  ['a held node', { supports: 5, heldAt: 4 }, true, true],
])('warns about the feature level only if it will not rise by itself: %s', (_, node, isLinking, isHeld) => {
  expect(isHeldBelow([{ id: 'n2', heldAt: null, ...node }], 5, () => isLinking)).toBe(isHeld)
})
