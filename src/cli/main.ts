#!/usr/bin/env node
/** The CLI's entry point. A node starts from a bundle of its own, whose compiled code is kept for the next start. */
import { existsSync } from 'node:fs'
import path from 'node:path'
import { loadWithCodeCache } from '../std/code-cache.ts'
import type { runProcess } from './process.ts'

const args = process.argv.slice(2)
const bundle = path.resolve(import.meta.dirname, '../node/start.cjs')
// The bundle exists only in a build.
if (args[0] === 'start' && !args.includes('--help') && !args.includes('-h') && existsSync(bundle)) {
  const { exports, saveCache } = loadWithCodeCache(bundle)
  await (exports as { runProcess: typeof runProcess }).runProcess(saveCache)
} else await (await import('./process.ts')).runProcess()
