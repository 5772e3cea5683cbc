import { subscribe } from 'node:diagnostics_channel'
import { setFlagUnlessGiven } from '../std/heap/v8-flags.ts'

/**
 * undici parses HTTP in WebAssembly, which V8 optimizes in the background after the first response. A process cannot exit
 * before that has ended, which takes a fifth of a short command's time. So a command leaves the parser unoptimized.
 *
 * Stored compiled code, also that of Node's own modules, is valid only with the flags that the process started with. So
 * they change as late as possible. Call the returned function before any code is stored.
 */
export function skipParserOptimization(): () => void {
  subscribe('undici:client:beforeConnect', () => setWasmOptimized(false))
  return () => setWasmOptimized(true)
}

function setWasmOptimized(isOptimized: boolean): void {
  for (const flag of ['wasm-dynamic-tiering', 'wasm-tier-up']) setFlagUnlessGiven(flag, isOptimized)
}
