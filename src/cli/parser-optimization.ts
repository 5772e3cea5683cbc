import { subscribe } from 'node:diagnostics_channel'
import { setFlagUnlessGiven } from '../std/heap/v8-flags.ts'

/**
 * undici parses HTTP in WebAssembly, which V8 optimizes in the background after the first response. That leaves an idle
 * node with 13 MiB more, and a short command cannot exit until it has ended. So the parser stays unoptimized.
 *
 * Stored compiled code, also that of Node's own modules, is valid only with the flags that the process started with. So
 * they change as late as possible, and the returned function calls `storeCode` with the original ones.
 */
export function skipParserOptimization(storeCode: (() => void) | undefined): () => void {
  let isSkipped = false
  subscribe('undici:client:beforeConnect', () => {
    if (!isSkipped) setWasmOptimized(false)
    isSkipped = true
  })
  return () => {
    if (isSkipped) setWasmOptimized(true)
    storeCode?.()
    if (isSkipped) setWasmOptimized(false)
  }
}

function setWasmOptimized(isOptimized: boolean): void {
  for (const flag of ['wasm-dynamic-tiering', 'wasm-tier-up']) setFlagUnlessGiven(flag, isOptimized)
}
