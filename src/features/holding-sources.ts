/**
 * When a key leaks or a person is removed, the cluster must find everything that belongs to that principal. So every
 * replicated table is in one of the three lists below: it has a source that lists a principal's entries (see
 * state/holding-source.ts), it does not record who changed it, or it concerns no principal. A test fails for a table
 * that is in none of them.
 */
import type { HoldingSource } from '../state/holding-source.ts'
import { groupHoldings } from './clients/groups/holdings.ts'
import { sessionHoldings } from './clients/sessions/holdings.ts'
import { joinHoldings, joinTokenHoldings } from './cluster/membership/joining/holdings.ts'
import { invitationHoldings, keyHoldingSource } from './security/access/holdings.ts'
import { approvalHoldings, heldCallHoldings } from './security/approvals/holdings.ts'
import { grantHoldings } from './security/authorization-server/holdings.ts'
import { accountHoldings, credentialHoldings } from './security/credentials/holdings.ts'
import { removedServerHoldings } from './security/trust/holdings.ts'
import { processHoldings } from './servers/bindings/holdings.ts'
import { serverHoldings, uploadHoldings } from './servers/registry/holdings.ts'
import { userVolumeHoldings } from './servers/volumes/per-user/holdings.ts'
import { settingHoldings } from './settings/holdings.ts'
import {
  activeRunHoldings,
  boundRunHoldings,
  runHoldings,
  triggerHoldings,
  webhookSecretHoldings,
  workflowHoldings,
} from './workflows/holdings.ts'

/** In the order in which they are shown. */
export const holdingSources: readonly HoldingSource[] = [
  processHoldings,
  userVolumeHoldings,
  accountHoldings,
  grantHoldings,
  invitationHoldings,
  joinTokenHoldings,
  boundRunHoldings,
  activeRunHoldings,
  heldCallHoldings,
  approvalHoldings,
  sessionHoldings,
  keyHoldingSource,
  joinHoldings,
  credentialHoldings,
  serverHoldings,
  removedServerHoldings,
  uploadHoldings,
  groupHoldings,
  settingHoldings,
  workflowHoldings,
  ...triggerHoldings,
  webhookSecretHoldings,
  runHoldings,
]

/** What principals change without a trace in the state, and its tables. Only the audit log has the authors. */
export const unrecordedTables: Readonly<Record<string, readonly string[]>> = {
  'the key-value store': [],
  volumes: ['volumes.volumes', 'volumes.blobs'],
  'pinned tools': ['pinning.revisions', 'pinning.pins'],
  // The tokens of a personal account are in these tables too, and end with it.
  "servers' logins": ['credentials.grants', 'credentials.leases'],
  "servers' state and older versions": [
    'servers.disabled',
    'servers.restarts',
    'packages.refreshes',
    'trust.disabledByOperator',
    'trust.servedNames',
  ],
  // A group and a workflow record only their last author, although an earlier one's part may live on.
  'groups and workflows that someone else has changed since': ['workflows.versions'],
  'the state of runs and schedules': ['workflows.onceKeys', 'workflows.failedKeys', 'workflows.memories'],
  nodes: [
    'forcedDrains.nodes',
    'outages.removals',
    'enrolment.authority',
    'enrolment.reservations',
    'enrolment.numbers',
  ],
}

/** Nothing in these acts for a principal or is a principal's work. */
export const impersonalTables: readonly string[] = [
  // What nodes declare and report.
  'access.flags',
  'access.declarations',
  'access.revoked',
  // They only take rights away.
  'access.removals',
  'access.removedCredentials',
  'access.uncleared',
  'access.revisions',
  'policies.declarations',
  'groups.declared',
  'servers.tools',
  'servers.declared',
  'servers.profiles',
  'placement.placements',
  'placement.absences',
  'outages.down',
  'histories.starts',
  'histories.diverged',
  'leader-moves.moves',
  'leader-moves.choices',
  'token-uses.machines',
  'used-secrets.ids',
  'used-secrets.starts',
  'processes.servers',
  'questions.servers',
  'audit.chains',
  'audit.closed',
  'usage.disks',
  'packages.resolutions',
  'packages.packages',
  'packages.jobs',
  'packages.holdings',
  'packages.blobs',
  'apis.blobs',
  'apis.sources',
  'keyring.wrapped',
  'keyring.rotation',
  'keyring.progress',
  // It names sets of files, and gives nobody a right.
  'managed.claims',
  // It describes people, and gives nobody a right.
  'people.seen',
  // They say when data is deleted. The data belongs to other sources.
  'user-data.tracked',
  'user-data.realms',
  'user-data.erasures',
  // It describes past runs, and gives nobody a right.
  'workflows.records',
  // Indexes of other tables.
  'workflows.definitionUses',
  'workflows.slots',
  'workflows.queue',
  'workflows.unfinished',
  'workflows.finished',
  'workflows.children',
  'workflows.groupSizes',
  'workflows.groupQueue',
  'workflows.quotaRuns',
  'authors.writes',
  // They expire, and serve only a caller who has a valid credential.
  'call-keys.keys',
  'affinity.pins',
  // They only refuse.
  'authorization.assertions',
  'subscriptions.claims',
]
