import type { StateModule } from '../state/machine/module.ts'
import { forcedDrainsState } from './cluster/drain/state.ts'
import { enrolmentState } from './cluster/enrolment/state.ts'
import { historiesState } from './cluster/membership/histories/state.ts'
import { leaderMovesState } from './cluster/membership/state/leader-moves.ts'
import { outagesState } from './cluster/membership/state/outages.ts'
import { tokenUsesState } from './cluster/membership/state/token-uses.ts'
import { usedSecretsState } from './cluster/secret-rotation/state.ts'
import { placementState } from './servers/placement/state.ts'
import { affinityState, processesState, questionsState } from './servers/bindings/state.ts'
import { registryState } from './servers/registry/state/registry.ts'
import { callKeysState } from './clients/idempotency/state.ts'
import { subscriptionsState } from './clients/events/state.ts'
import { groupsState } from './clients/groups/state.ts'
import { workflowState } from './workflows/state/module.ts'
import { accessState } from './security/access/state.ts'
import { sessionSettingsState } from './clients/sessions/state/settings.ts'
import { auditState } from './security/audit/state.ts'
import { authorizationState } from './security/authorization-server/state.ts'
import { credentialsState } from './security/credentials/state.ts'
import { namedCredentialsState } from './security/credentials/named/state.ts'
import { approvalsState } from './security/approvals/state.ts'
import { policiesState } from './security/policies/state.ts'
import { personalCredentialsState } from './security/credentials/personal/state.ts'
import { authorsState } from './security/holdings/state.ts'
import { peopleState } from './security/people/state.ts'
import { trustState } from './security/trust/state.ts'
import { packagesState } from './servers/registry/state/packages.ts'
import { pinningState } from './servers/pinning/state.ts'
import { settingsState } from './settings/state.ts'
import { managedState } from './managed/state.ts'
import { usageState } from './observability/usage/state.ts'
import { volumesState } from './servers/volumes/state.ts'
import { userVolumesState } from './servers/volumes/per-user/state.ts'
import { userDataState } from './user-data-retention/state.ts'
import { apisState } from './servers/apis/state.ts'

/** The state modules of all features. Nodes, `snapshot restore` and `raft recover` all use this list. */
export const stateModules: readonly StateModule[] = [
  // The order has no meaning.
  workflowState,
  volumesState,
  userVolumesState,
  userDataState,
  packagesState,
  apisState,
  accessState,
  affinityState,
  processesState,
  questionsState,
  approvalsState,
  policiesState,
  auditState,
  usageState,
  authorizationState,
  callKeysState,
  subscriptionsState,
  credentialsState,
  namedCredentialsState,
  personalCredentialsState,
  trustState,
  authorsState,
  peopleState,
  groupsState,
  managedState,
  pinningState,
  registryState,
  sessionSettingsState,
  placementState,
  forcedDrainsState,
  outagesState,
  historiesState,
  leaderMovesState,
  tokenUsesState,
  usedSecretsState,
  enrolmentState,
  settingsState,
]
