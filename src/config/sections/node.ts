/** The `node` section: identity, storage, capacity and signal handling. */
import { z } from 'zod'
import { isNodeId, type NodeId } from '../../model/ids.ts'
import {
  amount,
  amountOrUnits,
  filled,
  flag,
  labels,
  oneOf,
  optionalBytes,
  optionalText,
  optionalWholeNumber,
  text,
  textList,
  textMap,
  wholeNumber,
} from '../keys.ts'
import { pathList } from './sandbox.ts'

export const usualDataDir = './data'

export const nodeSection = z.strictObject({
  id: optionalText<NodeId>({
    about: 'permanent id of this node',
    expected: '1 to 64 characters from A-Z a-z 0-9 . _ -',
    test: isNodeId,
  }),
  dataDir: text({ default: usualDataDir, about: 'directory for persistent state', ...filled }),
  privatePaths: textList({ about: 'further files and directories that no sandbox may see', ...pathList }),
  voter: flag({ default: true, about: 'whether this node may become a Raft voter' }),
  labels: textMap({ about: 'labels used for placement', ...labels }),
  capacity: z
    .strictObject({
      cpu: optionalWholeNumber({ unit: 'cores', min: 1, max: 65_536, about: 'cores that the node may use' }),
      gpu: amountOrUnits(
        optionalWholeNumber({ unit: 'devices', min: 0, max: 65_536, about: 'GPUs that the node may use' }),
      ),
      memory: optionalBytes({ min: 1, max: 1_125_899_906_842_624, about: 'memory that the node may use' }),
    })
    .catchall(
      amountOrUnits(amount('amount of a custom resource that the node provides')) as z.ZodType<
        number | string[] | null
      >,
    )
    .prefault({}),
  processMemory: optionalBytes({
    min: 2 ** 24,
    max: 2 ** 50,
    about: "memory for all users' processes on this node; half of the machine's or the cgroup's if omitted",
  }),
  drainTimeoutMs: wholeNumber({
    default: 30_000,
    unit: 'ms',
    min: 100,
    max: 3_600_000,
    about: 'time allowed for in-flight calls on drain or shutdown',
  }),
  watchConfig: flag({ default: false, about: 'reload the configuration when its file changes' }),
  onSighup: text<'stop' | 'reload'>({ default: 'stop', about: 'what SIGHUP does', ...oneOf(['stop', 'reload']) }),
})
