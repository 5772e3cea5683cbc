import { expect, it, vi } from 'vitest'
import { ListChanges } from '../../../src/mcp/gateway/shared/list-changes.ts'

function watchers(count, onChange) {
  return Array.from({ length: count }, (_, id) => ({
    context: { principal: { id } },
    catalogChanged: () => onChange(id),
  }))
}

it('wakes only the streams that a change concerns', () => {
  const told = []
  new ListChanges({ monotonic: () => 0 }).tell(
    watchers(500, (id) => told.push(id)),
    ({ principal }) => principal.id === 7,
  )
  expect(told).toEqual([7])
})

it('lets other work pass between slow streams, and tells a waiting stream once', async () => {
  const told = []
  const all = watchers(100, (id) => told.push(id))
  const changes = new ListChanges({ monotonic: () => told.length })
  changes.tell(all)
  const first = told.length
  expect(first).toBeLessThan(10)
  changes.tell(all)
  await vi.waitFor(() => expect(told).toHaveLength(100 + first), 30_000)
  expect(new Set(told.slice(first)).size).toBe(100)
})
