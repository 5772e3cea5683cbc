/** How a webhook verifies its deliveries, as a definition writes it. webhooks/schemes.ts has the rules. */

export const schemeNames = ['github', 'standard', 'token', 'slack', 'stripe', 'gitlab', 'shopify', 'jira'] as const
export type SchemeName = (typeof schemeNames)[number]

export type BodySignature = {
  readonly header: string
  readonly algorithm?: 'sha1' | 'sha256' | 'sha384' | 'sha512' | undefined
  readonly encoding?: 'hex' | 'base64' | 'base64url' | undefined
  readonly prefix?: string | undefined
}

export type TokenPlace = { readonly header: string } | { readonly query: string } | { readonly basic: true }

export type Verification = SchemeName | { readonly hmac: BodySignature } | { readonly token: TokenPlace }

export function nameOfVerification(verify: Verification): SchemeName | 'hmac' {
  if (typeof verify === 'string') return verify
  return 'hmac' in verify ? 'hmac' : 'token'
}

/** These senders issue the secret themselves, so a secret that Quorate generates would be of no use. */
export function senderChoosesSecret(verify: unknown): boolean {
  return verify === 'slack' || verify === 'stripe' || verify === 'shopify'
}
