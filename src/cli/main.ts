#!/usr/bin/env node
/**
 * The CLI's entry point. It runs process.ts, or stdio-process.ts, from a script whose compiled code is kept for the
 * next run.
 */
import { existsSync } from 'node:fs'
import path from 'node:path'
import { loadWithCodeCache } from '../std/code-cache.ts'
import { nodeVersionProblem } from '../std/node-version.ts'
import { skipParserOptimization } from './parser-optimization.ts'
import type { runProcess } from './process.ts'

const problem = nodeVersionProblem()
if (problem !== null) {
  console.error(`error: ${problem}`)
  process.exit(1)
}

const [command, ...words] = process.argv.slice(2)
// A reload must not kill a node that is still loading. With a listener, the signal waits for the event loop, and by
// then `start` has read from its configuration what SIGHUP means.
if (command === 'start') process.on('SIGHUP', () => undefined)
// `quorate stdio` with only its usual flags gets a smaller script, because every open editor keeps one running.
const rest = words.at(-1) === '--search' ? words.slice(0, -1) : words
const isPlainBridge =
  command === 'stdio' &&
  rest.length % 2 === 0 &&
  rest.every((word, at) => (at % 2 === 0 ? ['--url', '--path', '--servers'].includes(word) : !word.startsWith('-')))
// The scripts exist only in a build.
const script = path.resolve(import.meta.dirname, isPlainBridge ? 'stdio.script' : 'program.script')
if (existsSync(script)) {
  // A node and a client command use different code.
  const isSetup = command === 'create' || command === 'join'
  const { exports, isCached, saveCache } = loadWithCodeCache(script, command === 'start' || isSetup ? 'node' : 'client')
  if (isCached) skipParserOptimization()
  // The first run decides what a cache holds. `create` and `join` are not typical runs, so they save none.
  void (exports as { runProcess: typeof runProcess }).runProcess(isSetup ? undefined : saveCache)
} else void import('./process.ts').then((source) => source.runProcess())
