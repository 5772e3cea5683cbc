/** How far a healthy member may lag behind the commit index: a few round trips under load. */
export const lagEntriesMax = 1000
/** A dead voter without a replacement loses its vote only if this many voters remain. */
export const votersLeftMin = 3
/**
 * The part of `removeAfterMs` for which the present leader must have seen a member dead. After the whole cluster was off
 * for a week, the machine that boots last has been down for that long, and must not be removed for it.
 */
export const watchedShare = 0.01
/** How many learners try their links to each other at a time. */
export const candidatesMax = 8
/** A longer gap between observations resets the health history. */
export const observationGapMsMax = 10_000
