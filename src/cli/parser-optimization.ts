import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { setFlagUnlessGiven } from '../std/heap/v8-flags.ts'

const channel = 'undici:client:beforeConnect'

/**
 * undici parses HTTP in WebAssembly, which V8 optimizes in the background after the first response. That leaves an idle
 * node with about 10 MiB more, and a short command cannot exit until it has ended. So the parser stays unoptimized.
 *
 * Stored compiled code, also that of Node's own modules, is valid only with the flags that the process started with. So
 * they change as late as possible, and a process that will store its code must not call this.
 */
export function skipParserOptimization(): void {
  subscribe(channel, setFlags)
}

function setFlags(): void {
  unsubscribe(channel, setFlags)
  for (const flag of ['wasm-dynamic-tiering', 'wasm-tier-up']) setFlagUnlessGiven(flag, false)
}
