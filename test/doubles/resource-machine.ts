/** A machine on which nothing is measured and nothing runs out. Tests replace the parts that they need. */
import { emptyReading, type Machine, type TreeControl } from '../../src/process/resources/machine.ts'

export const idleControl: TreeControl = {
  standing: { cgroup: null, isKilledFirst: true },
  attach() {},
  read: () => ({ ...emptyReading }),
  forgetEstimates: () => {},
  setNice() {},
  allowMore() {},
  kill() {},
  killedFor: () => null,
  close() {},
}

export const idleMachine: Machine = {
  scheduler: () => ({ cores: 2, weighs: 'tree' }),
  supplyOf: () => null,
  prepare: () => idleControl,
  findOrphans() {},
  sizeOf: () => Promise.resolve(0),
  storedBytes: () => new Map(),
}
