/** The views of a server's package and of its install. */
import { z } from 'zod'
import { timestamp } from '../../../operations/fields.ts'
import type { View } from '../../../operations/operation.ts'

export const packageView = z.lazy(() =>
  z.object({
    name: z.string().nullable().describe('Null for an upload.'),
    version: z.string().nullable().describe('The version that was resolved. Null for an upload.'),
    digest: z.string().describe('The SHA-256 hash of the stored archive.'),
    bytes: z.int().describe('The size of the stored archive.'),
    nodes: z.array(z.string()).describe('The nodes that can start it without a registry.'),
    dependencies: z
      .object({
        source: z.string().describe('The file that declares them.'),
        python: z.string().nullable().describe('The Python that they were first installed for. Null for npm.'),
        digest: z.string().describe('The SHA-256 hash of their archive. A change of code alone keeps it.'),
        bytes: z.int(),
      })
      .optional()
      .describe('What the cluster has installed for an upload with `package.install`.'),
  }),
)

export const installSteps = ['resolving', 'downloading', 'building', 'storing'] as const

export const installView = z.lazy(() =>
  z.object({
    status: z.enum(['waiting', 'installing', 'failed']).describe('`waiting`: no node has begun yet.'),
    node: z.string().nullable().describe('The node that installs, or that failed to.'),
    step: z.enum(installSteps).nullable().describe('Null unless it is installing and its node has answered.'),
    startedAt: timestamp.nullable(),
    attempts: z.int().optional().describe('How often a node has begun it. Absent in answers of 0.13.0.'),
    error: z.string().nullable().describe('Why the last attempt failed, and the way out.'),
    output: z.array(z.string()).describe("The installer's last lines, masked."),
  }),
)

export type PackageView = View<typeof packageView>
export type InstallView = View<typeof installView>
export type InstallStep = (typeof installSteps)[number]
