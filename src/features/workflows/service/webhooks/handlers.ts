/** Serves the operations on webhooks. receiver.ts describes the path of a delivery. */
import { senderChoosesSecret } from '../../base/verification.ts'
import { nameOf } from '../../../../model/identity/caller.ts'
import type { NodeId } from '../../../../model/ids.ts'
import { OperatingError } from '../../../../model/operating-error.ts'
import type { RequestContext } from '../../../../model/identity/principal.ts'
import type { Rpc, RpcMethod } from '../../../../net/peers/rpc.ts'
import type { OperationRegistry } from '../../../../operations/registry.ts'
import type { RuntimeOptions } from '../../runtime/options.ts'
import type { WebhookState } from '../../state/records.ts'
import { isSamePrincipal } from '../../state/triggers.ts'
import { webhookReceive, webhookRotate, webhookShow, type DeliveryView } from '../../webhooks/operations.ts'
import type { ReceiverPorts, WebhookReceiver } from './receiver.ts'
import { sealingContextOf, webhookView } from '../../webhooks/secrets.ts'

type WebhookPorts = ReceiverPorts & {
  readonly rpc: Rpc
  readonly members: () => readonly NodeId[]
  readonly isAdmin: (request: RequestContext) => boolean
}

const readDeliveries: RpcMethod<string, DeliveryView[]> = { name: 'webhooks.deliveries' }
const askTimeoutMs = 2000

export function handleWebhooks(operations: OperationRegistry, ports: WebhookPorts): void {
  const { state, rpc, sealer, bounds } = ports
  let loading: Promise<WebhookReceiver> | undefined
  const receiver = (): Promise<WebhookReceiver> =>
    (loading ??= import('./receiver.ts').then((module) => new module.WebhookReceiver(ports)))
  operations.authenticateWith(
    webhookReceive,
    (next) => async (invocation) => (await receiver()).authenticate(invocation, next),
  )
  operations.register(webhookReceive, async ({ request }, context) => (await receiver()).start(request, context))

  const runtimeOptions = async (): Promise<RuntimeOptions> => (await ports.loadServices()).runtime.options
  function find(name: string): WebhookState {
    const webhook = state.tables.webhooks.get(name)
    if (webhook !== undefined) return webhook
    const cause = state.tables.workflows.has(name) ? 'has no webhook; add "webhook" to its definition' : 'not found'
    throw new OperatingError('not-found', `workflow ${JSON.stringify(name)} ${cause}`)
  }

  rpc.handle(readDeliveries, (name) => ports.recent.of(name))
  operations.register(webhookShow, async ({ name }, { timeoutMs }) => {
    await state.barrier(timeoutMs)
    const webhook = find(name)
    const members = ports.members()
    const answers = await Promise.all(
      members.map((node) => rpc.request(node, readDeliveries, name, { timeoutMs: askTimeoutMs }).catch(() => null)),
    )
    return {
      ...webhookView(await runtimeOptions(), name, webhook),
      deliveries: answers.flatMap((each) => each ?? []).sort((a, b) => b.at - a.at),
      unreachable: members.filter((_, index) => answers[index] === null),
    }
  })

  operations.register(webhookRotate, async ({ name, secret: given }, { request, timeoutMs }) => {
    const { problemOfSecret, secretFrom } = await import('../../webhooks/schemes.ts')
    await state.barrier(timeoutMs)
    const { context, verify } = find(name)
    const subject = `the webhook of workflow "${name}" runs as ${nameOf(context) ?? 'an anonymous caller'}`
    if (bounds.isRemoved(context.principal))
      throw new OperatingError(
        'conflict',
        `${subject}, who has been removed; apply the workflow again with "quorate workflow apply"`,
      )
    if (!isSamePrincipal(context, request) && !ports.isAdmin(request))
      throw new OperatingError('denied', `${subject}; only that principal or an admin may set its secret`)
    if (given === undefined && senderChoosesSecret(verify))
      throw new OperatingError(
        'bad-request',
        `this sender chooses the secret; copy it from there into "quorate workflow webhook ${name} --rotate --stdin"`,
      )
    const secret = given ?? secretFrom(ports.random.bytes(33))
    const problem = problemOfSecret(verify, secret)
    if (problem !== null) throw new OperatingError('bad-request', problem)

    const sealed = await sealer.seal(secret, sealingContextOf(name))
    const input = { name, sealed, setBy: request.principal, runsAs: context.principal }
    if (!(await state.propose('setWebhookSecret', input, { timeoutMs })))
      throw new OperatingError('conflict', `workflow "${name}" has just changed; check it, and try again`)
    return { ...webhookView(await runtimeOptions(), name, find(name)), secret }
  })
}
