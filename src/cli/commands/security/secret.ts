/** `quorate secret`: rotate the cluster secret. */
import { randomBytes } from 'node:crypto'
import { existsSync, writeFileSync } from 'node:fs'
import { rm, writeFile } from 'node:fs/promises'
import type { Command } from 'commander'
import type { ApiClient } from '../../../api/client/client.ts'
import { isFutureCertificateError } from '../../../net/http-client/future-certificate.ts'
import type { View } from '../../../operations/operation.ts'
import { idOf } from '../../../features/cluster/secret-rotation/held-secrets.ts'
import { secretRotate, secretStatus, type secretView } from '../../../features/cluster/secret-rotation/operations.ts'
import { secretBytesMin } from '../../../model/cluster/handshake.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { realClock } from '../../../std/clock.ts'
import { pause } from '../../../std/pause.ts'
import { makeClient } from '../../client.ts'
import { onward, millisecondsOption, type CommandContext, type NodeOptions } from '../../command.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { printRows } from '../../printers/printers.ts'
import { replaceCa, setupWithOwnCa } from './new-ca.ts'
import { readInput, secretBytesMax } from '../../offline/input.ts'
import { refuseForeignLinks } from '../../offline/owner.ts'
import { say, shellWord, warn, type Terminal } from '../../printers/terminal.ts'

type Status = View<typeof secretView>
type RotateOptions = NodeOptions & { readonly force?: boolean; readonly newCa?: boolean; readonly waitMs: string }

const unfinishedText = '"quorate secret rotate --new-ca" has not finished. Run it again with the same file.\n'

export function addSecret(program: Command, context: CommandContext): void {
  const verb = verbsOf(program.command('secret').description('rotate the cluster secret'), context)
  verb('status', 'show which nodes hold the newest secret', show)
  verb('rotate', 'replace the secret on all nodes without downtime', rotate)
    .argument('<file>', 'file that holds the new secret; generated if it does not exist')
    .option('--force', 'finish without unreachable nodes; they then need the new secret file')
    .option('--new-ca', 'also replace the CA of a cluster from "create"; every client must then trust the new one')
    .option('--wait-ms <ms>', 'how long to wait for the nodes, in ms or with a unit', '30000')
}

async function show({ terminal, client, report }: Invocation): Promise<void> {
  report(await client.call(secretStatus, {}), (status) => print(terminal, status))
}

/** The CA may be the reason why no other command can connect. */
async function rotate(invocation: Invocation<RotateOptions>, file: string): Promise<void> {
  const { options, report } = invocation
  const lockout = options.newCa === true ? await futureCaError(invocation.client) : null
  if (lockout === null) return rotateThrough(invocation, file)
  const terminal = { ...invocation.terminal, acceptsFutureCa: true }
  const client = makeClient(terminal, options.url)
  try {
    await client.call(secretStatus, {}).catch((error: unknown) => {
      // No node of the cluster answers here. The first error says where to run the command.
      throw error instanceof OperatingError && error.code === 'timeout' ? lockout : error
    })
    await rotateThrough({ terminal, client, options, report }, file)
  } finally {
    await client.close()
  }
}

/** Null unless the nodes are rejected because a certificate is not valid yet. Throws any other error. */
async function futureCaError(client: ApiClient): Promise<Error | null> {
  try {
    await client.call(secretStatus, {})
    return null
  } catch (error) {
    if (isFutureCertificateError(error)) return error
    throw error
  }
}

async function rotateThrough(
  { terminal, client, options, report }: Invocation<RotateOptions>,
  file: string,
): Promise<void> {
  const { force = false } = options
  const deadline = realClock.monotonic() + millisecondsOption('--wait-ms', options.waitMs, 0)
  const before = await client.call(secretStatus, {})
  const setup = options.newCa === true ? await setupWithOwnCa(client, before.canReplaceCa) : null
  // Whoever has the cluster secret can read the key of a new CA. So a secret that is not new locks nobody out.
  const objectToOldSecret = (problem: string): void => {
    const again = onward(terminal, options, `secret rotate NEW-FILE${setup === null ? '' : ' --new-ca'}`)
    const wayOut = `to lock out former members, use a new file name, for a file that does not exist yet: ${again}`
    if (setup !== null)
      throw new OperatingError('conflict', `${problem}; this command has not replaced the CA; ${wayOut}`)
    warn(terminal, `${problem}; ${wayOut}`)
  }
  const secret = await readOrGenerate(terminal, file)
  if (Buffer.byteLength(secret) >= secretBytesMin && before.earlierSecretIds?.includes(idOf(secret)) === true)
    objectToOldSecret(`the cluster has used the secret in ${file} before, so former members may have it`)
  // The cluster finishes a rotation by itself, but only this command replaces the CA. So a file records that it has not.
  const unfinished = `${file}.unfinished`
  const isResumed = setup !== null && existsSync(unfinished)
  // Without that file, a repeat is refused, and its error has the way out.
  if (setup !== null && Buffer.byteLength(secret) >= secretBytesMin && idOf(secret) !== before.secretId)
    await writeFile(unfinished, unfinishedText, { flag: 'wx', flush: true }).catch(() => undefined)
  let status = await client.call(secretRotate, { secret, force })
  const target = status.nextSecretId ?? status.secretId
  const isRepeat = status.nextSecretId === null && !isResumed
  if (isRepeat) objectToOldSecret(`the cluster already uses the secret in ${file}, so nothing has changed`)
  for (let shown = ''; !isFinished(status);) {
    const waiting = `waiting for ${namesIn(status, 'pending') || 'the nodes to retire the old secret'}`
    if (realClock.monotonic() >= deadline) {
      const forced = onward(
        terminal,
        options,
        `secret rotate ${shellWord(file)} --force${setup === null ? '' : ' --new-ca'}`,
      )
      const wayOut =
        setup === null
          ? 'start or remove unreachable nodes'
          : 'the CA is not replaced yet: start or remove unreachable nodes and repeat this command'
      throw new OperatingError(
        'change-under-way',
        `the rotation is still ${waiting}, and the old secret stays valid until it finishes; ${wayOut}, or run: ${forced}`,
      )
    }
    if (waiting !== shown) say(terminal, (shown = waiting))
    await pause(200, { signal: terminal.interrupted })
    status = await client.call(secretStatus, {})
  }
  if (status.secretId !== target) throw new OperatingError('conflict', 'another rotation has replaced this one')
  if (!isRepeat && status.formerHolders !== undefined)
    objectToOldSecret(
      `${status.formerHolders.join(', ')} may have received the secret in ${file} before a removal or a replacement`,
    )
  report(status, () => print(terminal, status))
  say(terminal, `next: back up ${file}, and copy it to cluster.secretFile on each node that has one`)
  if (setup === null) return
  await replaceCa(terminal, client, setup)
  if (!existsSync(unfinished)) return
  await rm(unfinished).catch(() =>
    warn(terminal, `cannot delete ${unfinished}; delete it, or a later run with ${file} will keep the same secret`),
  )
}

function isFinished({ nextSecretId, nodes }: Status): boolean {
  return nextSecretId === null && nodes.every(({ state, reachable }) => state === 'current' || !reachable)
}

function namesIn({ nodes }: Status, wanted: Status['nodes'][number]['state']): string {
  return nodes.flatMap(({ id, state }) => (state === wanted ? [id] : [])).join(', ')
}

/** The secret is on disk before the cluster depends on it. */
async function readOrGenerate(terminal: Terminal, file: string): Promise<string> {
  refuseForeignLinks(file)
  try {
    if (!existsSync(file)) {
      writeFileSync(file, `${randomBytes(32).toString('hex')}\n`, { mode: 0o600, flag: 'wx', flush: true })
      say(terminal, `generated a new secret in ${file}`)
    }
    return (await readInput(file, secretBytesMax)).toString().trim()
  } catch (cause) {
    throw new OperatingError('bad-request', `cannot read or create the secret file ${file}`, { cause })
  }
}

function print(terminal: Terminal, status: Status): void {
  printRows(terminal, status.nodes, [
    { title: 'NODE', text: ({ id }) => id },
    { title: 'STATE', text: ({ state }) => state },
    { title: 'REACHABLE', text: ({ reachable }) => (reachable ? 'yes' : 'no') },
  ])
  const { secretId, nextSecretId } = status
  if (nextSecretId !== null) return say(terminal, `rotating from secret ${secretId} to ${nextSecretId}`)
  say(terminal, `the cluster uses secret ${secretId}`)
  const missed = namesIn(status, 'pending')
  if (missed !== '')
    say(
      terminal,
      `next: start ${missed} with the new secret file, named in cluster.secretFile; the node's user must own the copy, so for the service use: sudo install -o quorate -m 600 FILE /etc/quorate/`,
    )
}
