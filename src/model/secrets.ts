/**
 * The one place that recognises secrets. Other code decides where to apply these rules, and has no patterns of its own.
 *
 * A secret is _declared_ by its name (names.ts) or by the syntax around it (text.ts, settings.ts). Any other value can
 * only be _guessed_ from its characters (shapes.ts). A wrong guess costs a word in a log or an error, but corrupts data
 * in a result, so server.ts says how much each kind of text guesses. registries.ts does the same for installers.
 * team.ts guesses nothing, because its secrets block a result.
 *
 * `KnownSecrets` in std/log then finds the recognised values in a text, however they are encoded.
 */
export {
  inputPrefix,
  isCredentialHeader,
  isRegistryToken,
  isSecretName,
  isSecretVariable,
  mayBeSecretVariable,
} from './secrets/names.ts'
export * from './secrets/masked-settings.ts'
export * from './secrets/registries.ts'
export * from './secrets/server.ts'
export {
  passwordsInCommand,
  secretsInCommand,
  secretsInHeaders,
  secretsInRequest,
  secretsInValue,
} from './secrets/settings.ts'
export { secretLengthMin } from './secrets/shapes.ts'
export * from './secrets/team.ts'
export * from './secrets/text.ts'
