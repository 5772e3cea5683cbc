#!/usr/bin/env node
/** The CLI's entry point. It runs process.ts from a script whose compiled code is kept for the next run. */
import { existsSync } from 'node:fs'
import path from 'node:path'
import { loadWithCodeCache } from '../std/code-cache.ts'
import type { runProcess } from './process.ts'

// The script exists only in a build.
const script = path.resolve(import.meta.dirname, 'program.script')
if (existsSync(script)) {
  // A node and a client command use different code.
  const { exports, saveCache } = loadWithCodeCache(script, process.argv[2] === 'start' ? 'node' : 'client')
  void (exports as { runProcess: typeof runProcess }).runProcess(saveCache)
} else void import('./process.ts').then((source) => source.runProcess())
