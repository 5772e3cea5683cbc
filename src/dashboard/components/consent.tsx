/** Asks before a request repeats an effect. The node says when that is needed, and why (model/consent.ts). */
import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import { reasonsToConfirm } from '../../model/consent.ts'
import { Notice } from './status.tsx'

type Consent = {
  /** Empty unless the user is being asked. */
  readonly reasons: readonly string[]
  /** Resolves with null if the node asks for consent. While its reasons are shown, the next request gives it. */
  readonly send: <Result>(request: (confirm: true | undefined) => Promise<Result>) => Promise<Result | null>
  readonly clear: () => void
}

export function useConsent(): Consent {
  const [reasons, setReasons] = useState<readonly string[]>([])
  return {
    reasons,
    send: (request) =>
      request(reasons.length > 0 || undefined).catch((error: unknown) => {
        const asked = reasonsToConfirm(error)
        if (asked === null) throw error
        setReasons(asked)
        return null
      }),
    clear: () => setReasons([]),
  }
}

export function ConsentNotices({ reasons }: Pick<Consent, 'reasons'>): VNode {
  return (
    <>
      {reasons.map((reason) => (
        <Notice key={reason} tone="warn">
          Warning: {reason}.
        </Notice>
      ))}
    </>
  )
}
