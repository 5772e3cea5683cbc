/** What the last release has, and this one lacks. The changelog gives the upgrade step for each that a program could use. */
export const retiredNames: readonly { reason: string; names: string[] }[] = []

/** `includes` is a part of the example's text. */
export const retiredExamples: readonly { reason: string; includes: string }[] = [
  { reason: 'No cluster can be held below the level of the last release.', includes: 'featureLevelMax: 12' },
]
