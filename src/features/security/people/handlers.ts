/** Handles the operations on people. */
import { ignoreRefusal } from '../../../mcp/calls/ignore-refusal.ts'
import type { NodeId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { keyNameOf, type RequestContext } from '../../../model/identity/principal.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import { pageOf } from '../../../operations/paging.ts'
import type { OperationRegistry } from '../../../operations/registry.ts'
import type { Authorizer } from '../access/authorizer.ts'
import type { Notes, PeopleDirectory } from './directory.ts'
import { resolveName } from './names.ts'
import { personList, personReadmit, personRemove, personShow } from './operations.ts'
import type { RemovalPlan, Removals } from './removals.ts'
import { Roster } from './roster.ts'

type Ports = {
  readonly access: Authorizer
  readonly people: PeopleDirectory
  readonly removals: Removals
  readonly rpc: Rpc
  /** The other members. */
  readonly others: () => readonly NodeId[]
  readonly confirmEverywhere: () => Promise<readonly string[]>
}

const unwrittenNotes: RpcMethod<null, Notes> = { name: 'people.unwritten' }
const askMs = 1500

export function handlePeople(operations: OperationRegistry, ports: Ports): void {
  const { access, people, removals, rpc, confirmEverywhere } = ports
  const { policies } = access
  const { state } = policies
  rpc.handle(unwrittenNotes, () => people.unwritten)

  /** The barrier comes last, because a node forgets a note once it is written. */
  const read = async (barrier: () => Promise<unknown>): Promise<{ roster: Roster; unreachable: string[] }> => {
    const nodes = ports.others()
    const answers = await Promise.all(
      nodes.map((node) => rpc.request(node, unwrittenNotes, null, { timeoutMs: askMs }).catch(() => null)),
    )
    await barrier()
    const roster = new Roster(
      policies,
      people,
      answers.flatMap((notes) => notes ?? []),
    )
    return { roster, unreachable: nodes.filter((_, at) => answers[at] === null) }
  }
  const readAnyway = (): ReturnType<typeof read> => read(() => ignoreRefusal(state.barrier(askMs)))

  const idOf = (roster: Roster, request: RequestContext, given: string): string => {
    const known = roster.ids()
    const names = { access, people: { ids: () => known, nameOf: (id: string) => roster.personOf(id).name } }
    const id = resolveName(names, request, given) ?? `key:${given}`
    if (!id.includes(':')) throw noSuchPerson()
    if (known.has(id) || keyNameOf(id) === null) return id
    // A key that was created with `fresh` has an id like `key:NAME#SUFFIX`.
    const tagged = [...known].filter((each) => each.startsWith(`${id}#`))
    return tagged.length === 1 && !holdsAny(removals.planOf(roster, id)) ? (tagged[0] ?? id) : id
  }

  operations.register(personList, async ({ search = '', ...page }) => {
    const { roster, unreachable } = await readAnyway()
    const wanted = search.toLowerCase()
    const found = [...roster.ids()]
      .map((id) => roster.personOf(id))
      .filter(({ id, name }) => [id, name].some((text) => text?.toLowerCase().includes(wanted)))
    const { items, next } = pageOf(found, page, { key: ({ id }) => id })
    return { people: items, unreachable, next }
  })

  operations.register(personShow, async ({ id: given }, { request }) => {
    const { roster, unreachable } = await readAnyway()
    const id = idOf(roster, request, given)
    const removal = removals.planOf(roster, id)
    if (!roster.ids().has(id) && !holdsAny(removal)) throw noSuchPerson()
    const holdings = [...removal.ends, ...removal.pauses, ...removal.stays]
    return {
      ...roster.personOf(id),
      isLastAdmin: roster.adminsBesides(id)?.length === 0,
      holdings,
      removal,
      unreachable,
    }
  })

  operations.register(personRemove, async ({ id: given, force = false }, { request, timeoutMs }) => {
    if (!access.isEnabled)
      throw new OperatingError('not-configured', 'authentication is off, so there is nobody to remove')
    await policies.publish()
    const { roster } = await read(() => state.barrier(timeoutMs))
    const id = idOf(roster, request, given)
    const plan = removals.planOf(roster, id)
    const isKnown = roster.ids().has(id) || holdsAny(plan)
    if (!isKnown && keyNameOf(id) !== null) throw noSuchPerson()
    const { name } = roster.personOf(id)
    if (!force) requireNoSuccessor(roster, id)
    await removals.commit(roster, id, { request, force, timeoutMs })
    const warnings = isKnown ? [] : [`no request of ${id} is known, so check the id; it is refused from now on`]
    await removals.clear(id).catch((error: unknown) => {
      if (!(error instanceof OperatingError)) throw error
      warnings.push(`not everything is deleted yet (${error.message}); the nodes finish that once they have a leader`)
    })
    const unconfirmed = await confirmEverywhere()
    // A step may have ended while the removal was committed.
    const { runsToUndo } = removals.planOf(roster, id)
    return { id, name, removed: true as const, ...plan, runsToUndo, unconfirmed, warnings }
  })

  operations.register(personReadmit, async ({ id: given }, { request, timeoutMs }) => {
    const { roster } = await read(() => state.barrier(timeoutMs))
    const id = idOf(roster, request, given)
    if (!roster.ids().has(id)) throw noSuchPerson()
    if (keyNameOf(id) !== null)
      throw new OperatingError(
        'conflict',
        `${id} is a key, and a revoked key never returns; use "quorate invite" or "quorate key create"`,
      )
    if (policies.current.isBarred(id)) {
      await removals.clear(id)
      if ((await state.propose('readmit', id, { timeoutMs })) === 'uncleared')
        throw new OperatingError(
          'conflict',
          `${id} has just been removed again; repeat the request if that was a mistake`,
        )
    }
    return { id, readmitted: true as const, unconfirmed: await confirmEverywhere() }
  })
}

/** `key:NAME` is easily meant for the active key of that name, which would go on working. */
function requireNoSuccessor(roster: Roster, id: string): void {
  const isActive = (each: string): boolean => roster.keysOf(each).some(({ status }) => status === 'active')
  if (keyNameOf(id) === null || isActive(id)) return
  const successor = [...roster.ids()].find((each) => each.startsWith(`${id}#`) && isActive(each))
  if (successor === undefined) return
  throw new OperatingError(
    'conflict',
    `${id} is an earlier key, and the active key of that name is ${successor}; remove that id, or add --force to remove only the earlier key`,
  )
}

/**
 * Whether any record names the person. That also finds someone who last came before the cluster kept a list of people.
 */
function holdsAny({ ends, pauses, stays }: RemovalPlan): boolean {
  return [...ends, ...pauses, ...stays].some(({ kind }) => kind !== 'files')
}

/** The name is not echoed, in case the user passed a secret. */
function noSuchPerson(): OperatingError {
  return new OperatingError('not-found', 'nobody has this id or name; see "quorate person list"')
}
