import { expect, it } from 'vitest'
import type { RegistryEntry } from '../../../../src/features/servers/registry/registry.ts'
import { rolloutViewOf } from '../../../../src/features/servers/rollout/views.ts'

it.each([
  [[], [], 'choosing nodes'],
  [['n1', 'n2'], ['n1'], 'choosing nodes'],
  [['n1'], ['n1'], 'finishing'],
])('describes a rollout with the targets %j that has updated %j as "%s"', (targets, updated, reason) => {
  const steps = updated.map((node) => ({ node, state: 'done', replaces: 'ready', reason: '' }))
  const rollout = { kind: 'update', status: 'running', failure: null, targets, steps, isPlaced: false }
  const entry = { rollout, policy: {} } as unknown as RegistryEntry
  expect(rolloutViewOf(entry)).toMatchObject({ updated: updated.length, total: targets.length, reason })
})
