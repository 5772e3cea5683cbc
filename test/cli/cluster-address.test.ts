import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { loginPassedOver } from '../../src/cli/cluster-address.ts'

it("names the saved login's address only if a key in the environment keeps a command from using it", () => {
  const folder = mkdtempSync(path.join(tmpdir(), 'quorate-logins-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const env = { XDG_CONFIG_HOME: folder, QUORATE_API_KEY: 'another key' }
  expect(loginPassedOver(env)).toBeUndefined()

  const url = 'https://10.0.0.1:6270'
  const login = { urls: [url], members: [], principal: 'key:ada', token: 't', session: null, renewAt: 0, expiresAt: 0 }
  mkdirSync(path.join(folder, 'quorate'))
  writeFileSync(path.join(folder, 'quorate/logins.json'), JSON.stringify({ logins: [{ ...login, isDefault: true }] }))
  expect(loginPassedOver(env)).toBe(url)
  expect(loginPassedOver({ ...env, QUORATE_API_KEY: '' })).toBeUndefined()
  expect(loginPassedOver({ ...env, QUORATE_URL: url })).toBeUndefined()
})
