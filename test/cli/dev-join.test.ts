import { once } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { joinCluster } from '../../src/cli/commands/dev/join.ts'

it('does not take a cluster of 0.8.0, which records no processes, for a stopped one', async () => {
  const dataDir = mkdtempSync(path.join(tmpdir(), 'quorate-dev-join-'))
  const node = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1')
  onTestFinished(() => {
    node.close()
    rmSync(dataDir, { recursive: true })
  })
  await once(node, 'listening')
  const http = `127.0.0.1:${node.address().port}`
  const baseFile = path.join(dataDir, 'base.json')
  writeFileSync(baseFile, JSON.stringify({ listen: { http } }))
  const recipe = { baseFile, count: 1, dataDir, allowPaths: [], node: 'n1', cwd: process.cwd(), variables: {} }
  mkdirSync(path.join(dataDir, 'n1'))
  writeFileSync(path.join(dataDir, 'n1/node.yaml.dev-recipe'), JSON.stringify(recipe))
  await expect(joinCluster({ self: 'quorate', env: {} }, dataDir)).rejects.toThrow(
    `http://${http} is in use by another program; stop it`,
  )
})
