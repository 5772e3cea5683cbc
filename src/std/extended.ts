/**
 * `{ ...base, ...added }` for code that runs for every call or step. On Node.js 20, a literal that adds a key after a
 * leading spread gets a new hidden class each time, which also slows every function that reads it.
 *
 * Only for objects whose keys the program chooses: a key `__proto__` would set the prototype.
 */
export function extended<Base extends object, Added extends object>(
  base: Base,
  added: Added,
): Omit<Base, keyof Added> & Added {
  return Object.assign({}, base, added)
}
