/**
 * Below feature level 11, a volume does not store what an uploaded server writes below `node_modules`. Those files exist
 * only in this node's copy of the package. A restart moves the server to another node, where it would start without
 * them. So `install` looks for them first. In a cluster of one node, the server stays, and its volume takes the files.
 */
import { existsSync } from 'node:fs'
import path from 'node:path'
import { madeAtOf, notesOf } from '../../../features/servers/packages/copies.ts'
import { changedFiles, placeInVolume } from '../../../features/servers/packages/own-files.ts'
import { entriesOf } from '../../../features/servers/packages/safe-paths.ts'
import { levelOf } from '../../../model/cluster/feature-level.ts'
import { serverOfFolder } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { asOwner, ownerOf } from '../../offline/owner.ts'

/** `user` is set if each user of the server has a volume. */
type Upload = { readonly server: string; readonly user: string | undefined; readonly copy: string }
/** `place` is where the file belongs in the volume, once that stores its package. */
type UnstoredFile = Upload & { readonly file: string; readonly place: string }

const filesShownMax = 20
/** The innermost package that contains a file, and the file's path in it. */
const inModule = /^(?:.*\/)?node_modules\/((?:@[^/]+\/)?[^/]+)\/(.+)$/s

export type ClusterFacts = { readonly featureLevel: number; readonly isAlone: boolean }

export async function refuseUnstoredData(dataDir: string, { featureLevel, isAlone }: ClusterFacts): Promise<void> {
  if (featureLevel >= levelOf.storedModules || isAlone) return
  const found = await asOwner(ownerOf(dataDir), () => unstoredFiles(dataDir))
  if (found.length > 0) throw new OperatingError('change-refused', describe(found))
}

async function unstoredFiles(dataDir: string): Promise<UnstoredFile[]> {
  const found: UnstoredFile[] = []
  for (const upload of uploadsWithVolume(dataDir)) {
    const code = path.join(upload.copy, 'code')
    for await (const changed of changedFiles(code, madeAtOf(upload.copy))) {
      const [, module, file = ''] = inModule.exec(changed) ?? []
      if (module === undefined) continue
      found.push({ ...upload, file: path.join(code, changed), place: path.join(placeInVolume('', module), file) })
    }
  }
  return found
}

function uploadsWithVolume(dataDir: string): Upload[] {
  const packages = path.join(dataDir, 'packages')
  const folders = entriesOf(packages).filter(({ name }) => name !== '.tmp')
  return folders.flatMap(({ name: folder }) =>
    entriesOf(path.join(packages, folder)).flatMap(({ name }) => {
      const copy = path.join(packages, folder, name)
      const { own, isInVolume } = notesOf(copy)
      const isUpload = own?.directory === ''
      const [, user] = /@([^+]+)/.exec(name) ?? []
      const volume = user === undefined ? `volumes/${folder}` : `user-volumes/${folder}@${user}`
      const hasVolume = isInVolume === true || existsSync(path.join(dataDir, volume))
      return isUpload && hasVolume ? [{ server: serverOfFolder(folder), user, copy }] : []
    }),
  )
}

function describe(found: readonly UnstoredFile[]): string {
  const shown = found.slice(0, filesShownMax)
  const others = found.length - shown.length
  return [
    'the service was not changed, because a server would start without its data. Up to 0.10.0, a volume did not store files below node_modules, so only this machine has these:',
    ...shown.flatMap(({ server, user, file, place }) => [
      `  SERVER  ${server}`,
      ...(user === undefined ? [] : [`  USER    ${user}`]),
      `  FILE    ${file}`,
      `  PLACE   ${place}`,
    ]),
    ...(others > 0 ? [`  and ${others} more; to list all, see "node_modules" in CHANGELOG.md`] : []),
    '1. Keep clients from writing to the server, and save each file:',
    '     sudo cat FILE >SAVED',
    '2. Run this command again with --data-saved, upgrade the other machines, and start all nodes.',
    '3. Put each file into the volume:',
    '     quorate server restart SERVER --rolling',
    '     quorate server volume export SERVER volume.tar',
    '     mkdir volume && tar -C volume -xf volume.tar',
    '     install -D -m 644 SAVED volume/PLACE && tar -C volume -c . | quorate server volume import SERVER',
    ...(found.some(({ user }) => user !== undefined)
      ? ['   For a file with a USER, add --user USER to the export and the import, and start with an empty folder.']
      : []),
  ].join('\n')
}
