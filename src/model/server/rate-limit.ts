/** At most `requests` in any period of `perMs`, across the cluster. */
export type RateLimit = { readonly requests: number; readonly perMs: number }

/** With `per`, each principal has the whole limit. */
export type ServerRateLimit = RateLimit & { readonly per?: 'principal' | undefined }
