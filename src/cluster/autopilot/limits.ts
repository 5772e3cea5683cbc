/** How far a healthy member may lag behind the commit index: a few round trips under load. */
export const lagEntriesMax = 1000
/** A dead voter without a replacement is removed only if this many voters remain. */
export const votersLeftMin = 3
/** A dead learner is removed after this time. It is long because a learner costs little and may return. */
export const deadLearnerMs = 24 * 3_600_000
/** A longer gap between observations resets the health history. */
export const observationGapMsMax = 10_000
