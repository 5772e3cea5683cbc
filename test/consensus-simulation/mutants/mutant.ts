/**
 * One bug, as one replacement in one file. Its text must occur in the source exactly once, and the simulation or the
 * named test must catch it within its budget.
 */
export type Mutant = {
  readonly name: string
  readonly what: string
  readonly file: string
  readonly search: string
  readonly replace: string
  /** The number of seeds allowed, counted from the first, or the plan or test file that must fail. `FILE#NAME` selects tests by name. To save time, the cluster simulator skips the seeds that lack an option or event in `with`. */
  readonly within:
    | number
    | { readonly joiningSeeds: number }
    | { readonly clusterSeeds: number; readonly with: string }
    | string
}
