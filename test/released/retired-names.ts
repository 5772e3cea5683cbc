/** Names of the last release that are gone. The changelog gives the upgrade step for each that a program could use. */
export const retiredNames: readonly { reason: string; names: string[] }[] = []
