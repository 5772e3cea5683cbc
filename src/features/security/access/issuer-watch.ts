/**
 * Checks that this node can fetch the signing keys of the token issuers. It gossips any problem, so that the status on
 * every node shows it.
 *
 * The result depends on each node's network and `registry.allowHosts`. So a node tries an issuer from the stored
 * settings when it learns of it, and any issuer after a token has failed for lack of keys. It repeats the attempt until
 * it succeeds.
 */
import type { JwtConfig } from '../../../config/sections/auth.ts'
import type { NodeId } from '../../../model/ids.ts'
import { ReconcileLoop, type LoopPorts } from '../../../state/reconcile-loop.ts'
import type { Policy } from './core/policy.ts'
import type { FetchJson } from './issuer-metadata.ts'
import type { PolicyStore } from './policy-store.ts'
import { assertionSigner, tokenSigner } from './signer-keys.ts'

type Ports = LoopPorts & {
  readonly policies: PolicyStore
  readonly fetchJson: FetchJson
  readonly gossip: (key: string, value: string) => void
}

const problemKey = 'issuer.problem'
const ignoredScopesKey = 'issuer.ignoredScopes'
const problemLengthMax = 400
const retryMs = 15_000

export class IssuerWatch {
  readonly #ports: Ports
  readonly #loop: ReconcileLoop
  /** It is another object after a change of the section or of `registry.allowHosts`. */
  #stored: JwtConfig | null = null
  #problem = ''

  constructor(ports: Ports) {
    this.#ports = ports
    this.#loop = new ReconcileLoop(() => this.#tryIssuers(), ports)
    ports.policies.onChanged(() => this.#followSettings())
    this.#followSettings()
  }

  /** What this node cannot fetch, and why. Empty if all is well. */
  get problem(): string {
    return this.#problem
  }

  noteUnavailable(): void {
    if (this.#problem === '') this.#loop.trigger()
  }

  noteIgnoredScopes(): void {
    this.#ports.gossip(ignoredScopesKey, 'true')
  }

  stop(): void {
    this.#loop.stop()
  }

  #followSettings(): void {
    const { jwt, isIssuerStored } = this.#ports.policies.current
    const isNew = isIssuerStored && jwt !== this.#stored
    this.#stored = isIssuerStored ? jwt : null
    if (isNew || this.#problem !== '') this.#loop.trigger()
  }

  async #tryIssuers(): Promise<void> {
    const problem = (await this.#firstProblem()).slice(0, problemLengthMax)
    if (problem !== this.#problem) this.#ports.gossip(problemKey, problem)
    this.#problem = problem
    if (problem !== '') this.#loop.trigger(retryMs)
  }

  async #firstProblem(): Promise<string> {
    const { tryKeysOf } = await import('./issuer-metadata.ts')
    const { policies, fetchJson } = this.#ports
    const { jwt } = policies.current
    const ofAssertions = assertionSigner(policies)
    if (jwt === null || ofAssertions === null) return ''
    const signers = [tokenSigner(jwt, policies.issuerGuard)]
    if (ofAssertions.issuer !== jwt.issuer) signers.push(ofAssertions)
    for (const signer of signers) {
      const failure = await tryKeysOf(signer, fetchJson)
      if (failure !== null) return `the keys of ${signer.setting}, so its tokens may get 503: ${failure.message}`
    }
    return ''
  }
}

/** `nodes` are the members whose gossip is current. */
export function issuerWarnings(
  { authorizationServer }: Policy,
  nodes: readonly NodeId[],
  stateOf: (node: NodeId) => ReadonlyMap<string, string>,
): string[] {
  const problemOf = (node: NodeId): string => stateOf(node).get(problemKey) ?? ''
  const warnings = [...new Set(nodes.map(problemOf))]
    .filter(Boolean)
    .map((problem) => `${nodes.filter((node) => problemOf(node) === problem).join(', ')} cannot fetch ${problem}`)
  const assertions = authorizationServer?.assertions
  const ignoresScopes = assertions !== undefined && assertions.scopes === undefined
  if (ignoresScopes && nodes.some((node) => stateOf(node).has(ignoredScopesKey)))
    warnings.push(
      "an identity assertion had scopes, but its client got all the user's roles; map scopes to roles in auth.authorizationServer.assertions.scopes",
    )
  return warnings
}
