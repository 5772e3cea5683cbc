import type { Flow } from '../../../src/mcp/calls/call.ts'

/** A flow that only records whether it is held. */
export class RecordedFlow implements Flow {
  isHeld = false

  hold(): void {
    this.isHeld = true
  }

  release(): void {
    this.isHeld = false
  }
}
