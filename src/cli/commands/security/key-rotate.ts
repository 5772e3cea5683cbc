/** `quorate key rotate`: gives an API key a new secret. If it is the key of the saved login, that is updated too. */
import { authWhoami, keyRotate } from '../../../features/security/access/operations.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { keyNameOf } from '../../../model/identity/principal.ts'
import type { Result } from '../../../operations/operation.ts'
import { urlsOf } from '../../cluster-address.ts'
import { durationOption, type NodeOptions } from '../../command.ts'
import type { Invocation } from '../../node-command.ts'
import { timeText } from '../../printers/printers.ts'
import { say, shellWord, warn, type Terminal } from '../../printers/terminal.ts'
import { callOnce, exchange, holderOf } from '../../saved-keys.ts'
import { SavedLogins, type Destination } from '../../saved-logins.ts'
import { sayHoldings, warnOfUnconfirmed } from './key.ts'

export type RotateOptions = NodeOptions & { readonly overlap?: string; readonly endGrants?: boolean }

type Change = { readonly overlapMs: number | undefined; readonly endGrants: boolean | undefined }
/** Only the name and the secret are known of a rotation whose response was lost. */
type Rotated = Partial<Result<typeof keyRotate.output>> & { readonly name: string; readonly key: string }

export async function rotate(invocation: Invocation<RotateOptions>, name: string | undefined): Promise<void> {
  const { terminal, options } = invocation
  const change = { overlapMs: durationOption('--overlap', options.overlap), endGrants: options.endGrants }
  const store = SavedLogins.of(terminal.env)
  const urls = urlsOf(terminal, options.url)
  const saved = store?.destinationAmong(urls, ({ isKey }) => isKey === true)
  const savedName = keyNameOf(saved?.login.principal)
  const given = terminal.env['QUORATE_API_KEY']?.trim()
  const usesSaved = saved !== undefined && (!given || given === store?.secretsFor(saved)?.token)
  if (store !== undefined && usesSaved && savedName !== null && (name ?? savedName) === savedName) {
    const others = urls.filter((url) => !saved.urls.includes(url))
    if (others.length > 0) warn(terminal, `skipping ${others.join(', ')}, for which this key is not saved`)
    const rotated = await rotateSaved(terminal, store, saved, savedName, change)
    return print(invocation, rotated, 'it is saved for your commands and for the clients that use your login')
  }
  const { client } = invocation
  const target = name ?? keyNameOf((await client.call(authWhoami, {})).principal)
  if (target === null)
    throw new OperatingError('bad-request', 'you are not signed in with a key; name the key to rotate')
  const rotated = await client.call(keyRotate, { name: target, ...change })
  print(invocation, rotated, 'store it now, because it is not shown again')
}

/**
 * Rotates the key of the saved login. The new secret is written to a pending file first, so the command can be repeated
 * after a lost response. The store stays locked meanwhile: a stdio bridge whose old secret is refused waits for the
 * lock, and then finds the new one.
 */
async function rotateSaved(
  terminal: Terminal,
  store: SavedLogins,
  { urls, ca }: Destination,
  name: string,
  change: Change,
): Promise<Rotated> {
  let done: { readonly rotated: Rotated; forget(): void } | undefined
  await store
    .update(urls[0] ?? '', async (saved) => {
      const old = store.secretsFor({ urls, ca })?.token
      if (saved === undefined || old === undefined) return saved
      const pending = store.pendingKey(old)
      const { key } = pending
      const rotated = await exchange(urls, pending, async (order, isRepeat): Promise<Rotated> => {
        if (isRepeat && (await holderOf(terminal, { urls: order, ca, apiKey: key })) !== null) return { name, key }
        const input = { name, ...change, newKey: key }
        return (await callOnce(terminal, { urls: order, ca, apiKey: old }, keyRotate, input)).result
      })
      done = { ...pending, rotated }
      return { ...saved, token: key }
    })
    .catch((cause: unknown) => {
      if (done === undefined) throw cause
      // The new secret is still in its pending file.
      const message = `the key has a new secret, but ${store.file} could not be changed; once it can, run this command again to finish`
      throw new OperatingError('storage-failed', message, { cause: (cause as Error).cause })
    })
  if (done === undefined) throw new OperatingError('conflict', 'another command has just changed the saved login')
  done.forget()
  return done.rotated
}

function print({ terminal, report }: Invocation<RotateOptions>, rotated: Rotated, where: string): void {
  report(rotated, () => {
    const { name, key, overlapEndsAt, unconfirmed = [] } = rotated
    terminal.stdout.write(`${key}\n`)
    say(terminal, `key ${name} has a new secret; ${where}`)
    if (overlapEndsAt !== undefined)
      say(terminal, `the old secret ${overlapEndsAt === null ? 'has ended' : `works until ${timeText(overlapEndsAt)}`}`)
    warnOfUnconfirmed(terminal, unconfirmed, 'old secret')
    if (rotated.ended !== undefined) printRemedy(terminal, rotated)
  })
}

/** The result of `--end-grants`: what was ended for a leaked key, and what the user must check by hand. */
function printRemedy(terminal: Terminal, { principal = '', ended, stays, unattributed, warnings = [] }: Rotated): void {
  const whole = (holdings: Rotated['ended'] = []): NonNullable<Rotated['ended']> =>
    holdings.map(({ kind, text, names }) => ({
      kind,
      text: names === undefined ? text : `${text.slice(0, text.indexOf('('))}(${names.join(', ')})`,
    }))
  if (ended?.length === 0) say(terminal, 'the key had left nothing pending')
  sayHoldings(terminal, 'ended', ended)
  sayHoldings(terminal, 'these stay, so check them', whole(stays))
  const audit = `${terminal.self} audit list --principal ${shellWord(principal)}`
  sayHoldings(terminal, `only "${audit}" shows whether it made these`, whole(unattributed))
  for (const warning of warnings) warn(terminal, warning)
}
