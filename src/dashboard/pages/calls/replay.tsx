/** Fills the tool form with the arguments of a recent call. */
import type { VNode } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { Notice } from '../../components/status.tsx'
import { isObject } from '../../core/json.ts'
import { call } from '../../client/api.ts'
import { link, route } from '../../client/router.ts'
import { payloadValue, type CallDetail } from './call.tsx'

type Replay = {
  /** Changes whenever the form must start afresh. */
  readonly key: string
  readonly json?: string
  readonly notice?: VNode
  /** Throws if the value still has placeholders in place of the original arguments. */
  readonly check?: (value: unknown) => void
}

/** Reads the call that the route's `replay` parameter names. */
export function useReplay(tool: string): Replay {
  const id = route.value.parameters.replay
  const [replay, setReplay] = useState<Replay>({ key: '' })
  useEffect(() => {
    if (id === undefined) return undefined
    const stopped = new AbortController()
    void call('call.show', { id }, stopped.signal)
      .then(
        (found) => replayOf(found, tool),
        (error: Error) => ({ notice: <Notice tone="warn">{error.message}</Notice> }),
      )
      .then((next) => stopped.signal.aborted || setReplay({ ...next, key: id }))
    return () => stopped.abort()
  }, [id, tool])
  return replay.key === id ? replay : { key: '' }
}

function replayOf({ id, target, isRestricted, arguments: given }: CallDetail, tool: string): Omit<Replay, 'key'> {
  const notice = (text: string, tone: 'warn' | 'idle' = 'warn'): VNode => (
    <Notice
      tone={tone}
      actions={
        <a class="button" href={link('calls', id)}>
          Show call
        </a>
      }
    >
      Replay of call {id}. {text}
    </Notice>
  )
  const value = payloadValue(given)
  if (target !== tool) return { notice: notice('It called another tool, so its arguments are not filled in.') }
  if (isRestricted) return { notice: notice('Your role may not see its arguments. Enter them again.') }
  if (given === null)
    return { notice: notice('Its arguments are kept only with calls.payloads: true. Enter them again.') }
  if (!isObject(value)) return { notice: notice('Its arguments were too long or are hidden. Enter them again.') }
  const json = JSON.stringify(value, null, 2)
  if (given.isExact) return { json, notice: notice('It runs again, with your rights, when you call the tool.', 'idle') }
  const check = (entered: unknown): void => {
    const text = JSON.stringify(entered, null, 2)
    if (text === json || text.includes('[redacted]')) throw new Error('Replace the masked values first.')
  }
  return {
    json,
    check,
    notice: notice('Some arguments were masked or shortened. Restore them before you call the tool.'),
  }
}
