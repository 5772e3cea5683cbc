/**
 * A realm is the set of users in which a subject is unique: one issuer, read by one claim. `Principal.issuer` and the
 * list of people hold it, and it is part of a user's credential key. So an equal subject in another realm is a
 * stranger.
 */

export type RealmSettings = { readonly issuer: string; readonly subjectClaim?: string | undefined }

/** An issuer's URL has no fragment. */
const claimSeparator = '#subjectClaim='

/** The realm of `sub` is the issuer itself, as in the data of earlier releases. */
export function realmOf({ issuer, subjectClaim = 'sub' }: RealmSettings): string {
  return subjectClaim === 'sub' ? issuer : issuer + claimSeparator + subjectClaim
}

export function isRealmOfSub(realm: string): boolean {
  return !realm.includes(claimSeparator)
}

export function partsOfRealm(realm: string): { readonly issuer: string; readonly subjectClaim: string } {
  const [issuer = '', subjectClaim = 'sub'] = realm.split(claimSeparator)
  return { issuer, subjectClaim }
}

/** Whether tokens can still name a stored user under these settings. True for keys and a program's own users. */
export function isInRealm(
  person: { readonly id: string; readonly issuer?: string | null | undefined },
  jwt: RealmSettings | null,
): boolean {
  if (!person.id.startsWith('jwt:')) return true
  // The first releases stored a principal without its issuer.
  return jwt !== null && (person.issuer ?? jwt.issuer) === realmOf(jwt)
}

const profileClaim =
  /(?:^|[/:.])(?:e?mail(?:address)?|upn|(?:(?:preferred_)?user|nick|sur|(?:given|family|middle|unique|display)_?)?name|phone_number|profile|website|locale)$/i

/** Whether users can commonly change this claim, or get a value that was somebody else's. */
export function isEditableClaim(claim: string): boolean {
  return profileClaim.test(claim)
}
