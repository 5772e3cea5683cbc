/** The dialog that shows the plan of a drain before it starts, and the notices of a drain that waits. */
import type { ComponentChildren, VNode } from 'preact'
import { useState } from 'preact/hooks'
import { call } from '../client/api.ts'
import { useCluster } from '../client/cluster.ts'
import type { Member, Output } from '../client/operations.ts'
import { linksToOtherNodes } from '../components/connection.tsx'
import { Dialog, DialogButton, toast, type FormValues } from '../components/forms.tsx'
import { Notice } from '../components/status.tsx'

type Props = {
  operation: 'node.drain' | 'node.leave'
  id: string
  label: string
  done: string
  children: ComponentChildren
}

export function DrainButton(props: Props): VNode {
  return (
    <DialogButton needs={props.operation} label={props.label} variant="danger">
      <DrainDialog {...props} />
    </DialogButton>
  )
}

function DrainDialog({ operation, id, label, done, children }: Props): VNode {
  const [plan, setPlan] = useState<Output<'node.drain'>>()
  const status = useCluster().status.data
  const submit = async ({ force }: FormValues): Promise<'stay' | undefined> => {
    if (plan === undefined) {
      setPlan(await call(operation, { id, dryRun: true }))
      return 'stay'
    }
    await call(operation, { id, force: force === undefined ? undefined : true })
    toast.value = done
    return undefined
  }
  return (
    <Dialog
      title={`${label} ${id}`}
      label={plan ? label : 'Show plan'}
      variant="danger"
      onSubmit={submit}
      submitsOnOpen
    >
      <p>{children}</p>
      {id === status?.node && (
        <Notice tone="warn" actions={linksToOtherNodes(status)}>
          This page is served by {id}, and will{' '}
          {operation === 'node.leave' ? 'lose its connection' : 'no longer be able to make calls or changes'}.
        </Notice>
      )}
      {plan && (
        <>
          {plan.losesData.map(({ server, reason }) => (
            <Notice key={server} tone="bad">
              {server} loses data: {reason}
            </Notice>
          ))}
          {plan.unavailable.map(({ server, reason }) => (
            <Notice key={server} tone="warn">
              {server} becomes unavailable: {reason}
            </Notice>
          ))}
          {plan.moves.map(({ server, reason }) => (
            <p key={server}>
              <b>{server}</b> moves {reason}
            </p>
          ))}
          {plan.moves.length + plan.unavailable.length === 0 && <p>No server moves, and none becomes unavailable.</p>}
          <label>
            <input type="checkbox" name="force" /> Force: finish at the timeout, even if a server then has no replica
          </label>
        </>
      )}
    </Dialog>
  )
}

export function DrainNotices({ member: { drainWaitsFor = [] } }: { member: Member }): VNode {
  return (
    <>
      {drainWaitsFor.map(({ server, reason, isStuck }) => (
        <Notice key={server} tone={isStuck ? 'bad' : 'busy'}>
          The drain {isStuck ? 'cannot finish without' : 'waits for'} {server}: {reason}
        </Notice>
      ))}
    </>
  )
}
