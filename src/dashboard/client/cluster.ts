/** The status and alerts of the cluster, which the shell reads once for all pages. */
import { createContext } from 'preact'
import { useContext } from 'preact/hooks'
import type { Output, Status } from './operations.ts'
import type { Query } from './query.ts'

type Cluster = {
  readonly status: Query<Status>
  readonly alerts: Query<Output<'alert.list'>>
  /** The shell already says that the whole page is out of date. */
  readonly isStale: boolean
}

export const ClusterContext = createContext<Cluster>({ status: {}, alerts: {}, isStale: false })
export const useCluster = (): Cluster => useContext(ClusterContext)

/** Query options. Runs are kept apart because they cause most events. */
export const onClusterEvents = { events: /^(?!run-)/ }
export const onRunEvents = { events: /^(?:run|workflow)-/ }
