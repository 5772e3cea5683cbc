import { spawn } from 'node:child_process'
import path from 'node:path'
import { createInterface } from 'node:readline'
import { expect, it, onTestFinished } from 'vitest'
import { allow, expectSignInAndRefresh, url } from '../browser/signing-clients-in.ts'

const python = `${process.env['INTEROP_DIR']}/fastmcp/bin/python`

async function connectPython(user) {
  const child = spawn(python, [path.join(import.meta.dirname, 'fastmcp_client.py'), `${url}/mcp`], {
    stdio: ['pipe', 'pipe', 'inherit'],
  })
  onTestFinished(() => void child.kill())
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
  const next = async () => (await lines.next()).value
  await allow(await next(), user)
  expect(await next()).toBe('connected')
  return () => (child.stdin.write('call\n'), next())
}

it("signs a client on Python's FastMCP in both ways, and refreshes while the leader is killed", () =>
  expectSignInAndRefresh(connectPython))
