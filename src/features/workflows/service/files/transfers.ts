/** Streams files between HTTP clients and the blob store. */
import type { StoredBlob } from '../../../../blobs/keys.ts'
import { OperatingError } from '../../../../model/operating-error.ts'
import { ByteStream } from '../../../../operations/streams.ts'
import type { RuntimeOptions } from '../../runtime/options.ts'
import { runNotFound } from '../../state/run-owner.ts'
import { quotedName } from '../../base/file-names.ts'
import { withinLimit } from '../../runtime/files/file-blobs.ts'
import { accessStepFile, verifyStepToken, type FileAccess, type FileAnswer } from '../../runtime/files/step-url.ts'
import { copyMsMax } from '../../../../blobs/uploads.ts'

type Signed = { readonly token: string; readonly name: string }

export function download(
  options: RuntimeOptions,
  { id, step, name }: { id: string; step: string; name: string },
): Promise<ByteStream> {
  const { runs, tasks } = options.state.tables
  if (!runs.has(id)) throw runNotFound(id)
  const { files = [], items } = tasks.get(`${id}/${step}`) ?? {}
  const file = files.find((each) => each.name === name)
  if (file !== undefined) return streamOf(options, { key: file.id, bytes: file.bytes })
  const known = files.map((each) => quotedName(each.name)).join(', ') || 'none'
  const hint = items === undefined ? `its files: ${known}` : `name an item, as in ${step}[0]`
  throw new OperatingError(
    'not-found',
    `step ${quotedName(step)} of run ${id} has no file ${quotedName(name)}; ${hint}`,
  )
}

export async function readStepFile(options: RuntimeOptions, { token, name }: Signed): Promise<ByteStream> {
  const { node, workspace } = verifyStepToken(options, token)
  const { blob } = await options.rpc.request(
    node,
    accessStepFile,
    { kind: 'read', workspace, name },
    { timeoutMs: 15_000 },
  )
  return streamOf(options, blob as StoredBlob)
}

export async function writeStepFile(
  options: RuntimeOptions,
  { token, name, content }: Signed & { readonly content: AsyncIterable<Uint8Array> },
): Promise<{ name: string; bytes: number; sha256: string }> {
  const { node, workspace } = verifyStepToken(options, token)
  const ask = (request: FileAccess, timeoutMs: number): Promise<FileAnswer> =>
    options.rpc.request(node, accessStepFile, request, { timeoutMs })
  const { prefix } = await ask({ kind: 'begin-upload', workspace, name }, 15_000)
  const blob = await options.blobs.write(prefix as string, withinLimit(name, content))
  // The executing node fetches it for as long as bytes flow.
  await ask({ kind: 'end-upload', workspace, name, blob }, copyMsMax)
  return { name, bytes: blob.bytes, sha256: blob.key.slice(-64) }
}

/** Takes the first part before the response begins, so that an unavailable file gets an error body. */
async function streamOf({ blobs }: RuntimeOptions, blob: StoredBlob): Promise<ByteStream> {
  const rest = blobs.stream(blob)
  const first = await rest.next()
  async function* parts(): AsyncGenerator<Uint8Array> {
    if (first.done !== true) yield first.value
    yield* rest
  }
  return new ByteStream({ bytes: blob.bytes, parts: parts(), close: () => void rest.return(undefined) })
}
