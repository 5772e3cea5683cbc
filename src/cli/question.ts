/** Questions that a command asks at the terminal, and the confirmation that `--yes` skips. */
import { createInterface } from 'node:readline'
import { ReadStream } from 'node:tty'
import { harmless, unlessInterrupted, warn, type Terminal } from './printers/terminal.ts'
import { reasonsToConfirm } from '../model/consent.ts'
import { OperatingError } from '../model/operating-error.ts'

export type Consent = { readonly yes?: boolean | undefined }

/** Whether a person is there to answer. */
export function canAsk(terminal: Terminal): boolean {
  if (terminal.stderr.isTTY !== true || terminal.stdout.isTTY !== true) return false
  return terminal.stdin instanceof ReadStream && !terminal.stdin.readableEnded
}

/** Needs `canAsk`. Empty at the end of the input. */
export async function askLine(terminal: Terminal, prompt: string): Promise<string> {
  const lines = createInterface({ input: terminal.stdin as ReadStream, terminal: false })
  try {
    terminal.stderr.write(prompt)
    const line = await unlessInterrupted(terminal, lines[Symbol.asyncIterator]().next())
    return line.done ? '' : line.value.trim()
  } finally {
    lines.close()
  }
}

/** Null after a bare Enter, and without a terminal. */
export async function askYesOrNo(terminal: Terminal, prompt: string): Promise<boolean | null> {
  const answer = await askChoice(terminal, prompt, ['yes', 'no'])
  return answer && answer === 'yes'
}

/** Takes a choice or its first letter. Null after a bare Enter, and without a terminal. */
export async function askChoice<Choice extends string>(
  terminal: Terminal,
  prompt: string,
  choices: readonly Choice[],
): Promise<Choice | null> {
  if (!canAsk(terminal)) return null
  const lines = createInterface({ input: terminal.stdin as ReadStream, terminal: false })
  const typed = lines[Symbol.asyncIterator]()
  try {
    for (;;) {
      terminal.stderr.write(prompt)
      const line = await unlessInterrupted(terminal, typed.next())
      const word = line.done ? '' : line.value.trim().toLowerCase()
      if (word === '') return null
      const choice = choices.find((each) => word === each || word === each[0])
      if (choice !== undefined) return choice
    }
  } finally {
    lines.close()
  }
}

/**
 * A command that loses more than the object that it names, or repeats an effect, shows that first and then calls this.
 * Throws `change-refused` unless the user agrees, or has given `--yes`. `advice` is for a caller without a terminal.
 */
export async function requireConsent(
  terminal: Terminal,
  { yes }: Consent,
  question: string,
  advice = 'to confirm without a terminal, add --yes',
): Promise<void> {
  if (yes === true) return
  if (!canAsk(terminal)) throw new OperatingError('change-refused', `nothing was changed; ${advice}`)
  if ((await askYesOrNo(terminal, harmless(terminal.stderr, `${question} [y/N] `))) !== true)
    throw new OperatingError('change-refused', 'not confirmed; nothing was changed')
}

/**
 * Sends a request that may need `confirm: true`. If the node asks for that, this shows the node's reasons, gets the
 * user's consent, and sends it again. `unseen` has the result's warnings that it has not shown.
 */
export async function sendWithConsent<Result extends { readonly warnings?: readonly string[] | undefined }>(
  terminal: Terminal,
  consent: Consent,
  question: string,
  send: (confirm: true | undefined) => Promise<Result>,
): Promise<{ result: Result; unseen: readonly string[] }> {
  let shown: readonly string[] = []
  const result = await send(undefined).catch(async (error: unknown) => {
    const reasons = reasonsToConfirm(error)
    if (reasons === null) throw error
    if (consent.yes !== true) shown = reasons
    for (const reason of shown) warn(terminal, reason)
    await requireConsent(terminal, consent, question)
    return send(true)
  })
  return { result, unseen: (result.warnings ?? []).filter((warning) => !shown.includes(warning)) }
}
