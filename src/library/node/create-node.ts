import { setMaxListeners } from 'node:events'
import { checkStart } from '../../config/check.ts'
import { nodeReady } from '../../features/observability/status/operations.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { realPorts, startNode, type RunningNode } from '../../node/node.ts'
import type { Backend } from '../cluster/backend.ts'
import { clusterOver, loadOperations } from '../cluster/cluster.ts'
import { Emitter } from '../emitter.ts'
import { attachLibrary, type Attached } from './attach.ts'
import { embeddedHandlers } from './handler.ts'
import { configLoader } from './load-config.ts'
import { localBackend } from './local-backend.ts'
import { awaitStart, hasSettled, waitUntil } from './readiness.ts'
import { checkRoots } from './roots.ts'
import type { CreateNodeOptions, MountOptions, NodeEvents, QuorateNode } from './types.ts'
import { systemContext } from '../../model/identity/principal.ts'
import { packageVersion } from '../version.ts'

/** Starts a node in this process and waits until it can serve calls. A failed start leaves nothing open. */
export async function startEmbeddedNode(options: CreateNodeOptions): Promise<QuorateNode> {
  checkOptions(options)
  const { config: given = {}, env = process.env, insecure = false, signal } = options
  await loadOperations()
  signal?.throwIfAborted()
  const load = configLoader(given, env)
  const loaded = load()
  const { config } = loaded
  checkStart(config, { insecure, authenticates: options.authenticate !== undefined })
  const ports = realPorts(config)
  for (const warning of loaded.warnings) ports.log.warn('config-warning', { warning })

  const events = new Emitter<NodeEvents>((error) => ports.log.error('listener-failed', { error }))
  const closed = new AbortController()
  setMaxListeners(0, closed.signal)
  const attached = Promise.withResolvers<Omit<Attached, 'rootsOf'> & Pick<QuorateNode, 'handler' | 'handlerAt'>>()
  let fatal: Error | undefined
  const starting = startNode(
    config,
    {
      version: packageVersion(),
      isNameGiven: loaded.origins.has('cluster.name'),
      ...(typeof given === 'string' && { configSource: { file: given, loaded, load } }),
      attach(parts, http) {
        const { rootsOf, ...library } = attachLibrary(parts, { options, events, closed: closed.signal })
        attached.resolve({ ...library, ...embeddedHandlers((request, response) => http.handle(request, response)) })
        return { rootsOf }
      },
      authenticate: options.authenticate,
      model: options.model,
      stopAsked: closed.signal,
      onFatal(error) {
        fatal = error
        ports.log.error('node-failed', { error })
        void events.emit('error', { error })
        closed.abort()
      },
      onLeft: () => closed.abort(),
    },
    ports,
  )
  const stopped = stopOnAbort(starting, closed.signal).then(() => void events.emit('close', { error: fatal }))

  const cancel = (): void => closed.abort()
  signal?.addEventListener('abort', cancel)
  try {
    const running = await starting
    const { parts, local, sessions, mounts, ...methods } = await attached.promise
    const backend = localBackend(local, systemContext)
    await untilReady(parts, backend)
    const released = stopped.then(() => mounts.release())
    return {
      ...clusterOver(backend),
      ...events.listenable,
      ...methods,
      id: running.id,
      urls: running.urls,
      peerAddress: parts.peers.addresses.peer,
      get sessions() {
        return sessions.openedHere
      },
      mount: (first: unknown, target?: unknown, options?: MountOptions) =>
        mounts.add({
          ...(typeof first === 'string' ? { name: first, target } : { name: null, target: first }),
          options,
          isCopy: false,
        }),
      import: (name, target, options) => mounts.add({ name, target, options, isCopy: true }),
      unmount: (name) => mounts.remove(name),
      async close({ drain = true } = {}) {
        if (drain && !closed.signal.aborted) await Promise.race([running.drain(), idleAndAlone(parts, closed.signal)])
        closed.abort()
        await released
      },
    }
  } catch (error) {
    closed.abort()
    await stopped
    signal?.throwIfAborted()
    throw fatal ?? error
  } finally {
    signal?.removeEventListener('abort', cancel)
  }
}

const optionNames = Object.keys({
  config: 0,
  authenticate: 0,
  filter: 0,
  env: 0,
  roots: 0,
  clientRoots: 0,
  model: 0,
  ping: 0,
  insecure: 0,
  signal: 0,
} satisfies Record<keyof CreateNodeOptions, 0>)

/** A misspelled option must not start a node that is less protected than intended. */
function checkOptions(options: CreateNodeOptions): void {
  if (typeof options !== 'object') throw new TypeError('createNode takes an object, as in createNode({ config })')
  const unknown = Object.keys(options).find((name) => !optionNames.includes(name))
  if (unknown !== undefined)
    throw new OperatingError(
      'bad-config',
      `createNode: unknown option "${unknown}"; the options are ${optionNames.join(', ')}`,
    )
  if (options.authenticate !== undefined && typeof options.authenticate !== 'function')
    throw new TypeError('createNode: authenticate must be a function')
  if (options.filter !== undefined && typeof options.filter !== 'function')
    throw new TypeError('createNode: filter must be a function')
  if (options.model !== undefined && typeof options.model !== 'function')
    throw new TypeError('createNode: model must be a function; name an endpoint in config.llm')
  checkRoots(options.roots)
}

async function stopOnAbort(starting: Promise<RunningNode>, closed: AbortSignal): Promise<void> {
  await new Promise((resolve) => closed.addEventListener('abort', resolve))
  // A start that failed has already stopped its parts.
  await starting.then(
    (running) => running.stop(),
    () => undefined,
  )
}

async function untilReady(parts: Attached['parts'], backend: Backend): Promise<void> {
  // A node that an operator has drained stays unready, but its program must still start.
  const isReady = async (): Promise<boolean> =>
    (parts.catchUp.isDone && parts.draining.phase !== 'serving') || (await backend.call(nodeReady, {})).ready
  while (!(await waitUntil(isReady, backend.closed, reportEveryMs)))
    parts.log.warn('node-not-ready', await backend.call(nodeReady, {}))
  const { registry, upstreams } = parts.servers
  const starts = [...registry.entries.values()].map(async ({ name, policy }) => {
    const isSettled = await waitUntil(() => hasSettled(parts, name), backend.closed, placementMs)
    if (!isSettled && upstreams.has(name)) await awaitStart(parts, name, backend.closed, policy.startTimeoutMs)
  })
  await Promise.all(starts)
}

/** A drain also gives clients time to move to another node, which a cluster of one does not have. */
function idleAndAlone({ cluster, traffic }: Attached['parts'], closed: AbortSignal): Promise<unknown> {
  return waitUntil(() => traffic.active === 0 && cluster.state.members().length === 1, closed).catch(() => undefined)
}

/** How long a server that is unplaced, or placed on another node, can delay the start. */
const placementMs = 5000
const reportEveryMs = 10_000
