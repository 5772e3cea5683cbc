/** Signed step URLs. Any node serves one, and asks the executing node whether the attempt is still open. */
import type { StoredBlob } from '../../../../blobs/keys.ts'
import type { NodeId } from '../../../../model/ids.ts'
import { OperatingError } from '../../../../model/operating-error.ts'
import type { RpcMethod } from '../../../../net/peers/rpc.ts'
import type { RuntimeOptions } from '../options.ts'

export type FileAccess = { readonly workspace: string; readonly name: string } & (
  | { readonly kind: 'read' | 'begin-upload' }
  /** The requesting node has the blob. */
  | { readonly kind: 'end-upload'; readonly blob: StoredBlob }
)

/** `begin-upload` is answered with the key prefix of the new blob. */
export type FileAnswer = { readonly blob?: StoredBlob; readonly prefix?: string }

export const accessStepFile: RpcMethod<FileAccess, FileAnswer> = { name: 'workflows.step-file' }

const context = 'workflow step files'

export async function stepUrl({ sealer, publicUrl, self }: RuntimeOptions, workspace: string): Promise<string> {
  await sealer.prepare()
  const address = Buffer.from(`${workspace}/${self.node}`).toString('base64url')
  return `${publicUrl()}/v1/step-files/${address}.${sealer.sign(address, context)}`
}

export function verifyStepToken({ sealer }: RuntimeOptions, token: string): { node: NodeId; workspace: string } {
  const [, address = '', signature = ''] = /^([\w-]+)\.([\w-]+)$/.exec(token) ?? []
  if (!sealer.verify(signature, address, context)) throw invalidStepUrl()
  const [workspace = '', node] = Buffer.from(address, 'base64url').toString().split('/')
  return { node: node as NodeId, workspace }
}

export const invalidStepUrl = (): OperatingError =>
  new OperatingError('not-found', 'this step URL is not valid, or its attempt has ended')
