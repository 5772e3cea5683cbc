/**
 * What a node says when a check of itself fails. Both texts are whole sentences that name the node, because other nodes
 * show them too. The severity is `critical` unless it is given.
 */
export type Finding = { readonly message: string; readonly advice: string; readonly severity?: 'critical' | 'warning' }
