/** One step of a pipeline. It may refuse or change what passes through it, or observe what `next` returns. */
export type Stage<Handler> = (next: Handler) => Handler

/** Wraps `last` in the stages. The first stage is the outermost. */
export function compose<Handler>(stages: readonly Stage<Handler>[], last: Handler): Handler {
  return stages.reduceRight((next, stage) => stage(next), last)
}
