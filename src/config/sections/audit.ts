/** The `audit` section: this node's audit log. */
import { z } from 'zod'
import { flag, oneOf, optionalFlag, text, wholeNumber } from '../keys.ts'

export const auditSection = z.strictObject({
  enabled: optionalFlag('write an audit log; by default, whenever authentication or stdout is on'),
  arguments: flag({ default: false, about: 'record the arguments of calls, with known secrets masked' }),
  stdout: flag({ default: false, about: 'also write each record to stdout, as a line of JSON' }),
  onFailure: text<'continue' | 'block'>({
    ...oneOf(['continue', 'block']),
    default: 'continue',
    about: 'whether to serve calls and changes while the log cannot be written',
  }),
  fileBytesMax: wholeNumber({ default: 2 ** 24, unit: 'bytes', min: 1024, max: 2 ** 26, about: 'size of one file' }),
  filesMax: wholeNumber({ default: 32, unit: 'files', min: 2, max: 10_000, about: 'files to keep' }),
  checkpointIntervalMs: wholeNumber({
    default: 10_000,
    unit: 'milliseconds',
    min: 100,
    max: 3_600_000,
    about: 'delay until new records are checkpointed in Raft',
  }),
})

export type AuditConfig = z.output<typeof auditSection>
