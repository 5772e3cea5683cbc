import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { expect, it, onTestFinished, vi } from 'vitest'
import { loadForNode } from '../../src/cli/config-file.ts'
import { loadDevBase, writeDevNodes, type DevRecipe } from '../../src/config/dev-recipe.ts'

const secret = 'a secret that only the launcher is given'

/** The second node of a cluster whose launcher had variables of its own. */
function launched() {
  const folder = mkdtempSync(path.join(tmpdir(), 'quorate-recipe-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const baseFile = path.join(folder, 'mcp.json')
  const edit = (mcpServers: object): void => writeFileSync(baseFile, JSON.stringify({ mcpServers }))
  edit({ first: { command: 'first' } })
  const recipe: DevRecipe = { baseFile, count: 3, dataDir: folder, allowCommands: true, allowPaths: [] }
  const env = { QUORATE_LISTEN_HTTP: '127.0.0.1:7000', QUORATE_CLUSTER_SECRET: secret }
  const file = writeDevNodes(recipe, loadDevBase(recipe, env).base, env)[1].configFile
  const start = () => loadForNode({ env: {} }, { file, flags: [], isJustGenerated: false })
  return { baseFile, file, edit, start }
}

it("reloads the user's file, and keeps what the launcher has set", () => {
  const { baseFile, file, edit, start } = launched()
  const { loaded, configSource } = start()
  edit({ second: { command: 'second' }, self: { url: 'http://localhost:7020/mcp' } })
  const { config, warnings } = configSource.load()
  expect(configSource.file).toBe(baseFile)
  expect(config).toEqual({ ...loaded.config, mcpServers: { second: expect.anything() } })
  expect(config).toMatchObject({ listen: { http: '127.0.0.1:7010' }, registry: { allowCommands: true } })
  expect(warnings).toEqual([expect.stringContaining('ignoring "self"')])
  expect(readFileSync(`${file}.dev-recipe`, 'utf8')).not.toContain(secret)
})

it("names a mistake by its line in the user's file", () => {
  const { edit, start } = launched()
  const { configSource } = start()
  edit({ first: { command: 'first', timeoutMs: 'soon' } })
  expect(() => configSource.load()).toThrow('mcp.json:1: mcpServers.first.timeoutMs')
})

it('gives a node that is started by hand the edits that it has missed', () => {
  const { edit, start } = launched()
  edit({ second: { command: 'second' } })
  expect(Object.keys(start().loaded.config.mcpServers)).toEqual(['second'])
})

// Relative paths would lead to another file there, and to an empty data directory with a new secret.
it('generates nothing for a node that is started in another directory, and says where to start it', () => {
  const { file, edit } = launched()
  edit({ second: { command: 'second' } })
  const launchedIn = process.cwd()
  const cwd = vi.spyOn(process, 'cwd').mockReturnValue(tmpdir())
  onTestFinished(() => cwd.mockRestore())
  const stderr = { write: vi.fn<(text: string) => void>() }
  const { loaded, configSource } = loadForNode({ env: {}, stderr }, { file, flags: [], isJustGenerated: false })
  const advice = expect.stringContaining(`start the node in ${launchedIn}`)
  expect(Object.keys(loaded.config.mcpServers)).toEqual(['first'])
  expect(stderr.write).toHaveBeenCalledWith(advice)
  expect([configSource.file, configSource.load().warnings]).toEqual([file, [advice]])
})
