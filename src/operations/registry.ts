import type { z } from 'zod'
import { OperatingError } from '../model/operating-error.ts'
import type { Principal } from '../model/identity/principal.ts'
import { timeoutDefaultMs } from './operation.ts'
import type { Operation, OperationContext, View } from './operation.ts'
import { parseInput } from './validation.ts'
import { compose, type Stage } from '../std/stage.ts'

/**
 * The operations of one node. HTTP, built-in tools and the library all call `invoke`, so every operation passes
 * the same stages, however it arrived.
 */
export class OperationRegistry {
  readonly #entries = new Map<string, Entry>()
  readonly #byRoute = new Map<string, Operation>()
  readonly #owners = new Map<string, Owners>()
  readonly #authenticators = new Map<string, Stage<Invoke>>()
  #invoke: Invoke = runHandler

  register<Input extends z.ZodType, Output extends z.ZodType>(
    operation: Operation<Input, Output>,
    handler: NoInfer<Handler<Input, Output>>,
    precheck?: NoInfer<(input: z.output<Input>) => unknown>,
  ): void {
    const route = routeOf(operation)
    const clash = this.find(operation.name) ?? this.#byRoute.get(route)
    if (clash !== undefined) throw new Error(`operation ${operation.name} has the same name or route as ${clash.name}`)
    this.#entries.set(operation.name, { operation, handler, precheck } as Entry)
    this.#byRoute.set(route, operation)
  }

  /**
   * For a public operation with a credential of its own. The stage precedes all others, so they see only the requests
   * that it admits, with the principal that it gives them.
   */
  authenticateWith({ name }: Pick<Operation, 'name'>, stage: Stage<Invoke>): void {
    this.#authenticators.set(name, stage)
  }

  /** Says who owns the objects that operations name in `owned.kind`. */
  defineOwners(kind: string, owners: Owners): void {
    this.#owners.set(kind, owners)
  }

  ownersOf(kind: string): Owners {
    const owners = this.#owners.get(kind)
    if (owners === undefined) throw new Error(`no owners are defined for the kind ${kind}`)
    return owners
  }

  /** Installs the stages that every invocation passes before its handler runs. */
  handleAfter(stages: readonly Stage<Invoke>[]): void {
    this.#invoke = compose(stages, runHandler)
  }

  get size(): number {
    return this.#entries.size
  }

  list(): readonly Operation[] {
    return Array.from(this.#entries.values(), ({ operation }) => operation)
  }

  find(name: string): Operation | undefined {
    return this.#entries.get(name)?.operation
  }

  /**
   * Passes a request that its caller may not make through the stages, so that they deny, charge and record it. `known`
   * is the part of the input that has been read. The handler never runs.
   */
  async refuse(operation: Operation, known: Invocation['input'], context: OperationContext): Promise<never> {
    const run = (): never => {
      throw new OperatingError('denied', `the rights to ${operation.name} changed during the request; send it again`)
    }
    await this.#invoke({ operation, input: known, context, run })
    return run()
  }

  /** Validates the input, then runs the stages and the handler. */
  async invoke<Input extends z.ZodType, Output extends z.ZodType>(
    { name }: Operation<Input, Output>,
    input: NoInfer<z.input<Input>>,
    context: OperationContext,
  ): Promise<View<Output>> {
    const entry = this.#entries.get(name)
    if (entry === undefined) throw new OperatingError('not-found', `operation ${name} is not available on this node`)
    const { operation, handler, precheck } = entry
    const parsed = parseInput(operation.input, input)
    const valid = (parsed instanceof OperatingError ? null : parsed) as Invocation['input']
    const run: Invocation['run'] = (context, given) => {
      if (context.idempotencyKey !== null && operation.mutates && operation.idempotencyKey !== true)
        throw new OperatingError('bad-request', `${name} does not support an idempotency-key; a retry may run twice`)
      if (parsed instanceof OperatingError) throw parsed
      return handler(given ?? parsed, context)
    }
    const invoke = this.#authenticators.get(name)?.(this.#invoke) ?? this.#invoke
    return (await invoke({ operation, input: valid, context, precheck, run })) as View<Output>
  }
}

export type Owners = {
  /** Undefined if this node knows no such object. */
  isOwnedBy(id: string, principal: Principal): boolean | undefined
  /** Whether only an admin may see or change the object. */
  isRestricted?(id: string): boolean
  /** Waits for objects that were created through other nodes. */
  catchUp?(timeoutMs: number): Promise<unknown>
  /** The handlers' error for an unknown id. */
  notFound(id: string): OperatingError
}

export type Handler<Input extends z.ZodType, Output extends z.ZodType> = (
  input: z.output<Input>,
  context: OperationContext,
) => View<Output> | Promise<View<Output>>

export type Invocation = {
  readonly operation: Operation
  /** The validated input. Null if it is invalid: `next` then rejects, so a denial takes precedence over a 400. */
  readonly input: Readonly<Record<string, unknown>> | null
  readonly context: OperationContext
  /**
   * Throws the refusals that the handler decides from local state, and changes nothing. For when the handler cannot
   * run.
   */
  readonly precheck?: ((input: unknown) => unknown) | undefined
  /** Runs the handler. Stages call `next` instead. */
  readonly run: (context: OperationContext, input?: Invocation['input']) => unknown
}

/** Handles an invocation. A stage rejects to refuse it, or returns the result of `next`, which it may filter. */
export type Invoke = (invocation: Invocation) => Promise<unknown>

const runHandler: Invoke = async ({ run, context, input }) => await run(context, input)

/** The invocation with a changed context. A spread alone would lose the context's getters. */
export function withContext(invocation: Invocation, changes: Partial<OperationContext>): Invocation {
  const { request, via, signal, timeoutMs, idempotencyKey, progress, mcp, onRoute, isVisible } = invocation.context
  return {
    ...invocation,
    context: { request, via, signal, timeoutMs, idempotencyKey, progress, mcp, onRoute, isVisible, ...changes },
  }
}

/** A context with defaults, for callers in this process. */
export function operationContext(
  given: Pick<OperationContext, 'request' | 'via'> & Partial<OperationContext>,
): OperationContext {
  return {
    request: given.request,
    via: given.via,
    signal: given.signal ?? new AbortController().signal,
    timeoutMs: given.timeoutMs ?? timeoutDefaultMs,
    idempotencyKey: given.idempotencyKey ?? null,
    progress: given.progress ?? (() => undefined),
  }
}

type Entry = Pick<Invocation, 'operation' | 'precheck'> & {
  readonly handler: (input: unknown, context: OperationContext) => unknown
}

function routeOf({ method, path, selectedBy = '' }: Operation): string {
  return `${method} ${path.replaceAll(/\{\w+\}/g, '{}')}?${selectedBy}`
}
