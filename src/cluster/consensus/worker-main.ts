/**
 * Entry point of the consensus thread. It runs worker.ts from a script whose compiled code is kept for the next start.
 */
import path from 'node:path'
import { loadWithCodeCache } from '../../std/code-cache.ts'
import type { runWorker } from './worker.ts'

const { exports, saveCache } = loadWithCodeCache(path.resolve(import.meta.dirname, '../consensus/thread.script'))
void (exports as { runWorker: typeof runWorker }).runWorker(saveCache)
