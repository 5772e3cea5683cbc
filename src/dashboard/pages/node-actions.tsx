/** What an operator can do to a node, and the download of a backup. */
import type { VNode } from 'preact'
import { download } from '../client/api.ts'
import type { Member, Status } from '../client/operations.ts'
import { link } from '../client/router.ts'
import { ActionButton, Dialog, DialogButton, toast } from '../components/forms.tsx'
import { DrainButton } from './node-drain.tsx'

type Props = { member: Member; status: Status }

export function NodeActions({ member, status }: Props): VNode {
  const { id, raft, draining } = member
  const target = { subject: id, input: () => ({ id }) }
  const isStuck = member.drainWaitsFor?.some((hold) => hold.isStuck) === true
  const isGone = member.status === 'dead' || member.status === 'left'
  return (
    <>
      {raft === 'voter' && member.status === 'alive' && draining === 'no' && (
        <ActionButton
          operation="raft.transfer"
          input={() => ({ to: id, forward: true })}
          label="Transfer leadership"
          subject={`to ${id}`}
          done={({ leader }) => `${leader} is the leader`}
        >
          Changes pause for a moment while {id} takes over. Calls are not affected.
        </ActionButton>
      )}
      {(draining === 'no' || isStuck) && !isGone && (
        <DrainButton id={id} operation="node.drain" label={isStuck ? 'Drain again' : 'Drain'} done="Drain requested">
          The node refuses new work and finishes the work in flight. A replica serves until its replacement does.
        </DrainButton>
      )}
      {draining !== 'no' && (
        <ActionButton {...target} operation="node.undrain" label="Undrain" done="Drain cancelled">
          The node accepts work again.
        </ActionButton>
      )}
      {isGone && raft !== 'none' && (
        <ActionButton {...target} operation="node.replace" label="Replace" variant="danger" done={`Start ${id} now`}>
          Use this only if the disk of {id} is lost. The cluster forgets its data, and admits a new machine under the
          same id. Start that one with the files of {id} and an empty data directory. If the cluster comes from{' '}
          <code>quorate create</code>, run <code>quorate token create --replace {id}</code> instead, which prints the
          command for the new machine.
        </ActionButton>
      )}
      {status.members.length > 1 && <RemoveNode member={member} />}
    </>
  )
}

/**
 * A running node is asked to leave, and any other is removed. The `key` props close an open dialog if the node changes
 * from one case to the other.
 */
function RemoveNode({ member: { id, status: liveness, raft } }: Pick<Props, 'member'>): VNode | null {
  const shared = { label: 'Remove', subject: id, variant: 'danger', input: () => ({ id }) } as const
  if (liveness === 'left' && raft === 'none') return null
  if (liveness === 'alive' || liveness === 'suspect')
    return (
      <DrainButton key="leave" id={id} label="Remove" operation="node.leave" done={`${id} is leaving`}>
        The node drains, leaves the cluster and stops. To return, it needs a join token and an empty data directory.
      </DrainButton>
    )
  return (
    <ActionButton
      {...shared}
      key="remove"
      operation="node.remove"
      done={`${id} was removed`}
      onDone={() => location.assign(link('nodes'))}
    >
      The node is not running. It is removed from the cluster for good, and no longer counts toward a quorum.
    </ActionButton>
  )
}

export function DownloadBackup(): VNode {
  const save = async (): Promise<void> => {
    const file = `quorate-${new Date().toISOString().slice(0, 19).replaceAll(':', '')}Z.snapshot`
    await download('snapshot.save', {}, file)
    toast.value = `Downloaded ${file}`
  }
  return (
    <DialogButton needs="snapshot.save" label="Download backup">
      <Dialog title="Download backup" label="Download backup" onSubmit={save}>
        <p>
          The file holds the whole replicated state, including the data of runs and volumes, so keep it private. A
          restore also needs the cluster secret. Check the file with <code>quorate snapshot inspect</code>.
        </p>
      </Dialog>
    </DialogButton>
  )
}
