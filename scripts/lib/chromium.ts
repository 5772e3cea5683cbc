/** Starts the system's Chromium, which can then reach only loopback. */
import { existsSync } from 'node:fs'
import path from 'node:path'
import { chromium, type Browser } from 'playwright-core'

const offline = [
  '--disable-quic',
  '--disable-background-networking',
  '--disable-component-update',
  '--disable-sync',
  '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost',
]

export function launchChromium(): Promise<Browser> {
  return chromium.launch({ executablePath: findChromium(), args: ['--disable-gpu', '--no-first-run', ...offline] })
}

function findChromium(): string {
  const folders = (process.env['PATH'] ?? '').split(path.delimiter)
  // The headless shell has the same engine, and saves the CPU that a browser spends on its own windows.
  const candidates = ['chromium-headless-shell', 'chromium', 'chromium-browser', 'google-chrome'].flatMap((name) =>
    folders.map((folder) => path.join(folder, name)),
  )
  const found = process.env['CHROMIUM_PATH'] ?? candidates.find((file) => existsSync(file))
  if (found === undefined) throw new Error('Chromium is not in PATH; install it or set CHROMIUM_PATH')
  return found
}
