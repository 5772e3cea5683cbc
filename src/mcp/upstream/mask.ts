/** Builds the mask that hides the secrets of a server in what it says. */
import {
  guessedSecrets,
  maskedSettings,
  redactText,
  secretsIn,
  teamSecretsOf,
  type ServerSettings,
  type TextKind,
} from '../../model/secrets.ts'
import type { ConfiguredServer } from '../../model/server/configured-server.ts'
import { KnownSecrets } from '../../std/log/known-secrets.ts'
import type { Environment } from '../../net/http-client/proxy-settings.ts'
import type { Mask } from '../../process/child/mask.ts'

export type { Mask }

export type MaskSources = {
  /** The current OAuth tokens. The array stays the same object until they change. */
  readonly tokens?: (() => readonly string[]) | undefined
  readonly endpoints?: ConfiguredServer['endpoints']
  readonly api?: ConfiguredServer['api']
  /** The values of stored credentials, which may be any part of a setting. */
  readonly credentials?: readonly string[]
}

export function makeMask(
  link: ConfiguredServer['link'],
  nodeEnv: Environment = process.env,
  { tokens = () => noTokens, endpoints = [], credentials = [], api }: MaskSources = {},
): Mask {
  if (link.kind === 'in-process') return redactText
  /** Computes a value on first use, and again when the tokens have changed. */
  const derived = <Value>(compute: (settings: ServerSettings) => Value): (() => Value) => {
    let cached: { readonly tokens: readonly string[]; readonly value: Value } | undefined
    return () => {
      const current = tokens()
      if (cached?.tokens !== current) {
        const value = compute({ link, endpoints, api, nodeEnv, credentials: [...credentials, ...current] })
        cached = { tokens: current, value }
      }
      return cached.value
    }
  }
  const searchFor = (valuesOf: (settings: ServerSettings) => string[]): (() => KnownSecrets) =>
    derived((settings) => new KnownSecrets(valuesOf(settings)))
  // An error is masked instead of blocked, so it must lose whatever would block a result.
  const blocking = (): string[] => (api ? [] : teamSecretsOf({ link, endpoints }, nodeEnv).map(({ value }) => value))
  const searchIn = (kind: TextKind): (() => KnownSecrets) =>
    searchFor((settings) => [...secretsIn(kind, settings), ...blocking()])
  const inLogs = searchIn('inLogs')
  return Object.assign((text: string) => redactText(inLogs().mask(text)), {
    inLogs,
    inMessages: searchIn('inMessages'),
    inResults: searchIn('inResults'),
    inRefusals: searchIn('inRefusals'),
    inProse: searchIn('inProse'),
    inNames: searchIn('inNames'),
    guesses: searchFor((settings) => guessedSecrets('inResults', settings)),
    settings: derived(maskedSettings),
  })
}

const noTokens: readonly string[] = []
