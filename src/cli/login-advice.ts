/** The way out for someone whose saved key the cluster refuses. The node cannot tell a rotation from a revocation. */
export const loginAdvice = 'if you have been given a new key, run "quorate login"; otherwise ask an administrator'
